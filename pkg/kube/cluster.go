// Package kube uses the Kubernetes API of a k0s cluster, directly or through an SSH tunnel.
package kube

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	utilnet "k8s.io/apimachinery/pkg/util/net"
	"k8s.io/apimachinery/pkg/version"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
)

// DialFunc opens a connection. For a connection from a host, use DialContext of host.Conn.
type DialFunc func(ctx context.Context, network, address string) (net.Conn, error)

// Cluster is a client for the API of one cluster.
type Cluster struct {
	Client  kubernetes.Interface
	Dynamic dynamic.Interface
	// Poll is the interval for checking a condition while waiting for it.
	Poll time.Duration

	web    *http.Client // shared by both clients; nil in tests
	config *rest.Config // nil in tests
}

// Connect creates a client from a kubeconfig of a host. It only uses its server, CA, client certificate and key. If
// dial is nil, it connects from this machine. It doesn't send anything yet.
func Connect(kubeconfig []byte, dial DialFunc) (*Cluster, error) {
	a, err := parseAccess(kubeconfig)
	if err != nil {
		return nil, err
	}
	return ConnectTo(&rest.Config{
		Host: a.server, Dial: dial,
		TLSClientConfig: rest.TLSClientConfig{CAData: a.ca, CertData: a.certificate, KeyData: a.key},
	})
}

// ConnectTo creates a client from a configuration, such as one from kubectl's flags. It doesn't send anything yet.
func ConnectTo(config *rest.Config) (*Cluster, error) {
	config = rest.CopyConfig(config)
	config.Timeout = 15 * time.Second
	config.QPS = -1 // client-go's rate limit would delay commands by seconds, and the API server has its own
	config.UserAgent = "kubectl-ha"
	// We have to use the deprecated Endpoints API, because k0s uses it for default/kubernetes. Users can't change that.
	config.WarningHandler = rest.NoWarnings{}
	transport := rest.CopyConfig(config)
	if config.Dial != nil { // the host that dials would see the password in $HTTPS_PROXY
		transport.Proxy = func(*http.Request) (*url.URL, error) { return nil, nil }
	}
	web, err := rest.HTTPClientFor(transport)
	if err != nil {
		return nil, fmt.Errorf("creating an API client from the kubeconfig: %w", err)
	}
	client, err := kubernetes.NewForConfigAndClient(config, web)
	if err != nil {
		return nil, fmt.Errorf("creating an API client from the kubeconfig: %w", err)
	}
	dynamicClient, err := dynamic.NewForConfigAndClient(config, web)
	if err != nil {
		return nil, fmt.Errorf("creating an API client from the kubeconfig: %w", err)
	}
	return &Cluster{Client: client, Dynamic: dynamicClient, Poll: 250 * time.Millisecond, web: web, config: config}, nil
}

// At creates a client for another URL of the same API, with the same credentials. If dial is nil, it connects from this
// machine.
func (c *Cluster) At(server string, dial DialFunc) (*Cluster, error) {
	config := rest.CopyConfig(c.config)
	config.Host, config.APIPath, config.Dial = server, "", dial
	return ConnectTo(config)
}

// Proxy returns the host and port of the proxy that the environment makes kubectl use for a server, or "".
func Proxy(server string) string {
	parsed, err := url.Parse(server)
	if err != nil {
		return ""
	}
	proxy, err := utilnet.NewProxierWithNoProxyCIDR(http.ProxyFromEnvironment)(&http.Request{URL: parsed})
	if err != nil || proxy == nil {
		return ""
	}
	return proxy.Host // the rest can have a password
}

// Server returns the API server's URL from the kubeconfig.
func (c *Cluster) Server() string { return c.config.Host }

// Close closes idle connections. Call it for short-lived clients too, because client-go keeps a transport for each
// dialer.
func (c *Cluster) Close() {
	if c.web != nil {
		utilnet.CloseIdleConnectionsFor(c.web.Transport)
	}
}

// Ready returns an error if the API server isn't ready.
func (c *Cluster) Ready(ctx context.Context) error {
	// On failure, client-go's error contains the beginning of the response, which lists dozens of checks.
	body, err := c.Client.Discovery().RESTClient().Get().AbsPath("/readyz").Do(ctx).Raw()
	if failed := failedChecks(body); err != nil && len(failed) > 0 {
		err = fmt.Errorf("these checks failed: %s", strings.Join(failed, ", "))
	}
	if err != nil {
		return fmt.Errorf("checking the API server's /readyz: %w", err)
	}
	return nil
}

// IsDown reports whether an error means that the API is unreachable, or can't serve requests at the moment.
func IsDown(err error) bool {
	if status, responded := errors.AsType[*apierrors.StatusError](err); responded {
		return status.Status().Code >= http.StatusInternalServerError
	}
	if _, untrusted := errors.AsType[*tls.CertificateVerificationError](err); untrusted {
		return false
	}
	_, failed := errors.AsType[*url.Error](err)
	return failed || errors.Is(err, context.DeadlineExceeded)
}

// failedChecks returns the names of the failed checks in a response from /readyz. Their lines look like "[-]etcd
// failed: reason withheld".
func failedChecks(body []byte) []string {
	var names []string
	for line := range strings.Lines(string(body)) {
		if check, failed := strings.CutPrefix(line, "[-]"); failed {
			name, _, _ := strings.Cut(check, " ")
			names = append(names, strings.TrimSpace(name))
		}
	}
	return names
}

// ServerVersion returns the API server's version, such as "v1.36.3+k0s".
func ServerVersion(ctx context.Context, api rest.Interface) (string, error) {
	text, err := api.Get().AbsPath("/version").DoRaw(ctx)
	var info version.Info
	if err == nil {
		err = json.Unmarshal(text, &info)
	}
	if err != nil {
		return "", fmt.Errorf("getting the API server's version: %w", err)
	}
	return info.GitVersion, nil
}

// RootCA returns the certificate of the cluster's CA in PEM. Kubernetes publishes it in every namespace. The kubeconfig
// can contain a different one, if it connects through a proxy with its own certificate.
func (c *Cluster) RootCA(ctx context.Context) ([]byte, error) {
	object, err := c.Client.CoreV1().ConfigMaps(metav1.NamespaceSystem).Get(ctx, rootCA, metav1.GetOptions{})
	if err == nil && object.Data["ca.crt"] == "" {
		err = errors.New("it has no ca.crt")
	}
	if err != nil {
		return nil, fmt.Errorf("reading the cluster's CA from ConfigMap %s/%s: %w", metav1.NamespaceSystem, rootCA, err)
	}
	return []byte(object.Data["ca.crt"]), nil
}
