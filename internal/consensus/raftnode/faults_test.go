//go:build faults

package raftnode_test

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// injectFaults writes a node's fault injection file.
func injectFaults(t *testing.T, dir, plan string) {
	t.Helper()
	tmp := filepath.Join(dir, "faults.tmp")
	if err := os.WriteFile(tmp, []byte(plan), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(tmp, filepath.Join(dir, "faults.json")); err != nil {
		t.Fatal(err)
	}
}

// Each kind of append failure stops the node with that error.
func TestLogFaultsStopTheNode(t *testing.T) {
	for name, want := range map[string]error{"eio": syscall.EIO, "enospc": syscall.ENOSPC, "fsync": syscall.EIO} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				m := single(t, nil)
				eventually(t, "leadership", func() bool { return confirm(m, time.Second) == nil })
				injectFaults(t, m.cfg.Dir, `{"store":"`+name+`"}`)
				eventually(t, "the node stops", func() bool {
					go m.node.Apply([]byte("a=b"), time.Second)
					select {
					case <-m.ended:
						return true
					default:
						return false
					}
				})
				if !errors.Is(m.result, want) {
					t.Errorf("stopped with %v", m.result)
				}
			})
		})
	}
}

// An injected hang blocks an append until the fault is removed.
func TestFaultHangCanBeCleared(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m := single(t, nil)
		eventually(t, "leadership", func() bool { return confirm(m, time.Second) == nil })
		injectFaults(t, m.cfg.Dir, `{"store":"hang"}`)
		eventually(t, "a hanging append", func() bool {
			go m.node.Apply([]byte("a=b"), time.Second)
			return m.node.Stats().Log.Outstanding > 100*time.Millisecond
		})
		if err := os.Remove(filepath.Join(m.cfg.Dir, "faults.json")); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the write", func() bool { return m.fsm.get("a") == "b" })
	})
}

// Clock offsets apply until the file is removed.
func TestFaultOffsetsShiftClocks(t *testing.T) {
	m := single(t, nil)
	boot, wall := clock.System{}.Boot(), clock.System{}.WallMilli()
	injectFaults(t, m.cfg.Dir, `{"wall_offset_ms":3600000,"boot_offset_ms":7200000}`)
	eventually(t, "the offsets", func() bool {
		return clock.System{}.Boot()-boot >= 2*time.Hour && clock.System{}.WallMilli()-wall >= 3600000
	})
	if err := os.Remove(filepath.Join(m.cfg.Dir, "faults.json")); err != nil {
		t.Fatal(err)
	}
	eventually(t, "no offsets", func() bool { return clock.System{}.Boot()-boot < time.Hour })
}

// The corruption hook is called once per change of the file.
func TestFaultFlipReachesTheState(t *testing.T) {
	simulate(t, func(t *testing.T) {
		flipped := make(chan string, 4)
		m := single(t, func(cfg *raftnode.Config) {
			cfg.Flip = func(db int, key []byte) bool {
				flipped <- string(key)
				return db == 2
			}
		})
		injectFaults(t, m.cfg.Dir, `{"flip":{"db":2,"key":"k"}}`)
		if got := <-flipped; got != "k" {
			t.Errorf("flipped %q", got)
		}
		pause(100 * time.Millisecond)
		if len(flipped) > 0 {
			t.Error("flipped again without a change")
		}
	})
}

// A node partitioned by fault injection loses leadership and recovers afterward.
func TestFaultPartitionsNodes(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		l := c.leader()
		rest := c.others(l)
		injectFaults(t, l.cfg.Dir, `{"cut":["`+rest[0].id+`","`+rest[1].id+`"]}`)
		c.eventually("the leader steps down", func() bool { return !l.node.View().IsLeader })
		c.leaderAmong(rest[0].id, rest[1].id)
		injectFaults(t, l.cfg.Dir, `{"delay_ms":{"`+rest[0].id+`":1}}`)
		c.put("k", "v")
		c.awaitValue(l, "k", "v")
	})
}
