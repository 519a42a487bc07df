package rollout

import "testing"

func TestServersAgree(t *testing.T) {
	for name, c := range map[string]struct {
		counts []int
		want   bool
	}{
		"all know each other":           {[]int{3, 3, 3}, true},
		"one hasn't counted again":      {[]int{3, 3, 2}, false},
		"none has counted again":        {[]int{2, 2, 2}, false},
		"one restarts":                  {[]int{3, 0, 3}, false},
		"one isn't in the cluster file": {[]int{3, 3}, true},
		"konnectivity is off":           {[]int{0, 0, 0}, true},
	} {
		if got := agree(c.counts); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
