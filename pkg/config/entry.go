package config

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
)

// newHostEntry is the entry of a new host. Its settings come from another host.
type newHostEntry struct {
	fields  []*yaml.Node // names and values
	style   yaml.Style
	leftOut []string
}

// shared returns the fields that are usually the same for all hosts with the same role. The others, such as names and
// addresses, are different for each host.
func shared() []string {
	return []string{"ssh", "openSSH", "localhost", "role", "noTaints", "privateInterface", "dataDir", "kubeletRootDir",
		"environment", "uploadBinary", "useExistingK0s", "k0sBinaryPath", "k0sDownloadURL", "k0sInstallPath", "installFlags"}
}

// newEntry creates the entry of a new host. It copies the settings from the first host with the same role, or else from
// the first controller.
func newEntry(hosts []*HostEntry, nodes []*yaml.Node, ssh *SSH, role Role) *newHostEntry {
	first := slices.IndexFunc(hosts, (*HostEntry).IsController)
	role = cmp.Or(role, hosts[first].Role)
	model := slices.IndexFunc(hosts, func(h *HostEntry) bool { return h.Role == role && !h.leave && !h.Reset })
	if model < 0 {
		model = first
	}
	other := hosts[model].Role != role // then don't copy fields that depend on the role
	var r reader
	e := &newHostEntry{}
	connected := false
	entry := r.value("", nodes[model].Line, nodes[model])
	e.style = entry.node.Style & yaml.FlowStyle
	for _, field := range entry.entries() {
		switch {
		case !field.present():
			continue
		case field.name == "files":
			e.addFiles(hosts, model, role, field.value)
			continue
		case !slices.Contains(shared(), field.name):
			if field.name == "hooks" {
				e.leftOut = append(e.leftOut, field.name)
			}
			continue
		}
		node := plainCopy(field.node)
		name := field.name
		switch name {
		case "ssh", "openSSH", "localhost":
			if connected {
				continue
			}
			connected = true
			if name == "localhost" {
				name, node = "ssh", newMapping(e.style)
			}
			address(node, ssh)
		case "role":
			if other {
				node = scalar(string(role), "!!str")
			}
		case "noTaints":
			if other {
				continue
			}
		case "installFlags":
			if node = e.installFlags(hosts, nodes, model, role); len(node.Content) == 0 {
				continue
			}
		}
		e.fields = append(e.fields, scalar(name, "!!str"), node)
	}
	return e
}

// addFiles adds those of the model's files that all controllers have, or all workers. A worker never gets a
// controller's files, because they can contain the cluster's keys.
func (e *newHostEntry) addFiles(hosts []*HostEntry, model int, role Role, files value) {
	alike := func(h *HostEntry) bool { return h.IsController() == (role != RoleWorker) }
	list := &yaml.Node{Kind: yaml.SequenceNode, Tag: "!!seq", Style: files.node.Style & yaml.FlowStyle}
	for i, item := range files.items() {
		file := hosts[model].Files[i]
		lacks := func(h *HostEntry) bool { return alike(h) && !slices.ContainsFunc(h.Files, file.same) }
		if !alike(hosts[model]) || slices.ContainsFunc(hosts, lacks) {
			e.leftOut = append(e.leftOut, "file "+cmp.Or(file.Dst, file.Name, file.DstDir))
		} else {
			list.Content = append(list.Content, plainCopy(item.node))
		}
	}
	if len(list.Content) > 0 {
		e.fields = append(e.fields, scalar("files", "!!str"), list)
	}
}

func (u *UploadFile) same(other *UploadFile) bool {
	moved := *other
	moved.Line = u.Line
	return *u == moved
}

// address changes a connection so that it's for another host.
func address(connection *yaml.Node, ssh *SSH) {
	drop(connection, "hostKey")
	set(connection, "address", scalar(ssh.Address, "!!str"))
	if ssh.User != "" {
		set(connection, "user", scalar(strings.ReplaceAll(ssh.User, "$", "$$"), "!!str"))
	}
	if ssh.Port != 0 {
		set(connection, "port", scalar(strconv.Itoa(ssh.Port), "!!int"))
	}
	// If the file has no keys, each of its users has their own.
	if ssh.KeyPath != "" && new(reader).value("", 0, connection).find("keyPath").present() {
		set(connection, "keyPath", scalar(strings.ReplaceAll(ssh.KeyPath, "$", "$$"), "!!str"))
	}
}

// installFlags returns the flags that all hosts with the model's role have, without those that only apply to a single
// host.
func (e *newHostEntry) installFlags(hosts []*HostEntry, nodes []*yaml.Node, model int, role Role) *yaml.Node {
	other := hosts[model].Role != role
	list := newMapping(0)
	list.Kind, list.Tag = yaml.SequenceNode, "!!seq"
	var others [][]flagItem
	for i, h := range hosts {
		if i != model && h.Role == hosts[model].Role {
			others = append(others, flagItems(nodes[i]))
		}
	}
	for _, flag := range flagItems(nodes[model]) {
		common := !slices.ContainsFunc(others, func(flags []flagItem) bool {
			return !slices.ContainsFunc(flags, func(f flagItem) bool { return f.text == flag.text })
		})
		switch {
		case strings.HasPrefix(strings.TrimLeft(flag.text, `"' `), kubeletArgs):
			shared, others := sharedKubeletArgs(hosts, hosts[model])
			if len(shared) > 0 {
				list.Style = flag.style
				text := quotedFlags(WithKubeletArgs(nil, shared...))[0]
				list.Content = append(list.Content, scalar(strings.ReplaceAll(text, "$", "$$"), "!!str"))
			}
			if len(others) > 0 {
				e.leftOut = append(e.leftOut, "installFlags "+WithKubeletArgs(nil, others...)[0])
			}
		case other && (strings.HasPrefix(flag.text, "--enable-worker") || strings.HasPrefix(flag.text, "--no-taints")):
		case other && role == RoleWorker && !suitsWorkers(flag.text):
		case !common || isOwn(flag.text, hosts[model]):
			e.leftOut = append(e.leftOut, "installFlags "+flag.text)
		default:
			list.Style = flag.style
			for _, item := range flag.items {
				list.Content = append(list.Content, plainCopy(item))
			}
		}
	}
	return list
}

