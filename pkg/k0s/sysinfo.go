package k0s

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// Rejection is a requirement of k0s that a host doesn't meet.
type Rejection struct {
	Name    string `json:"displayName"`
	Subject string `json:"prop"` // what the host has, such as the path of a file
	Message string `json:"message"`
}

// Error describes the rejection in k0s's words.
func (r Rejection) Error() string {
	return shorten(fmt.Sprintf("%s (%s): %s", r.Name, r.Subject, r.Message))
}

// Rejections runs `k0s sysinfo` for a host with these roles. If that has no output as JSON, there are none.
func (n *Instance) Rejections(ctx context.Context, controller, worker bool) ([]Rejection, error) {
	args := n.inDataDir([]string{
		n.binary(), "sysinfo", "--output=json", "--controller=" + strconv.FormatBool(controller),
		"--worker=" + strconv.FormatBool(worker),
	})
	out, err := n.Conn.Output(ctx, shell.Format("%s 2>/dev/null || true", args), nil) // it fails after a rejection
	if err != nil {
		return nil, fmt.Errorf("running k0s sysinfo: %w", err)
	}
	var probes []struct {
		Rejection
		Category string `json:"category"`
	}
	_ = json.Unmarshal([]byte(out), &probes)
	var rejections []Rejection
	for _, p := range probes {
		if p.Category == "rejected" {
			rejections = append(rejections, p.Rejection)
		}
	}
	return rejections, nil
}
