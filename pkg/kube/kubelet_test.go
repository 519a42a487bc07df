package kube

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"k8s.io/client-go/rest"
)

func TestCheckKubelet(t *testing.T) {
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch strings.Split(r.URL.Path, "/")[4] {
		case "deleted":
			http.NotFound(w, r)
		case "blocked":
			http.Error(w, `{"message": "connection refused"}`, http.StatusServiceUnavailable)
		case "no-agent":
			http.Error(w, `{"message": "error trying to reach service: No agent available"}`, http.StatusServiceUnavailable)
		case "redirects":
			http.Redirect(w, r, "/api/v1/nodes/works/proxy/healthz", http.StatusFound)
		case "floods":
			for w.WriteHeader(http.StatusInternalServerError); r.Context().Err() == nil; {
				fmt.Fprint(w, strings.Repeat("x", 1000))
			}
		}
	}))
	defer server.Close()
	k, err := ConnectTo(&rest.Config{Host: server.URL, TLSClientConfig: rest.TLSClientConfig{Insecure: true}})
	if err != nil {
		t.Fatal(err)
	}
	for node, want := range map[string]string{
		"works": "<nil>", "deleted": "<nil>", "blocked": "connection refused", "no-agent": "agent", "redirects": "302", "floods": "500",
	} {
		err := k.CheckKubelet(t.Context(), node)
		if text := fmt.Sprint(err); !strings.Contains(text, want) || len(text) > 300 || errors.Is(err, ErrNoAgent) != (node == "no-agent") {
			t.Errorf("%s: got %v", node, err)
		}
	}
}
