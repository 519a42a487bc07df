//go:build e2e && bench

package e2e

import (
	"testing"
)

// TestBenchInit measures ha init on new hosts, with two load balancers, a virtual address and the syncer.
func TestBenchInit(t *testing.T) {
	s := bareSite(t, append([]string{loadBalancer + ":bare", secondBalancer + ":bare"}, guide...)...)
	s.write(clusterFile{
		members: controllerWorker(guide...), balancers: []string{loadBalancer, secondBalancer},
		address: s.virtualAddress(), more: []string{s.askForSyncer("")},
	})
	s.mustInit()
}
