package haproxy

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// Cluster is a control plane, as seen from an HAProxy host.
type Cluster struct {
	Ports Ports
	// Addresses are the host's addresses that clients connect to.
	Addresses []netip.Addr
	// Controllers are the servers (see Current.UserServers) that are controllers of this cluster. Unrelated are others
	// that respond. Servers that are in neither list don't respond.
	Controllers, Unrelated []string
}

// Adoption describes a load balancer that someone configured by hand, for example with k0s's HAProxy guide. It contains
// the sections that only serve this control plane, which the managed block can replace.
type Adoption struct {
	// Sections are replaced, in the order of the file. The block takes the place of the first.
	Sections []AdoptedSection
	// Bind is the address that the block listens on, in the format of Spec.Bind.
	Bind netip.Addr
	// Lost are the user's settings that the block doesn't have. Show them before replacing anything.
	Lost []Lost
	// Warnings say which other tools could remove the block again.
	Warnings []string

	cfg      []byte
	sections []*section
	others   userSections
}

// AdoptedSection is a section that the block replaces.
type AdoptedSection struct {
	Keyword, Name string
	// FirstLine and LastLine are the lines to replace, counted from 1: from the keyword to the last directive,
	// including comments in between. Comments before and after the section stay.
	FirstLine, LastLine int
}

// Lost is a user's setting that the block doesn't have.
type Lost struct {
	Line int
	Text string
}

func (l Lost) String() string { return fmt.Sprintf("line %d: %s", l.Line, l.Text) }

// Refusal is a reason why the block can't be added to the configuration.
type Refusal struct {
	// File is the path of the file. It's empty if that's the file for the block.
	File           string
	Line           int
	Reason, Remedy string
}

func (r Refusal) String() string { return position(r.File, r.Line) + ": " + r.Reason + ": " + r.Remedy }

// RefusedError lists all reasons why the block can't be added to the configuration.
type RefusedError struct{ Refusals []Refusal }

func (e *RefusedError) Error() string {
	lines := []string{"can't add the control plane to the existing HAProxy configuration:"}
	for _, r := range e.Refusals {
		lines = append(lines, r.String())
	}
	return strings.Join(lines, "\n")
}

// Adopt finds the sections that serve the control plane, and leaves those of other clusters alone. If there's nothing
// to replace, Adoption.Found returns false. The error is a RefusedError if replacing the sections would change anything
// else that HAProxy does, or if another section needs the same address and port.
func Adopt(cur *Current, cluster Cluster) (*Adoption, error) {
	sections, err := readUserSections(cur.Config, cur.Others)
	if err != nil {
		return nil, err
	}
	a := &adopter{cluster: cluster, path: cur.Path, user: sections}
	a.found = sections.frontends(cluster.Ports)
	if cur.HasBlock {
		a.bind = cur.Spec.Bind
	} else {
		a.selectSections()
		a.checkMentions()
		a.checkTools(cur.Config)
	}
	a.refuseCollisions()
	if len(a.refusals) > 0 {
		slices.SortStableFunc(a.refusals, func(x, y Refusal) int {
			return cmp.Or(strings.Compare(x.File, y.File), x.Line-y.Line)
		})
		return nil, &RefusedError{Refusals: slices.Compact(a.refusals)}
	}
	adoption := a.adoption(cur.Config)
	if !cur.HasBlock {
		adoption.Warnings = toolWarnings(cur.Config, adoption.offset())
	}
	return adoption, nil
}

// Found says whether there's anything to replace.
func (a *Adoption) Found() bool { return len(a.sections) > 0 }

// offset returns where the block starts.
func (a *Adoption) offset() int {
	if a.Found() {
		return place(a.cfg, a.sections[0].start())
	}
	return place(a.cfg, len(a.cfg))
}

// Fit adapts a spec to the configuration without the sections (see Spec.FitTo). If Bind isn't set, it becomes
// Adoption.Bind.
func (a *Adoption) Fit(spec Spec) Spec {
	if !spec.Bind.IsValid() {
		spec.Bind = a.Bind
	}
	return spec.fit(a.others, a.offset())
}

// Conflicts lists what prevents adding the spec's block.
func (a *Adoption) Conflicts(spec Spec) []Conflict {
	return a.others.conflicts(a.offset(), spec, sameSocket)
}

// Replace returns the configuration with the block in place of the sections. Nothing else changes, except that a
// missing newline at the end is added.
func (a *Adoption) Replace(block []byte) ([]byte, error) {
	if !a.Found() {
		return ReplaceBlock(a.cfg, block)
	}
	remaining, offset := a.Remaining(), a.offset()
	replaced := joinBlock(remaining[:offset], block, completeLine(remaining[offset:]), usesCRLF(a.cfg))
	if _, found, err := FindBlock(replaced); err != nil || !found {
		return nil, fmt.Errorf("inserting the kubectl-ha block at line %d: %w", a.Sections[0].FirstLine,
			cmp.Or(err, errors.New("it has no markers")))
	}
	return replaced, nil
}

// Remaining returns the configuration without the sections.
func (a *Adoption) Remaining() []byte {
	remaining := make([]byte, 0, len(a.cfg))
	offset := 0
	for _, s := range a.sections {
		remaining = append(remaining, a.cfg[offset:s.start()]...)
		offset = s.end()
	}
	return append(remaining, a.cfg[offset:]...)
}
