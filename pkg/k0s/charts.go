package k0s

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/version"
)

// Chart is an entry in spec.extensions.helm.charts, without anything that may be secret.
type Chart struct {
	Name    string // of its release
	Version string `json:",omitempty"` // a version or a range; empty for the latest one, or if it's unknown
}

// Release is a Helm release that k0s has installed for a Chart. k0s's leader uninstalls it as soon as its own
// configuration has no Chart with that name (k0s v1.36.3, pkg/component/controller/extensions_controller.go).
type Release struct {
	Chart
	Installed string `json:",omitempty"` // version; empty if it's unknown
}

var (
	releaseName  = regexp.MustCompile(`^[a-z0-9][a-z0-9.-]{0,52}$`) // Helm refuses other names
	chartVersion = regexp.MustCompile(`^[\w.+*^~<>=!|, -]{1,64}$`)
	// versionInSource matches the version in an archive's name, and in the tag of an OCI chart.
	versionInSource = regexp.MustCompile(`(?:-(v?\d+\.\d+\.\d+[^/]*)\.tgz|:(v?\d+\.\d+\.\d+[^/]*))$`)
)

// chartOf returns a Chart from the fields of an entry or of a Chart object. If the name is invalid, valid is false.
func chartOf(name, source, requested any) (c Chart, valid bool) {
	text := func(v any) string { return fmt.Sprint(cmp.Or[any](scalar(v), "")) }
	c = Chart{Name: text(name), Version: text(requested)}
	if match := versionInSource.FindStringSubmatch(text(source)); match != nil {
		c.Version = match[1] + match[2]
	}
	c.Version = chartVersion.FindString(c.Version)
	return c, releaseName.MatchString(c.Name)
}

// scalar returns nil for a mapping or a list.
func scalar(v any) any {
	switch v.(type) {
	case map[string]any, []any:
		return nil
	}
	return v
}

// field returns the value at a path in an object, or nil.
func field(object map[string]any, path ...string) any {
	v, _, _ := unstructured.NestedFieldNoCopy(object, path...)
	return v
}

// Charts returns the charts in a k0s.yaml or in the ClusterConfig object.
func Charts(config map[string]any) []Chart {
	var charts []Chart
	entries, _ := field(config, "spec", "extensions", "helm", "charts").([]any)
	for _, entry := range entries {
		fields, _ := entry.(map[string]any)
		source := cmp.Or(scalar(fields["chartname"]), scalar(fields["chartName"])) // k0s ignores the case
		if c, valid := chartOf(fields["name"], source, fields["version"]); valid {
			charts = append(charts, c)
		}
	}
	return charts
}

// ReleaseOf returns the release of a Chart object. It's nil if the user has created the object, or if k0s is already
// uninstalling the release.
func ReleaseOf(object *unstructured.Unstructured) *Release {
	name, generated := strings.CutPrefix(object.GetName(), "k0s-addon-chart-")
	c, valid := chartOf(name, field(object.Object, "spec", "chartName"), field(object.Object, "spec", "version"))
	if !generated || !valid || object.GetLabels()["k0s.k0sproject.io/stack"] != "helm" ||
		object.GetDeletionTimestamp() != nil {
		return nil
	}
	installed, _ := field(object.Object, "status", "version").(string)
	return &Release{Chart: c, Installed: chartVersion.FindString(installed)}
}

// Loss is a release that k0s would uninstall or downgrade.
type Loss struct {
	Release
	To string // the older version, or a range that may not include the installed one; empty if k0s uninstalls it
}

// String returns what k0s would do, such as "uninstall the release ingress (4.11.2)".
func (l Loss) String() string {
	from := cmp.Or(l.Installed, l.Version)
	switch _, err := version.ParseSemantic(l.To); {
	case l.To == "" && from == "":
		return "uninstall the release " + l.Name
	case l.To == "":
		return fmt.Sprintf("uninstall the release %s (%s)", l.Name, from)
	case err != nil:
		return fmt.Sprintf("change the release %s from %s to %s, which may be a downgrade", l.Name, from, l.To)
	}
	return fmt.Sprintf("downgrade the release %s from %s to %s", l.Name, from, l.To)
}

// Losses returns what happens to the releases if k0s applies these charts.
func Losses(releases []Release, charts []Chart) []Loss {
	var losses []Loss
	for _, r := range releases {
		i := slices.IndexFunc(charts, func(c Chart) bool { return c.Name == r.Name })
		if i < 0 {
			losses = append(losses, Loss{Release: r})
		} else if to := charts[i].Version; to != r.Version && mayBeOlder(to, cmp.Or(r.Installed, r.Version)) {
			losses = append(losses, Loss{Release: r, To: to})
		}
	}
	return losses
}

// mayBeOlder reports whether Helm may choose an older version than the installed one.
func mayBeOlder(requested, installed string) bool {
	from, err := version.ParseSemantic(installed)
	if err != nil || requested == "" {
		return false
	}
	to, err := version.ParseSemantic(requested)
	return err != nil || to.LessThan(from)
}
