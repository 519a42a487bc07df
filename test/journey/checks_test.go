package journey

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// appURL leads to the application through the API server and konnectivity.
const appURL = "/api/v1/namespaces/default/services/app:8080/proxy/"

// check checks what has to be true after every task.
func (j *journey) check() {
	j.checkStatus()
	if nodes := strings.Fields(j.run("kubectl get nodes -o 'jsonpath={..metadata.name}'")); !slices.Equal(nodes,
		slices.Sorted(slices.Values(append(j.members(), worker)))) {
		j.t.Errorf("the cluster has the Nodes %q, but the controllers are %q", nodes, j.controllers)
	}
	awaitRepair := j.disableServer(j.pick(balancers()))
	j.checkApplication()
	awaitRepair()
}

// checkStatus also fails for a warning that no task has asked for. A lab's disk is often slow.
func (j *journey) checkStatus() {
	var status struct{ Findings []struct{ ID string } }
	out, err := j.try("kubectl ha status -f cluster.yaml --wait=3m -o json")
	if err = errors.Join(err, json.Unmarshal([]byte(out), &status)); err != nil {
		j.t.Fatalf("%v\n%s", err, out)
	}
	expected := map[string]bool{"etcd-slow": true, "maintenance": j.inMaintenance != "", "rotation-unfinished": j.rotates}
	for _, f := range status.Findings {
		if !expected[f.ID] {
			j.t.Errorf("ha status has the finding %s:\n%s", f.ID, out)
		}
	}
}

// checkApplication checks that the application has all earlier notes, and adds one.
func (j *journey) checkApplication() {
	note := j.t.Name() + "\n"
	j.eventually("the application responds", func() error {
		got, err := j.try("kubectl get --raw " + appURL + " --request-timeout=10s")
		switch {
		case got == j.notes+note:
			return nil
		case got == j.notes: // the next attempt shows whether this has worked
			_, err = j.try(fmt.Sprintf("printf %%s '%s' | kubectl create --raw %s -f - --request-timeout=10s", note, appURL))
			return errors.Join(err, errors.New("it lacks the new note"))
		case err == nil:
			j.t.Fatalf("the volume has %q, want %q", got, j.notes)
		}
		return err
	})
	j.notes += note
}

// disableServer takes a controller out of HAProxy by hand. The function that it returns waits until the syncer has undone that.
func (j *journey) disableServer(balancer string) (awaitRepair func()) {
	const (
		send    = " | socat -t 30 - UNIX:/var/lib/haproxy/kubectl-ha.sock"
		backend = "kubeAPI_backend"
		// See "show servers state" in HAProxy's management guide: the name, the operational and the administrative state. A
		// server that was disabled in the configuration keeps the flag 4.
		listServers = "echo show servers state " + backend + send + " | awk '$6 == 2 && ($7 == 0 || $7 == 4) { print $4 }'"
	)
	server := j.pick(strings.Fields(j.on(balancer, listServers)))
	j.on(balancer, "echo set server "+backend+"/"+server+" state maint"+send+" | { ! grep .; }")
	return func() {
		j.eventually("the syncer has repaired HAProxy on "+balancer, func() error {
			if up := strings.Fields(j.on(balancer, listServers)); !slices.Contains(up, server) {
				return fmt.Errorf("%s isn't among %q", server, up)
			}
			return nil
		})
	}
}
