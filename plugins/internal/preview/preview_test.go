package preview

import (
	"encoding/json"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/plugins/internal/drift"
	"github.com/kubectl-ha/kubectl-ha/test/golden"
)

func TestFormats(t *testing.T) {
	p := &Preview{APIVersion: "kubectl-ha.io/v1alpha1", Kind: Kind, Cluster: "prod", FileSHA256: "0123"}
	if !p.Empty() || p.Tables()+p.Effects() != "" {
		t.Errorf("a plan without changes has the text %q", p.Tables()+p.Effects())
	}
	p.Append(Add, "w2", drift.Change{Where: "role", Text: "worker"}, drift.Change{Where: "host", Text: "root@10.10.21.2:22"})
	p.Append(Remove, "cp3", drift.Change{Where: "role", Text: "controller"})
	for _, name := range []string{"cp1", "cp2", "cp1"} {
		p.Append(Update, name, drift.Change{Where: "k0s.yaml", Text: "+ spec.api.extraArgs.event-ttl: 2h"})
	}
	p.Consequences = []Consequence{{
		Risk: "restarts", Text: "k0s will restart on cp1 and cp2.", Template: "k0s will restart on %s.",
		Subjects: []string{"cp1", "cp2"},
	}}
	p.Clients, p.LeftOut = "Clients keep working.", []string{"w1: no route to host"}

	golden.Compare(t, "text", p.Tables()+p.Effects())
	text, err := json.MarshalIndent(p, "", "  ")
	if err != nil {
		t.Fatal(err)
	}
	golden.Compare(t, "json", string(text)+"\n")
}
