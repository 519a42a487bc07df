package kube

import (
	"io"
	"io/fs"
	"iter"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"github.com/kubectl-ha/kubectl-ha/pkg/secretfile"
)

// Admin is a copy of k0s's admin certificate in a kubeconfig on this machine. k0s only renews its own.
type Admin struct {
	File    string
	User    string // the name of its entry
	Expires time.Time
}

// FindAdmins returns the admin certificates of the cluster whose CA has this fingerprint. It ignores the credentials of
// all other users, and files that it can't read.
func FindAdmins(files []string, ca string) []Admin {
	var admins []Admin
	for file, config := range readKubeconfigs(files) {
		authority := findAuthority(config, ca)
		for _, name := range slices.Sorted(maps.Keys(config.AuthInfos)) {
			user := config.AuthInfos[name]
			if expires, isAdmin := AdminExpiry(user.ClientCertificateData, user.ClientKeyData, authority); isAdmin {
				admins = append(admins, Admin{File: file, User: name, Expires: expires})
			}
		}
	}
	return admins
}

// readKubeconfigs yields each file that it can read once, even if it has several names.
func readKubeconfigs(files []string) iter.Seq2[string, *clientcmdapi.Config] {
	return func(yield func(string, *clientcmdapi.Config) bool) {
		var seen []fs.FileInfo
		for _, file := range files {
			info, err := os.Stat(file)
			isSame := func(other fs.FileInfo) bool { return os.SameFile(info, other) }
			if err != nil || !info.Mode().IsRegular() || slices.ContainsFunc(seen, isSame) {
				continue
			}
			seen = append(seen, info)
			if config, err := clientcmd.LoadFromFile(file); err == nil && !yield(file, config) {
				return
			}
		}
	}
}

// findAuthority returns the CA certificate with this fingerprint, or nil.
func findAuthority(config *clientcmdapi.Config, ca string) []byte {
	for _, cluster := range config.Clusters {
		if found, err := Fingerprint(cluster.CertificateAuthorityData); err == nil && found == ca {
			return cluster.CertificateAuthorityData
		}
	}
	return nil
}

// AdminExpiry reports whether the credentials are those of k0s's admin from this CA, and when they expire.
func AdminExpiry(certificate, key, ca []byte) (expires time.Time, isAdmin bool) {
	c := certified(certificate, key, ca)
	isMaster := slices.Contains(c.Subject.Organization, "system:masters")
	return c.NotAfter, isMaster && c.Subject.CommonName == "kubernetes-admin"
}

// Renew replaces the certificate and its key with those in a controller's kubeconfig, if they're valid for longer.
func (a Admin) Renew(kubeconfig []byte, ca string) (renewed bool, err error) {
	from, err := parseAccess(kubeconfig)
	if err != nil {
		return false, err
	}
	config, err := clientcmd.LoadFromFile(a.File)
	if err != nil {
		return false, err
	}
	expires, isAdmin := AdminExpiry(from.certificate, from.key, findAuthority(config, ca))
	user := config.AuthInfos[a.User]
	if user == nil || !isAdmin || !expires.After(a.Expires) {
		return false, nil
	}
	user.ClientCertificateData, user.ClientKeyData = from.certificate, from.key
	return true, WriteKubeconfig(a.File, config)
}

// WriteKubeconfig replaces a file with one that only its owner can read.
// If path is a symbolic link, it replaces the link's target.
func WriteKubeconfig(path string, content *clientcmdapi.Config) error {
	text, err := clientcmd.Write(*content)
	if err != nil {
		return err
	}
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil { // ~/.kube may not exist yet
		return err
	}
	return secretfile.Write(path, func(out io.Writer) error {
		_, err := out.Write(text)
		return err
	})
}

// Rekeyed is a kubeconfig that has got another CA.
type Rekeyed struct {
	*clientcmdapi.Config
	OutdatedUsers []string // those that keep a certificate from the previous CA
}

// RekeyedKubeconfigs returns the new content of the files that have a cluster with another CA than a controller's
// kubeconfig. They get its CA, and their copies of k0s's admin certificate get its credentials. isOurs selects the
// clusters, by the fingerprint of their CA and the URL of their server. It writes nothing.
func RekeyedKubeconfigs(files []string, kubeconfig []byte,
	isOurs func(ca, server string) bool) (map[string]Rekeyed, error) {
	from, err := parseAccess(kubeconfig)
	if err != nil {
		return nil, err
	}
	present, err := Fingerprint(from.ca)
	if err != nil {
		return nil, err
	}
	changed := map[string]Rekeyed{}
	for file, config := range readKubeconfigs(files) {
		outdated := map[string]bool{}
		for name, cluster := range config.Clusters {
			previous := cluster.CertificateAuthorityData
			if ca, err := Fingerprint(previous); err != nil || ca == present || !isOurs(ca, cluster.Server) {
				continue
			}
			cluster.CertificateAuthorityData = from.ca
			for _, context := range config.Contexts {
				user := config.AuthInfos[context.AuthInfo]
				if context.Cluster != name || user == nil {
					continue
				}
				if _, isAdmin := AdminExpiry(user.ClientCertificateData, user.ClientKeyData, previous); isAdmin {
					user.ClientCertificateData, user.ClientKeyData = from.certificate, from.key
				} else if certified(user.ClientCertificateData, user.ClientKeyData, previous).Raw != nil {
					outdated[context.AuthInfo] = true
				}
			}
			changed[file] = Rekeyed{config, slices.Sorted(maps.Keys(outdated))}
		}
	}
	return changed, nil
}
