package config

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// File is a parsed cluster file.
type File struct {
	Name         string // of the text that has the Cluster document
	Cluster      *Cluster
	LoadBalancer *LoadBalancer // nil if there's neither a document nor a flag for it
	Manifests    []Manifest    `json:"-"`
	Warnings     []string      // each with file and line
	SHA256       string        `json:"-"` // of the texts before variables are replaced, in hexadecimal

	layout layout
	lines  map[string]int // line numbers of the fields that Complete checks, by "Kind field"
	flags  []flagHost

	secrets *strings.Replacer // see HideSecrets; nil if the file has no variables

	unsetInManifests Problems
	rejected         bool // the file has an invalid document that may be the load balancer's
	noHosts          bool // the LoadBalancer document has no hosts
}

// Source has a cluster file's name, and everything outside the file that it can refer to.
type Source struct {
	Name      string                           // the file's name in messages
	Dir       string                           // the directory for relative paths
	Home      string                           // the user's home directory, for "~", or "" if it's unknown
	LookupEnv func(name string) (string, bool) // like os.LookupEnv
}

// Load parses and completes a cluster file. The load balancer hosts come from the command line (see SetLoadBalancer).
// If the file has mistakes, the error has the type Problems and contains all of them.
func Load(texts []Text, balancers ...string) (*File, error) {
	parts, err := partsFor(texts)
	if err != nil {
		return nil, err
	}
	f, problems := parseParts(parts, false)
	if f != nil {
		problems, err = f.completeAfter(problems, balancers)
	}
	switch {
	case err != nil:
		return nil, err
	case len(problems) > 0:
		return nil, problems
	}
	return f, nil
}

// LoadHosts parses a cluster file without completing it. It's for callers that only need the cluster's hosts, so the
// file doesn't need a load balancer.
func LoadHosts(texts []Text) (*File, error) {
	parts, err := partsFor(texts)
	if err != nil {
		return nil, err
	}
	return parseHosts(parts)
}

// LoadText is like Load, for a single text.
func LoadText(path string, data []byte, balancers ...string) (*File, error) {
	return Load([]Text{{path, data}}, balancers...)
}

// completeAfter completes as much of the file as the parser's problems allow, and returns all problems.
func (f *File) completeAfter(problems Problems, balancers []string) (Problems, error) {
	for _, spec := range balancers {
		if err := f.SetLoadBalancer(spec); err != nil {
			return nil, err
		}
	}
	known := f.LoadBalancer == nil && !f.rejected || f.LoadBalancer != nil && (len(f.LoadBalancer.Hosts) > 0 || f.noHosts)
	if f.Cluster != nil && (len(problems) == 0 || known || len(balancers) > 0) {
		problems = append(problems, f.complete()...)
	}
	return f.layout.locate(problems), nil
}

// Parse parses a cluster file's content. Messages refer to the file by name, and relative paths start from its
// directory. Parse expands "~" and environment variables. It does all checks that don't depend on flags, and Complete
// does the others. The error has the type Problems.
func Parse(name string, data []byte) (*File, error) {
	return LoadHosts([]Text{{name, data}})
}

// sourceOf returns the Source for a file on this machine.
func sourceOf(name string) (Source, error) {
	dir, err := filepath.Abs(filepath.Dir(name))
	if err != nil {
		return Source{}, fmt.Errorf("finding the directory of %s: %w", name, err)
	}
	home, err := os.UserHomeDir()
	if err != nil {
		home = "" // this only matters if a path starts with ~, and is reported then
	}
	return Source{Name: name, Dir: dir, Home: home, LookupEnv: os.LookupEnv}, nil
}

// Parse is like the function Parse, but uses this Source.
func (s Source) Parse(data []byte) (*File, error) { return parseHosts([]part{{s, data}}) }

func parseHosts(parts []part) (*File, error) {
	f, problems := parseParts(parts, false)
	switch {
	case len(problems) == 0:
		return f, nil
	case f == nil:
		return nil, problems
	case f.Cluster != nil && f.LoadBalancer != nil && len(f.LoadBalancer.Hosts) > 0:
		// The caller won't get to Complete. So report its problems now, unless they depend on flags.
		problems = append(problems, f.complete()...)
	}
	return nil, f.layout.locate(problems)
}

