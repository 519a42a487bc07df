// Command apiuser runs in a pod, and depends on all of the cluster's keys. It calls the API with its service account, and
// serves an aggregated API. Like most programs, it reads the CA once, and its token once a minute.
//
//	apiuser URL FILE
//
// It appends "ok" or an error to the file for each call.
package main

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"sync/atomic"
	"time"
)

const account = "/var/run/secrets/kubernetes.io/serviceaccount/"

// frontProxies are the CAs that the API servers have published for aggregated APIs.
type frontProxies struct{ atomic.Pointer[x509.CertPool] }

func main() {
	results, err := os.OpenFile(os.Args[2], os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	must(err)
	ca, err := os.ReadFile(account + "ca.crt")
	must(err)
	client := &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{
		DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: pool(ca)},
	}}
	var trusted frontProxies
	trusted.Store(x509.NewCertPool())
	server := httptest.NewUnstartedServer(&trusted)
	server.Listener, err = net.Listen("tcp", ":8443")
	must(err)
	server.TLS = &tls.Config{ClientAuth: tls.RequestClientCert}
	server.StartTLS()
	fmt.Println("started")
	for {
		token, err := os.ReadFile(account + "token")
		must(err)
		for began := time.Now(); time.Since(began) < time.Minute; time.Sleep(500 * time.Millisecond) {
			if err := trusted.update(client, string(token)); err != nil {
				fmt.Fprintln(results, time.Now().Format(time.TimeOnly), err)
			} else {
				fmt.Fprintln(results, "ok")
			}
		}
	}
}

func (f *frontProxies) update(client *http.Client, token string) error {
	const path = "/api/v1/namespaces/kube-system/configmaps/extension-apiserver-authentication"
	request, err := http.NewRequest(http.MethodGet, os.Args[1]+path, nil)
	must(err)
	request.Header.Set("Authorization", "Bearer "+token)
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return errors.New(response.Status)
	}
	var object struct{ Data map[string]string }
	if err := json.NewDecoder(response.Body).Decode(&object); err != nil {
		return err
	}
	f.Store(pool([]byte(object.Data["requestheader-client-ca-file"])))
	return nil
}

// ServeHTTP only responds to API servers.
func (f *frontProxies) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	err := errors.New("no client certificate")
	if chain := r.TLS.PeerCertificates; len(chain) > 0 {
		_, err = chain[0].Verify(x509.VerifyOptions{Roots: f.Load(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}})
	}
	switch {
	case err != nil:
		http.Error(w, err.Error(), http.StatusUnauthorized)
	case r.URL.Path != "/apis/lab.example.com/v1":
		http.NotFound(w, r)
	default:
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"kind":"APIResourceList","apiVersion":"v1","groupVersion":"lab.example.com/v1","resources":[]}`)
	}
}

func pool(certificates []byte) *x509.CertPool {
	p := x509.NewCertPool()
	p.AppendCertsFromPEM(certificates)
	return p
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
