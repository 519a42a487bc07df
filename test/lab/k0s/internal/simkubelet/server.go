package simkubelet

import (
	"context"
	"crypto/tls"
	"fmt"
	"net/http"

	"k8s.io/client-go/util/cert"
)

// serve answers the API servers' requests for /healthz until ctx ends. Unlike a real kubelet, it signs its own certificate, and
// accepts any client.
func (k *Kubelet) serve(ctx context.Context) error {
	certificate, key, err := cert.GenerateSelfSignedCertKey(k.Spec.Name, nil, nil)
	if err != nil {
		return fmt.Errorf("creating a certificate: %w", err)
	}
	pair, err := tls.X509KeyPair(certificate, key)
	if err != nil {
		return fmt.Errorf("creating a certificate: %w", err)
	}
	server := &http.Server{
		Addr: ":10250", TLSConfig: &tls.Config{Certificates: []tls.Certificate{pair}}, ReadHeaderTimeout: heartbeat,
		Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "ok") }),
	}
	context.AfterFunc(ctx, func() { _ = server.Close() })
	return server.ListenAndServeTLS("", "")
}
