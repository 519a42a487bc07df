package ipaddr

import "testing"

func TestParseRefusesZones(t *testing.T) {
	for text, valid := range map[string]bool{
		"10.0.0.1": true, "fd00::1": true, "fe80::1%eth0": false, "fd00::1%x;id": false, "name": false,
	} {
		if address, err := Parse(text); (err == nil) != valid || address.IsValid() != valid {
			t.Errorf("%s: got %v, %v", text, address, err)
		}
	}
}
