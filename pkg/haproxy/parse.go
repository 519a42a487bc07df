package haproxy

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/pmezard/go-difflib/difflib"

	"github.com/kubectl-ha/kubectl-ha/pkg/ipaddr"
)

// Parsed is the content of a block.
type Parsed struct {
	// Spec has everything that the block contains, which is all except ConfigPath. Spares is the number of unused slots.
	Spec Spec
	// Slots are the server lines of the first backend that has any.
	Slots []Slot
	// Edits lists the differences between the block and what Render creates from Spec and Slots. Someone edited the
	// block, or another version wrote it. Writing the block again fixes this.
	Edits []Edit
}

// Edit is a line of a block that differs from what Render creates.
type Edit struct {
	// Line counts from 1 within the block, starting with the BEGIN marker.
	Line int
	// Got is the current line, and Want the expected one. One of them is empty if a line is missing or unexpected.
	Got, Want string
}

func (e Edit) String() string {
	switch {
	case e.Got == "":
		return fmt.Sprintf("line %d: missing %q", e.Line, e.Want)
	case e.Want == "":
		return fmt.Sprintf("line %d: unexpected %q", e.Line, e.Got)
	}
	return fmt.Sprintf("line %d: %q instead of %q", e.Line, e.Got, e.Want)
}

// ParseBlock parses a block with its markers. It reads as much as it can, and reports the rest in Parsed.Edits. It only
// fails if the text isn't a block.
func ParseBlock(block []byte) (Parsed, error) {
	found, ok, err := FindBlock(block)
	if err != nil {
		return Parsed{}, err
	}
	if !ok {
		return Parsed{}, errors.New("no kubectl-ha block: the markers are missing")
	}
	block = toLF(block[found.Start:found.End])
	parsed := Parsed{Spec: parseSpec(block)}
	parsed.Spec.Name = found.Name
	sections := sectionsByName(block)
	for _, backend := range parsed.Spec.Backends() {
		parsed.Slots = parseSlots(sections["backend "+backend.Name])
		if len(parsed.Slots) > 0 {
			break
		}
	}
	for _, slot := range parsed.Slots {
		if !slot.Used() {
			parsed.Spec.Spares++
		}
	}
	parsed.Edits = compareLines(string(block), string(Render(parsed.Spec, parsed.Slots)))
	return parsed, nil
}

// sectionsByName returns the sections by "keyword name". If a name occurs twice, the first one counts.
func sectionsByName(cfg []byte) map[string]*section {
	sections := map[string]*section{}
	for _, s := range parseSections(cfg) {
		if key := s.String(); sections[key] == nil {
			sections[key] = s
		}
	}
	return sections
}

// parseSpec reads the spec from a block's sections.
func parseSpec(block []byte) Spec {
	sections := sectionsByName(block)
	var spec Spec
	for name, port := range map[string]*int{
		KubeAPIFrontend: &spec.Ports.KubeAPI, KonnectivityFrontend: &spec.Ports.Konnectivity,
		ControllerJoinFrontend: &spec.Ports.ControllerJoin,
	} {
		if s := sections["frontend "+name]; s != nil {
			for _, b := range s.bound() {
				*port = b.First
			}
		}
	}
	if s := sections["frontend "+KubeAPIFrontend]; s != nil {
		for _, b := range s.bound() {
			spec.Bind, _ = bindAddress(b.Address)
		}
		spec.NoLog = !s.hasOption("tcplog")
	}
	spec.Check = CheckTLS
	if s := sections["backend "+KubeAPIBackend]; s != nil {
		if s.hasOption("httpchk") {
			spec.Check = CheckReadyz
		}
		if l, ok := s.last("balance"); ok {
			spec.Balance = l.word(1)
		}
		for _, l := range s.all("default-server") {
			spec.CAFile = cmp.Or(l.after("ca-file"), spec.CAFile)
		}
		for _, l := range s.all("server") {
			spec.ClientFile = cmp.Or(l.after("crt"), spec.ClientFile)
		}
	}
	if s := sections["global"]; s != nil {
		if l, ok := s.last("stats"); ok {
			spec.SocketPath = l.after("socket")
		}
	}
	if s := sections["frontend "+StatsSection]; s != nil {
		if l, ok := s.last("bind"); ok {
			spec.StatsListen = l.word(1)
		}
	}
	return spec
}

// parseSlots reads the server lines of a backend. A line without an IP address is an unused slot.
func parseSlots(s *section) []Slot {
	if s == nil {
		return nil
	}
	var slots []Slot
	for i, l := range s.all("server") {
		slot := Slot{Index: i, Name: l.word(1)}
		if address, ok := parseServerAddress(l.word(2)); ok && !isSpare(address) {
			slot.Address = address.Addr()
			slot.Enabled = !slices.Contains(l.words, "disabled")
		}
		slots = append(slots, slot)
	}
	return slots
}

func isSpare(address netip.AddrPort) bool {
	return address.Addr().String() == SpareHost && address.Port() == SparePort
}

// parseServerAddress parses the address of a server line, which must be an IP address. The port is 0 if the line has
// none. In that case, HAProxy connects to the port that the client used.
func parseServerAddress(text string) (netip.AddrPort, bool) {
	text = trimFamily(text)
	if address, err := ipaddr.Parse(strings.Trim(text, "[]")); err == nil && !ambiguousIPv6(text) {
		return netip.AddrPortFrom(address.Unmap(), 0), true
	}
	i := strings.LastIndexByte(text, ':')
	if i < 0 {
		return netip.AddrPort{}, false
	}
	address, err := ipaddr.Parse(strings.Trim(text[:i], "[]"))
	if err != nil {
		return netip.AddrPort{}, false
	}
	port, err := strconv.ParseUint(text[i+1:], 10, 16)
	if err != nil {
		return netip.AddrPort{}, false
	}
	return netip.AddrPortFrom(address.Unmap(), uint16(port)), true
}

// ambiguousIPv6 is true for an IPv6 address without brackets, where HAProxy treats everything after the last colon as
// the port.
func ambiguousIPv6(text string) bool {
	return strings.Count(text, ":") > 1 && !strings.HasPrefix(text, "[")
}

// after returns the word after the given one, or "".
func (l line) after(word string) string {
	if i := slices.Index(l.words, word); i >= 0 {
		return l.word(i + 1)
	}
	return ""
}

func (s *section) hasOption(name string) bool {
	return slices.ContainsFunc(s.all("option"), func(l line) bool { return l.word(1) == name })
}

// compareLines lists the lines that differ between two texts.
func compareLines(got, want string) []Edit {
	gotLines, wantLines := strings.Split(got, "\n"), strings.Split(want, "\n")
	var edits []Edit
	for _, op := range difflib.NewMatcher(gotLines, wantLines).GetOpCodes() {
		if op.Tag == 'e' {
			continue
		}
		for i, j := op.I1, op.J1; i < op.I2 || j < op.J2; i, j = i+1, j+1 {
			edit := Edit{Line: min(i, op.I2) + 1}
			if i < op.I2 {
				edit.Got = strings.TrimSpace(gotLines[i])
			}
			if j < op.J2 {
				edit.Want = strings.TrimSpace(wantLines[j])
			}
			if edit.Got != edit.Want {
				edits = append(edits, edit)
			}
		}
	}
	return edits
}

// BlockIn returns the managed block in a configuration file, or nil if the file has no valid one.
func BlockIn(cfg []byte) *Parsed {
	at, found, err := FindBlock(cfg)
	if err != nil || !found {
		return nil
	}
	parsed, err := ParseBlock(cfg[at.Start:at.End])
	if err != nil {
		return nil
	}
	return &parsed
}
