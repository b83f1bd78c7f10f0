package status

import (
	"fmt"
	"strings"
	"text/tabwriter"
	"time"
	"unicode"
)

// Text renders the status for operators: the advice, tables of nodes and session policies, and
// recent master changes.
func (c *Cluster) Text() string {
	var b strings.Builder
	fmt.Fprintln(&b, printable(c.Verdict.Advice))
	if c.Verdict.Runbook != "" {
		fmt.Fprintln(&b, "More: holdfast runbook", printable(c.Verdict.Runbook))
	}
	for _, w := range c.warnings() {
		fmt.Fprintf(&b, "Warning: %s\nMore: holdfast runbook %s\n", w.Advice, w.Runbook)
	}
	b.WriteString("\n")
	table := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	for _, row := range c.table() {
		for i := range row {
			row[i] = printable(row[i])
		}
		fmt.Fprintln(table, strings.Join(row[:], "\t"))
	}
	_ = table.Flush() // a strings.Builder cannot fail
	c.writePolicies(&b)
	if backup := c.masterBackup(); backup != nil && backup.Restorable != 0 {
		fmt.Fprintf(&b, "\nbackups are restorable up to %s", formatTime(backup.Restorable))
	}
	fmt.Fprintf(&b, "\nreported by %s", printable(c.ReportedBy))
	if c.At != 0 {
		fmt.Fprintf(&b, " at %s", formatTime(c.At))
	}
	b.WriteString("\n")
	if len(c.Masters) > 0 {
		b.WriteString("\nrecent master changes\n")
	}
	for _, m := range c.Masters {
		fmt.Fprintf(&b, "%s  %s\n", formatTime(m.At), printable(m.String()))
	}
	return b.String()
}

// row is a row of the node table.
type row [11]string

// table returns a header row followed by one row per node.
func (c *Cluster) table() []row {
	rows := []row{{"NODE", "ROLE", "ADDRESS", "VERSION", "LAST SEEN", "BEHIND", "DISK FREE", "CLOCK", "CERTIFICATE", "BACKUP", "RESTORE FROM"}}
	for i := range c.Nodes {
		rows = append(rows, c.Nodes[i].row())
	}
	return rows
}

// largeSkew is the clock skew at which the table switches from seconds to larger units.
const largeSkew = 100 * second

// row returns the node's table row, with "-" for unknown values.
func (n *Node) row() row {
	cells := row{n.ID, n.Role, n.Address, n.Version, "now", fmt.Sprint(n.Behind)}
	if !n.Responding {
		cells[4] = formatDuration(n.SilentMillis) + " ago"
	}
	if n.Health.Free != nil {
		cells[6] = formatBytes(*n.Health.Free)
	}
	if n.Health.Clock != nil {
		cells[7] = fmt.Sprintf("%+.1f s", float64(*n.Health.Clock)/float64(second))
		if *n.Health.Clock <= -largeSkew || *n.Health.Clock >= largeSkew {
			cells[7] = formatSkew(*n.Health.Clock)
		}
	}
	if n.Health.Cert != nil {
		cells[8] = "expired"
		if *n.Health.Cert > 0 {
			cells[8] = formatDuration(*n.Health.Cert * second)
		}
	}
	if b := n.Health.Backup; b != nil && b.Restorable != 0 {
		cells[9] = formatDuration(b.AgeMillis) + " ago"
	}
	if n.Health.Restorable != nil {
		cells[10] = formatDuration(*n.Health.Restorable) + " ago"
	}
	for i := range cells {
		if cells[i] == "" {
			cells[i] = "-"
		}
	}
	return cells
}

func formatTime(ms int64) string { return time.UnixMilli(ms).UTC().Format("2006-01-02 15:04:05Z") }

// printable replaces unprintable characters, so that text cannot control a terminal.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return '?'
		}
		return r
	}, text)
}
