// Package config reads the cluster file. It contains a Cluster document, in the format of cfctl and k0sctl, and our own
// LoadBalancer document. The package reports all problems at once, each with file, line, field and fix. It rejects
// unknown fields that may be typos, because those could break a cluster, but keeps all of k0s's own configuration.
package config