// sharedKubeletArgs returns the kubelet arguments that all hosts with the model's role have, and the model's others. It
// leaves out those that only apply to a single host.
func sharedKubeletArgs(hosts []*HostEntry, model *HostEntry) (shared, others []string) {
	args, _ := KubeletArgs(model.InstallFlags)
	for _, arg := range args {
		lacks := func(h *HostEntry) bool {
			theirs, _ := KubeletArgs(h.InstallFlags)
			return h.Role == model.Role && !slices.Contains(theirs, arg)
		}
		switch {
		case isOwn(arg, model):
		case slices.ContainsFunc(hosts, lacks):
			others = append(others, arg)
		default:
			shared = append(shared, arg)
		}
	}
	return shared, others
}

// flagItem is a flag in installFlags. If its value is a separate item, it consists of several items.
type flagItem struct {
	text  string
	items []*yaml.Node
	style yaml.Style // the list's style
}

func flagItems(host *yaml.Node) []flagItem {
	var r reader
	list := r.value("", host.Line, host).find("installFlags")
	var flags []flagItem
	for _, item := range list.items() {
		if !item.present() {
			continue
		}
		text := item.node.Value
		if last := len(flags) - 1; last >= 0 && !strings.HasPrefix(strings.TrimLeft(text, `"' `), "-") {
			flags[last].text += " " + text
			flags[last].items = append(flags[last].items, item.node)
			continue
		}
		flags = append(flags, flagItem{text, []*yaml.Node{item.node}, list.node.Style & yaml.FlowStyle})
	}
	return flags
}

// suitsWorkers reports whether a controller's flag is right for workers, too. `k0s install worker` rejects most others.
// Labels and taints would make a worker look like a controller.
func suitsWorkers(flag string) bool {
	name, _, _ := strings.Cut(strings.Trim(flag, `"' `), " ")
	name, _, _ = strings.Cut(name, "=")
	return slices.Contains([]string{"--profile", "--cri-socket", "--iptables-mode", "--enable-cloud-provider",
		"--ignore-pre-flight-checks", "--debug", "--verbose"}, name)
}

// isOwn reports whether a flag only applies to this host, because it contains the host's location, address or name.
func isOwn(flag string, h *HostEntry) bool {
	for _, own := range []string{
		"topology.", "failure-domain.", "kubernetes.io/hostname", "--node-ip", "--hostname-override",
		h.Conn.Address(), h.PrivateAddress, h.Hostname,
	} {
		if own != "" && strings.Contains(flag, own) {
			return true
		}
	}
	return false
}

// text returns the entry without the dash. It has the same indentation as the neighbor.
func (e *newHostEntry) text(neighbor *yaml.Node) (string, error) {
	var b bytes.Buffer
	encoder := yaml.NewEncoder(&b)
	encoder.SetIndent(indentOf(neighbor))
	node := newMapping(e.style)
	node.Content = e.fields
	if err := encoder.Encode(node); err != nil {
		return "", fmt.Errorf("writing the new entry: %w", err)
	}
	return strings.TrimSuffix(b.String(), "\n"), nil
}

// indentOf returns the indentation of nested fields in a host's entry.
func indentOf(host *yaml.Node) int {
	const lowest, highest = 2, 8
	for i := 0; i+1 < len(host.Content); i += 2 {
		name, value := host.Content[i], host.Content[i+1]
		if value.Kind == yaml.MappingNode && value.Line > name.Line {
			if n := value.Column - name.Column; n >= lowest && n <= highest {
				return n
			}
		}
	}
	return lowest
}

// plainCopy copies a value without comments, and replaces aliases with their values.
func plainCopy(n *yaml.Node) *yaml.Node {
	for n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	c := &yaml.Node{Kind: n.Kind, Style: n.Style, Tag: n.Tag, Value: n.Value}
	if n.Kind != yaml.MappingNode {
		for _, child := range n.Content {
			c.Content = append(c.Content, plainCopy(child))
		}
		return c
	}
	var r reader
	for _, e := range r.value("", n.Line, n).entries() {
		value := scalar("", "!!null")
		if e.present() {
			value = plainCopy(e.node)
		}
		c.Content = append(c.Content, scalar(e.name, "!!str"), value)
	}
	return c
}

func newMapping(style yaml.Style) *yaml.Node {
	return &yaml.Node{Kind: yaml.MappingNode, Tag: "!!map", Style: style}
}

func scalar(text, tag string) *yaml.Node {
	return &yaml.Node{Kind: yaml.ScalarNode, Tag: tag, Value: text}
}

// set sets a field of a mapping. A new field is added at the end.
func set(n *yaml.Node, name string, value *yaml.Node) {
	for i := 0; i+1 < len(n.Content); i += 2 {
		if n.Content[i].Value == name {
			n.Content[i+1] = value
			return
		}
	}
	n.Content = append(n.Content, scalar(name, "!!str"), value)
}

func drop(n *yaml.Node, name string) {
	for i := 0; i+1 < len(n.Content); i += 2 {
		if n.Content[i].Value == name {
			n.Content = slices.Delete(n.Content, i, i+2)
			return
		}
	}
}
