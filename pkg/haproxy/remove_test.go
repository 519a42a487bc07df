package haproxy

import (
	"os"
	"strings"
	"testing"
	"time"
)

func TestPlanRemovalRestoresTheFile(t *testing.T) {
	const base = "global\n    daemon\n\ndefaults\n    mode http\n"
	const site = "listen web\n    bind :80\n"
	block := Render(Spec{Name: "control-plane"}.WithDefaults(), NewSlots(nil, 1))
	for name, c := range map[string]struct {
		before string
		others Others
		idle   bool
	}{
		"no file":              {idle: true},
		"the package's file":   {before: base, idle: true},
		"no listener":          {before: base + "resolvers dns\n    parse-resolv-conf\nbackend old\n", idle: true},
		"another site":         {before: base + site},
		"CRLF":                 {before: string(toCRLF([]byte(base + site)))},
		"site in another file": {before: base, others: Others{After: []File{{Path: "/web.cfg", Content: []byte(site)}}}},
	} {
		with, err := ReplaceBlock([]byte(c.before), block)
		if err != nil {
			t.Fatal(err)
		}
		for _, cur := range []*Current{
			{Config: with, Others: c.others},
			{Config: []byte(c.before), Others: c.others, Unconfirmed: true}, // interrupted before the reload
		} {
			if got, err := planRemoval(cur, File{}); err != nil || got == nil || string(got.Config) != c.before || got.Idle != c.idle {
				t.Errorf("%s: got %+v, %v", name, got, err)
			}
		}
		if got, err := planRemoval(&Current{Config: []byte(c.before)}, File{}); err != nil || got != nil {
			t.Errorf("%s, without a block: got %+v, %v", name, got, err)
		}
	}
}

func TestPlanRemovalRestoresAdoptedSections(t *testing.T) {
	const site = "listen web\n    bind :80\n"
	const otherCluster = "listen other\n    bind 10.10.4.99:6443\n    mode tcp\n    server a 10.20.0.2:6443\n"
	const byName = "listen api\n    bind :6443\n    server a cp1.example.com:6443\n"
	guide := string(completeLine(fixture(t, "user/guide.cfg")))
	for name, c := range map[string]struct {
		original string
		from, to string // an edit after the adoption
		restores bool
	}{
		"the guide's file":        {original: guide, restores: true},
		"CRLF":                    {original: string(toCRLF([]byte(guide))), restores: true},
		"no final newline":        {original: strings.TrimSpace(guide), restores: true},
		"another cluster":         {original: guide + otherCluster, restores: true},
		"DNS name":                {original: byName, restores: true},
		"DNS name and a site":     {original: byName + site},
		"bind address and a site": {original: strings.Replace(guide, "bind :6443", "bind 10.10.4.10:6443", 1)},
		"loop and a site":         {original: strings.Replace(byName, "cp1.example.com", "127.0.0.1", 1) + site},
		"changed setting":         {original: guide, from: "4000", to: "5000"},
		"added site":              {original: guide, from: "# Listen\n", to: "# Listen\n" + site},
		"deleted site":            {original: guide + site, from: site},
		"deleted another cluster": {original: guide + otherCluster, from: otherCluster},
	} {
		t.Run(name, func(t *testing.T) {
			adoption, err := adopt(t, current(t, []byte(c.original), Others{}), "10.20.0.2:6443")
			if err != nil {
				t.Fatal(err)
			}
			adopted, err := adoption.Replace(Render(adoption.Fit(testSpec()), NewSlots(guideServers(), 2)))
			if err != nil {
				t.Fatal(err)
			}
			edit := func(cfg []byte) []byte { return []byte(strings.Replace(string(cfg), c.from, c.to, 1)) }
			want := completeLine([]byte(c.original))
			if !c.restores {
				want = edit(adoption.Remaining())
			}
			interrupted := current(t, want, Others{})
			interrupted.Unconfirmed = true
			for _, cur := range []*Current{current(t, edit(adopted), Others{}), interrupted} {
				got, err := planRemoval(cur, File{Path: "backup", Content: []byte(c.original)})
				if err != nil {
					t.Fatal(err)
				}
				if diff := Diff("haproxy.cfg", want, got.Config); diff != "" || got.Restores != c.restores {
					t.Errorf("restores: %v\n%s", got.Restores, diff)
				}
			}
		})
	}
}

func TestOriginalHasNoBlock(t *testing.T) {
	b := NewBalancer(&localMachine{}, nil, Spec{}, Options{})
	b.config = t.TempDir() + "/haproxy.cfg"
	if got, err := b.original(t.Context()); err != nil || got.Path != "" {
		t.Errorf("without backups: got %q, %v", got, err)
	}
	adopted, later := BackupPath(b.config, time.Unix(0, 0)), BackupPath(b.config, time.Now())
	for path, text := range map[string]string{adopted: "listen api\n", later: beginMarker + " control-plane\n"} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := b.original(t.Context()); err != nil || got.Path != adopted {
		t.Errorf("got %q, %v", got, err)
	}
}
