package config

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/kubectl-ha/kubectl-ha/pkg/ipaddr"
)

// k0s's default ports.
const (
	DefaultAPIPort          = 6443
	DefaultK0sAPIPort       = 9443
	DefaultKonnectivityPort = 8132
)

// Object is a k0s configuration (k0s.yaml). It consists of map[string]any, []any and single values, and also keeps
// fields that we don't know.
type Object map[string]any

// ParseObject parses a k0s.yaml. For an empty one, it returns an empty Object. The error has the type Problems.
func ParseObject(data []byte) (Object, error) {
	const name = "k0s.yaml"
	docs, problems := documents(name, data)
	if problems != nil {
		return nil, problems
	}
	r := &reader{name: name}
	object := Object{}
	for i, doc := range docs {
		v := r.value("", doc.Line, doc)
		if i > 0 {
			v.fail("k0s only reads the first document: remove the others")
			break
		}
		object = v.object()
	}
	if err := r.problems.orNil(); err != nil {
		return nil, err
	}
	return object, nil
}

// object returns a mapping's content. It's never nil.
func (v value) object() Object {
	if v.present() && v.node.Kind != yaml.MappingNode {
		v.fail("must contain fields (name: value), but is %s", v.kind())
		return Object{}
	}
	if m, ok := v.plain().(map[string]any); ok {
		return m
	}
	return Object{}
}

// YAML returns the object as YAML with sorted keys, so that equal objects result in equal bytes.
func (o Object) YAML() ([]byte, error) {
	var b bytes.Buffer
	encoder := yaml.NewEncoder(&b)
	encoder.SetIndent(2)
	if err := encoder.Encode(map[string]any(o)); err != nil {
		return nil, fmt.Errorf("writing k0s configuration as YAML: %w", err)
	}
	if err := encoder.Close(); err != nil {
		return nil, fmt.Errorf("writing k0s configuration as YAML: %w", err)
	}
	return b.Bytes(), nil
}

// Clone returns a deep copy.
func (o Object) Clone() Object {
	if o == nil {
		return nil
	}
	return Object(clone(map[string]any(o)).(map[string]any))
}

func clone(v any) any {
	switch v := v.(type) {
	case Object:
		return clone(map[string]any(v))
	case map[string]any:
		m := make(map[string]any, len(v))
		for key, item := range v {
			m[key] = clone(item)
		}
		return m
	case []any:
		list := make([]any, len(v))
		for i, item := range v {
			list[i] = clone(item)
		}
		return list
	case []string:
		list := make([]any, len(v))
		for i, item := range v {
			list[i] = item
		}
		return list
	}
	return v
}

// get returns the value at a path of names, or nil if it doesn't exist.
func (o Object) get(names ...string) any {
	var v any = map[string]any(o)
	for _, name := range names {
		m, _ := v.(map[string]any)
		v = m[name]
	}
	return v
}

func (o Object) text(names ...string) string {
	s, _ := o.get(names...).(string)
	return s
}

func (o Object) isTrue(names ...string) bool {
	b, _ := o.get(names...).(bool)
	return b
}

// number returns a positive integer, whatever Go type it has after parsing YAML or JSON, or else the default.
func (o Object) number(defaultValue int, names ...string) int {
	n := 0
	switch v := o.get(names...).(type) {
	case int:
		n = v
	case int64:
		n = int(v)
	case float64:
		if v == math.Trunc(v) && math.Abs(v) < 1<<31 {
			n = int(v)
		}
	}
	if n <= 0 {
		return defaultValue
	}
	return n
}

// ExternalAddress returns spec.api.externalAddress without the brackets of an IPv6 address, or "".
func (o Object) ExternalAddress() string {
	return ipaddr.WithoutBrackets(o.text("spec", "api", "externalAddress"))
}

// SANs returns spec.api.sans.
func (o Object) SANs() []string {
	if list, ok := o.get("spec", "api", "sans").([]string); ok {
		return slices.Clone(list)
	}
	return texts(o.get("spec", "api", "sans"))
}

// PeerAddress returns spec.storage.etcd.peerAddress, or "".
func (o Object) PeerAddress() string { return o.text("spec", "storage", "etcd", "peerAddress") }

