package etcd

// CanSpareVoter reports whether etcd keeps its quorum without one more voter, even if all doubtful ones are down.
func CanSpareVoter(members []Member, isDoubtful func(Member) bool) bool {
	mayFail := Tolerates(Voters(members))
	for _, m := range members {
		if !m.Learner && isDoubtful(m) {
			mayFail--
		}
	}
	return mayFail > 0
}
