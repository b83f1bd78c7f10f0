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

// point is a state during the replay of a log.
type point struct {
	index   uint64 // of the last applied entry
	expired uint64 // keys removed so far because their deadline had come
	digest  uint64
}

// logReplay is the result of applying a node's log with the state machine alone.
type logReplay struct {
	state   *store.Store
	points  []point           // after each applied entry, in order
	expired []string          // keys that the present entry has removed as expired
	gone    map[string]uint64 // index at which each key was removed as expired
	again   []string          // keys that were so removed more than once
}

// Watching has Changed be called.
func (r *logReplay) Watching() bool { return true }

// Changed keeps the names of the keys that an entry has removed as expired.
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
		if _, before := r.gone[key]; before {
			r.again = append(r.again, key)
		}
		r.gone[key] = u.Index
	}
	r.expired = nil
	p.digest = r.state.Digest()
	r.points = append(r.points, p)
}

// after returns the state at an index and the next state, or the same one at the end. Entries of
// raft itself have no point.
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

// replayLog applies the log of a stopped node from its first entry up to an index. No snapshot may
// have truncated the log.
func replayLog(t testing.TB, dataDir string, upTo uint64) *logReplay {
	t.Helper()
	log := openLog(t, dataDir)
	defer log.Close()
	first, err := log.FirstIndex()
	if err != nil || first != 1 {
		t.Fatalf("the log begins at entry %d, %v; a replay needs all of it", first, err)
	}
	table, err := command.Join(command.DataSpecs(), command.InternalSpecs())
	if err != nil {
		t.Fatal(err)
	}
	r := &logReplay{state: store.New(16), gone: map[string]uint64{}}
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
		if answer := fsm.Apply(&entry); answer != nil {
			t.Fatalf("entry %d: %v", i, answer)
		}
	}
	if len(r.points) == 0 {
		t.Fatal("the log has no entry for the state machine")
	}
	return r
}

// sighting has the fields of one INFO of a running node.
type sighting struct{ expired, applied, digest uint64 }

// explain returns an error if the log does not explain a sighting. The number of expired keys must
// be that of a state between the previous sighting and the entry that was being applied.
func (r *logReplay) explain(before, s sighting) error {
	from, _ := r.after(before.applied)
	_, to := r.after(s.applied)
	if s.expired < from.expired || s.expired > to.expired {
		return fmt.Errorf("%d keys were expired at index %d, the log says %d to %d", s.expired, s.applied, from.expired, to.expired)
	}
	return nil
}

// exact reports whether a sighting is exactly the state at its index, including the digest. It is
// not if the node was applying an entry.
func (r *logReplay) exact(s sighting) bool {
	at, _ := r.after(s.applied)
	return s.digest == at.digest && s.expired == at.expired
}

// The comparison with a replay finds a wrong count, a wrong digest, and a key that is removed
// twice.
func TestReplayComparisonFindsDifferences(t *testing.T) {
	r := &logReplay{state: store.New(1), gone: map[string]uint64{}}
	r.points = []point{{index: 2, digest: 20}, {index: 4, expired: 3, digest: 40}, {index: 9, expired: 7, digest: 90}}
	good := []struct{ before, now sighting }{
		{sighting{}, sighting{0, 1, 1}},
		{sighting{0, 2, 20}, sighting{0, 2, 20}},
		{sighting{0, 2, 20}, sighting{2, 2, 21}}, // entry 4 is being applied
		{sighting{0, 2, 20}, sighting{3, 4, 40}},
		{sighting{3, 4, 40}, sighting{3, 7, 40}}, // raft's own entries lie between
		{sighting{3, 4, 40}, sighting{7, 9, 90}},
	}
	for _, c := range good {
		if err := r.explain(c.before, c.now); err != nil {
			t.Errorf("%+v after %+v: %v", c.now, c.before, err)
		}
	}
	bad := []struct{ before, now sighting }{
		{sighting{0, 2, 20}, sighting{4, 2, 20}}, // ahead of its log
		{sighting{3, 4, 40}, sighting{2, 4, 40}}, // behind it
		{sighting{7, 9, 90}, sighting{8, 9, 90}},
	}
	for _, c := range bad {
		if r.explain(c.before, c.now) == nil {
			t.Errorf("%+v after %+v is taken for right", c.now, c.before)
		}
	}
	if !r.exact(sighting{3, 5, 40}) || r.exact(sighting{3, 5, 41}) || r.exact(sighting{2, 5, 40}) {
		t.Error("exact does not distinguish states")
	}
	for index := range uint64(2) {
		r.Changed(0, []store.Event{{Class: store.ClassExpired, Key: "k"}})
		r.Applied(raftfsm.Update{Index: 10 + index})
	}
	if len(r.again) != 1 || r.points[len(r.points)-1].expired != 9 {
		t.Errorf("a key that went twice: %v, %+v", r.again, r.points)
	}
}
