package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/sys/clock"
)

func raftConfig(h *host) *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(h.cfg.NodeID)
	c.HeartbeatTimeout = h.cfg.ElectionTimeout
	c.ElectionTimeout = h.cfg.ElectionTimeout
	c.LeaderLeaseTimeout = h.cfg.ElectionTimeout // heartbeats may wait for a follower's disk
	c.CommitTimeout = h.cfg.ElectionTimeout / 3
	c.MaxAppendEntries = 64
	c.ShutdownOnRemove = false
	c.SnapshotThreshold = math.MaxUint64 // compaction decides when
	c.SnapshotInterval = time.Hour
	c.TrailingLogs = minTrailing
	c.NoLegacyTelemetry = true
	c.Logger = h.hclog
	return c
}

// startRaft opens raft on the stores and lets other nodes reach it.
func (n *Node) startRaft() error {
	restored, err := n.store.completeInstall()
	if err != nil {
		return fmt.Errorf("state at the start: %w", err)
	}
	var trans raft.Transport
	if n.net.closed() {
		_, trans = raft.NewInmemTransport(raft.ServerAddress(n.cfg.NodeID))
	} else {
		n.trans = newTransport(n)
		trans = n.trans
	}
	n.roster.adoptSnapshot()
	snapshots, err := n.store.snaps.List()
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
	if others := len(n.roster.others()); others > 0 && n.net.closed() {
		return errors.Join(fmt.Errorf("this node belongs to a cluster of %d nodes, and no other node can connect: see raft-port and cluster-secret", others+1), r.Shutdown().Error())
	}
	n.store.removeDamaged(snapshots)
	n.store.raftStarts()
	if n.ctx.Err() != nil { // starting may have taken longer than shutdownBound
		return r.Shutdown().Error()
	}
	r.RegisterObserver(raft.NewObserver(nil, false, func(o *raft.Observation) bool { // raft waits for this
		switch data := o.Data.(type) {
		case raft.RaftState, raft.LeaderObservation:
			n.look()
		case raft.RequestVoteRequest:
			n.pledge.asked(&data)
		}
		return false
	}))
	n.raft.Store(r)
	n.look()
	if !n.net.closed() {
		n.wg.Go(func() { n.form.settle(n.ctx) })
	}
	return nil
}

// newRaft starts raft. Damage in the log makes raft panic while it starts; newRaft returns that as
// an error. restored says that the state machine already holds the newest snapshot.
func (n *Node) newRaft(trans raft.Transport, restored bool) (r *raft.Raft, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("raft cannot start: %v", p)
		}
	}()
	fsm := n.cfg.FSM
	if !n.net.closed() {
		fsm = committedFSM{fsm, n.leadership, n.commits}
	}
	conf := raftConfig(n.host)
	conf.NoSnapshotRestoreOnStart = restored
	r, err = raft.NewRaft(conf, fsm, n.store.logs, n.store.stable, n.store.snaps, trans)
	if err != nil {
		return nil, fmt.Errorf("raft cannot start: %w", err)
	}
	return r, nil
}

// storeLog names the lines of the log store.
const storeLog = "log store"

// raftLogger writes what raft logs to log: its errors as warnings, and the rest from INFO on for
// debugging. The node itself says who is master, and why. Warnings of the log store stay warnings:
// they are about the disk, and nobody else says them.
func raftLogger(log *slog.Logger) hclog.Logger {
	l := hclog.NewInterceptLogger(&hclog.LoggerOptions{Name: "raft", Level: hclog.Off, Output: io.Discard})
	l.RegisterSink(&logSink{log: log})
	return l
}

// logSink is where raft's log lines go. raft repeats lines, for instance with every election while
// there is no majority. Repeated lines are recognized by the message, which is a constant of raft.
type logSink struct {
	log   *slog.Logger
	lines repeats
}

var _ hclog.SinkAdapter = (*logSink)(nil)

// Accept logs a line.
func (s *logSink) Accept(name string, level hclog.Level, msg string, args ...any) {
	var to slog.Level
	switch {
	case level >= hclog.Error && !slices.ContainsFunc(args, closedHere):
		to = slog.LevelWarn // whether it is an error for the node is decided above raft
	case level == hclog.Warn && name == storeLog:
		to = slog.LevelWarn
	case level >= hclog.Info:
		to = slog.LevelDebug
	default:
		return
	}
	ctx := context.Background()
	if !s.log.Enabled(ctx, to) {
		return
	}
	if _, ok := s.lines.admits(msg, 0, clock.Mono()); !ok {
		return
	}
	for i, a := range args {
		if f, ok := a.(hclog.Format); ok && len(f) > 0 {
			if format, ok := f[0].(string); ok {
				args[i] = fmt.Sprintf(format, f[1:]...)
			}
		}
	}
	s.log.Log(ctx, to, name+": "+msg, args...)
}

// closedHere reports whether an argument of a log line is the error of a connection that this node
// has closed itself.
func closedHere(arg any) bool {
	err, ok := arg.(error)
	return ok && errors.Is(err, net.ErrClosed)
}
