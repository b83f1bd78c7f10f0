package main

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/holdfast/holdfast/docs"
)

var parsedRunbook = sync.OnceValue(func() []runbookEntry { return runbookEntries(docs.Runbook) })

// searchAnchors returns the anchors of the entries that match query best, separated by spaces.
func searchAnchors(query string) string {
	var anchors []string
	for _, e := range bestEntries(parsedRunbook(), query) {
		anchors = append(anchors, docs.Anchor(e.heading))
	}
	return strings.Join(anchors, " ")
}

func TestRunbookSearchFindsTheRightEntry(t *testing.T) {
	t.Parallel()
	for query, want := range map[string]string{
		"disk full":           "disk-full",
		"certificate expired": "certificate-expired",
		"split brain":         "split-brain",
		"point in time":       "point-in-time-recovery",
		"rolling upgrade":     "rolling-upgrade",
		"disaster recovery":   "disaster-recovery",
		"log a user out":      "log-a-user-out-now",
		"stolen cookie":       "log-a-user-out-now",

		"Split-Brain?":     "split-brain",
		"the disk is full": "disk-full",
		"cert expiring":    "certificate-expired",
		"OOM":              "out-of-memory",
		"quorum":           "quorum-lost",
		"lost password":    "lost-password",
		"rotate password":  "rotate-a-password-or-secret",
		"change password":  "rotate-a-password-or-secret",
		"NOAUTH":           "authentication-errors",
		"restore":          "restore-from-a-backup",
		"latency":          "high-latency",
		"flushall":         "point-in-time-recovery",
		"ntp":              "clock-skew",
		"add node":         "planned-maintenance",
		"disk":             "disk-full slow-disk reverted-disk cloned-disk",
		"pod pending":      "pod-pending",
		"crashloop":        "pod-in-crashloopbackoff",
		"CrashLoopBackOff": "pod-in-crashloopbackoff",
		"?!":               "",

		`level=ERROR msg="disk is almost full; released the reserve so that" free=18550784`: "disk-full",
		"write /var/lib/holdfast/raft/wal: no space left on device":                         "disk-full",
		"(error) OOM command not allowed when used memory > 'maxmemory'.":                   "out-of-memory",
		"tls: failed to verify certificate: x509: certificate has expired":                  "certificate-expired",
	} {
		if got := searchAnchors(query); got != want {
			t.Errorf("%s: found %q, want %q", query, got, want)
		}
	}
}

// Every alert links to a runbook entry, and searching for either the alert or its link finds that
// entry. The runbook names no other alerts.
func TestRunbookCoversEveryAlert(t *testing.T) {
	t.Parallel()
	var alerts []string
	for file, definition := range map[string]string{
		"prometheus/rules.yaml":  `- alert: (\w+)`,
		"cloudwatch/alarms.yaml": `(\w+):\n +Type: AWS::CloudWatch::Alarm`,
	} {
		text, err := os.ReadFile("../../deploy/" + file)
		if err != nil {
			t.Fatal(err)
		}
		names := regexp.MustCompile(definition).FindAllStringSubmatch(string(text), -1)
		links := regexp.MustCompile(`[Rr]unbook: holdfast runbook (\S+)`).FindAllStringSubmatch(string(text), -1)
		if len(names) == 0 || len(names) != len(links) {
			t.Fatalf("%s has %d alerts and %d runbook links", file, len(names), len(links))
		}
		for i, name := range names {
			alerts = append(alerts, name[1])
			for _, query := range []string{name[1], links[i][1], "runbook.md#" + links[i][1]} {
				if got := searchAnchors(query); got != links[i][1] {
					t.Errorf("%s: %s finds %q, want %q", file, query, got, links[i][1])
				}
			}
		}
	}
	for _, name := range regexp.MustCompile(`Holdfast[A-Z]\w+`).FindAllString(docs.Runbook, -1) {
		if !slices.Contains(alerts, name) {
			t.Errorf("the runbook names the unknown alert %s", name)
		}
	}
}

func TestRunbookCrossReferencesResolve(t *testing.T) {
	t.Parallel()
	for _, link := range markdownLink.FindAllStringSubmatch(docs.Runbook, -1) {
		if anchor, ok := strings.CutPrefix(link[2], "#"); ok && searchAnchors(anchor) != anchor {
			t.Errorf("%s does not link to an entry", link[0])
		}
	}
}

func TestRunbookCommandOutput(t *testing.T) {
	for _, c := range []struct {
		args string
		code int
		want string
	}{
		{"", exitOK, "\nEntries:\n  holdfast runbook triage\n  holdfast runbook no-master\n"},
		{"disk full", exitOK, "# Disk full\n\n**Symptoms:**"},
		{"disk", exitOK, "Several entries match:\n  holdfast runbook disk-full\n"},
		{"no-master", exitOK, "Quorum lost [1]"},
		{"no-master", exitOK, "\n[1] holdfast runbook quorum-lost\n"},
		{"point in time", exitOK, "\n[1] /usr/share/doc/holdfast/guides/backup.md\n"},
		{"xyzzy", exitFailed, "holdfast: runbook: no match for 'xyzzy'"},
	} {
		got := runProgram(t, nil, nil, append([]string{"runbook"}, strings.Fields(c.args)...)...)
		if out := got.stdout + got.stderr; got.code != c.code || !strings.Contains(out, c.want) {
			t.Errorf("runbook %s: exit status %d, want %d and %q in:\n%s", c.args, got.code, c.code, c.want, out)
		}
	}
}
