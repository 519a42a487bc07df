package config

import (
	"net"
	"path"
	"regexp"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/kubectl-ha/kubectl-ha/pkg/ipaddr"
)

// Defaults for the fields of the LoadBalancer document.
const (
	DefaultLoadBalancerName = "control-plane"
	DefaultBalance          = "leastconn"
	DefaultConfigPath       = "/etc/haproxy/haproxy.cfg"
	DefaultStatsListen      = ":9000"
	DefaultDrainTimeout     = 30 * time.Second

	DefaultMaxRemovalPercent = 34
)

// newLoadBalancer returns a load balancer with all defaults that don't depend on the cluster.
func newLoadBalancer() *LoadBalancer {
	lb := &LoadBalancer{}
	value{r: &reader{}}.read(lb.fields) // like an empty document
	return lb
}

// NewLoadBalancer returns a load balancer with this address, defaults for everything else, and no hosts.
func NewLoadBalancer(address string) *LoadBalancer {
	lb := newLoadBalancer()
	lb.Address = ipaddr.Canonical(address)
	return lb
}

// loadBalancer parses the LoadBalancer document.
func (p *parser) loadBalancer(doc value) {
	lb := &LoadBalancer{Line: doc.line}
	p.file.LoadBalancer = lb
	doc.read(lb.fields)
	spec := doc.find("spec")
	hosts := spec.find("hosts")
	p.file.noHosts = len(lb.Hosts) == 0 && (!spec.present() || spec.node.Kind == yaml.MappingNode) &&
		(!hosts.present() || hosts.node.Kind == yaml.SequenceNode)
	for _, name := range []string{"address", "hosts", "command", "stats", "syncer"} {
		p.file.lines["lb "+name] = spec.find(name).line
	}
	for _, name := range []string{"kubeAPI", "konnectivity", "controllerJoin"} {
		p.file.lines["lb "+name] = spec.find("ports", name).line
	}
}

// loadBalancerName parses the name. It's strict, because the markers in haproxy.cfg contain the name.
func (v value) loadBalancerName() string {
	s := v.str()
	if s == "" {
		return DefaultLoadBalancerName
	}
	if len(s) > 63 || !regexp.MustCompile(`^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$`).MatchString(s) {
		v.fail("%q isn't a valid name: use up to 63 lower-case letters, digits, dots and dashes", s)
	}
	return s
}

func (v value) loadBalancerAddress() string {
	s := ipaddr.WithoutBrackets(v.str())
	if s == "" {
		return ""
	}
	if err := checkHost(s); err != nil {
		v.fail("%v", err)
	} else if strings.Contains(s, "%") {
		v.fail("%q has a zone: use an address that all hosts can reach", s)
	}
	return ipaddr.Canonical(s)
}

func (v value) balance() string {
	if v.str() == "source" {
		v.fail("with source, konnectivity agents can't connect to all controllers: use leastconn or roundrobin")
		return DefaultBalance
	}
	return oneOf(v, DefaultBalance, "roundrobin", "random")
}

func (v value) configPath() string {
	s := v.remote()
	if s == "" {
		return DefaultConfigPath
	}
	if strings.ContainsFunc(s, isBlank) || strings.HasSuffix(s, "/") {
		v.fail("%q isn't the path of a file: use one such as %s", s, DefaultConfigPath)
	}
	return path.Clean(s)
}

// listen parses "[address]:port". The address "*" is the same as an empty one.
func (v value) listen() string {
	s := v.str()
	if s == "" {
		return DefaultStatsListen
	}
	host, port, err := net.SplitHostPort(s)
	n, numberErr := strconv.Atoi(port)
	if err != nil || numberErr != nil || n < 1 || n > 65535 || host != "" && host != "*" && net.ParseIP(host) == nil {
		v.fail("%q isn't a valid address to listen on: use :PORT or ADDRESS:PORT", s)
		return DefaultStatsListen
	}
	return s
}
