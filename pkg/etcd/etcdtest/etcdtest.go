// Package etcdtest has an etcd cluster in memory for tests.
package etcdtest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
)

// Cluster is an etcd cluster in memory.
type Cluster struct {
	Leader uint64
	// Unreachable are the members that don't respond, by ID.
	Unreachable map[uint64]bool
	// Starting is the ID of a member that doesn't respond to the first request for its view.
	Starting uint64
	// Moved has the IDs of members that run at another address than etcd lists.
	Moved map[netip.Addr]uint64
	// Complaints are the errors in every member's status.
	Complaints []string
	Alarms     []etcd.Alarm
	// Err is the error of all reads that need a quorum.
	Err error
	// Behind means that learners haven't caught up with the leader.
	Behind bool
	// Refused is how many removals etcd refuses as unsafe.
	Refused int
	// Lag is how many log entries members haven't applied yet, by ID.
	Lag map[uint64]uint64
	// ChangeErr is the error of maintenance and snapshots.
	ChangeErr error

	mu      sync.Mutex
	members []etcd.Member
	log     []string
}

// New returns a cluster with these members. The first one is the leader.
func New(members ...etcd.Member) *Cluster {
	c := &Cluster{Unreachable: map[uint64]bool{}, Moved: map[netip.Addr]uint64{}, members: members}
	if len(members) > 0 {
		c.Leader = members[0].ID
	}
	return c
}

// Member returns a started voter.
func Member(id uint64, name, address string) etcd.Member {
	return etcd.Member{ID: id, Name: name, PeerURLs: []string{"https://" + net.JoinHostPort(address, "2380")}}
}

// Learner returns a learner. Without a name, it hasn't started.
func Learner(id uint64, name, address string) etcd.Member {
	m := Member(id, name, address)
	m.Learner = true
	return m
}

// Add adds a member.
func (c *Cluster) Add(m etcd.Member) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.members = append(c.members, m)
}

// Drop removes a member without a log entry.
func (c *Cluster) Drop(id uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.members = slices.DeleteFunc(slices.Clone(c.members), func(m etcd.Member) bool { return m.ID == id })
}

// List returns all members.
func (c *Cluster) List() []etcd.Member {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.members)
}

// Did returns what clients changed, such as "a1 removes c3, a1 promotes d4".
func (c *Cluster) Did() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return strings.Join(c.log, ", ")
}

func (c *Cluster) note(format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.log = append(c.log, fmt.Sprintf(format, args...))
}

// finishStart reports whether the member was still starting.
func (c *Cluster) finishStart(id uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.Starting != id {
		return false
	}
	c.Starting = 0
	return true
}

// At returns a client for the member at the address. If there's none, the client gets no response.
func (c *Cluster) At(address netip.Addr) *Client {
	m, _ := etcd.ByAddress(c.List(), address)
	if id, moved := c.Moved[address]; moved {
		m.ID = id
	}
	return &Client{c, m.ID}
}

// Client is a client of one member.
type Client struct {
	cluster *Cluster
	id      uint64
}

// Members lists the members.
func (p *Client) Members(context.Context) ([]etcd.Member, error) {
	return p.cluster.List(), p.cluster.Err
}

// View returns the member's view.
func (p *Client) View(context.Context) (etcd.View, error) {
	c := p.cluster
	if p.id == 0 || c.Unreachable[p.id] || c.finishStart(p.id) {
		return etcd.View{}, errors.New("connection refused")
	}
	members := c.List()
	learner := slices.ContainsFunc(members, func(m etcd.Member) bool { return m.ID == p.id && m.Learner })
	const index = 1234
	return etcd.View{
		Status: etcd.Status{
			ID: p.id, Cluster: 1, Leader: c.Leader, Learner: learner, Alarms: c.Alarms, Errors: c.Complaints, Version: "3.6.14",
			DBSize: 20_480_000, DBInUse: 8_300_000, DBQuota: 2_147_483_648, Term: 7, Index: index, Applied: index - c.Lag[p.id],
		},
		Members: members, Latency: 1750 * time.Microsecond,
	}, nil
}

// Promote turns a learner into a voter, unless it's behind.
func (p *Client) Promote(_ context.Context, m etcd.Member) error {
	c := p.cluster
	c.mu.Lock()
	defer c.mu.Unlock()
	i := slices.IndexFunc(c.members, func(o etcd.Member) bool { return o.ID == m.ID && o.Learner })
	if i < 0 || c.Behind {
		return fmt.Errorf("%w: %s is no learner in step with the leader", etcd.ErrUnsafe, m)
	}
	c.members[i].Learner = false
	return nil
}

// Remove removes a member.
func (p *Client) Remove(_ context.Context, m etcd.Member) error {
	p.cluster.note("%x removes %x", p.id, m.ID)
	if p.cluster.Refused > 0 {
		p.cluster.Refused--
		return fmt.Errorf("%w: unhealthy cluster", etcd.ErrUnsafe)
	}
	p.cluster.Drop(m.ID)
	return nil
}

// RemoveIdle removes a member that doesn't vote.
func (p *Client) RemoveIdle(_ context.Context, m etcd.Member) error {
	p.cluster.note("%x removes idle %x", p.id, m.ID)
	p.cluster.Drop(m.ID)
	return nil
}

// SetPeer changes a member's peer URL, unless another member has it.
func (p *Client) SetPeer(_ context.Context, m etcd.Member, peer string) error {
	c, url := p.cluster, "https://"+peer
	c.mu.Lock()
	defer c.mu.Unlock()
	if slices.ContainsFunc(c.members, func(o etcd.Member) bool { return o.ID != m.ID && o.PeerURLs[0] == url }) {
		return errors.New("peer URLs already exist")
	}
	i := slices.IndexFunc(c.members, func(o etcd.Member) bool { return o.ID == m.ID })
	c.members[i].PeerURLs = []string{url}
	return nil
}

// MoveLeader makes another member the leader.
func (p *Client) MoveLeader(_ context.Context, to etcd.Member) error {
	p.cluster.note("%x hands over to %x", p.id, to.ID)
	p.cluster.Leader = to.ID
	return nil
}

// Compact logs the request.
func (p *Client) Compact(context.Context) error {
	p.cluster.note("%x compacts", p.id)
	return p.cluster.ChangeErr
}

// Defragment logs the request.
func (p *Client) Defragment(context.Context) error {
	p.cluster.note("%x defragments", p.id)
	return p.cluster.ChangeErr
}

// Disarm logs the request.
func (p *Client) Disarm(_ context.Context, a etcd.Alarm) error {
	p.cluster.note("%x disarms %s", p.id, a)
	return p.cluster.ChangeErr
}

// Snapshot writes four bytes.
func (p *Client) Snapshot(_ context.Context, out io.Writer) (etcd.Snapshot, error) {
	p.cluster.note("%x is copied", p.id)
	_, err := io.WriteString(out, "data")
	return etcd.Snapshot{Size: 4}, errors.Join(err, p.cluster.ChangeErr)
}

// Values returns nothing.
func (*Client) Values(context.Context, string) ([][]byte, error) { return nil, nil }

// Close does nothing.
func (*Client) Close() error { return nil }
