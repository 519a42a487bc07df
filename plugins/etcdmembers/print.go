package etcdmembers

import (
	"cmp"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/report"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
)

// namePrefix is the resource type that kubectl prints before names with "-o name".
const namePrefix = "etcdmember.etcd.k0sproject.io/"

// print writes the list in an output format.
func (l memberList) print(out io.Writer, output string, paint report.Painter) error {
	switch output {
	case "json", "yaml":
		return cli.PrintObject(out, output, &l)
	case "name":
		for _, r := range l.Members {
			fmt.Fprintln(out, namePrefix+cmp.Or(r.Name, r.ID))
		}
		return nil
	}
	l.printTable(out, output == "wide", nil, paint)
	fmt.Fprintln(out)
	if len(l.Problems)+len(l.Notes) > 0 {
		l.printFindings(out, paint)
		fmt.Fprintln(out)
	}
	fmt.Fprintln(out, l.summary(paint))
	return nil
}

// cell is a text in a table. paint colors it if it isn't nil.
type cell struct {
	text  string
	paint func(string) string
}

// printTable writes the members as a table. Without wide, it fits on 80 columns for most clusters. Roles and statuses
// that have changed since the list before are bold.
func (l memberList) printTable(out io.Writer, wide bool, before *memberList, paint report.Painter) {
	header := []string{"NAME", "STATUS", "ROLE", "VERSION", "SIZE", "PEER ADDRESS"}
	if wide {
		header = append(header, "IN USE", "QUOTA", "LAG", "LATENCY", "ALARMS", "ID", "PEER URL", "CLIENT URL", "RAFT TERM",
			"RAFT INDEX", "ERRORS")
	}
	lines := [][]cell{cells(header)}
	for _, r := range l.Members {
		line := cells(r.columns(wide))
		line[1].paint = statusPainter(r.Status, paint)
		was := before.member(r.ID)
		if was != nil && was.Status != r.Status {
			line[1].paint = func(text string) string { return paint.Strong(statusPainter(r.Status, paint)(text)) }
		}
		if was != nil && was.Role != r.Role {
			line[2].paint = paint.Strong
		}
		lines = append(lines, line)
	}
	writeTable(out, lines)
}

// writeTable aligns the columns. It ignores the color codes when it calculates their widths.
func writeTable(out io.Writer, lines [][]cell) {
	const gap = 3
	widths := make([]int, len(lines[0]))
	for _, line := range lines {
		for i, c := range line {
			widths[i] = max(widths[i], utf8.RuneCountInString(c.text))
		}
	}
	for _, line := range lines {
		var b strings.Builder
		for i, c := range line {
			text := c.text
			if c.paint != nil {
				text = c.paint(text)
			}
			b.WriteString(text)
			if i < len(line)-1 {
				b.WriteString(strings.Repeat(" ", widths[i]-utf8.RuneCountInString(c.text)+gap))
			}
		}
		fmt.Fprintln(out, b.String())
	}
}

func cells(texts []string) []cell {
	line := make([]cell, len(texts))
	for i, text := range texts {
		line[i].text = cmp.Or(report.Printable(text), "-")
	}
	return line
}

func statusPainter(status string, paint report.Painter) func(string) string {
	switch status {
	case statusHealthy, statusJoined:
		return paint.Good
	case statusUnstarted, statusLeft:
		return paint.Doubtful
	}
	return paint.Bad
}

// columns returns the member's texts for the table. Empty ones are unknown.
func (r row) columns(wide bool) []string {
	var version, size, inUse, quota, lag, latency, term, index string
	if d := r.Detail; d != nil {
		version, size, inUse = d.Version, sizeText(d.DBSize), sizeText(d.DBInUse)
		term, index = fmt.Sprint(d.RaftTerm), fmt.Sprint(d.RaftIndex)
		if d.DBQuota > 0 {
			quota = fmt.Sprintf("%d%%", d.DBSize*100/d.DBQuota)
		}
		if d.Lag != nil {
			lag = fmt.Sprint(*d.Lag)
		}
		if d.Latency > 0 {
			latency = time.Duration(d.Latency * float64(time.Second)).Round(100 * time.Microsecond).String()
		}
	}
	columns := []string{r.Name, r.Status, r.Role, version, size, etcd.Member{PeerURLs: r.PeerURLs}.PeerHost()}
	if !wide {
		return columns
	}
	return append(columns, inUse, quota, lag, latency, strings.Join(r.Alarms, ","), r.ID, strings.Join(r.PeerURLs, ","),
		strings.Join(r.ClientURLs, ","), term, index, oneLine(r.Errors))
}

func oneLine(texts []string) string {
	return strings.Join(strings.Fields(strings.Join(texts, "; ")), " ")
}

// sizeText formats a size like etcdctl does.
func sizeText(n int64) string {
	size, unit := float64(n), 0
	units := []string{"B", "kB", "MB", "GB", "TB"}
	for size >= 1000 && unit < len(units)-1 {
		size, unit = size/1000, unit+1
	}
	if size < 10 && unit > 0 {
		return fmt.Sprintf("%.1f %s", size, units[unit])
	}
	return fmt.Sprintf("%.0f %s", size, units[unit])
}

// printFindings writes the problems and notes.
func (l memberList) printFindings(out io.Writer, paint report.Painter) {
	for _, problem := range l.Problems {
		fmt.Fprintf(out, "%s %s\n", paint.Bad("problem:"), indented(problem))
	}
	for _, note := range l.Notes {
		fmt.Fprintf(out, "%s %s\n", paint.Doubtful("note:"), indented(note))
	}
}

func indented(text string) string {
	return strings.ReplaceAll(report.Printable(text), "\n", "\n  ")
}

// summary says how many members are healthy, and how many failures etcd tolerates.
func (l memberList) summary(paint report.Painter) string {
	if l.Healthy == nil {
		return cli.Count(int(l.Quorum.Voters), "member") + " joined; health unknown"
	}
	healthy, alarm := 0, false
	for _, r := range l.Members {
		if r.Status == statusHealthy {
			healthy++
		}
		alarm = alarm || len(r.Alarms) > 0
	}
	more := healthy < len(l.Members)
	text := fmt.Sprintf("%d of %s healthy; ", healthy, cli.Count(len(l.Members), "member"))
	if l.Quorum.MayFail == nil {
		return text + "etcd has a quorum, but the other members are unreachable from here"
	}
	switch left := int(*l.Quorum.MayFail); {
	case left < 0:
		return text + paint.Bad("etcd has lost its quorum")
	case alarm:
		return text + paint.Bad("an alarm blocks writes")
	case left == 0:
		return text + paint.Doubtful(health.Tolerates(0, more))
	default:
		return text + health.Tolerates(left, more)
	}
}

func peerURL(address netip.Addr) string {
	return "https://" + net.JoinHostPort(address.String(), "2380")
}
