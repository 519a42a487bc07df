package config

import (
	"net/netip"
	"regexp"
	"strings"
)

func (s *Syncer) checkImage(f fields) {
	if s.Image != "" && s.ImageArchive != "" {
		f.at("imageArchive").fail("conflicts with image: remove one of the two")
	}
}

// image parses an image's name. It's strict, because a manifest contains the name.
func (v value) image() string {
	s := v.str()
	if s != "" && !regexp.MustCompile(`^[A-Za-z0-9][-A-Za-z0-9._:/@]*$`).MatchString(s) {
		v.fail("%q isn't a valid image name: use one such as registry.example/ha-syncer:v1", s)
	}
	return s
}

// hostUser parses a user's name. It's strict, because the host's sudoers file contains the name.
func (v value) hostUser() string {
	s := v.str()
	if s != "" && !regexp.MustCompile(`^[A-Za-z_][-A-Za-z0-9_.]{0,31}$`).MatchString(s) {
		v.fail("%q isn't a valid user name: use up to 32 letters, digits, dots, dashes and underscores", s)
	}
	return s
}

// networks parses a list of IP networks.
func (v value) networks() []netip.Prefix {
	var networks []netip.Prefix
	for _, item := range v.items() {
		if network, ok := item.network(); ok {
			networks = append(networks, network)
		}
	}
	return networks
}

// network parses an IP network or a single address.
func (v value) network() (netip.Prefix, bool) {
	s, ok := v.required("write a network such as 10.10.0.0/16, or remove the dash")
	if !ok {
		return netip.Prefix{}, false
	}
	network, err := netip.ParsePrefix(s)
	if address, addressErr := netip.ParseAddr(s); addressErr == nil && !strings.Contains(s, "%") {
		network, err = netip.PrefixFrom(address, address.BitLen()), nil
	}
	switch {
	case err != nil:
		v.fail("%q isn't a network: use one such as 10.10.0.0/16", s)
	case network != network.Masked():
		v.fail("%s isn't a network: use %s", s, network.Masked())
	case network.Bits() == 0:
		v.fail("%s contains all addresses: use the controllers' networks", s)
	default:
		return network, true
	}
	return netip.Prefix{}, false
}
