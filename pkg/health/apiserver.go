package health

import (
	"slices"
	"strings"
	"time"
)

// APIServer is the state of the API server on one controller.
type APIServer struct {
	Name    string
	Err     error     // why the state is unknown
	Ready   error     // why /readyz failed
	Stopped bool      // k0s isn't running
	Nodes   error     // why the API server can't connect to a Node through konnectivity
	Version string    // of k0s
	Expires time.Time // end of its serving certificate; zero if unknown
	// Upgrading says that autopilot is upgrading k0s there.
	Upgrading bool
	LastError string // in k0s's log; only known if the API server isn't ready
}

// upgradeFix is what to do about a controller that's down because k0s is being upgraded there.
const upgradeFix = "k0s is being upgraded there. Wait until it's done."

// APIServers returns the health of all API servers. address is the URL that clients use, and reach the reason why this machine can't
// reach the API there. During an upgrade, controllers have different versions.
func APIServers(servers []APIServer, address string, reach error, upgrading bool, now time.Time, file string) Row {
	row := Row{ID: "api-servers", Title: "API servers"}
	ready := 0
	var versions []string
	var dates []time.Time
	for _, s := range servers {
		if s.Err != nil {
			row.unchecked("%v", s.Err)
			continue
		}
		switch {
		case s.Ready == nil:
			ready++
		case s.Upgrading:
			row.problem("the API server on %s isn't ready: %v\n%s", s.Name, s.Ready, upgradeFix)
		case s.Stopped:
			row.problem("k0s isn't running on %s\nTo start it, run this on the host:\n  k0s start", s.Name)
		case s.LastError != "":
			row.problem("the API server on %s isn't ready: %v\nThe last error in k0s's log is:\n  %s\nTo see more, run this on the host:\n  "+
				"journalctl -u k0scontroller", s.Name, s.Ready, s.LastError)
		default:
			row.problem("the API server on %s isn't ready: %v\nCheck k0s's log on this host: journalctl -u k0scontroller", s.Name, s.Ready)
		}
		if s.Nodes != nil {
			row.problem("the API server on %s can't connect to Nodes, so kubectl logs, kubectl exec and webhooks fail: %v\n"+
				"Check that the pods of konnectivity are running, and can reach port 8132 of the load balancer:\n"+
				"  kubectl -n kube-system get pods -l k8s-app=konnectivity-agent\n"+
				"Without a load balancer, they need nodeLocalLoadBalancing to reach every controller.", s.Name, s.Nodes)
		}
		if left := s.Expires.Sub(now); !s.Expires.IsZero() && left < renewBefore {
			row.problem("the certificate of the API server on %s %s\nk0s renews it when it starts. To restart it safely, run:\n"+
				"  %s --restart", s.Name, expiry(left), updateCommand(file))
		}
		dates = append(dates, s.Expires)
		if s.Version != "" && !slices.Contains(versions, s.Version) {
			versions = append(versions, s.Version)
		}
	}
	if reach != nil {
		row.problem("this machine can't reach the API at %s: %v\nCheck the load balancer, and the firewalls between it and this machine.",
			address, reach)
	}
	if len(versions) > 1 && !upgrading {
		row.problem("%s", differentVersions("controllers", versions, file))
	}
	row.count(ready, len(servers), "ready")
	if len(versions) > 0 {
		row.Summary += "; " + strings.Join(versions, ", ")
	}
	if first := earliest(dates); !first.IsZero() {
		row.Summary += "; certificates " + strings.Replace(expiry(first.Sub(now)), "expires", "expire", 1)
	}
	return row
}
