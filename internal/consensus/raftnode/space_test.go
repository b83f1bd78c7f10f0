package raftnode_test

import (
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
)

const (
	threshold = 4 << 20
	reserve   = 2 << 20
)

// disk is a fake disk whose free space the test controls.
type disk struct{ free, freeFiles atomic.Int64 }

const files = 80_000 // total inodes

func (d *disk) watch(cfg *raftnode.Config) {
	d.free.Store(100 * threshold)
	d.freeFiles.Store(files)
	cfg.Space = datadir.SpaceConfig{Threshold: threshold, Reserve: reserve, Volume: func() (datadir.Volume, error) {
		return datadir.Volume{Size: 1 << 40, Free: d.free.Load(), Files: files, FreeFiles: d.freeFiles.Load()}, nil
	}}
}

// reserved returns the real disk space allocated to a node's reserve.
func reserved(m *member) int64 {
	var st syscall.Stat_t
	if syscall.Stat(filepath.Join(m.cfg.Dir, "reserve"), &st) != nil {
		return 0
	}
	return st.Blocks * 512
}

// The space level becomes low when free space drops below the threshold, and stays low until twice
// the threshold is free. It becomes full below half the threshold, and stays full until free space
// is back at the threshold. The level persists across restarts.
//
// The reserve does not count as free space. It is released when free space drops to a quarter of
// the threshold, and recreated once that would leave twice the threshold free.
func TestSpaceLevelHysteresis(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		var d disk
		m := single(t, d.watch)
		for i, step := range []struct {
			free                int64
			low, full, reserved bool
		}{
			{100 * threshold, false, false, true},
			{2 * threshold, false, false, true},
			{threshold, false, false, true},
			{threshold - 1, true, false, true},
			{2*threshold - 1, true, false, true},
			{2 * threshold, false, false, true},
			{threshold / 2, true, false, true},
			{threshold/2 - 1, true, true, true},
			{threshold - 1, true, true, true},
			{threshold, true, false, true},
			{threshold/4 - 1, true, true, false},
			{threshold / 2, true, true, false},
			{threshold + reserve, true, false, false}, // the missing reserve is subtracted
			{2*threshold + reserve - 1, true, false, false},
			{2*threshold + reserve, false, false, true},
			{0, true, true, false},
			{100 * threshold, false, false, true},
		} {
			d.free.Store(step.free)
			want := raftnode.DiskStats{Low: step.low, Reserve: step.reserved}
			eventually(t, "the disk check", func() bool {
				got := m.node.Stats().Disk
				got.Free = 0
				return got == want
			})
			if got := reserved(m) >= reserve; got != step.reserved {
				t.Errorf("step %d: reserve file exists = %t", i, got)
			}
			v := m.node.View()
			eventually(t, "the view agrees", func() bool {
				v = m.node.View()
				return v.Pressure.DiskLow == step.low && v.Pressure.DiskShort == step.low && v.Pressure.DiskFull == step.full
			})
			restart(t, m)
			if v := m.node.View(); v.Pressure.DiskLow != step.low || v.Pressure.DiskFull != step.full {
				t.Errorf("step %d: after a restart, low = %t, full = %t", i, v.Pressure.DiskLow, v.Pressure.DiskFull)
			}
		}
	})
}

// A shortage of inodes is treated like a shortage of bytes.
func TestInodeShortageCountsAsLowSpace(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		var d disk
		m := single(t, d.watch)
		for _, step := range []struct {
			free      int64
			low, full bool
		}{{files, false, false}, {255, true, false}, {127, true, true}, {511, true, false}, {512, false, false}} {
			d.freeFiles.Store(step.free)
			eventually(t, "the disk check", func() bool {
				v := m.node.View()
				return v.Pressure.DiskLow == step.low && v.Pressure.DiskFull == step.full
			})
		}
	})
}

// A node can start when disk space is low. It reports the shortage immediately and leaves the
// reserve file unchanged.
func TestStartOnALowDisk(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		var d disk
		m := single(t, d.watch)
		d.free.Store(threshold - 1)
		restart(t, m)
		if s := m.node.Stats().Disk; !s.Low || !s.Reserve {
			t.Errorf("with a reserve: %+v", s)
		}
		if err := os.Truncate(filepath.Join(m.cfg.Dir, "reserve"), reserve/2); err != nil {
			t.Fatal(err)
		}
		restart(t, m)
		if s := m.node.Stats().Disk; !s.Low || s.Reserve || s.Free != 0 && s.Free != threshold-1-reserve {
			t.Errorf("with half a reserve: %+v", s)
		}
		d.free.Store(3*threshold + reserve)
		eventually(t, "space", func() bool { return !m.node.Stats().Disk.Low && reserved(m) >= reserve })
		eventually(t, "a write", func() bool { return m.node.Apply([]byte("k=v"), time.Second).Error() == nil })
	})
}

