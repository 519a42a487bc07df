package kubetest

import (
	"net/http"

	"k8s.io/client-go/discovery"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest/fake"
)

// Ready returns a client whose API server is ready.
func Ready(client kubernetes.Interface) kubernetes.Interface { return readyClient{client} }

// readyClient answers requests for paths such as /readyz, which client-go's fake can't.
type readyClient struct{ kubernetes.Interface }

func (readyClient) Discovery() discovery.DiscoveryInterface {
	return discovery.NewDiscoveryClient(&fake.RESTClient{
		NegotiatedSerializer: scheme.Codecs,
		Client: fake.CreateHTTPClient(func(*http.Request) (*http.Response, error) {
			return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
		}),
	})
}
