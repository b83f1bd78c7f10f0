package scale_test

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/testkit"
)

// exceptions explains why some requests work only at a smaller size than on Redis.
var exceptions = map[string]string{
	"pfcount":       "PFCOUNT computes the estimate each time, while Redis caches it in the key.",
	"scripts":       "Adding a script or library takes time proportional to the number already stored.",
	"subscriptions": "A client is disconnected if its subscriptions exceed the `pubsub` class of `client-output-buffer-limit`.",
}

// exemptions lists the commands that have no case, and why. A container stands for its subcommands.
var exemptions = []struct{ commands, why string }{
	{"import raft session shard standby", "Redis has no such commands."},
	{"asking cluster readonly readwrite", "They are available only on the Redis Cluster port, which is disabled by default."},
	{"discard exec multi", "The comparisons in MULTI already cover transactions."},
	{
		"acl|load acl|save bgsave config|rewrite debug failover monitor psync quit replconf replicaof reset save shutdown slaveof sync",
		"They act on a node's files, role or connection, and their requests and replies do not grow.",
	},
	{
		"client|caching function|kill latency|graph object|freq script|debug script|kill",
		"They fail in a pipeline with default settings, and their requests and replies do not grow.",
	},
}

func isExempt(name string) bool {
	container, _, _ := strings.Cut(name, "|")
	for _, e := range exemptions {
		if names := strings.Fields(e.commands); slices.Contains(names, name) || slices.Contains(names, container) {
			return true
		}
	}
	return false
}

// isQueued reports whether Redis executes the command as part of a transaction.
func isQueued(s *command.Spec) bool {
	return !s.Has(command.FlagNoMulti) && !s.Has(command.FlagNoQueue) && s.Name != "ssubscribe"
}

// Every command has a measured case, both alone and in MULTI, unless it is exempt.
func TestEveryCommandHasACase(t *testing.T) {
	type form struct {
		spec  *command.Spec
		multi bool
	}
	covered := map[form]bool{}
	for _, d := range readCases(t) {
		for _, tr := range d.trials() {
			covered[form{tr.spec, tr.multi}] = covered[form{tr.spec, tr.multi}] || tr.size > 0
		}
	}
	table, _ := commandTable() // readCases has checked the error
	for s := range table.Each() {
		alone, multi := covered[form{s, false}], covered[form{s, true}]
		switch {
		case s.Do.Route == 0 || s.Has(command.FlagInternal):
		case isExempt(s.FullName()):
			if alone || multi {
				t.Errorf("%s is exempt, but has a case", s.FullName())
			}
		case !alone || !multi && isQueued(s):
			t.Errorf("%s needs a measured case in %s, alone and in MULTI", s.FullName(), casesPath)
		}
	}
}

// The last section of docs/reference/compatibility.md lists the recorded exceptions.
func TestExceptionsDocumentIsGenerated(t *testing.T) { checkDocument(t) }

const (
	heading      = "\n## Large requests\n"
	introduction = `
A [test](../testing.md#scale-comparison) grows the data and the arguments of every command, alone
and repeated in MULTI, until Redis needs 200 ms of CPU time or the request reaches a
[size limit](../consistency.md#command-limits). Most collections stop growing at a million elements.
Holdfast gives the same reply with default settings, except for the following requests. The first
number is the largest size that works, to within a factor of two, and the second is the size that
Redis reaches. In MULTI, the size is the number of calls. On a node with less than about 4 GiB of
free memory, a large request may exceed its memory limit at a smaller size.

| requests | reason |
| --- | --- |
`
)

func checkDocument(t *testing.T) {
	t.Helper()
	const name = "reference/compatibility.md"
	text, err := os.ReadFile(filepath.Join(testkit.Root(), "docs", name))
	if err != nil {
		t.Fatal(err)
	}
	before, _, _ := strings.Cut(string(text), heading)
	var b strings.Builder
	b.WriteString(before + heading + introduction)
	requests := recordedExceptions(t)
	for _, key := range slices.Sorted(maps.Keys(exceptions)) {
		fmt.Fprintf(&b, "| %s | %s |\n", strings.Join(requests[key], ", "), exceptions[key])
	}
	b.WriteString("\nThese commands are not compared:\n\n| commands | reason |\n| --- | --- |\n")
	for _, e := range exemptions {
		fmt.Fprintf(&b, "| %s | %s |\n", displayName(strings.ReplaceAll(e.commands, " ", ", ")), e.why)
	}
	testkit.CheckDocument(t, name, b.String(), *rewrite)
}

// recordedExceptions describes the trials that Holdfast passes only at a smaller size, by reason.
func recordedExceptions(t *testing.T) map[string][]string {
	t.Helper()
	requests := map[string][]string{}
	for _, d := range readCases(t) {
		excused := map[*scaleCase]bool{}
		for _, tr := range d.trials() {
			if tr.reached == tr.size {
				continue
			}
			excused[tr.scaleCase] = true
			what := displayName(tr.spec.FullName())
			if tr.multi {
				what += " in MULTI"
			}
			requests[tr.exception] = append(requests[tr.exception], fmt.Sprintf("%s (%d of %d)", what, tr.reached, tr.size))
		}
		for _, c := range d.cases {
			if excused[c] != (c.exception != "") {
				t.Errorf("%s: %s must have the except option if and only if it has a smaller size", d.name, c.text)
			}
		}
	}
	return requests
}

func displayName(name string) string { return strings.ToUpper(strings.ReplaceAll(name, "|", " ")) }