// parseParts returns the problems and as much of the file as it could parse. The caller locates the problems, unless a
// text isn't valid YAML. Then there's no File. For standIns, see Validate.
func parseParts(parts []part, standIns bool) (*File, Problems) {
	p := parser{
		reader: reader{name: parts[0].Name, standIns: standIns, written: map[*yaml.Node]string{}},
		file:   &File{Name: parts[0].Name, SHA256: digest(parts), lines: map[string]int{}},
	}
	var docs []*yaml.Node
	valid, before := true, 0
	for _, part := range parts {
		p.layout = append(p.layout, section{part.Name, paths{dir: part.Dir, home: part.Home}, before})
		more, ok := p.split(part, before)
		docs, valid, before = append(docs, more...), valid && ok, before+len(splitLines(part.data))
	}
	p.file.layout, p.file.secrets = p.layout, p.findSecrets(docs)
	if !valid {
		p.explainUnset()
		return nil, p.layout.locate(p.withoutSecrets(p.problems))
	}
	p.documents(docs)
	p.explainUnset()
	p.file.addWarnings(p.withoutSecrets(p.warnings))
	return p.file, p.withoutSecrets(p.problems)
}

// split replaces the variables in a text, and returns its documents. before is the number of lines in earlier texts.
func (p *parser) split(part part, before int) (docs []*yaml.Node, valid bool) {
	if p.lookupEnv = part.LookupEnv; p.lookupEnv == nil {
		p.lookupEnv = func(string) (string, bool) { return "", false }
	}
	text, lines := p.substitute(part.data, before, p.standIns)
	docs, invalid := documents(p.name, text)
	if invalid != nil && p.standIns { // a variable may stand for whole lines
		text, lines = p.substitute(part.data, before, false)
		docs, invalid = documents(p.name, text)
	}
	for _, problem := range invalid {
		problem.Line = lines[problem.Line-1]
		p.problems = append(p.problems, problem)
	}
	for _, doc := range docs {
		relocate(doc, lines)
	}
	p.compareWith(part.data, docs)
	return docs, invalid == nil
}

func (f *File) addWarnings(warnings Problems) {
	for _, w := range f.layout.locate(warnings) {
		f.Warnings = append(f.Warnings, w.Error())
	}
}

// withoutSecrets hides the values of variables in problems.
func (p *parser) withoutSecrets(problems Problems) Problems {
	for i, problem := range problems {
		problems[i].Field, problems[i].Message = p.file.HideSecrets(problem.Field), p.file.HideSecrets(problem.Message)
	}
	return problems
}

// relocate sets the line numbers of a document to the given ones.
func relocate(n *yaml.Node, lines []int) {
	n.Line = lines[min(n.Line, len(lines))-1] // an empty value can be below the last line
	for _, child := range n.Content {
		relocate(child, lines)
	}
}

// parser converts YAML documents to a File.
type parser struct {
	reader
	file *File
}

// documents parses all documents of the file.
func (p *parser) documents(docs []*yaml.Node) {
	var clusters, balancers, k0sConfigs, pins, manifests []value
	for i, doc := range docs {
		v := p.value("", doc.Line, doc)
		if doc.Kind != yaml.MappingNode {
			v.fail("a document must contain fields, but is %s: start it with apiVersion and kind", v.kind())
			continue
		}
		switch p.kindOf(v) {
		case KindCluster:
			clusters = append(clusters, v)
		case KindLoadBalancer:
			balancers = append(balancers, v)
		case KindK0sChecksums:
			pins = append(pins, v)
		case kindClusterConfig:
			k0sConfigs = append(k0sConfigs, v)
		case otherKind:
			manifests = append(manifests, v)
			for _, u := range p.unset {
				if u.Line >= doc.Line && (i == len(docs)-1 || u.Line < docs[i+1].Line) {
					p.file.unsetInManifests = append(p.file.unsetInManifests, u)
				}
			}
		}
	}
	p.file.rejected = len(p.problems) > 0
	switch {
	case len(clusters) > 0:
		p.onlyOne(clusters, "use a separate file for each cluster")
		p.file.Name = p.layout.at(clusters[0].line).name
		p.cluster(clusters[0], k0sConfigs)
	case len(docs) == 0:
		p.fail(1, "", "the file is empty: add a Cluster document (apiVersion: %s)", APIVersionK0sctl)
	case len(p.problems) == 0:
		p.fail(docs[0].Line, "", "no Cluster document: add one (apiVersion: %s or %s)", APIVersionCfctl, APIVersionK0sctl)
	}
	ofK0sctl := p.unknown
	p.unknown = nil
	if len(balancers) > 0 {
		p.onlyOne(balancers, "list all HAProxy hosts in a single document")
		p.loadBalancer(balancers[0])
	}
	if len(pins) > 0 {
		p.onlyOne(pins, "list all architectures in a single document")
		p.checksums(pins[0])
	}
	p.reportUnknown(ofK0sctl)
	p.manifests(manifests)
}

