package options

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
)

// Growth specifies which hosts join a running control plane.
type Growth struct {
	// Wanted are the hosts that the user specified. If it's empty, all hosts in the file join that haven't yet.
	Wanted []*config.HostEntry
	// Unwritten are the wanted hosts that aren't in the file yet.
	Unwritten []*config.HostEntry
}

// Entries are hosts that the command adds to the cluster file after they've joined.
type Entries struct {
	targets []string // [USER@]HOST[:PORT]
	key     string   // from --ssh-key
	role    config.Role
	path    string // of the file with the Cluster document
	stdin   []byte // the cluster file, if it's from standard input
	kept    bool   // don't change the file
}

// AddHosts finds the hosts [USER@]HOST[:PORT] in the cluster file, which Complete must have read. It adds missing ones
// to o.Cluster. The file itself only changes when the step from Entries.Add runs. If the file has a host as a worker, and
// the role is a controller's, or the other way around, AddHosts returns an error.
func (o *Options) AddHosts(role config.Role, targets ...string) (Growth, Entries, error) {
	e := Entries{key: o.key(), role: role, path: o.fileName(), kept: !o.EditFile, stdin: o.stdin}
	targets = slices.Clone(targets)
	for i, target := range targets {
		if o.Cluster.Cluster.Find(target) == nil {
			targets[i] = config.CompleteTarget(target, o.SSHUser, o.SSHPort)
			e.targets = append(e.targets, targets[i])
		}
	}
	if err := o.readWith(e); err != nil {
		return Growth{}, e, err
	}
	var g Growth
	for _, target := range targets {
		h := o.Cluster.Cluster.Find(target)
		if role != "" && h.IsController() == (role == config.RoleWorker) {
			return g, e, fmt.Errorf("%s is a %s in %s: remove that entry first, or use another host", target, h.Role,
				o.Cluster.Name)
		}
		if h.Reset {
			return g, e, fmt.Errorf("%s has `reset: true` in %s: remove that field first", target, o.Cluster.Name)
		}
		if slices.Contains(g.Wanted, h) {
			continue // the user listed it twice
		}
		g.Wanted = append(g.Wanted, h)
		if slices.Contains(e.targets, target) {
			g.Unwritten = append(g.Unwritten, h)
		}
	}
	return g, e, nil
}

// readWith sets o.Cluster to the cluster file with the new entries.
func (o *Options) readWith(e Entries) error {
	if len(e.targets) == 0 {
		return nil
	}
	if e.path == config.StdinName && !e.kept {
		return &cli.UsageError{Err: fmt.Errorf("%w: add the entry for %s yourself, or use --edit-file=false", config.ErrStdin,
			strings.Join(e.targets, ", "))}
	}
	file, err := e.added()
	if err != nil {
		return err
	}
	texts := slices.Clone(o.texts)
	texts[slices.IndexFunc(texts, func(t config.Text) bool { return t.Name == e.path })].Data = file.data
	if err := o.use(config.Load(texts, o.targets(o.LoadBalancers)...)); err != nil {
		return err
	}
	remedy := "add its entry to " + e.path + " first"
	for _, what := range file.leftOut {
		o.Cluster.Warnings = append(o.Cluster.Warnings, what+", unlike the other hosts: if it needs any, "+remedy)
	}
	return nil
}

// edited is a cluster file with the missing entries, and what was added.
type edited struct {
	data    []byte
	entries []string
	leftOut []string // such as "10.10.5.2 gets no hooks"
}

// added reads the current file and adds the missing entries, without writing it.
func (e Entries) added() (edited, error) {
	if e.path == config.StdinName {
		return e.addedTo(e.stdin)
	}
	data, err := os.ReadFile(e.path)
	if err != nil {
		return edited{}, fmt.Errorf("reading cluster file: %w", err)
	}
	return e.addedTo(data)
}

// Text returns the content of the cluster file with the missing entries. It doesn't write the file.
func (e Entries) Text() ([]byte, error) {
	file, err := e.added()
	return file.data, err
}

// addedTo adds the missing entries to a cluster file's content.
func (e Entries) addedTo(data []byte) (edited, error) {
	file := edited{data: data}
	for _, target := range e.targets {
		parsed, err := config.Parse(e.path, file.data)
		if err != nil {
			return file, err
		}
		if parsed.Cluster.Find(target) != nil {
			continue
		}
		added, err := config.AddHost(e.path, file.data, target, e.key, e.role)
		if err != nil {
			return file, err
		}
		file.data = added.Data
		file.entries = append(file.entries, added.Entry)
		for _, what := range added.LeftOut {
			file.leftOut = append(file.leftOut, fmt.Sprintf("%s gets no %s", target, what))
		}
	}
	return file, nil
}

// Add returns the step that adds the entries to the cluster file.
func (e Entries) Add() step.Step {
	return step.Step{
		Skip: func(context.Context) (string, error) {
			if len(e.targets) == 0 { // then it may have no path either
				return "already there", nil
			}
			file, err := e.added()
			switch {
			case err != nil:
				return "", err
			case len(file.entries) == 0:
				return "already there", nil
			case e.kept:
				return "disabled by --edit-file=false: add the entry for " + strings.Join(e.targets, ", ") + " yourself", nil
			}
			return "", nil
		},
		Detail: func(context.Context) ([]string, error) {
			before, err := os.ReadFile(e.path)
			if err != nil {
				return nil, fmt.Errorf("reading cluster file: %w", err)
			}
			file, err := e.addedTo(before)
			return cli.Diff(e.path, before, file.data), err
		},
		Run: func(context.Context) error {
			file, err := e.added()
			if err != nil {
				return err
			}
			return config.Replace(e.path, file.data)
		},
	}
}
