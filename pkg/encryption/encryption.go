// Package encryption decides whether API servers can change from one EncryptionConfiguration to another. See
// https://kubernetes.io/docs/tasks/administer-cluster/encrypt-data/.
package encryption

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/util/yaml"
)

// Config is an EncryptionConfiguration without its secrets. The zero value encrypts nothing.
type Config []rule

type rule struct {
	resources []string
	keys      []Key // the API server writes with the first one, and reads with all
}

// Key is a way to store objects.
type Key struct {
	provider, name string
	digest         [sha256.Size]byte // of the secret
}

const identity = "identity"

// String names the key for people.
func (k Key) String() string {
	if k.provider == identity {
		return "the provider identity"
	}
	return fmt.Sprintf("the %s key %q", k.provider, k.name)
}

// Wrote reports whether a value in etcd was written with the key (k8s.io/apiserver, pkg/server/options/encryptionconfig).
func (k Key) Wrote(value []byte) bool {
	if k.provider == identity {
		return !bytes.HasPrefix(value, []byte("k8s:enc:"))
	}
	parts := strings.SplitN(string(value[:min(len(value), 512)]), ":", 6) // k8s:enc:PROVIDER:VERSION:NAME:DATA
	return len(parts) == 6 && parts[1] == "enc" && parts[2] == k.provider && parts[4] == k.name
}

var errInvalid = errors.New("it isn't a valid EncryptionConfiguration")

// Parse parses a file. Its error doesn't quote the file, which contains secrets.
func Parse(text []byte) (Config, error) {
	var file struct {
		Resources []struct {
			Resources []string
			Providers []map[string]struct {
				Name string // of a KMS plugin
				Keys []struct{ Name, Secret string }
			}
		}
	}
	if yaml.Unmarshal(text, &file) != nil {
		return nil, errInvalid
	}
	var c Config
	for _, entry := range file.Resources {
		r := rule{resources: entry.Resources}
		for _, provider := range entry.Providers {
			for _, name := range slices.Sorted(maps.Keys(provider)) {
				if len(provider[name].Keys) == 0 {
					r.keys = append(r.keys, Key{provider: name, name: provider[name].Name})
				}
				for _, key := range provider[name].Keys {
					r.keys = append(r.keys, Key{name, key.Name, sha256.Sum256([]byte(key.Secret))})
				}
			}
		}
		c = append(c, r)
	}
	return c, nil
}

// keys returns the keys for a resource, such as "secrets" or "deployments.apps". The result isn't empty.
func (c Config) keys(resource string) []Key {
	_, group, _ := strings.Cut(resource, ".")
	var keys []Key
	for _, pattern := range []string{resource, "*." + group, "*.*"} {
		for _, r := range c {
			if slices.Contains(r.resources, pattern) {
				keys = append(keys, r.keys...)
			}
		}
		if len(keys) > 0 {
			return keys
		}
	}
	return []Key{{provider: identity}}
}

func resources(configs ...Config) []string {
	var all []string
	for _, r := range slices.Concat(configs...) {
		all = append(all, r.resources...)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// Use is a key and a resource that it's for.
type Use struct {
	Resource string
	Key      Key
}

// Prefix returns where etcd has the resource's objects, possibly among others.
func (u Use) Prefix() string {
	if u.Resource == "secrets" || u.Resource == "configmaps" {
		return "/registry/" + u.Resource + "/"
	}
	return everything
}

const everything = "/registry/"

// Checkable reports whether the values below Prefix show if the key is still needed. Without encryption, they could be
// those of other resources.
func (u Use) Checkable() bool { return u.Key.provider != identity || u.Prefix() != everything }

// Unreadable returns a key with which one API server writes, and which another one doesn't have.
func Unreadable(writer, reader Config) (Use, bool) {
	for _, resource := range resources(writer, reader) {
		if key := writer.keys(resource)[0]; !slices.Contains(reader.keys(resource), key) {
			return Use{resource, key}, true
		}
	}
	return Use{}, false
}

// Dropped returns the keys that a change removes. Objects that were written with them are then lost.
func Dropped(before, after Config) []Use {
	var dropped []Use
	for _, resource := range resources(before, after) {
		for _, key := range before.keys(resource) {
			if !slices.Contains(after.keys(resource), key) {
				dropped = append(dropped, Use{resource, key})
			}
		}
	}
	return dropped
}
