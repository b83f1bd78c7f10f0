// Package migrator sends the keys of an outgoing slot migration to the target shard. It runs on the
// source's master, and only executes the events that slotmap.Sender returns. The target needs no
// counterpart, because it applies ordinary log entries.
package migrator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/redis/respclient"
	"github.com/holdfast/holdfast/internal/sharding/mesh"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/sys/wake"
	"github.com/holdfast/holdfast/store"
	"github.com/holdfast/holdfast/store/slotmap"
)

// Migrator completes or aborts the migrations that its shard offers. All fields are required.
type Migrator struct {
	Store   *store.Store
	Mesh    *mesh.Mesh
	Cluster mesh.Cluster
	Log     *slog.Logger
}

const (
	retryDelay     = 20 * time.Millisecond
	maxRetryDelay  = 500 * time.Millisecond
	giveUpAfter    = 30 * time.Second // of repeated failures, unless the slots have been released
	requestTimeout = 10 * time.Second
	maxSkew        = 100 // between the shards' cluster times, in ms

	// The target has caught up once the backlog can be sent in shortRound. If clients write faster
	// than that, the slots are released after maxRounds, provided that a round takes less than
	// longRound.
	shortRound = 25 * time.Millisecond
	longRound  = time.Second
	maxRounds  = 10
)

// Reasons for aborting a migration.
const (
	errTargetFull = resp.Error("ERR the target shard does not have enough memory; see maxmemory and memory-limit")
	errSkew       = resp.Error("ERR the shards' clocks differ by more than 100 ms, so keys would expire at the wrong time")
)

// Run migrates slots whenever this node is the master, until ctx is canceled.
func (m *Migrator) Run(ctx context.Context) error {
	for ctx.Err() == nil {
		changed := m.Mesh.Changed()
		if id := m.current(); id != 0 {
			m.migrate(ctx, id)
		} else {
			wake.Wait(ctx, changed)
		}
	}
	return nil
}

// current returns the ID of the migration that this node has to drive, or 0.
func (m *Migrator) current() uint64 {
	if s := m.Store.SlotMap(); s != nil && !s.Suspended && !s.Repairing && m.Cluster.IsMaster() && m.Store.Primacy().Writable() {
		return s.Out.ID
	}
	return 0
}

// migrate makes attempts until the migration has ended or this node is no longer the master.
func (m *Migrator) migrate(ctx context.Context, id uint64) {
	defer m.Mesh.SetProblem("")
	var firstFailure time.Duration
	for delay, last := retryDelay, ""; ctx.Err() == nil && m.current() == id; delay = min(2*delay, maxRetryDelay) {
		err := m.attempt(ctx, id)
		if err == nil || ctx.Err() != nil || m.current() != id {
			return
		}
		if reason := fmt.Sprintf("%.500s", strings.ToValidUTF8(strings.Replace(err.Error(), "ERR ", "", 1), "?")); reason != last {
			last = reason
			m.Mesh.SetProblem(reason)
			m.Log.Warn("slot migration interrupted", "err", reason)
		}
		firstFailure = cmp.Or(firstFailure, clock.Mono())
		if !m.Store.SlotMap().Out.Released && (resp.IsPermanent(err) || delay == maxRetryDelay && clock.Mono()-firstFailure > giveUpAfter) {
			_ = m.Mesh.Commit(ctx, slotmap.Abort{ID: id, Reason: last}) // otherwise, the next failure retries
		}
		clock.Sleep(ctx, delay)
	}
}

var errInterrupted = errors.New("the master of the source or target shard has changed")

// attempt runs one stream from the beginning.
func (m *Migrator) attempt(ctx context.Context, id uint64) error {
	s := m.Store.SlotMap()
	target := s.Peer(s.Out.Target)
	if s.Out.ID != id || target == nil {
		return errInterrupted
	}
	master := m.Mesh.MasterOf(target)
	ctx, stop := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer stop(nil)
	watching.Go(func() {
		for wake.Wait(ctx, m.Mesh.Changed()) && m.current() == id && m.Mesh.MasterOf(target).Addr == master.Addr {
		}
		stop(errInterrupted)
	})
	conn, err := master.Connect(ctx)
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	defer conn.Close()
	x := &stream{Migrator: m, ctx: ctx, conn: conn, target: target, sender: slotmap.NewSender(s)}
	adopted, err := x.run(s.Out.Slots) //nolint:contextcheck // the stream holds ctx
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	m.Log.Info("slots migrated", "slots", s.Out.Slots.Len(), "target", target.ID)
	return m.Mesh.Commit(ctx, slotmap.MergeOf(*target, adopted))
}

