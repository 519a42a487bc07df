package encryption

import (
	"encoding/json"
	"errors"
	"slices"

	"k8s.io/apimachinery/pkg/util/yaml"
)

// This file replaces the local keys in an EncryptionConfiguration. Its results are JSON, which is also valid YAML.

func localProviders() []string { return []string{"aescbc", "aesgcm", "secretbox"} }

// HasLocalKey reports whether a resource may be encrypted with a key from the file. For its name, see Config.keys.
func (c Config) HasLocalKey(resource string) bool {
	return slices.ContainsFunc(c.keys(resource), func(k Key) bool { return slices.Contains(localProviders(), k.provider) })
}

// Rekey returns the file with a new key instead of the local ones. The secret is 32 bytes in base64.
func Rekey(text []byte, name, secret string) ([]byte, error) {
	file, providers, err := findProviders(text)
	if err != nil {
		return nil, err
	}
	for _, provider := range providers {
		provider["keys"] = []any{map[string]any{"name": name, "secret": secret}}
	}
	return json.MarshalIndent(file, "", "  ")
}

// Combine returns a file that writes like the first one, and reads like both. One has to be the other's result of Rekey.
func Combine(writer, reader []byte) ([]byte, error) {
	file, providers, err := findProviders(writer)
	if err != nil {
		return nil, err
	}
	_, others, err := findProviders(reader)
	if err != nil || len(others) != len(providers) {
		return nil, errors.New("the old and the new EncryptionConfiguration have different providers")
	}
	for i, provider := range providers {
		provider["keys"] = slices.Concat(listIn(provider, "keys"), listIn(others[i], "keys"))
	}
	return json.MarshalIndent(file, "", "  ")
}

// findProviders parses a file, and returns the parts of it that have local keys.
func findProviders(text []byte) (file map[string]any, providers []map[string]any, err error) {
	if yaml.Unmarshal(text, &file) != nil {
		return nil, nil, errInvalid
	}
	for _, entry := range listIn(file, "resources") {
		for _, provider := range listIn(entry, "providers") {
			kinds, _ := provider.(map[string]any)
			for _, name := range localProviders() {
				if local, found := kinds[name].(map[string]any); found {
					providers = append(providers, local)
				}
			}
		}
	}
	if len(providers) == 0 {
		return nil, nil, errors.New("it has no local key")
	}
	return file, providers, nil
}

func listIn(object any, field string) []any {
	fields, _ := object.(map[string]any)
	list, _ := fields[field].([]any)
	return list
}
