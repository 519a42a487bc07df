package config

import (
	"strconv"
	"strings"
)

// flagWord is a word in installFlags, with its list item.
type flagWord struct {
	text string
	item value
}

// applyInstallFlags parses the flags for `k0s install`. If a flag has its own field in the host's entry, it sets that
// field instead, like k0sctl.
func applyInstallFlags(f fields, h *HostEntry, c *Cluster) {
	var words []flagWord
	for _, item := range f.at("installFlags").items() {
		split, err := flagWordsOf(item.str())
		if err != nil {
			item.fail("%v", err)
			continue
		}
		for _, word := range split {
			words = append(words, flagWord{word, item})
		}
	}
	r := flagReader{f, h, c}
	for len(words) > 0 {
		words = r.next(words)
	}
}

// kubeletArgs is a flag whose value consists of flags for the kubelet.
const kubeletArgs = "--kubelet-extra-args"

// flagWordsOf splits an item of installFlags into words. It can contain several flags, as in cfctl. But everything
// after
// --kubelet-extra-args belongs to that flag, as in k0sctl, unless its value is in quotes.
func flagWordsOf(item string) ([]string, error) {
	before, value, found := strings.Cut(item, kubeletArgs)
	words, err := splitWords(before)
	if !found || err != nil || len(value) < 2 || strings.ContainsAny(value[1:2], `"'`) {
		return splitWords(item)
	}
	args, err := splitWords(value[1:])
	return append(words, kubeletArgs+"="+strings.Join(args, " ")), err
}

// flagReader applies the install flags of a host.
type flagReader struct {
	fields  fields // the host's entry
	host    *HostEntry
	cluster *Cluster
}

// next applies the first flag and returns the remaining words.
func (r flagReader) next(words []flagWord) []flagWord {
	word := words[0]
	rest := words[1:]
	if !strings.HasPrefix(word.text, "-") || strings.Trim(word.text, "-") == "" {
		word.item.fail("%q isn't a flag: start it with --", word.text)
		return rest
	}
	name, text, hasText := strings.Cut(word.text, "=")
	var next []string // the value, if it's a separate word
	if !hasText && len(rest) > 0 && !strings.HasPrefix(rest[0].text, "-") {
		text, next = rest[0].text, []string{rest[0].text}
	}
	switch name {
	case "--single", "--enable-worker", "--no-taints", "--enable-dynamic-config", "--force":
		r.switchFlag(word, name, text, hasText)
		return rest
	case "--data-dir", "--kubelet-root-dir", "--config", "-c", "--token-file":
		r.pathFlag(word, name, text)
	default:
		r.host.InstallFlags = append(append(r.host.InstallFlags, word.text), next...)
	}
	return rest[len(next):]
}

// switchFlag applies flags that are true or false.
func (r flagReader) switchFlag(word flagWord, name, text string, hasText bool) {
	h := r.host
	on := true
	if hasText {
		var err error
		if on, err = strconv.ParseBool(text); err != nil {
			word.item.fail("%s isn't valid: use only %s", word.text, name)
			return
		}
	}
	if !on {
		return
	}
	switch name {
	case "--single":
		failSingle(word.item)
	case "--enable-worker":
		if h.Role != "" {
			h.Role = RoleControllerWorker
		}
	case "--no-taints":
		h.NoTaints = true
	case "--enable-dynamic-config":
		r.cluster.K0s.DynamicConfig = true
	case "--force":
		word.item.warn("ignoring --force: the service is always reinstalled if that's necessary")
	}
}

// pathFlag applies flags with a path.
func (r flagReader) pathFlag(word flagWord, name, text string) {
	h := r.host
	if text == "" {
		word.item.fail("%s has no value: write %s=PATH", name, name)
		return
	}
	switch name {
	case "--data-dir":
		h.DataDir = word.item.checkStateDir(text)
	case "--kubelet-root-dir":
		h.KubeletRootDir = word.item.checkStateDir(text)
	case "--token-file":
		word.item.warn("ignoring --token-file: join tokens are in a separate file, and removed after use")
	default:
		if text != "/etc/k0s/k0s.yaml" {
			word.item.warn("ignoring %s: k0s's configuration has to be /etc/k0s/k0s.yaml, because `k0s token` and "+
				"`k0s etcd` use no other file", name)
		}
	}
}

// FlagValues returns the values of an install flag, such as "--labels". A flag can be repeated.
func (h *HostEntry) FlagValues(flag string) []string {
	var values []string
	for i, word := range h.InstallFlags {
		if value, found := strings.CutPrefix(word, flag+"="); found {
			values = append(values, value)
		} else if word == flag && i+1 < len(h.InstallFlags) {
			values = append(values, h.InstallFlags[i+1])
		}
	}
	return values
}

// Labels returns the Node's labels from the host's install flags.
func (h *HostEntry) Labels() map[string]string {
	labels := map[string]string{}
	for _, text := range h.FlagValues("--labels") {
		for pair := range strings.SplitSeq(text, ",") {
			if name, label, ok := strings.Cut(strings.TrimSpace(pair), "="); ok {
				labels[name] = label
			}
		}
	}
	return labels
}
