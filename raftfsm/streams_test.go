package raftfsm_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/dice"
	"github.com/holdfast/holdfast/raftfsm"
)

// A node that restores a snapshot has the same streams as one that applied the log, and later
// commands have the same effect on both (P6).
func TestSnapshotsHoldStreams(t *testing.T) {
	r, twin, d := newWaitRig(t), newWaitRig(t), dice.New(testkit.Seed(t)).All()
	both := func(lines ...[]string) {
		t.Helper()
		for _, line := range lines {
			for _, node := range []*waitRig{r, twin} {
				if q, ok := parseRequest(node.table, line); ok && q.Spec.Do.Logged() {
					node.submit(q)
				}
			}
		}
	}
	both(
		strings.Fields("XGROUP CREATE empty g $ MKSTREAM"),
		strings.Fields("XADD wide 1"+strings.Repeat(" f v", 1000)),
		strings.Fields("XADD last 18446744073709551615-18446744073709551615 f v"),
		strings.Fields("PEXPIRE last 1000000"),
	)
	for i := range 100 { // more lists of field names than there are templates
		both(strings.Fields(fmt.Sprintf("XADD templates MAXLEN 80 1-* f%d v", i%50)))
	}
	for range 10 {
		both(d.StreamCommands(100)...)
		encoded := twin.snapshot()
		if err := twin.restore(encoded); err != nil {
			t.Fatal(err)
		}
		if twin.fsm.Digest() != r.fsm.Digest() || !bytes.Equal(twin.snapshot(), encoded) || !twin.digestIsValid() {
			t.Fatal("the restored state differs")
		}
	}
}

// A snapshot holds the consumer groups as of its freeze, although changing them does not give the
// key a new version (P6).
func TestSnapshotsOmitLaterGroupChanges(t *testing.T) {
	r := newWaitRig(t)
	for key, entries := range map[string]int{"small": 2, "large": 1000} {
		r.submit(transaction(nil, slices.Repeat([]command.Request{r.request(0, "XADD "+key+" 1-* f v")}, entries)...))
		r.do(0, "XGROUP CREATE "+key+" g 0")
	}
	want, frozen := r.snapshot(), r.freeze()
	defer frozen.Release()
	for range 2 {
		r.do(0, "XREADGROUP GROUP g c COUNT 1 STREAMS small large > >")
	}
	var got memorySink
	if err := frozen.Persist(&got); err != nil || !bytes.Equal(got.Bytes(), want) {
		t.Errorf("the snapshot includes a later change (%v)", err)
	}
}

// Loading an export into Redis gives the same streams as executing the original commands there.
func TestRedisLoadsExportedStreams(t *testing.T) {
	table, d := fullTable(t), dice.New(testkit.Seed(t))
	original := testkit.MustDial(t, testkit.StartRedis(t).Addr())
	l := &recorded{entries: []*raft.Log{{Index: 1, Term: 1, Type: raft.LogCommand, Data: raftfsm.EstablishEntry(wall, "c1", settings)}}}
	for _, line := range append(d.StreamCommands(1000), strings.Fields("XGROUP CREATE empty g $ MKSTREAM")) {
		if q, ok := parseRequest(table, line); ok && q.Spec.Do.Logged() {
			_, _ = original.Do(line...) // many of the commands fail
			l.add(wall, nil, q)
		}
	}
	var export bytes.Buffer
	if _, err := l.replayAll(t, table.ByName, raftfsm.ReplayOptions{At: wall}).WriteCommands(&export); err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "appendonly.aof"), export.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}
	loaded := testkit.MustDial(t, testkit.StartRedis(t, "--dir", dir, "--appendonly", "yes").Addr())
	for _, key := range []string{"t1", "t2", "t3", "empty"} {
		for _, read := range []string{"XINFO STREAM %s", "XRANGE %s - +", "XINFO CONSUMERS %s g", "XPENDING %s g - + 1000", "XPENDING %s G2 - + 1000"} {
			args := strings.Fields(fmt.Sprintf(read, key))
			got, _ := loaded.Do(args...)
			if want, _ := original.Do(args...); !dice.Equivalent(args, got, want) {
				t.Errorf("%s:\n got %s\nwant %s", args, got, want)
			}
		}
	}
}

// P7: Waking many consumers delivers a bounded number of entries, but at least one to each.
func TestServingConsumersIsBounded(t *testing.T) {
	testkit.SkipIfRace(t)
	const groups, entries = 100, 5000
	streams := strings.Repeat("s ", 500) + strings.Repeat("> ", 500) // COUNT applies to each of them
	r := newWaitRig(t)
	for i := range uint64(groups) {
		r.do(0, fmt.Sprintf("XGROUP CREATE s g%d $ MKSTREAM", i))
		r.do(i+1, fmt.Sprintf("XREADGROUP GROUP g%d c COUNT 1000000 BLOCK 0 STREAMS %s", i, streams))
	}
	r.submit(transaction(nil, slices.Repeat([]command.Request{r.request(0, "XADD s 1-* f v")}, entries)...))
	served := r.waits.take()
	if delivered := strings.Count(strings.Join(served, ""), "1-"); len(served) != groups || delivered < entries+groups-1 || delivered > 5*entries {
		t.Errorf("%d consumers received %d entries", len(served), delivered)
	}
}

// Reads of a large backlog in one transaction return fewer entries instead of failing.
func TestDeliveriesShareTheWorkOfATransaction(t *testing.T) {
	testkit.SkipIfRace(t)
	r := newWaitRig(t)
	r.submit(transaction(nil, slices.Repeat([]command.Request{r.request(0, "XADD s 1-* f v")}, 11_000)...))
	var reads []command.Request
	for i := range 5 {
		r.do(0, fmt.Sprintf("XGROUP CREATE s g%d 0", i))
		reads = append(reads, r.request(0, fmt.Sprintf("XREADGROUP GROUP g%d c STREAMS s >", i)))
	}
	replies := r.submit(transaction(nil, reads...)).Requests[0].Reply.Elems()
	for i := range reads {
		if replies[i].IsError() {
			t.Errorf("read %d: %s", i, replies[i].Bytes())
		}
	}
}
