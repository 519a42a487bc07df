package config

import (
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/kubectl-ha/kubectl-ha/pkg/ipaddr"
)

// k0sConfig parses spec.k0s.config. It keeps all fields, but only checks those that matter for high availability. k0s
// checks the others itself.
func (p *parser) k0sConfig(v value, c *Cluster) {
	c.K0s.Config, c.K0s.written = v.object(), writtenBelow(v, leafOf)
	at := func(path string) value { return v.find(strings.Split(path, ".")...) }

	for _, path := range []string{
		"spec", "spec.api", "spec.storage", "spec.storage.etcd", "spec.network", "spec.konnectivity",
		"spec.network.nodeLocalLoadBalancing", "spec.network.controlPlaneLoadBalancing",
	} {
		if m := at(path); m.present() && m.node.Kind != yaml.MappingNode {
			m.fail("must contain fields (name: value), but is %s", m.kind())
		}
	}
	p.k0sAddresses(at)
	at("spec.api.port").port(0)
	at("spec.api.k0sApiPort").port(0)
	at("spec.konnectivity.agentPort").port(0)
	p.k0sStorage(at)
	for _, field := range []string{"externalAddress", "port", "k0sApiPort"} {
		p.file.lines["k0s "+field] = at("spec.api." + field).line
	}
	for name, field := range map[string]string{"k0s nllb": "nodeLocalLoadBalancing",
		"k0s cplb": "controlPlaneLoadBalancing"} {
		enabled := at("spec.network." + field + ".enabled")
		enabled.boolean()
		p.file.lines[name] = enabled.line
	}
	p.file.lines["k0s agentPort"] = at("spec.konnectivity.agentPort").line
	p.file.lines["k0s konnectivity"] = at("spec.konnectivity.externalAddress").line
}

func (p *parser) k0sAddresses(at func(string) value) {
	external := at("spec.api.externalAddress")
	if s := ipaddr.WithoutBrackets(external.str()); s != "" {
		if host, _, ok := hostPort(s); ok {
			external.fail("%q contains a port, which would break the join tokens of controllers: write %s, and set ports in "+
				"spec.api.port and spec.api.k0sApiPort", s, ipaddr.WithoutBrackets(host))
		} else if err := checkHost(s); err != nil {
			external.fail("%v", err)
		}
	}
	for _, san := range at("spec.api.sans").items() {
		if s := san.str(); s != "" && !strings.HasPrefix(s, "*.") && checkHost(ipaddr.WithoutBrackets(s)) != nil {
			san.fail("%q isn't a valid IP address or hostname", s)
		}
	}
	for _, path := range []string{"spec.api.address", "spec.storage.etcd.peerAddress"} {
		own := at(path)
		if s := own.str(); s != "" {
			own.warn("ignoring %s: each controller uses its own address", s)
		}
	}
}

func (p *parser) k0sStorage(at func(string) value) {
	storage := at("spec.storage.type")
	database := at("spec.storage.kine.dataSource").str()
	switch s := storage.str(); {
	case s == "" || s == "etcd":
	case s != "kine":
		storage.fail("%q isn't valid: use etcd, or remove it", s)
	case database == "" || strings.HasPrefix(database, "sqlite"):
		storage.fail("other controllers can't join, because the data is in SQLite: use etcd, or remove it. k0s can't " +
			"convert a running cluster, so set up a new one")
	default:
		storage.fail("controllers that share an external database aren't supported, because all commands find the " +
			"controllers through etcd: use etcd, or remove it. k0s can't convert a running cluster, so set up a new one")
	}
	if external := at("spec.storage.etcd.externalCluster"); external.present() {
		external.fail("an external etcd cluster isn't supported, because all commands find the controllers through " +
			"their own etcd: remove it")
	}
}