// EtcdQuota returns etcd's quota-backend-bytes. It's 0 if etcd uses its default, and negative if there's no limit.
func (o Object) EtcdQuota() int64 {
	const flag = "quota-backend-bytes"
	value := fmt.Sprint(o.get("spec", "storage", "etcd", "extraArgs", flag))
	rawArgs, _ := o.get("spec", "storage", "etcd", "rawArgs").([]any) // they come last, so they win
	for i, arg := range rawArgs {
		name, text, hasValue := strings.Cut(strings.TrimLeft(fmt.Sprint(arg), "-"), "=")
		if name == flag && hasValue {
			value = text
		} else if name == flag && i+1 < len(rawArgs) {
			value = fmt.Sprint(rawArgs[i+1])
		}
	}
	quota, _ := strconv.ParseInt(value, 0, 64) // etcd doesn't start with an invalid one
	return quota
}

// StorageType returns spec.storage.type; k0s's default is "etcd".
func (o Object) StorageType() string {
	if t := o.text("spec", "storage", "type"); t != "" {
		return t
	}
	return "etcd"
}

// NodeLocalLB reports whether node-local load balancing is enabled.
func (o Object) NodeLocalLB() bool {
	return o.isTrue("spec", "network", "nodeLocalLoadBalancing", "enabled")
}

// NetworkProvider returns spec.network.provider. With "custom", the user installs a network plugin.
func (o Object) NetworkProvider() string { return o.text("spec", "network", "provider") }

// APIPort returns spec.api.port; k0s's default is 6443.
func (o Object) APIPort() int { return o.number(DefaultAPIPort, "spec", "api", "port") }

// K0sAPIPort returns spec.api.k0sApiPort; k0s's default is 9443.
func (o Object) K0sAPIPort() int { return o.number(DefaultK0sAPIPort, "spec", "api", "k0sApiPort") }

// KonnectivityPort returns spec.konnectivity.agentPort; k0s's default is 8132.
func (o Object) KonnectivityPort() int {
	return o.number(DefaultKonnectivityPort, "spec", "konnectivity", "agentPort")
}

// ForController returns the configuration for a single controller, and a list of the changes. It sets the controller's
// own address for the API and for etcd peers. It sets externalAddress to the load balancer's address. It adds that
// address and the extra SANs to the API server's certificate. If an address is empty, the field stays the same.
func (o Object) ForController(address, externalAddress string, extraSANs []string) (Object, []string) {
	c := o.Clone()
	if c == nil {
		c = Object{}
	}
	var changes []string
	set := func(value string, names ...string) {
		old := c.text(names...)
		if value == "" || old == value {
			return
		}
		field := strings.Join(names, ".")
		if old == "" {
			changes = append(changes, fmt.Sprintf("%s set to %s", field, value))
		} else {
			changes = append(changes, fmt.Sprintf("%s changed from %s to %s", field, old, value))
		}
		c.parent(names...)[names[len(names)-1]] = value
	}
	if c.text("apiVersion") == "" {
		c["apiVersion"] = "k0s.k0sproject.io/v1beta1"
	}
	if c.text("kind") == "" {
		c["kind"] = "ClusterConfig"
	}
	set(address, "spec", "api", "address")
	set(externalAddress, "spec", "api", "externalAddress")
	sans := c.SANs()
	for _, san := range append([]string{externalAddress}, extraSANs...) {
		if san != "" && !slices.ContainsFunc(sans, func(s string) bool { return SameAddress(s, san) }) {
			sans = append(sans, san)
			changes = append(changes, "spec.api.sans: added "+san)
		}
	}
	if list, _ := c.get("spec", "api", "sans").([]any); len(sans) != len(list) { // this also removes empty items, which k0s rejects
		c.parent("spec", "api", "sans")["sans"] = clone(sans)
	}
	if c.StorageType() == "etcd" {
		set(address, "spec", "storage", "etcd", "peerAddress")
	}
	return c, changes
}

// parent returns the mapping that contains the last name of a path. It creates missing mappings.
func (o Object) parent(names ...string) map[string]any {
	m := map[string]any(o)
	for _, name := range names[:len(names)-1] {
		next, ok := m[name].(map[string]any)
		if !ok {
			next = map[string]any{}
			m[name] = next
		}
		m = next
	}
	return m
}

