package loadbalancer

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

// fingerprint returns the fingerprint of the cluster's CA.
func fingerprint(t *testing.T) string {
	t.Helper()
	ca, err := kube.Fingerprint([]byte(machinetest.CA))
	if err != nil {
		t.Fatal(err)
	}
	return ca
}

// issue returns a new certificate from the CA machinetest.CA.
func issue(t *testing.T) Issuer {
	t.Helper()
	client := machinetest.ClientCertificate(t, 3650)
	return func(context.Context) (ca, certificate []byte, err error) {
		return []byte(machinetest.CA), []byte(client), nil
	}
}

// A previous cluster may have left a certificate behind. If only one of the two files is replaced, they must not count
// as valid.
func TestPartlyWrittenCertificateIsInvalid(t *testing.T) {
	for _, cutOff := range []string{"ca.crt", "client.pem"} {
		w := machinetest.New(t, machinetest.ClusterFile)
		lb := w.Hosts["10.10.4.10"]
		lb.Files["/etc/kubectl-ha/ca.crt"] = machinetest.OtherCA
		lb.Files["/etc/kubectl-ha/client.pem"] = machinetest.ClientCertificate(t, 365)
		lb.Fail["write /etc/kubectl-ha/"+cutOff] = machinetest.ErrBroken
		balancer := balanced(t, w)
		if err := IssueCertificate(balancer, issue(t), fixed(true)).Run(t.Context()); !errors.Is(err, machinetest.ErrBroken) {
			t.Fatal(err)
		}
		h := balanced(t, w).Hosts[0]
		if h.checkCertificate(identity(t).HasCA); h.certified {
			t.Errorf("interrupted before it wrote %s: the certificate counts as valid", cutOff)
		}
	}
}

// HAProxy uses the old certificate until it's reloaded. If kubectl-ha is killed before that, the new certificate on the
// disk is already valid. So a mark has to tell the next run to reload HAProxy.
func TestInterruptedRenewalStillReloadsHAProxy(t *testing.T) {
	for name, days := range map[string]int{"expires soon": 29, "expired": -1} {
		t.Run(name, func(t *testing.T) {
			w := machinetest.New(t, machinetest.ClusterFile)
			lb := w.Hosts["10.10.4.10"]
			lb.Files["/etc/haproxy/haproxy.cfg"] = "global\n"
			lb.Files["/etc/kubectl-ha/ca.crt"] = machinetest.CA
			lb.Files["/etc/kubectl-ha/client.pem"] = machinetest.ClientCertificate(t, days)
			balancer := balanced(t, w)
			if balancer.Hosts[0].checkCertificate(identity(t).HasCA); !balancer.Hosts[0].needsCertificate() {
				t.Fatal("the certificate isn't renewed")
			}
			if err := IssueCertificate(balancer, issue(t), fixed(true, server("cp1", "10.10.0.2"))).Run(t.Context()); err == nil {
				t.Fatal("want an error, because this HAProxy can't be reloaded")
			}
			mark, renewed := "write /etc/haproxy/haproxy.cfg.kubectl-ha-unconfirmed", "write /etc/kubectl-ha/client.pem"
			did := lb.Did()
			if before, _, found := strings.Cut(did, renewed); !found || !strings.Contains(before, mark) || strings.Contains(did, "\nreload haproxy\nwrite") {
				t.Errorf("did:\n%s", did)
			}
		})
	}
}

func TestCheckCertificate(t *testing.T) {
	for name, c := range map[string]struct {
		ca, client       string
		certified, renew bool
	}{
		"valid":                     {machinetest.CA, machinetest.ClientCertificate(t, 365), true, false},
		"expires soon":              {machinetest.CA, machinetest.ClientCertificate(t, 29), true, true},
		"expired":                   {machinetest.CA, machinetest.ClientCertificate(t, -1), false, false},
		"from the previous cluster": {machinetest.OtherCA, machinetest.ClientCertificate(t, 365), false, false},
		"invalid":                   {machinetest.CA, "nonsense", false, false},
		"without a CA":              {"", machinetest.ClientCertificate(t, 365), false, false},
		"no certificate":            {machinetest.CA, "", false, false},
	} {
		t.Run(name, func(t *testing.T) {
			w := machinetest.New(t, machinetest.ClusterFile)
			if c.ca != "" {
				w.Hosts["10.10.4.10"].Files["/etc/kubectl-ha/ca.crt"] = c.ca
			}
			if c.client != "" {
				w.Hosts["10.10.4.10"].Files["/etc/kubectl-ha/client.pem"] = c.client
			}
			h := balanced(t, w).Hosts[0]
			if h.checkCertificate(identity(t).HasCA); h.certified != c.certified || h.renew != c.renew {
				t.Errorf("certified %v, renew %v", h.certified, h.renew)
			}
		})
	}
}

// During a rotation, the cluster accepts both CAs, so each file on its own looks valid.
func TestCertificateFromTheOtherCAIsRenewed(t *testing.T) {
	ca := machinetest.NewAuthority(t).PEM // it has signed itself
	for client, want := range map[string]bool{ca: false, machinetest.ClientCertificate(t, 365): true} {
		w := machinetest.New(t, machinetest.ClusterFile)
		files := w.Hosts["10.10.4.10"].Files
		files["/etc/kubectl-ha/ca.crt"], files["/etc/kubectl-ha/client.pem"] = ca, client
		h := balanced(t, w).Hosts[0]
		h.expires = time.Now().Add(2 * renewBefore)
		if h.checkCertificate(func(string) bool { return true }); h.needsCertificate() != want {
			t.Errorf("got %t, want %t", !want, want)
		}
	}
}

func identity(t *testing.T) health.Identity {
	t.Helper()
	return health.Identity{CAs: []string{fingerprint(t)}}
}
