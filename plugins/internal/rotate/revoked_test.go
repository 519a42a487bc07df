package rotate

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// local is a host that's this machine.
type local struct{ machine.Conn }

func (local) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, network, address)
}

func TestCompare(t *testing.T) {
	const refused, forbidden, hangsUp = http.StatusUnauthorized, http.StatusForbidden, 0
	for name, c := range map[string]struct {
		retired, kept int
		want          string
	}{
		"it refuses the retired one":  {refused, http.StatusOK, ""},
		"it hangs up, like etcd":      {hangsUp, http.StatusOK, ""},
		"it accepts both":             {http.StatusOK, http.StatusOK, "retired"},
		"it only denies this request": {forbidden, forbidden, "retired"},
		"it refuses both":             {refused, refused, "present"},
		"it's down":                   {hangsUp, hangsUp, "present"},
	} {
		server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			status := map[string]int{"Bearer retired": c.retired, "Bearer kept": c.kept}[r.Header.Get("Authorization")]
			if status == hangsUp {
				panic(http.ErrAbortHandler)
			}
			w.WriteHeader(status)
		}))
		err := compare(t.Context(), local{}, server.URL, credential{token: "retired"}, credential{token: "kept"})
		if server.Close(); (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
}
