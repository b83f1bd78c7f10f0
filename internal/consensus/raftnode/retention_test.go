package raftnode_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/logstore"
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
)

// machineTimes reads cluster time from a machine's "time" key.
type machineTimes struct{}

func (machineTimes) Entry([]byte) (int64, error) { return 7, nil }

func (machineTimes) Snapshot(from io.Reader) (at int64, err error) {
	var i image
	if err := json.NewDecoder(from).Decode(&i); err != nil {
		return 0, err
	}
	if text := i.Data["time"]; text != "" {
		at, err = strconv.ParseInt(text, 10, 64)
	}
	return at, err
}

// As long as there is enough space, old snapshots and log entries are retained for the configured
// period, even across restarts. A clock jump does not cause any of them to be removed.
func TestLogRetention(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		var d disk
		now := time.Duration(0)
		var dataset atomic.Int64
		m := single(t, func(cfg *raftnode.Config) {
			d.watch(cfg)
			cfg.Space.Volume = func() (datadir.Volume, error) { return datadir.Volume{Size: 200 * threshold, Free: d.free.Load()}, nil }
			cfg.Log.Retention, cfg.Log.Times, cfg.Log.TrailingBytes = time.Hour, machineTimes{}, 1
			cfg.Log.DatasetBytes = dataset.Load
		})
		again := func() {
			eventually(t, "leadership", func() bool { return confirm(m, time.Second) == nil })
		}
		write := func(snapshots int, after time.Duration) {
			t.Helper()
			for i := range snapshots {
				now += after
				if err := m.node.Apply(fmt.Appendf(nil, "time=%d", now.Milliseconds()), waitTimeout).Error(); err != nil {
					t.Fatal(err)
				}
				for j := range 20 { // more entries than Raft retains
					if err := m.node.Apply(fmt.Appendf(nil, "k%d=%d", j, i), waitTimeout).Error(); err != nil {
						t.Fatal(err)
					}
				}
				if err := m.node.Snapshot(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
		}
		// checkRetained stops the node, checks its history and restarts it.
		checkRetained := func(snapshots int, complete bool) {
			t.Helper()
			m.stop()
			<-m.ended
			_ = m.node.Close()
			h, err := datadir.OpenHistory(logstore.Driver{}, m.cfg.Dir, "", nil)
			if err != nil {
				t.Fatal(err)
			}
			list, err := h.Snapshots().List()
			first := h.First()
			if err != nil || len(list) != snapshots || (first == 1) != complete {
				t.Errorf("got %d snapshots and a log starting at %d, %v; want %d, complete log: %v", len(list), first, err, snapshots, complete)
			}
			if oldest := list[len(list)-1]; first > oldest.Index+1 {
				t.Errorf("the log starts at %d, but the oldest snapshot ends at %d", first, oldest.Index)
			}
			if err := h.Close(); err != nil {
				t.Error(err)
			}
			if err := m.start(); err != nil {
				t.Fatal(err)
			}
			again()
			oldest := list[len(list)-1].Index
			for index, want := range map[uint64]uint64{1: oldest, oldest + 1: oldest, math.MaxUint64: list[0].Index} {
				found, contents, err := m.node.OpenSnapshotBefore(index)
				switch {
				case err != nil || (found == nil) != (complete && index == 1):
					t.Errorf("snapshot before %d: got %+v, %v", index, found, err)
				case found != nil:
					if _, err := io.Copy(io.Discard, contents); found.Index != want || err != nil || contents.Close() != nil {
						t.Errorf("snapshot before %d: got index %d, %v, want %d", index, found.Index, err, want)
					}
				}
			}
		}
		again()
		const year = 365 * 24 * time.Hour
		write(4, time.Minute)
		checkRetained(4, true)
		write(1, year)
		write(1, time.Minute)
		write(1, year)
		checkRetained(7, true)
		write(5, 13*time.Minute)
		checkRetained(7, false)
		write(4, time.Minute)
		dataset.Store(60 * threshold) // retention must leave space for the next snapshot
		write(1, time.Minute)
		dataset.Store(0)
		d.free.Store(40 * threshold) // too little space for the history to grow
		checkRetained(6, false)
		write(1, time.Minute)
		checkRetained(3, false)
		d.free.Store(3 * threshold / 2) // too little space to keep any history
		eventually(t, "the history is dropped", func() bool {
			list, err := filepath.Glob(filepath.Join(m.cfg.Dir, "raft", "snapshots", "*"))
			return err == nil && len(list) == 1
		})
	})
}

