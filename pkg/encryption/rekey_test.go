package encryption

import "testing"

func TestEachStepOfARotationReadsWhatThePreviousOneWrites(t *testing.T) {
	old := []byte(`resources:
- resources: [secrets]
  providers: [{secretbox: {keys: [{name: a, secret: one}, {name: b, secret: two}]}}, {identity: {}}]
- resources: [configmaps]
  providers: [{kms: {name: vault}}]`)
	must := func(text []byte, err error) []byte {
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	next := must(Rekey(old, "c", "three"))
	var steps []Config
	for _, text := range [][]byte{old, must(Combine(old, next)), must(Combine(next, old)), next} {
		c, err := Parse(text)
		steps = append(steps, c)
		must(nil, err)
	}
	for i := range steps[1:] {
		_, forward := Unreadable(steps[i], steps[i+1])
		if _, backward := Unreadable(steps[i+1], steps[i]); forward || backward {
			t.Errorf("the steps %d and %d can't read each other's objects", i, i+1)
		}
	}
	if dropped := Dropped(steps[2], steps[3]); len(dropped) != 2 || !steps[3].HasLocalKey("secrets") || steps[3].HasLocalKey("configmaps") {
		t.Errorf("only the two local keys may be dropped, but got %v", dropped)
	}
	if _, err := Rekey([]byte("resources: [{providers: [{kms: {name: vault}}]}]"), "c", "three"); err == nil {
		t.Error("a file without a local key must be an error")
	}
}
