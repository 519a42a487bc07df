package k0s

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

func parseJSON(t *testing.T, text string) (object map[string]any) {
	t.Helper()
	if err := json.Unmarshal([]byte(text), &object); err != nil {
		t.Fatal(err)
	}
	return object
}

func TestLosses(t *testing.T) {
	release := Release{Chart: Chart{Name: "app", Version: "^2.0"}, Installed: "2.10.0"}
	for entry, want := range map[string][]Loss{
		`{"name": "other"}`:                                                       {{release, ""}},
		`{"name": ["app"]}`:                                                       {{release, ""}},
		`{"name": "app"}`:                                                         nil,
		`{"name": "app", "version": "^2.0"}`:                                      nil,
		`{"name": "app", "version": "v2.10.0"}`:                                   nil,
		`{"name": "app", "version": "10.0.0"}`:                                    nil,
		`{"name": "app", "version": "2.9.0"}`:                                     {{release, "2.9.0"}},
		`{"name": "app", "version": "2.10.0-rc.1"}`:                               {{release, "2.10.0-rc.1"}},
		`{"name": "app", "version": 1.5}`:                                         {{release, "1.5"}},
		`{"name": "app", "chartname": "/charts/app-1.0.0.tgz", "version": "3.0"}`: {{release, "1.0.0"}},
		`{"name": "app", "chartname": "oci://example.com:5000/app:1.0.0"}`:        {{release, "1.0.0"}},
		`{"name": "app", "chartname": "oci://10.0.0.1:5000/app"}`:                 nil,
	} {
		charts := Charts(parseJSON(t, `{"spec": {"extensions": {"helm": {"charts": [`+entry+`]}}}}`))
		if got := Losses([]Release{release}, charts); !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", entry, got, want)
		}
	}
}

func TestReleaseOf(t *testing.T) {
	const ours = `"labels": {"k0s.k0sproject.io/stack": "helm"}, "name": "k0s-addon-chart-app"`
	for metadata, want := range map[string]bool{
		ours: true,
		ours + `, "deletionTimestamp": "2026-01-01T00:00:00Z"`:                          false,
		`"labels": {"k0s.k0sproject.io/stack": "mine"}, "name": "k0s-addon-chart-app"`:  false,
		`"labels": {"k0s.k0sproject.io/stack": "helm"}, "name": "app"`:                  false,
		`"labels": {"k0s.k0sproject.io/stack": "helm"}, "name": "k0s-addon-chart-a\nb"`: false,
	} {
		const object = `{"metadata": {%s}, "spec": {"version": "^1"}, "status": {"version": "1.2.3"}}`
		got := ReleaseOf(&unstructured.Unstructured{Object: parseJSON(t, fmt.Sprintf(object, metadata))})
		if (got != nil) != want || want && *got != (Release{Chart{"app", "^1"}, "1.2.3"}) {
			t.Errorf("%s: got %v", metadata, got)
		}
	}
}
