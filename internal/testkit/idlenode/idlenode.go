// Package idlenode provides the lower components of a Raft node that never starts, for unit tests
// of the components that are built on them.
package idlenode

import (
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/host"
	"github.com/holdfast/holdfast/internal/consensus/peernet"
	"github.com/holdfast/holdfast/internal/consensus/raftlog"
	"github.com/holdfast/holdfast/internal/consensus/roster"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// Election is the node's election timeout.
const Election = 100 * time.Millisecond

// Node is n1 of a cluster whose voters are n1, n2 and n3. It keeps its state in memory.
type Node struct {
	Clock  *clock.Fake // starts at one hour
	Host   *host.Host
	Store  *datadir.Dir
	Roster *roster.Roster
	Net    *peernet.Network
}

// New returns a node that is closed at the end of the test.
func New(tb testing.TB) *Node {
	tb.Helper()
	now, log := &clock.Fake{}, slog.New(slog.DiscardHandler)
	now.Advance(time.Hour)
	h := host.New(host.Config{ID: "n1", ElectionTimeout: Election, Clock: now, Log: log, Established: func() uint64 { return 0 }})
	opts := &datadir.Options{NodeID: h.ID, Secret: "s", Logger: log}
	store, err := datadir.OpenMemory(opts, &raftlog.Config{Fail: h.Fail}, func(*raftlog.Stable) error { return nil })
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { _ = store.Close() })
	r := roster.New(h, store, nil)
	r.OnConfiguration(1, Voters("n1", "n2", "n3"))
	return &Node{now, h, store, r, peernet.New(h, store, r, peernet.Config{Dial: new(net.Dialer).DialContext})}
}

// Voters returns a Raft configuration in which all the given nodes vote.
func Voters(ids ...string) (c raft.Configuration) {
	for _, id := range ids {
		c.Servers = append(c.Servers, raft.Server{ID: raft.ServerID(id)})
	}
	return c
}
