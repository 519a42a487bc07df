package kube

import (
	"context"
	"encoding/json"
	"time"
)

// Entries of the ConfigMap kubectl-ha.
const (
	rebootKey    = "reboot"
	balancersKey = "drained-load-balancers"
)

// Maintenance is what the ConfigMap kubectl-ha says about hosts that are out of service.
type Maintenance struct {
	// Balancers has the marks of load balancers, by their addresses for SSH. They have no object for DrainAnnotation.
	Balancers map[string]string `json:",omitempty"`
	Reboot    Reboot            `json:",omitzero"`
}

// Reboot is the progress of `kubectl ha reboot`. It can make a run skip hosts, but never adds one.
type Reboot struct {
	Request string    `json:"request"` // digest of the command's arguments
	Updated time.Time `json:"updated"`
	// Begun has the hosts that were told to reboot, each with its boot ID from before.
	Begun map[string]string `json:"begun,omitempty"`
	Done  []string          `json:"done,omitempty"`
}

// rebootLifetime is how long a run continues an interrupted one. After that, the user wants new reboots, for example
// from a daily job.
const rebootLifetime = 12 * time.Hour

// Unfinished reports whether the same command would continue the reboot.
func (r Reboot) Unfinished(now time.Time) bool {
	return r.Request != "" && now.Sub(r.Updated) < rebootLifetime
}

// Maintenance reads the ConfigMap. Invalid entries count as missing.
func (c *Cluster) Maintenance(ctx context.Context) (Maintenance, error) {
	var m Maintenance
	entries, err := readEntries(ctx, c.ConfigMaps())
	if json.Unmarshal([]byte(entries[balancersKey]), &m.Balancers) != nil {
		m.Balancers = nil
	}
	if json.Unmarshal([]byte(entries[rebootKey]), &m.Reboot) != nil {
		m.Reboot = Reboot{}
	}
	return m, err
}

// MarkBalancer is like MarkEtcdMember, for a load balancer.
func (c *Cluster) MarkBalancer(ctx context.Context, address, by string) error {
	m, err := c.Maintenance(ctx)
	if err != nil {
		return err
	}
	if m.Balancers == nil {
		m.Balancers = map[string]string{}
	}
	if m.Balancers[address] = by; by == "" {
		delete(m.Balancers, address)
	}
	return c.writeJSONEntry(ctx, balancersKey, m.Balancers)
}

// SaveReboot stores the progress of a reboot.
func (c *Cluster) SaveReboot(ctx context.Context, r Reboot) error {
	return c.writeJSONEntry(ctx, rebootKey, r)
}

// ClearReboot removes the progress of a reboot.
func (c *Cluster) ClearReboot(ctx context.Context) error {
	return c.writeEntries(ctx, map[string]string{rebootKey: ""})
}

// ClearMaintenance removes the marks of all load balancers, and the progress of a reboot.
func (c *Cluster) ClearMaintenance(ctx context.Context) error {
	return c.writeEntries(ctx, map[string]string{balancersKey: "", rebootKey: ""})
}

func (c *Cluster) writeJSONEntry(ctx context.Context, key string, value any) error {
	text, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return c.writeEntries(ctx, map[string]string{key: string(text)})
}
