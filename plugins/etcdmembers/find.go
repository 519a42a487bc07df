package etcdmembers

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
)

var errNoMember = errors.New("etcd has no member")

// find returns the member with a name or ID. It also accepts names as "-o name" prints them.
func find(members []etcd.Member, argument string) (etcd.Member, error) {
	argument = strings.TrimPrefix(argument, namePrefix)
	var named []etcd.Member
	for _, m := range members {
		if m.Name != "" && strings.EqualFold(m.Name, argument) {
			named = append(named, m)
		}
	}
	if len(named) == 1 {
		return named[0], nil
	}
	if len(named) > 1 {
		return etcd.Member{}, fmt.Errorf("%d members are named %q: use the ID instead", len(named), argument)
	}
	if id, err := strconv.ParseUint(strings.TrimPrefix(argument, "0x"), 16, 64); err == nil {
		if i := slices.IndexFunc(members, func(m etcd.Member) bool { return m.ID == id }); i >= 0 {
			return members[i], nil
		}
	}
	var all []string
	for _, m := range members {
		all = append(all, m.String())
	}
	return etcd.Member{}, fmt.Errorf("%w %q: choose one of %s", errNoMember, argument, strings.Join(all, ", "))
}
