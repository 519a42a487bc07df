package syncer

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// Defaults of the Options.
const (
	DefaultListen         = ":8080"
	DefaultSSHFolder      = "/etc/ha-syncer/ssh"
	DefaultServiceAccount = "/var/run/secrets/kubernetes.io/serviceaccount"
	DefaultAPIPort        = 6443
	DefaultAPIServerName  = "kubernetes"
	DefaultResync         = 10 * time.Second
	DefaultDebounce       = 5 * time.Millisecond
)

// Options are the syncer's settings, from its flags.
type Options struct {
	LoadBalancers []LoadBalancer
	// SSHKey and KnownHosts are files from the Secret.
	SSHKey, KnownHosts string
	// ServiceAccount is the folder with token, ca.crt and namespace.
	ServiceAccount string
	// Namespace and Identity belong to this pod. By default, they're the service account's namespace and the hostname.
	Namespace, Identity string
	// APIServers are addresses to start with. The syncer finds the others.
	APIServers []netip.Addr
	APIPort    int
	// APIServerName is a name in every API server's certificate.
	APIServerName string
	Listen        string
	// Resync is how often every HAProxy is checked. Debounce is how long to collect events before acting.
	Resync, Debounce time.Duration
	Log              *slog.Logger
}

// LoadBalancer is an HAProxy host.
type LoadBalancer struct {
	User string
	// Address is the "host:port" of its SSH server.
	Address string
}

func (l LoadBalancer) String() string { return l.User + "@" + l.Address }

// key returns its key in the status ConfigMap and the queue.
func (l LoadBalancer) key() string {
	return strings.NewReplacer(":", "_", "[", "", "]", "", "%", "_").Replace(l.Address)
}

// ParseLoadBalancer parses [USER@]HOST[:PORT].
func ParseLoadBalancer(text string) (LoadBalancer, error) {
	user, host, found := strings.Cut(text, "@")
	if !found {
		user, host = "root", text
	}
	port := "22"
	if h, p, err := net.SplitHostPort(host); err == nil {
		host, port = h, p
	}
	host = strings.TrimSuffix(strings.TrimPrefix(host, "["), "]")
	number, err := strconv.ParseUint(port, 10, 16)
	if err != nil || number == 0 || user == "" || host == "" || strings.ContainsAny(host, "@/ ") {
		return LoadBalancer{}, fmt.Errorf("%q isn't a load balancer address: use [USER@]HOST[:PORT]", text)
	}
	return LoadBalancer{User: user, Address: net.JoinHostPort(host, port)}, nil
}

// ParseLoadBalancers parses a comma-separated list.
func ParseLoadBalancers(text string) ([]LoadBalancer, error) {
	var all []LoadBalancer
	for _, part := range fieldsOf(text) {
		lb, err := ParseLoadBalancer(part)
		if err != nil {
			return nil, err
		}
		all = append(all, lb)
	}
	return all, nil
}

// ParseAddresses parses a comma-separated list of IP addresses.
func ParseAddresses(text string) ([]netip.Addr, error) {
	var all []netip.Addr
	for _, part := range fieldsOf(text) {
		address, err := netip.ParseAddr(part)
		if err != nil {
			return nil, fmt.Errorf("%q isn't an IP address", part)
		}
		all = append(all, address.Unmap())
	}
	return all, nil
}

func fieldsOf(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return r == ',' || r == ' ' || r == '\n' })
}

// Complete sets empty options from the pod's environment.
func (o *Options) Complete() error {
	if o.Namespace == "" {
		namespace, err := os.ReadFile(filepath.Join(o.ServiceAccount, "namespace"))
		if err != nil {
			return fmt.Errorf("reading the namespace: %w: set --namespace", err)
		}
		o.Namespace = strings.TrimSpace(string(namespace))
	}
	if o.Identity == "" {
		name, err := os.Hostname()
		if err != nil {
			return fmt.Errorf("reading the hostname: %w: set --identity", err)
		}
		o.Identity = name
	}
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	return nil
}

// Validate returns everything that's wrong with the options.
func (o *Options) Validate() error {
	var errs []error
	problem := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }
	if len(o.LoadBalancers) == 0 {
		problem("--load-balancers: at least one is required")
	}
	keys := map[string]bool{}
	for _, lb := range o.LoadBalancers {
		if keys[lb.key()] {
			problem("--load-balancers: %s is listed twice", lb.Address)
		}
		keys[lb.key()] = true
	}
	if o.APIPort < 1 || o.APIPort > 65535 {
		problem("--api-port: %d isn't a valid port", o.APIPort)
	}
	if o.Resync < time.Second {
		problem("--resync: %s is too short: use at least 1s", o.Resync)
	}
	if o.Debounce < 0 || o.Debounce > o.Resync {
		problem("--debounce: %s isn't between 0s and --resync", o.Debounce)
	}
	return errors.Join(errs...)
}
