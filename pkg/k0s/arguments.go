package k0s

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strings"
	"time"
)

// parseFlags returns all values of the flags on a command line of k0s, by their long names without dashes. A flag
// without a value is "true".
func parseFlags(args []string) map[string][]string {
	long := map[string]string{"-c": "config", "-d": "debug", "-e": "env", "-l": "logging", "-v": "verbose"}
	flags := map[string][]string{}
	for i := 0; i < len(args); i++ {
		name, value, found := strings.Cut(args[i], "=")
		if !strings.HasPrefix(name, "-") {
			continue
		}
		switch {
		case found:
		case i+1 < len(args) && (!strings.HasPrefix(args[i+1], "-") || strings.HasSuffix(name, extraArgs)):
			i++
			value = args[i]
		default:
			value = "true"
		}
		name = cmp.Or(long[name], strings.TrimLeft(name, "-"))
		flags[name] = append(flags[name], value)
	}
	return flags
}

// extraArgs ends the names of flags whose values are flags of another program.
const extraArgs = "-extra-args"

// persistentFlags returns the flags that change how k0s runs, with sorted lists. It leaves out those that only matter
// when k0s is installed or joins, k0s's defaults, and the data directory, which Instance adds.
func persistentFlags(args []string) map[string]string {
	flags := map[string]string{}
	for name, values := range parseFlags(args) {
		value := values[len(values)-1]
		switch {
		case slices.Contains([]string{"force", "env", "start", "token-file", "data-dir"}, name), name == "config" &&
			value == ConfigPath:
			continue
		case slices.Contains([]string{"labels", "taints", "disable-components", "feature-gates", "logging"}, name):
			items := strings.Split(strings.ReplaceAll(strings.Join(values, ","), `"`, ""), ",")
			if name == "logging" { // `k0s install` adds the default levels of all other components
				items = slices.DeleteFunc(items, func(item string) bool {
					return strings.HasSuffix(item, "=info") || strings.HasSuffix(item, "=1")
				})
			}
			slices.Sort(items)
			value = strings.Join(items, ",")
		case strings.HasSuffix(name, extraArgs):
			value = strings.Join(slices.Sorted(strings.FieldsSeq(value)), " ")
		case name == "kubelet-root-dir" && value != "":
			value = path.Clean(value)
		case strings.HasSuffix(name, "-timeout"), strings.HasSuffix(name, "-frequency"):
			if d, err := time.ParseDuration(value); err == nil { // `k0s install` writes 1m as 1m0s
				value = d.String()
			}
		}
		if value != "" && value != "false" {
			flags[name] = value
		}
	}
	return flags
}

// Changes compares the installation with the command line of a running k0s. It returns one line for each flag that
// would be added (+), removed (-) or changed. show returns a value without its secrets.
func (i Install) Changes(running []string, show func(name, value string) string) []string {
	desired, current := persistentFlags(i.Args()), persistentFlags(running)
	var lines []string
	names := slices.Collect(maps.Keys(desired))
	for name := range current {
		if _, found := desired[name]; !found {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	for _, name := range names {
		after, wanted := desired[name]
		before, exists := current[name]
		switch {
		case !exists:
			lines = append(lines, "+ --"+name+"="+show(name, after))
		case !wanted:
			lines = append(lines, "- --"+name+"="+show(name, before))
		case before != after:
			lines = append(lines, "--"+name+"="+show(name, before)+" → "+show(name, after))
		}
	}
	return lines
}

// ControlPlaneTaint is what k0s gives a controller with a kubelet, unless it has --no-taints (k0s v1.36.3,
// cmd/controller).
const ControlPlaneTaint = "node-role.kubernetes.io/control-plane:NoSchedule"

// Registration returns the labels (KEY=VALUE) and taints (KEY[=VALUE]:EFFECT) on a command line of k0s. A kubelet only
// uses them when it creates its Node.
func Registration(args []string) (labels, taints []string) {
	flags := persistentFlags(args)
	kubelet := parseFlags(strings.Fields(flags["kubelet"+extraArgs]))
	items := func(own string, kubelets []string) []string {
		if len(kubelets) > 0 { // they replace k0s's
			own = strings.Join(kubelets, ",")
		}
		return strings.FieldsFunc(own, func(r rune) bool { return strings.ContainsRune(`,"' `, r) })
	}
	if flags["enable-worker"] != "" && flags["no-taints"] == "" {
		flags["taints"] += "," + ControlPlaneTaint
	}
	return items(flags["labels"], kubelet["node-labels"]), items(flags["taints"], kubelet["register-with-taints"])
}
