package raftnode

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/compaction"
	"github.com/holdfast/holdfast/internal/consensus/host"
	"github.com/holdfast/holdfast/internal/consensus/raftlog"
	"github.com/holdfast/holdfast/internal/consensus/transport"
	"github.com/holdfast/holdfast/internal/sys/wake"
)

func (n *Node) raftConfig() *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(n.cfg.NodeID)
	c.HeartbeatTimeout = n.cfg.ElectionTimeout
	c.ElectionTimeout = n.cfg.ElectionTimeout
	c.LeaderLeaseTimeout = n.cfg.ElectionTimeout // heartbeats may wait for a follower's disk
	c.CommitTimeout = n.cfg.ElectionTimeout / 3
	c.MaxAppendEntries = 64
	c.ShutdownOnRemove = false
	// Raft never reaches this threshold, because package compaction triggers snapshots.
	c.SnapshotThreshold = math.MaxUint64
	c.SnapshotInterval = time.Hour
	c.TrailingLogs = compaction.MinTrailing
	c.NoLegacyTelemetry = true
	c.Logger = n.hclog
	return c
}

func (n *Node) startRaft() error {
	restored, err := n.store.CompleteInstall()
	if err != nil {
		return fmt.Errorf("restore state at startup: %w", err)
	}
	var trans raft.Transport
	if n.net.Closed() {
		_, trans = raft.NewInmemTransport(raft.ServerAddress(n.cfg.NodeID))
	} else {
		n.trans = transport.New(transport.Config{
			Host: n.host, Store: n.store, Roster: n.roster, Net: n.net, Prober: n.prober, Logger: n.hclog,
			Lease: n.lease, Promise: n.promise, Lineage: n.lineage, Delivery: n.delivery, Election: n.election,
		})
		trans = n.trans
	}
	n.roster.AdoptSnapshot()
	snapshots, err := n.store.Snapshots.List()
	if err != nil {
		return fmt.Errorf("snapshots: %w", err)
	}
	r, err := n.newRaft(trans, restored)
	if err != nil {
		if c, ok := trans.(raft.WithClose); ok {
			err = errors.Join(err, c.Close())
		}
		return err
	}
	if others := len(n.roster.Others()); others > 0 && n.net.Closed() {
		return errors.Join(fmt.Errorf("this node belongs to a cluster of %d nodes, but no other node can connect: check raft-port and cluster-secret", others+1), r.Shutdown().Error())
	}
	n.store.RemoveCorruptSnapshots(snapshots)
	n.store.Start()
	if n.host.Ctx.Err() != nil { // startup may have outlasted shutdownTimeout
		return r.Shutdown().Error()
	}
	// The callback blocks Raft while it runs, so it must be fast.
	r.RegisterObserver(raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		switch data := o.Data.(type) {
		case raft.RaftState, raft.LeaderObservation:
			n.host.RefreshView()
		case raft.RequestVoteRequest:
			n.promise.RecordVoteRequest(&data)
		}
		return false
	}))
	n.host.SetRaft(r)
	n.host.RefreshView()
	if !n.net.Closed() {
		n.lineage.RequestSurvey()
		n.host.Tasks.Go(func() {
			// A removed node may discard its data, so it must first rule out a conflict.
			if wake.Wait(n.host.Ctx, n.lineage.Surveyed()) {
				n.bootstrap.Maintain(n.host.Ctx)
			}
		})
		n.host.Tasks.Go(func() { n.membership.RunAutopilot(n.host.Ctx) })
	} else if n.cfg.Ephemeral {
		// There is no leader to wait for. When its timeouts are reloaded, a follower that has never
		// heard from a leader starts an election immediately.
		n.election.Extend()
	}
	return nil
}

// newRaft creates the Raft instance. If a corrupt log makes Raft panic, newRaft returns an error
// instead. If restored is true, the state machine already holds the newest snapshot.
func (n *Node) newRaft(trans raft.Transport, restored bool) (r *raft.Raft, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("start Raft: %v", p)
		}
	}()
	fsm := n.store.Logs.Loading(n.lineage.Recording(n.cfg.FSM))
	if !n.net.Closed() {
		fsm = n.trans.WatchCommits(fsm)
	}
	conf := n.raftConfig()
	conf.NoSnapshotRestoreOnStart = restored
	r, err = raft.NewRaft(conf, fsm, raftlog.Headers{Log: n.store.Logs}, n.store.Stable, n.store.Snapshots, trans)
	if err != nil {
		return nil, fmt.Errorf("start Raft: %w", err)
	}
	return r, nil
}

type hookedStore struct {
	raftlog.Store
	hooks *host.Hooks
}

// StoreLogs implements raft.LogStore.
func (s *hookedStore) StoreLogs(entries []*raft.Log) error {
	if err := s.hooks.BeforeAppend(); err != nil {
		return err
	}
	if err := s.Store.StoreLogs(entries); err != nil {
		return err
	}
	return s.hooks.AfterAppend()
}