func (p *parser) onlyOne(docs []value, remedy string) {
	for _, doc := range docs[1:] {
		doc.fail("there's already a document of this kind in %s: %s", p.layout.describe(docs[0].line), remedy)
	}
}

const (
	otherKind               = "other" // a Manifest
	kindClusterConfig       = "ClusterConfig"
	apiVersionClusterConfig = "k0s.k0sproject.io/v1beta1"
)

// kindOf returns a document's kind. If the document is invalid, it reports that, and returns "".
func (p *parser) kindOf(doc value) string {
	apiVersion, kind := doc.find("apiVersion"), doc.find("kind")
	version, ok := apiVersion.required("write apiVersion: " + APIVersionK0sctl)
	if !ok {
		return ""
	}
	name, ok := kind.required("write kind: " + KindCluster)
	if !ok {
		return ""
	}
	kinds := map[string][]string{
		KindCluster:       {APIVersionCfctl, APIVersionK0sctl},
		KindLoadBalancer:  {APIVersionLoadBalancer},
		KindK0sChecksums:  {APIVersionLoadBalancer},
		kindClusterConfig: {apiVersionClusterConfig},
	}
	group, _, _ := strings.Cut(version, "/")
	sameGroup := func(v string) bool { return strings.HasPrefix(v, group+"/") }
	for known, versions := range kinds {
		switch {
		case !strings.EqualFold(name, known): // cfctl and k0sctl ignore case, too
		case slices.Contains(versions, version):
			return known
		case versions[0] == APIVersionLoadBalancer,
			slices.ContainsFunc(versions, sameGroup): // other groups also have a kind Cluster
			apiVersion.fail("%q isn't valid for kind %s: use %s", version, known, strings.Join(versions, " or "))
			return ""
		}
	}
	var valid []string
	for _, known := range []string{KindCluster, KindLoadBalancer, KindK0sChecksums} {
		if slices.Contains(kinds[known], version) {
			valid = append(valid, known)
		}
	}
	if len(valid) > 0 {
		kind.fail("%q isn't valid for apiVersion %s: use %s", name, version, strings.Join(valid, " or "))
		return ""
	}
	return otherKind
}

// SetLoadBalancer adds a load balancer host from the command line, in the format [USER@]HOST[:PORT]. An IPv6 address
// with a port needs brackets. If the file has a LoadBalancer document, that must not contain hosts then.
func (f *File) SetLoadBalancer(spec string) error {
	host, err := parseFlag(spec)
	if err != nil {
		return err
	}
	f.flags = append(f.flags, flagHost{spec, host})
	return nil
}

// CheckLoadBalancer returns an error if SetLoadBalancer wouldn't accept the host.
func CheckLoadBalancer(spec string) error {
	_, err := parseFlag(spec)
	return err
}

func parseFlag(spec string) (*HAProxyEntry, error) {
	ssh, err := parseTarget(spec)
	if err != nil {
		return nil, fmt.Errorf("load balancer %q: %w", spec, err)
	}
	ssh.User, ssh.Port = cmp.Or(ssh.User, defaultUser), cmp.Or(ssh.Port, defaultSSHPort)
	return &HAProxyEntry{Conn: Connection{SSH: ssh}}, nil
}

// flagHost is a load balancer host from the command line.
type flagHost struct {
	spec string
	host *HAProxyEntry
}

func cutLast(s, sep string) (before, after string, found bool) {
	if i := strings.LastIndex(s, sep); i >= 0 {
		return s[:i], s[i+len(sep):], true
	}
	return "", s, false
}
