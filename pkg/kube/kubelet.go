package kube

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// ErrNoAgent means that no konnectivity agent is connected to an API server, so it can't connect to any Node.
var ErrNoAgent = errors.New("no konnectivity agent is connected to it")

// noAgent is the API server's text for ErrNoAgent (apiserver-network-proxy, pkg/server).
const noAgent = "No agent available"

// CheckKubelet returns an error if this API server can't use a Node's kubelet, as it does for kubectl logs. That may be
// ErrNoAgent. A Node that doesn't exist isn't an error.
func (c *Cluster) CheckKubelet(ctx context.Context, node string) error {
	const mostBytes = 1000 // a kubelet could send any amount
	url := c.Client.Discovery().RESTClient().Get().AbsPath("/api/v1/nodes", node, "proxy/healthz").URL()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url.String(), nil)
	if err != nil {
		return err
	}
	response, err := c.web.Transport.RoundTrip(request) // it doesn't follow a kubelet's redirects
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode == http.StatusOK || response.StatusCode == http.StatusNotFound {
		return nil
	}
	body, _ := io.ReadAll(io.LimitReader(response.Body, mostBytes)) // the status is enough
	var status metav1.Status
	if json.Unmarshal(body, &status) != nil {
		status.Message = response.Status + ": " + string(body)
	}
	if strings.Contains(status.Message, noAgent) {
		return ErrNoAgent
	}
	return fmt.Errorf("%.300s", status.Message)
}
