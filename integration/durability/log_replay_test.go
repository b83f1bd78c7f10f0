package durability_test

import (
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/store"
)

// point is the state after one entry of a log replay.
type point struct {
	index   uint64 // index of the entry
	expired uint64 // total number of keys expired so far
	digest  uint64
}

// logReplay is the result of applying a node's log to a standalone state machine.
type logReplay struct {
	state     *store.Store
	points    []point           // one per applied entry, in order
	expired   []string          // keys expired by the current entry
	expiredAt map[string]uint64 // log index at which each key expired
	repeated  []string          // keys that expired more than once
}

// Watching implements raftfsm.Watcher.
func (r *logReplay) Watching() bool { return true }

// Changed records the keys that expired during an entry.
func (r *logReplay) Changed(_ int64, events []store.Event) {
	for i := range events {
		if events[i].Class == store.ClassExpired {
			r.expired = append(r.expired, events[i].Key)
		}
	}
}

// Applied records the state after an entry.
func (r *logReplay) Applied(u raftfsm.Update) {
	p := point{index: u.Index}
	if len(r.points) > 0 {
		p.expired = r.points[len(r.points)-1].expired
	}
	for _, key := range r.expired {
		p.expired++
		if _, before := r.expiredAt[key]; before {
			r.repeated = append(r.repeated, key)
		}
		r.expiredAt[key] = u.Index
	}
	r.expired = nil
	p.digest = r.state.Digest()
	r.points = append(r.points, p)
}

// after returns the state at index and the state that follows it. At the end of the log, it returns
// the same state twice. No state is recorded for Raft's internal entries.
func (r *logReplay) after(index uint64) (at, next point) {
	i, found := slices.BinarySearchFunc(r.points, index, func(p point, index uint64) int { return int(p.index) - int(index) })
	if found {
		at = r.points[i]
		i++
	} else if i > 0 {
		at = r.points[i-1]
	}
	return at, r.points[min(i, len(r.points)-1)]
}

// openLog opens the log in the data directory of a stopped node.
func openLog(t testing.TB, dataDir string) *wal.WAL {
	t.Helper()
	log, err := wal.Open(filepath.Join(dataDir, "raft", "wal"), wal.WithLogger(hclog.NewNullLogger()))
	if err != nil {
		t.Fatal(err)
	}
	return log
}

// replayLog applies a stopped node's log from the first entry through upTo. The log must not have
// been truncated by a snapshot.
func replayLog(t testing.TB, dataDir string, upTo uint64) *logReplay {
	t.Helper()
	log := openLog(t, dataDir)
	defer log.Close()
	first, err := log.FirstIndex()
	if err != nil || first != 1 {
		t.Fatalf("log starts at index %d, %v; replay needs the complete log", first, err)
	}
	table, err := command.Join(command.DataSpecs(), command.InternalSpecs())
	if err != nil {
		t.Fatal(err)
	}
	r := &logReplay{state: store.New(16), expiredAt: map[string]uint64{}}
	fsm := raftfsm.New(raftfsm.Config{
		Store: r.state, Lookup: table.ByName, Clock: &clock.Fake{}, Log: slog.New(slog.DiscardHandler), Sink: r,
		Watch: []raftfsm.Watcher{r},
	})
	for i := first; i <= upTo; i++ {
		var entry raft.Log
		if err := log.GetLog(i, &entry); err != nil {
			t.Fatalf("entry %d: %v", i, err)
		}
		if entry.Type != raft.LogCommand {
			continue
		}
		if result := fsm.Apply(&entry); result != nil {
			t.Fatalf("entry %d: %v", i, result)
		}
	}
	if len(r.points) == 0 {
		t.Fatal("log has no state machine entries")
	}
	return r
}

// sample holds fields from one INFO reply of a running node.
type sample struct{ expired, applied, digest uint64 }

// explain returns an error if a sample is inconsistent with the log. The sample's expired key count
// must match a state between the previous sample and the entry that was being applied.
func (r *logReplay) explain(before, s sample) error {
	from, _ := r.after(before.applied)
	_, to := r.after(s.applied)
	if s.expired < from.expired || s.expired > to.expired {
		return fmt.Errorf("%d keys expired at index %d, but the log allows %d to %d", s.expired, s.applied, from.expired, to.expired)
	}
	return nil
}

// exact reports whether a sample, including its digest, matches the state at its index. A sample
// taken in the middle of an entry does not match.
func (r *logReplay) exact(s sample) bool {
	at, _ := r.after(s.applied)
	return s.digest == at.digest && s.expired == at.expired
}

// The replay comparison detects a wrong count, a wrong digest and a key that expires twice.
func TestReplayComparisonFindsDifferences(t *testing.T) {
	r := &logReplay{state: store.New(1), expiredAt: map[string]uint64{}}
	r.points = []point{{index: 2, digest: 20}, {index: 4, expired: 3, digest: 40}, {index: 9, expired: 7, digest: 90}}
	good := []struct{ before, now sample }{
		{sample{}, sample{0, 1, 1}},
		{sample{0, 2, 20}, sample{0, 2, 20}},
		{sample{0, 2, 20}, sample{2, 2, 21}}, // entry 4 is being applied
		{sample{0, 2, 20}, sample{3, 4, 40}},
		{sample{3, 4, 40}, sample{3, 7, 40}}, // only Raft's internal entries lie in between
		{sample{3, 4, 40}, sample{7, 9, 90}},
	}
	for _, c := range good {
		if err := r.explain(c.before, c.now); err != nil {
			t.Errorf("%+v after %+v: %v", c.now, c.before, err)
		}
	}
	bad := []struct{ before, now sample }{
		{sample{0, 2, 20}, sample{4, 2, 20}}, // ahead of the log
		{sample{3, 4, 40}, sample{2, 4, 40}}, // behind the log
		{sample{7, 9, 90}, sample{8, 9, 90}},
	}
	for _, c := range bad {
		if r.explain(c.before, c.now) == nil {
			t.Errorf("%+v after %+v was accepted", c.now, c.before)
		}
	}
	if !r.exact(sample{3, 5, 40}) || r.exact(sample{3, 5, 41}) || r.exact(sample{2, 5, 40}) {
		t.Error("exact does not distinguish states")
	}
	for index := range uint64(2) {
		r.Changed(0, []store.Event{{Class: store.ClassExpired, Key: "k"}})
		r.Applied(raftfsm.Update{Index: 10 + index})
	}
	if len(r.repeated) != 1 || r.points[len(r.points)-1].expired != 9 {
		t.Errorf("key that expired twice: %v, %+v", r.repeated, r.points)
	}
}
