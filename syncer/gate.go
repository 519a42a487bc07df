package syncer

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"strings"
	"sync"
	"time"
)

// gateTimeout limits a readiness check of one API server.
const gateTimeout = 2 * time.Second

// directClient sends requests to a specific API server, and verifies its certificate.
type directClient struct {
	port       int
	serverName string
	// caFile and tokenFile are read each time, because both are renewed.
	caFile, tokenFile string
}

// ready returns nil if the API server at this address is ready.
func (g *directClient) ready(ctx context.Context, address netip.Addr) error {
	ctx, cancel := context.WithTimeout(ctx, gateTimeout)
	defer cancel()
	response, err := g.get(ctx, address, "/readyz")
	if err != nil {
		return err
	}
	defer response.Body.Close()
	_, _ = io.Copy(io.Discard, io.LimitReader(response.Body, 64<<10))
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("it responded with %s", response.Status)
	}
	return nil
}

// get requests a path on a new connection. The caller closes the response's body.
func (g *directClient) get(ctx context.Context, address netip.Addr, path string) (*http.Response, error) {
	ca, err := os.ReadFile(g.caFile)
	if err != nil {
		return nil, err
	}
	token, err := os.ReadFile(g.tokenFile)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(ca) {
		return nil, fmt.Errorf("%s contains no certificate", g.caFile)
	}
	target := "https://" + netip.AddrPortFrom(address, uint16(g.port)).String() + path
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, target, nil)
	if err != nil {
		return nil, err
	}
	request.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
	transport := &http.Transport{
		TLSClientConfig:   &tls.Config{RootCAs: pool, ServerName: g.serverName, MinVersion: tls.VersionTLS12},
		DisableKeepAlives: true,
	}
	// Following a redirect would send the token to another server.
	client := &http.Client{Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error {
		return errors.New("unexpected redirect")
	}}
	response, err := client.Do(request)
	if failed, ok := errors.AsType[*url.Error](err); ok {
		return nil, failed.Err // the caller's message already says what was requested
	}
	return response, err
}

// checkAll checks several API servers at the same time, and returns the result for each.
func checkAll(
	ctx context.Context, check func(context.Context, netip.Addr) error, addresses []netip.Addr,
) map[netip.Addr]error {
	answers := make(map[netip.Addr]error, len(addresses))
	var mu sync.Mutex
	var running sync.WaitGroup
	for _, address := range addresses {
		running.Go(func() {
			err := check(ctx, address)
			mu.Lock()
			defer mu.Unlock()
			answers[address] = err
		})
	}
	running.Wait()
	return answers
}

// errOutside says that the helper's policy doesn't allow a controller's address.
var errOutside = errors.New("isn't allowed by this load balancer's policy: add the host, or its network in " +
	"spec.syncer.networks, to the cluster file and run kubectl ha apply")

// addAddress is what to do if an EtcdMember has no address. k0s writes it when it starts, but doesn't try again if that
// fails.
const addAddress = "restart k0s on that controller, or set the EtcdMember's annotation " + AddressAnnotation

// waitingError says why controllers don't receive traffic yet. The text is part of the status, so it must stay the same
// for as long as the reason does.
func waitingError(waiting []Controller, answers map[netip.Addr]error) error {
	var reasons []error
	for _, c := range waiting {
		switch {
		case !c.Address.IsValid():
			reasons = append(reasons, fmt.Errorf("the EtcdMember %s has no address: %s", c.Name, addAddress))
		case errors.Is(answers[c.Address], errOutside):
			reasons = append(reasons, fmt.Errorf("%s receives no traffic: %s %w", c.Name, c.Address, errOutside))
		default:
			reasons = append(reasons, fmt.Errorf("%s receives no traffic yet, because its API server isn't ready: %s",
				c.Name, stableText(answers[c.Address])))
		}
	}
	return errors.Join(reasons...)
}

// stableText returns an error's text without the parts that differ each time: local ports and times.
func stableText(err error) string {
	var (
		network    *net.OpError
		unverified *tls.CertificateVerificationError
		invalid    x509.CertificateInvalidError
	)
	text := err.Error()
	if errors.As(err, &network) {
		without := *network
		without.Source = nil
		text = strings.ReplaceAll(text, network.Error(), without.Error())
	}
	if errors.As(err, &unverified) && errors.As(unverified, &invalid) && invalid.Reason == x509.Expired {
		text = strings.ReplaceAll(text, unverified.Error(),
			"its certificate isn't valid according to this host's clock: compare the clock with the controllers'")
	}
	return text
}
