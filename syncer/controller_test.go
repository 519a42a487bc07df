package syncer

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
)

func ip(text string) netip.Addr { return netip.MustParseAddr(text) }

func TestDesired(t *testing.T) {
	one, two := Controller{Name: "cp1", Address: ip("10.0.0.1"), Role: voter}, Controller{Name: "cp2", Address: ip("10.0.0.2"), Leaving: true}
	previous := Controller{Name: "cp0", Address: one.Address, Leaving: true, Role: previousMember}
	for name, c := range map[string]struct{ members, want []Controller }{
		"no members":                       {nil, nil},
		"a leaving member stays":           {[]Controller{one, two}, []Controller{one, two}},
		"members without an address":       {[]Controller{one, {Name: "cp3"}, {Name: "cp4"}}, []Controller{one, {Name: "cp3"}, {Name: "cp4"}}},
		"a leaver without an address":      {[]Controller{one, {Name: "cp3", Leaving: true}}, []Controller{one}},
		"a reinstalled host":               {[]Controller{previous, one}, []Controller{one}},
		"two leaving members, one address": {[]Controller{previous, {Name: "cp9", Address: one.Address, Leaving: true}}, []Controller{previous}},
	} {
		t.Run(name, func(t *testing.T) {
			for range 20 { // objects can have any order
				rand.Shuffle(len(c.members), func(i, j int) { c.members[i], c.members[j] = c.members[j], c.members[i] })
				if got := desired(c.members); !slices.Equal(got, c.want) {
					t.Fatalf("got  %+v\nwant %+v", got, c.want)
				}
			}
		})
	}
}
