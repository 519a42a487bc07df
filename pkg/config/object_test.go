package config

import (
	"encoding/json"
	"reflect"
	"slices"
	"testing"
)

func parseObject(t *testing.T, text string) Object {
	t.Helper()
	object, err := ParseObject([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return object
}

const fullObject = `apiVersion: k0s.k0sproject.io/v1beta1
kind: ClusterConfig
metadata:
  name: k0s
spec:
  api:
    address: 10.0.0.1
    externalAddress: '[fd00::1]'
    extraArgs:
      unknown-to-us: "true"
    k0sApiPort: 9444
    port: 7443
    sans:
      - 10.0.0.1
      - api.example
  konnectivity:
    agentPort: 8200
  network:
    controlPlaneLoadBalancing:
      enabled: true
    nodeLocalLoadBalancing:
      enabled: true
  storage:
    etcd:
      peerAddress: 10.0.0.2
    type: kine
  whatever:
    - 1
    - 1.5
    - null
    - "1"
    - "yes"
    - 18446744073709551615
    - {}
    - []
`

func TestObjectRoundTrip(t *testing.T) {
	text, err := parseObject(t, fullObject).YAML()
	if err != nil || string(text) != fullObject {
		t.Errorf("%v:\n%s", err, text)
	}
}

func TestObjectGetters(t *testing.T) {
	o := parseObject(t, fullObject)
	got := []any{o.ExternalAddress(), o.SANs(), o.PeerAddress(), o.StorageType(), o.NodeLocalLB(), o.CPLB(),
		o.APIPort(), o.K0sAPIPort(), o.KonnectivityPort()}
	want := []any{"fd00::1", []string{"10.0.0.1", "api.example"}, "10.0.0.2", "kine", true, true, 7443, 9444, 8200}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestObjectGettersReturnDefaults(t *testing.T) {
	for _, o := range []Object{nil, {}, {"spec": nil}, {"spec": "text"}, {"spec": map[string]any{"api": []any{}, "storage": 1}},
		{"spec": map[string]any{"api": map[string]any{"port": "x", "k0sApiPort": -1, "sans": "x"}}}} {
		got := []any{o.ExternalAddress(), o.SANs(), o.PeerAddress(), o.StorageType(), o.NodeLocalLB(), o.CPLB(),
			o.APIPort(), o.K0sAPIPort(), o.KonnectivityPort()}
		want := []any{"", []string(nil), "", "etcd", false, false, 6443, 9443, 8132}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%v: got %v, want %v", o, got, want)
		}
	}
}

func TestObjectWithGoTypes(t *testing.T) {
	o := Object{"spec": map[string]any{"api": map[string]any{"port": int64(7443), "sans": []string{"a", "b"}}}}
	if o.APIPort() != 7443 || !slices.Equal(o.SANs(), []string{"a", "b"}) {
		t.Errorf("got port %d, SANs %v", o.APIPort(), o.SANs())
	}
	if got, _ := o.ForController("", "c", nil); !slices.Equal(got.SANs(), []string{"a", "b", "c"}) {
		t.Errorf("got SANs %v", got.SANs())
	}
}

func TestObjectFromJSON(t *testing.T) {
	var o Object
	if err := json.Unmarshal([]byte(`{"spec":{"api":{"port":7443,"sans":["a"]}}}`), &o); err != nil {
		t.Fatal(err)
	}
	if o.APIPort() != 7443 || !slices.Equal(o.SANs(), []string{"a"}) {
		t.Errorf("got port %d, SANs %v", o.APIPort(), o.SANs())
	}
	if paths := parseObject(t, "spec: {api: {port: 7443, sans: [a]}}").Changes(o, o); len(paths) > 0 {
		t.Errorf("got differences at %v", paths)
	}
}

func TestParseObjectReportsAllProblems(t *testing.T) {
	_, err := ParseObject([]byte("a: 1\na: 2\nb: !custom x\nc: !!int x\n"))
	want := "k0s.yaml:2: a: already set in line 1: remove one of the two\n" +
		"k0s.yaml:3: b: the YAML tag !custom isn't supported: remove it\n" +
		"k0s.yaml:4: c: \"x\" isn't a valid !!int: remove the tag"
	if err == nil || err.Error() != want {
		t.Errorf("got\n%v\nwant\n%s", err, want)
	}
	for text, want := range map[string]string{
		"- a":             "k0s.yaml:1: must contain fields (name: value), but is a list",
		"a: 1\n---\nb: 2": "k0s.yaml:3: k0s only reads the first document: remove the others",
		"a: [":            "k0s.yaml:1: invalid YAML: did not find expected node content: indent the line like those around it",
	} {
		if _, err := ParseObject([]byte(text)); err == nil || err.Error() != want {
			t.Errorf("%q: got %v, want %s", text, err, want)
		}
	}
	if o, err := ParseObject(nil); err != nil || o == nil || len(o) > 0 {
		t.Errorf("empty file: got %v, %v", o, err)
	}
}

func TestParseObjectSupportsBooleansOfYAML11(t *testing.T) {
	got := parseObject(t, `{a: yes, b: Off, c: "yes", d: n, e: !!str no, f: true, g: 2001-02-03}`)
	want := Object{"a": true, "b": false, "c": "yes", "d": false, "e": "no", "f": true, "g": "2001-02-03"}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestParseObjectKeepsDollarSigns(t *testing.T) {
	if got := parseObject(t, "a: $HOME ${X} $$"); got["a"] != "$HOME ${X} $$" {
		t.Errorf("got %v", got)
	}
}

func TestForController(t *testing.T) {
	for _, test := range []struct {
		name, object, address, external string
		sans                            []string
		want                            string
		changes                         []string
	}{
		{
			name: "empty object", object: "{}", address: "10.0.0.1", external: "10.0.0.9", sans: []string{"api.example"},
			want: "{apiVersion: k0s.k0sproject.io/v1beta1, kind: ClusterConfig, spec: {api: {address: 10.0.0.1, externalAddress: 10.0.0.9, " +
				"sans: [10.0.0.9, api.example]}, storage: {etcd: {peerAddress: 10.0.0.1}}}}",
			changes: []string{"spec.api.address set to 10.0.0.1", "spec.api.externalAddress set to 10.0.0.9",
				"spec.api.sans: added 10.0.0.9", "spec.api.sans: added api.example", "spec.storage.etcd.peerAddress set to 10.0.0.1"},
		},
		{
			name: "null and wrong types", object: "{spec: {api: null, storage: text}}", address: "10.0.0.1", external: "",
			want: "{apiVersion: k0s.k0sproject.io/v1beta1, kind: ClusterConfig, spec: {api: {address: 10.0.0.1}, " +
				"storage: {etcd: {peerAddress: 10.0.0.1}}}}",
			changes: []string{"spec.api.address set to 10.0.0.1", "spec.storage.etcd.peerAddress set to 10.0.0.1"},
		},
		{
			name: "existing fields",
			object: "{apiVersion: x, kind: k, spec: {api: {address: 10.0.0.7, externalAddress: '[FD00::9]', sans: [a, 'fd00:0::9'], port: 1, x: {y: z}}, " +
				"storage: {type: etcd, etcd: {peerAddress: 10.0.0.7, extraArgs: {a: b}}}, other: [1]}}",
			address: "10.0.0.1", external: "fd00::9",
			want: "{apiVersion: x, kind: k, spec: {api: {address: 10.0.0.1, externalAddress: 'fd00::9', sans: [a, 'fd00:0::9'], port: 1, x: {y: z}}, " +
				"storage: {type: etcd, etcd: {peerAddress: 10.0.0.1, extraArgs: {a: b}}}, other: [1]}}",
			changes: []string{"spec.api.address changed from 10.0.0.7 to 10.0.0.1",
				"spec.api.externalAddress changed from [FD00::9] to fd00::9", "spec.storage.etcd.peerAddress changed from 10.0.0.7 to 10.0.0.1"},
		},
		{
			name: "kine", object: "{apiVersion: x, kind: k, spec: {storage: {type: kine}}}", address: "10.0.0.1",
			want:    "{apiVersion: x, kind: k, spec: {api: {address: 10.0.0.1}, storage: {type: kine}}}",
			changes: []string{"spec.api.address set to 10.0.0.1"},
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			object := parseObject(t, test.object)
			before := object.Clone()
			got, changes := object.ForController(test.address, test.external, test.sans)
			if want := parseObject(t, test.want); !reflect.DeepEqual(got, want) {
				t.Errorf("got  %v\nwant %v", got, want)
			}
			if !slices.Equal(changes, test.changes) {
				t.Errorf("got changes %q, want %q", changes, test.changes)
			}
			if !reflect.DeepEqual(object, before) {
				t.Errorf("the original object changed to %v", object)
			}
			if _, again := got.ForController(test.address, test.external, test.sans); len(again) > 0 {
				t.Errorf("second call: got changes %q", again)
			}
		})
	}
	if got, _ := Object(nil).ForController("10.0.0.1", "", nil); got.PeerAddress() != "10.0.0.1" {
		t.Errorf("nil object: got %v", got)
	}
}

func TestCloneIsDeep(t *testing.T) {
	o := Object{"a": map[string]any{"b": []any{map[string]any{"c": 1}}}, "d": []string{"x"}, "e": Object{"f": 1}}
	c := o.Clone()
	c["a"].(map[string]any)["b"].([]any)[0].(map[string]any)["c"] = 2
	if o["a"].(map[string]any)["b"].([]any)[0].(map[string]any)["c"] != 1 {
		t.Error("changing the clone changed the original")
	}
	if Object(nil).Clone() != nil {
		t.Error("the clone of nil isn't nil")
	}
}

func TestEtcdQuota(t *testing.T) {
	extra := map[string]any{"quota-backend-bytes": "8589934592"}
	for want, etcd := range map[int64]map[string]any{
		0:          nil,
		8589934592: {"extraArgs": extra, "rawArgs": []any{"--snapshot-count=5"}},
		5:          {"extraArgs": extra, "rawArgs": []any{"--quota-backend-bytes=5"}},
		-1:         {"rawArgs": []any{"--quota-backend-bytes", "-1"}},
	} {
		o := Object{"spec": map[string]any{"storage": map[string]any{"etcd": etcd}}}
		if got := o.EtcdQuota(); got != want {
			t.Errorf("%v: got %d, want %d", etcd, got, want)
		}
	}
}

func TestTextsCanBeAddedAndRemovedWithoutATrace(t *testing.T) {
	const api, etcd = "spec.api.extraArgs.a", "spec.storage.etcd.extraArgs.b"
	original := parseObject(t, "spec: {api: {extraArgs: {own: x}}}")
	added := original.WithTexts(map[string]string{api: "1", etcd: "2"})
	if added.Text(api) != "1" || added.Text(etcd) != "2" {
		t.Errorf("got %v", added)
	}
	if got := added.WithTexts(map[string]string{api: "", etcd: ""}); !reflect.DeepEqual(got, original) {
		t.Errorf("got %v, want %v", got, original)
	}
}
