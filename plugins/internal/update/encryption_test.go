package update

import (
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/encryption"
)

// encrypting returns the configuration of each controller. In a text, - is the provider identity, and a letter is a key.
func encrypting(t *testing.T, texts string) []encryption.Config {
	var all []encryption.Config
	for text := range strings.FieldsSeq(texts) {
		file := "resources:\n- resources: [secrets]\n  providers:\n"
		for _, key := range strings.Split(text, "") {
			if key == "-" {
				file += "  - identity: {}\n"
			} else { // A and a have the same name, but different secrets
				file += "  - aescbc: {keys: [{name: " + strings.ToLower(key) + ", secret: " + key + "}]}\n"
			}
		}
		c, err := encryption.Parse([]byte(file))
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, c)
	}
	return all
}

func TestCheckRollout(t *testing.T) {
	for name, c := range map[string]struct {
		before, after string
		safe          bool
	}{
		"turned on at once":            {"- -", "a- a-", false},
		"on a single controller":       {"-", "a-", true},
		"first step":                   {"- -", "-a -a", true},
		"second step":                  {"-a -a", "a- a-", true},
		"second step, continued":       {"a- -a", "a- a-", true},
		"first step isn't finished":    {"-a -", "a- a-", false},
		"new key in the first place":   {"a a", "ba ba", false},
		"key replaced on a single one": {"a", "b", false},
		"secret changed":               {"a a", "A A", false},
		"turned off at once":           {"a- a-", "- -", false},
		"different keys":               {"-ab -ab", "a- b-", false},
	} {
		if err := checkRollout(encrypting(t, c.before), encrypting(t, c.after)); err == nil != c.safe {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