// The master restricts writes if its own disk space is low, or if every quorum includes a node with
// low disk space. Internal entries are always accepted.
func TestLowDisksInEveryQuorumRestrictWrites(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		disks := map[string]*disk{"n1": {}, "n2": {}, "n3": {}}
		c := startCluster(t, func(cfg *raftnode.Config) { disks[cfg.NodeID].watch(cfg) })
		l := c.leader()
		rest := c.others(l)
		low := func(ids ...string) {
			for id, d := range disks {
				d.free.Store(100 * threshold)
				for _, other := range ids {
					if id == other {
						d.free.Store(threshold / 2)
					}
				}
			}
		}
		short := func(what string, m *member, want bool) {
			t.Helper()
			c.eventually(what, func() bool { return m.node.View().Pressure.DiskShort == want })
		}
		low(rest[0].id)
		c.eventually("the leader sees the low disk", func() bool {
			for _, p := range l.node.View().Peers {
				if p.ID == rest[0].id {
					return p.DiskLow
				}
			}
			return false
		})
		short("one follower low", l, false)
		low(rest[0].id, rest[1].id)
		short("two followers low", l, true)
		c.put("a", "b") // Apply itself is not restricted
		low(rest[0].id)
		short("one follower low again", l, false)
		c.kill(rest[1].id)
		short("one follower low and the other down", l, true)
		c.start(rest[1].id)
		low(rest[0].id)
		short("the other follower is back", l, false)
		low(l.id)
		short("the leader's disk low", l, true)
		c.wires.isolate(l.id, rest[0].id, rest[1].id)
		next := c.leaderAmong(rest[0].id, rest[1].id)
		short("the new leader has space", next, false)
		c.wires.heal()
		c.awaitValue(l, "a", "b")
	})
}

// No snapshot is started if it could use up the space that the log needs.
func TestSnapshotNeedsSpace(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		var d disk
		m := single(t, func(cfg *raftnode.Config) {
			d.watch(cfg)
			cfg.Log.DatasetBytes = func() int64 { return 10 * threshold }
		})
		eventually(t, "leadership", func() bool { return confirm(m, time.Second) == nil })
		d.free.Store(10 * threshold)
		eventually(t, "the disk check", func() bool { return m.node.Stats().Disk.Free == 10*threshold })
		if err := m.node.Snapshot(t.Context()); err == nil || m.node.Stats().Snapshots.Created != 0 {
			t.Errorf("snapshot without enough space: %v", err)
		}
		d.free.Store(11 * threshold)
		eventually(t, "the disk check", func() bool { return m.node.Stats().Disk.Free == 11*threshold })
		if err := m.node.Snapshot(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// While space is scarce, the log is compacted whenever compaction would free space, and only then.
// The older snapshot is removed, and fewer entries are retained for slow followers.
func TestLowSpaceCompactsLog(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		var d disk
		m := single(t, func(cfg *raftnode.Config) {
			d.watch(cfg)
			// JSON uses six bytes to encode a zero byte.
			cfg.Log.DatasetBytes = func() int64 { return 6 * threshold / 16 }
		})
		eventually(t, "leadership", func() bool { return confirm(m, time.Second) == nil })
		write := func() {
			t.Helper()
			for range 16 {
				if err := m.node.Apply(append([]byte("k="), make([]byte, threshold/16)...), waitTimeout).Error(); err != nil {
					t.Fatal(err)
				}
			}
		}
		for range 2 {
			write()
			if err := m.node.Snapshot(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		write()
		snapshots := func() []string {
			t.Helper()
			names, err := filepath.Glob(filepath.Join(m.cfg.Dir, "raft", "snapshots", "*"))
			if err != nil {
				t.Fatal(err)
			}
			return names
		}
		if n := len(snapshots()); n != 2 {
			t.Fatalf("got %d snapshots, want 2", n)
		}
		d.free.Store(2*threshold - 1)
		eventually(t, "a snapshot", func() bool { s := m.node.Stats(); return s.Snapshots.Created == 3 && s.Log.SinceSnapshot == 0 })
		eventually(t, "removal of the older snapshots", func() bool { return len(snapshots()) == 1 })
		d.free.Store(threshold - 1)
		eventually(t, "the disk check", func() bool { return m.node.View().Pressure.DiskLow })
		write()
		eventually(t, "another snapshot", func() bool {
			s := m.node.Stats()
			return s.Snapshots.Created > 3 && !s.Snapshots.Running && s.Log.SinceSnapshot < threshold/8
		})
		created := m.node.Stats().Snapshots.Created
		d.free.Store(threshold / 2)
		eventually(t, "the next disk check", func() bool { return m.node.Stats().Disk.Free == threshold/2 })
		if s := m.node.Stats().Snapshots; s.Created != created {
			t.Errorf("%d snapshots although the log has not grown", s.Created-created)
		}
	})
}