// stream is one attempt at a migration.
type stream struct {
	*Migrator
	ctx    context.Context
	conn   *respclient.Client // to the target's master
	target *slotmap.Peer
	sender slotmap.Sender
	lag    int64 // upper bound on how far the target's cluster time is behind, in ms
}

// run returns the target's state after the adoption.
func (x *stream) run(slots slotmap.Set) (*slotmap.State, error) {
	if _, err := x.change(x.sender.Next(slotmap.Behind)); err != nil {
		return nil, err
	}
	// An empty step checks the target's clock and memory before the scan.
	if err := x.stage(nil, nil); err != nil {
		return nil, err
	}
	writes, out := &journal{slots: slots}, newEncoder(x.Store, x.stage)
	view := x.Store.StartJournal(writes, func() {})
	defer x.Store.StopJournal(writes)
	err := out.snapshot(x.ctx, view, slots)
	view.Release()
	for round, backlog := 0, slotmap.Behind; err == nil; round++ {
		switch e := x.sender.Next(writes.backlog(backlog)); e.(type) {
		case slotmap.Release:
			err, x.sender = x.Mesh.Commit(x.ctx, e), x.sender.Committed(e, nil)
		case slotmap.Adopt:
			// A key that had expired before the release must not reappear on the target.
			wait := x.Store.SlotMap().Out.Since + min(x.lag, 2*maxSkew) - x.Cluster.Now()
			clock.Sleep(x.ctx, time.Duration(wait)*time.Millisecond)
			return x.change(e)
		default:
			started := clock.Mono()
			err = out.changes(writes)
			switch took := clock.Mono() - started; {
			case took < shortRound, round >= maxRounds && took < longRound, x.Store.SlotMap().Out.Released:
				backlog = slotmap.CaughtUp
			case round >= maxRounds:
				err = cmp.Or(err, errBacklog)
			}
		}
	}
	return nil, err
}

func (x *stream) do(args []string) (resp.Value, error) {
	ctx, cancel := context.WithTimeout(x.ctx, requestTimeout)
	defer cancel()
	return x.conn.Do(ctx, args...)
}

// change commits an event on the target, and returns the target's new state.
func (x *stream) change(e slotmap.Event) (*slotmap.State, error) {
	reply, err := x.do(command.ShardChange(x.target.Cluster, e))
	if err != nil {
		return nil, err
	}
	s, err := slotmap.Parse(reply.Bytes())
	if err == nil {
		x.sender = x.sender.Committed(e, s)
	}
	return s, err
}

// stage commits effects and session records on the target, usually in one step.
func (x *stream) stage(records []byte, effects []string) error {
	step := x.sender.Next(slotmap.Behind).(slotmap.Stage)
	request := command.ShardStage(x.target.Cluster, step, records, effects)
	sent := x.Cluster.Now()
	reply, err := x.do(request)
	for errors.Is(err, slotmap.ErrSweeping) && clock.Sleep(x.ctx, retryDelay) {
		sent = x.Cluster.Now()
		reply, err = x.do(request)
	}
	fields := reply.Elems()
	if err != nil || len(fields) != 3 {
		return cmp.Or[error](err, slotmap.ErrMalformed)
	}
	applied, full := fields[0].Int64(), fields[1].Int64() != 0
	x.sender, x.lag = x.sender.Committed(step, nil), x.Cluster.Now()-applied
	switch {
	case x.Store.SlotMap().Out.Released: // there is no way back
	case full:
		return errTargetFull
	case applied < sent-maxSkew || x.lag < -maxSkew:
		return errSkew
	}
	if done := fields[2].Int64(); done > 0 && done < int64(len(effects)) {
		return x.stage(records, effects[done:])
	}
	return nil
}