// equal compares values like k0s. It ignores the types of numbers, and treats empty values like missing ones.
func equal(a, b any) bool {
	if isEmpty(a) || isEmpty(b) {
		return isEmpty(a) && isEmpty(b)
	}
	switch a := a.(type) {
	case map[string]any:
		b, ok := b.(map[string]any)
		if !ok {
			return false
		}
		for key := range a {
			if !equal(a[key], b[key]) {
				return false
			}
		}
		for key := range b {
			if !equal(a[key], b[key]) {
				return false
			}
		}
		return true
	case []any:
		b, ok := b.([]any)
		return ok && slices.EqualFunc(a, b, equal)
	}
	x, xIsNumber := asFloat(a)
	y, yIsNumber := asFloat(b)
	if xIsNumber && yIsNumber {
		return x == y || math.IsNaN(x) && math.IsNaN(y)
	}
	return a == b
}

func isEmpty(v any) bool {
	switch v := v.(type) {
	case nil:
		return true
	case map[string]any:
		return len(v) == 0
	case []any:
		return len(v) == 0
	}
	return false
}

func asFloat(v any) (float64, bool) {
	switch v := v.(type) {
	case int:
		return float64(v), true
	case int64:
		return float64(v), true
	case uint64:
		return float64(v), true
	case float64:
		return v, true
	}
	return 0, false
}

// EtcdQuotaField is the size in bytes at which etcd no longer accepts writes.
const EtcdQuotaField = "spec.storage.etcd.extraArgs.quota-backend-bytes"

// CertificateLifetimes returns the fields that say how long k0s's certificates are valid.
func CertificateLifetimes() []string {
	return []string{"spec.api.ca.certificatesExpireAfter", "spec.storage.etcd.ca.certificatesExpireAfter"}
}

// WithFieldsOf returns a copy in which some fields are the same as in another configuration.
func (o Object) WithFieldsOf(other Object, paths ...string) Object {
	c := o.Clone()
	for _, path := range paths {
		names := strings.Split(path, ".")
		field := names[len(names)-1]
		if value := other.get(names...); value != nil {
			c.parent(names...)[field] = value
		} else if c.get(names...) != nil {
			delete(c.parent(names...), field)
		}
	}
	return c
}

// Text returns the string at a path such as "spec.api.address", or "".
func (o Object) Text(path string) string { return o.text(strings.Split(path, ".")...) }

// WithTexts returns a copy with these strings at their paths. An empty string deletes its field, and the mappings that
// are empty afterwards.
func (o Object) WithTexts(texts map[string]string) Object {
	c := o.Clone()
	for path, text := range texts {
		names := strings.Split(path, ".")
		if text != "" {
			c.parent(names...)[names[len(names)-1]] = text
			continue
		}
		for due := c.get(names...) != nil; due; due = len(names) > 1 && isEmpty(c.get(names...)) {
			delete(c.parent(names...), names[len(names)-1])
			names = names[:len(names)-1]
		}
	}
	return c
}

// CALifetimes returns how long the Kubernetes CA and etcd's CA are valid.
func (o Object) CALifetimes() (api, etcd time.Duration) {
	lifetime := func(path string) time.Duration {
		if d, err := time.ParseDuration(o.Text(path)); err == nil && d > 0 {
			return d
		}
		return 10 * 365 * 24 * time.Hour // k0s's default
	}
	return lifetime("spec.api.ca.expiresAfter"), lifetime("spec.storage.etcd.ca.expiresAfter")
}

// ServerNames returns the names and IP addresses in the API server's certificate, except for those of the host's
// interfaces (k0s v1.36.3, cmd/controller/certificates.go).
func (o Object) ServerNames() []string {
	external := o.ExternalAddress()
	if host, _, err := net.SplitHostPort(external); err == nil {
		external = host
	}
	names := slices.Concat(o.SANs(), o.VirtualAddresses(), []string{
		"kubernetes", "kubernetes.default", "kubernetes.default.svc", "localhost", "127.0.0.1", "::1",
		"kubernetes.default.svc." + cmp.Or(o.Text("spec.network.clusterDomain"), "cluster.local"),
		o.Text("spec.api.address"), external,
	})
	for _, text := range []string{o.serviceCIDR(), o.Text("spec.network.dualStack.IPv6serviceCIDR")} {
		if services, err := netip.ParsePrefix(text); err == nil {
			names = append(names, services.Masked().Addr().Next().String())
		}
	}
	return slices.DeleteFunc(names, func(name string) bool { return name == "" })
}

func (o Object) serviceCIDR() string {
	return cmp.Or(o.Text("spec.network.serviceCIDR"), "10.96.0.0/12") // k0s's default
}