// If the newer snapshots are corrupt, a node starts from an older snapshot and the log. It can also
// restart after taking two snapshots of the same state.
func TestOlderSnapshotsReplaceCorruptOnes(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		m := single(t, func(cfg *raftnode.Config) {
			cfg.Log.Retention, cfg.Log.Times, cfg.Log.TrailingBytes = time.Hour, machineTimes{}, 1
		})
		ready := func() {
			t.Helper()
			eventually(t, "leadership", func() bool { return confirm(m, time.Second) == nil })
		}
		snapshots := func() []string {
			list, err := filepath.Glob(filepath.Join(m.cfg.Dir, "raft", "snapshots", "*"))
			if err != nil {
				t.Fatal(err)
			}
			return list // in log order, because all indexes have two digits
		}
		ready()
		if reach, known := m.node.Compactor().Horizon(); reach != 7 || !known {
			t.Errorf("recovery horizon = %v, %v", reach, known)
		}
		for i := range 3 {
			for j := range 20 { // more entries than Raft retains
				if err := m.node.Apply(fmt.Appendf(nil, "k%d=%d", j, i), waitTimeout).Error(); err != nil {
					t.Fatal(err)
				}
			}
			if err := m.node.Snapshot(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		pause(2 * time.Millisecond) // snapshot names need distinct millisecond timestamps
		if err := m.node.Snapshot(t.Context()); err != nil {
			t.Fatal(err)
		}
		m.halt(t)
		list := snapshots()
		if len(list) != 4 {
			t.Fatalf("snapshots: %v", list)
		}
		if err := m.start(); err != nil {
			t.Fatalf("after two snapshots of one state: %v", err)
		}
		ready()
		m.halt(t)
		for _, corrupt := range list[1:] {
			path := filepath.Join(corrupt, "state.bin")
			text, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			text[len(text)/2] ^= 1
			if err := os.WriteFile(path, text, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if err := m.start(); err != nil {
			t.Fatalf("with corrupt snapshots: %v", err)
		}
		ready()
		if got := m.fsm.get("k19"); got != "2" {
			t.Errorf("the last write is %q", got)
		}
		if left := snapshots(); !slices.Equal(left, list[:1]) {
			t.Errorf("snapshots: %v, want %v", left, list[:1])
		}
	})
}

// A node that installed a snapshot fetches earlier entries from its peers, for backups.
func TestOldEntriesAreFetchedFromPeers(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, func(cfg *raftnode.Config) {
			cfg.Log.Retention, cfg.Log.Times, cfg.Log.TrailingBytes = time.Hour, machineTimes{}, 1
		})
		m := c.members["n3"]
		c.put("first", "v")
		c.kill(m.id)
		for i := range 20 { // more entries than Raft retains
			c.put("k", strconv.Itoa(i))
		}
		for _, m := range c.live() {
			if err := m.node.Snapshot(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		c.start(m.id)
		c.awaitValue(m, "k", "19")
		var e raft.Log
		found := false
		c.eventually("the node learns the commit index", func() bool { return m.node.Committed() > 20 })
		last := m.node.Committed()
		for index := uint64(1); index <= last; index++ {
			if err := m.node.Entry(index, &e); err != nil || e.Index != index {
				t.Fatalf("entry %d is %d, %v", index, e.Index, err)
			}
			found = found || string(e.Data) == "first=v"
		}
		if !found {
			t.Error("no entry contains the first write")
		}
		for _, other := range c.others(m) {
			c.kill(other.id)
		}
		if err := m.node.Entry(1, &e); !errors.Is(err, raft.ErrLogNotFound) {
			t.Errorf("the entry is available without peers: %v", err)
		}
	})
}

// A node starts even if its oldest log segment was deleted, because that segment is needed only for
// point-in-time recovery.
func TestNodeStartsWithoutOldSegments(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		m := single(t, func(cfg *raftnode.Config) {
			cfg.Log.Retention, cfg.Log.Times, cfg.Log.TrailingBytes = time.Hour, machineTimes{}, 1
		})
		ready := func() {
			t.Helper()
			eventually(t, "leadership", func() bool { return confirm(m, time.Second) == nil })
		}
		files := func() []string {
			list, err := filepath.Glob(filepath.Join(m.cfg.Dir, "raft", "wal", "*.wal"))
			if err != nil {
				t.Fatal(err)
			}
			return list // ordered by first index
		}
		ready()
		value := strings.Repeat("x", testSegment)
		for i := 0; len(files()) < 3; i++ {
			if err := m.node.Apply(fmt.Appendf(nil, "k=%d %s", i, value), waitTimeout).Error(); err != nil {
				t.Fatal(err)
			}
		}
		if err := m.node.Apply([]byte("k=last"), waitTimeout).Error(); err != nil {
			t.Fatal(err)
		}
		if err := m.node.Snapshot(t.Context()); err != nil {
			t.Fatal(err)
		}
		m.halt(t)
		if err := os.Remove(files()[0]); err != nil {
			t.Fatal(err)
		}
		if err := m.start(); err != nil {
			t.Fatal(err)
		}
		ready()
		if got := m.fsm.get("k"); got != "last" {
			t.Errorf("k is %.20q", got)
		}
	})
}
