package raftfsm_test

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/raftfsm"
)

// peer is a node of an in-memory Raft cluster.
type peer struct {
	*rig
	id    raft.ServerID
	raft  *raft.Raft
	trans *raft.InmemTransport
	snaps *raft.InmemSnapshotStore
}

// newCluster returns three nodes connected in memory. The test itself reacts to leadership changes.
func newCluster(t *testing.T) []*peer {
	t.Helper()
	var peers []*peer
	var voters []raft.Server
	for i := range 3 {
		p := &peer{rig: newFSMOn(t, clock.System{}), id: raft.ServerID(fmt.Sprint("n", i)), snaps: raft.NewInmemSnapshotStore()}
		var addr raft.ServerAddress
		addr, p.trans = raft.NewInmemTransportWithTimeout("", 50*time.Millisecond)
		voters = append(voters, raft.Server{ID: p.id, Address: addr})
		peers = append(peers, p)
	}
	for _, p := range peers {
		cfg := raft.DefaultConfig()
		cfg.LocalID = p.id
		cfg.HeartbeatTimeout, cfg.ElectionTimeout, cfg.LeaderLeaseTimeout = 60*time.Millisecond, 60*time.Millisecond, 60*time.Millisecond
		cfg.CommitTimeout = 5 * time.Millisecond
		cfg.Logger = hclog.NewNullLogger()
		logs := raft.NewInmemStore()
		if err := raft.BootstrapCluster(cfg, logs, logs, p.snaps, p.trans, raft.Configuration{Servers: voters}); err != nil {
			t.Fatal(err)
		}
		var err error
		if p.raft, err = raft.NewRaft(cfg, p.fsm, logs, logs, p.snaps, p.trans); err != nil {
			t.Fatal(err)
		}
		p.prop = raftfsm.NewProposer(raftfsm.ProposerConfig{
			FSM: p.fsm, Applier: p.raft, Log: quiet(), NodeID: string(p.id), ClusterID: func() string { return "c1" }, Settings: settings,
		})
		p.follow()
	}
	for _, p := range peers {
		p.connect(peers)
	}
	return peers
}

func (p *peer) connect(peers []*peer) {
	for _, q := range peers {
		if q != p {
			p.trans.Connect(q.trans.LocalAddr(), q.trans)
			q.trans.Connect(p.trans.LocalAddr(), p.trans)
		}
	}
}

func (p *peer) isolate(peers []*peer) {
	p.trans.DisconnectAll()
	for _, q := range peers {
		q.trans.Disconnect(p.trans.LocalAddr())
	}
}

// follow runs the Proposer and calls Establish for every term that the node wins.
func (p *peer) follow() {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { _ = p.prop.Run(ctx) })
	wg.Go(func() {
		poll := time.NewTicker(2 * time.Millisecond)
		defer poll.Stop()
		for ctx.Err() == nil {
			<-poll.C
			term := p.raft.CurrentTerm()
			switch {
			case p.raft.State() != raft.Leader:
				p.prop.StepDown()
			case p.prop.Established() != term:
				_ = p.prop.Establish(ctx, term)
			}
		}
	})
	p.t.Cleanup(func() {
		cancel()
		wg.Wait()
		if err := p.raft.Shutdown().Error(); err != nil {
			p.t.Error(err)
		}
	})
}

// master waits until one of the peers accepts a write, and returns that peer.
func master(t *testing.T, peers []*peer) *peer {
	t.Helper()
	var m *peer
	eventually(t, "a master", func() bool {
		for _, p := range peers {
			if p.raft.State() == raft.Leader && outcomes(p.submit(set("probe", "1")))[0] == ok {
				m = p
				return true
			}
		}
		return false
	})
	return m
}

