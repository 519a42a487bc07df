package config

import (
	"strings"
	"testing"
)

func TestProxied(t *testing.T) {
	const proxy = "http://proxy.example:3128"
	addresses := []string{"api.example", "10.96.0.0/12", "10.0.0.1", "fd00::1", "10.0.0.1", ""}
	for want, environment := range map[string]map[string]string{
		"":                    {"HTTP_PROXY": proxy},
		"10.96.0.0/12":        {"HTTPS_PROXY": proxy, "NO_PROXY": ".example, 10.0.0.0/24,fd00::/8"},
		"api.example fd00::1": {"https_proxy": proxy, "no_proxy": "10.0.0.0/8"},
		"api.example 10.96.0.0/12 10.0.0.1 fd00::1": {"HTTPS_PROXY": proxy},
	} {
		if got := strings.Join(proxied(environment, addresses), " "); got != want {
			t.Errorf("%v: got %q, want %q", environment, got, want)
		}
	}
}