// With real Raft, partitioning the master, transferring leadership and taking snapshots never loses
// an acknowledged write or applies a rejected one. All nodes end up with the same digest (P1, P5).
func TestOutcomesAreAccurateOnRealRaft(t *testing.T) {
	peers := newCluster(t)
	const writers = 6
	var replied, inDoubt [writers]int
	var served atomic.Bool
	stop := make(chan struct{})
	var wg sync.WaitGroup
	for w := range writers {
		wg.Go(func() {
			b := command.NewBatch()
			for i := w; ; i++ {
				select {
				case <-stop:
					return
				default:
				}
				b.Reset()
				b.Requests = append(b.Requests, incr(fmt.Sprint(w)), incr(fmt.Sprint(w)))
				peers[i%len(peers)].prop.Submit(b)
				waitDone(t, b)
				if b.Requests[0].Outcome == command.Rejected {
					<-time.After(time.Millisecond) // allow time for an election
				}
				for k := range b.Requests {
					switch b.Requests[k].Outcome {
					case command.Replied:
						replied[w]++
						served.Store(true)
					case command.InDoubt:
						inDoubt[w]++
					default:
					}
				}
			}
		})
	}
	for round := range 4 {
		m := master(t, peers)
		if err := m.raft.Snapshot().Error(); err != nil {
			t.Log(err)
		}
		if round%2 == 0 {
			m.isolate(peers)
			eventually(t, "stepped down", func() bool { return m.raft.State() != raft.Leader })
			m.connect(peers)
		} else if err := m.raft.LeadershipTransfer().Error(); err != nil {
			t.Log(err)
		}
	}
	master(t, peers)
	eventually(t, "a writer is served", served.Load)
	close(stop)
	wg.Wait()
	m := master(t, peers) // the current master has applied every acknowledged write
	for w := range writers {
		n, _ := strconv.Atoi(m.value(fmt.Sprint(w)))
		if n < replied[w] || n > replied[w]+inDoubt[w] {
			t.Errorf("writer %d: %d replied, %d in doubt, counter %d", w, replied[w], inDoubt[w], n)
		}
	}
	eventually(t, "equal digests", func() bool {
		a, b, c := peers[0].fsm, peers[1].fsm, peers[2].fsm
		return a.Applied() == b.Applied() && b.Applied() == c.Applied() && a.Digest() == b.Digest() && b.Digest() == c.Digest()
	})
	// Retry, because a late establishing entry may still change the state.
	eventually(t, "a snapshot matches the idle state", func() bool {
		return snapshotMatches(t, m)
	})
}

// snapshotMatches takes a snapshot of p, restores it into a fresh FSM and reports whether the
// digests match.
func snapshotMatches(t *testing.T, p *peer) bool {
	t.Helper()
	if err := p.raft.Snapshot().Error(); err != nil {
		t.Fatal(err)
	}
	metas, err := p.snaps.List()
	if err != nil || len(metas) == 0 {
		t.Fatal("no snapshot", err)
	}
	_, encoded, err := p.snaps.Open(metas[0].ID)
	if err != nil {
		t.Fatal(err)
	}
	twin := newFSM(t)
	if err := twin.fsm.Restore(encoded); err != nil {
		t.Fatal(err)
	}
	return twin.fsm.Digest() == p.fsm.Digest()
}

// When Raft shuts down under load, every request completes and none is falsely acknowledged (P5).
func TestRaftShutdownCompletesEveryRequest(t *testing.T) {
	peers := newCluster(t)
	m := master(t, peers)
	var batches []*command.Batch
	for i := range 200 {
		if i == 100 {
			go m.raft.Shutdown()
		}
		b := batch(incr("n"))
		m.prop.Submit(b)
		batches = append(batches, b)
	}
	replied := 0
	for _, b := range batches {
		waitDone(t, b)
		if b.Requests[0].Outcome == command.Replied {
			replied++
		}
	}
	if n, _ := strconv.Atoi(m.value("n")); n < replied {
		t.Fatalf("%d replied, counter %d", replied, n)
	}
}
