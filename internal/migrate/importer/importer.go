package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/ha/mastership"
	"github.com/holdfast/holdfast/internal/migrate/psyncclient"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/sys/wake"
	"github.com/holdfast/holdfast/store"
)

// Importer replicates from an existing Redis deployment until cutover, or from another Holdfast
// cluster until promotion. Only the master connects to the source. Each replicated write is
// committed together with its stream offset, so a new master resumes where the last one stopped.
// An Importer is safe for concurrent use.
type Importer struct {
	otherServers
	notify chan struct{} // there may be something to do
	fenced chan struct{} // there may be servers that ReconcileFences has to change

	starting    sync.Mutex    // held while an import is started
	writing     sync.Mutex    // held while the record of the import changes
	releasing   sync.Mutex    // held while the clients of the old servers are closed
	cutoverTurn chan struct{} // has an element while somebody has the turn

	scans       *scanner                           // of run; nil before the first pass
	last        atomic.Pointer[lastPass]           // the one that ends a cut-over; nil if there is none
	lastTook    atomic.Int64                       // how long the last whole pass took, ns
	keysScanned atomic.Int64                       // keys that passes have scanned
	complete    atomic.Int64                       // see store.Import.Complete; 0 if the record knows better
	session     atomic.Pointer[context.CancelFunc] // ends the current connection
	reached     atomic.Int64                       // everything before this offset has been applied; notReached without a connection
	moved       wake.Signal                        // rung when reached changes
	trouble     atomic.Pointer[string]             // why there is no connection; nil if there is one
	informed    atomic.Int64                       // clock.Boot when the old Sentinels were asked last
}

// notReached is before every offset.
const notReached = -1

const (
	// importRetry is the time between two attempts to reach the Redis.
	importRetry = 500 * time.Millisecond
	// copyRetry is the longest time between two attempts to copy all keys, which cost the Redis
	// much. Each waits twice as long as the one before.
	copyRetry = 30 * time.Second
	// longestProblem is how many bytes of a reason the record of an import has.
	longestProblem = 1 << 10
)

// Errors of an import. Those that stop it are of type stopError.
var (
	errNotMaster   = mastership.ErrNotMaster
	errNoImport    = errors.New("there is no import")
	errImportEnded = errors.New("the import has ended")
	errGoneOn      = errors.New("another master has gone on with the import")
	errMeanwhile   = errors.New("a cut-over has begun, or the import has ended")
	errIncomplete  = errors.New("the keys are not copied yet, or an earlier cut-over is not over")
	errTaken       = errors.New("the cluster has taken over already")
	errIsStandby   = errors.New("this cluster is a standby: see STANDBY HELP")
)

// stopError is something that cannot be taken over.
type stopError struct{ reason string }

func (e stopError) Error() string { return e.reason }

// New returns an Importer. It is idle until Run and ReconcileFences are started.
func New(cfg Config) *Importer {
	m := &Importer{otherServers: otherServers{&cfg}}
	m.notify, m.fenced, m.cutoverTurn = make(chan struct{}, 1), make(chan struct{}, 1), make(chan struct{}, 1)
	m.reached.Store(notReached)
	return m
}

// Refresh must be called on every heartbeat and whenever the node's role may have changed.
func (m *Importer) Refresh() {
	if m.cfg.Cluster.IsMaster() {
		now := m.cfg.Store.Import()
		if now.IsFollowing() || now != nil && now.Phase == store.ImportTakenOver || m.due(now) {
			wake.Notify(m.notify)
		}
		if isOpen(now) {
			wake.Notify(m.fenced)
		}
		return
	}
	m.disconnect()
	m.last.Load().end(errNotMaster)
}

// disconnect ends the current connection. The next one begins with what the log says then.
func (m *Importer) disconnect() {
	if end := m.session.Load(); end != nil {
		(*end)()
	}
}

// Run replicates from the source while this node is the master, until ctx is canceled.
func (m *Importer) Run(ctx context.Context) error {
	wait := importRetry
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-m.notify:
		}
		if !m.cfg.Cluster.IsMaster() {
			continue
		}
		session, end := context.WithCancel(ctx)
		m.session.Store(&end)
		err := m.work(session)
		end()
		if err != nil && ctx.Err() == nil {
			if !errors.Is(err, context.Canceled) && !errors.Is(err, errNotMaster) && !errors.Is(err, errImportEnded) {
				m.report(err)
			}
			if now := m.cfg.Store.Import(); now == nil || now.Phase != store.ImportCopying {
				wait = importRetry
			}
			clock.Sleep(ctx, wait)
			wait = min(2*wait, copyRetry)
			wake.Notify(m.notify)
		}
	}
}

// report logs why there is no connection, once for each reason.
func (m *Importer) report(err error) {
	text := err.Error()
	if last := m.trouble.Swap(&text); last == nil || *last != text {
		m.cfg.Logger.Warn("the import from "+nameOf(m.cfg.Store.Import())+" is interrupted", "err", err)
	}
}

// work does what the phase of the import asks for.
func (m *Importer) work(ctx context.Context) error {
	now := m.cfg.Store.Import()
	switch {
	case now == nil, now.Phase == store.ImportStopped, now.Phase == store.ImportAborted, now.Phase == store.ImportDone && now.IsStandby():
		return nil
	case now.Phase == store.ImportDone:
		return m.inform(ctx, now)
	case now.Phase == store.ImportTakenOver:
		return m.release(ctx, now)
	}
	act := m.follow
	if !now.Streams() {
		act = m.scan
	}
	err := act(ctx)
	if stop, ok := errors.AsType[stopError](err); ok {
		m.cfg.Logger.Error("the import from "+nameOf(now)+" has stopped", "err", err)
		defer m.moved.Broadcast() // a cut-over need not wait any more
		return m.change(ctx, func(now *store.Import) error {
			if !now.IsFollowing() {
				return errImportEnded
			}
			now.Phase, now.StopReason = store.ImportStopped, stop.reason[:min(len(stop.reason), longestProblem)]
			return nil
		})
	}
	return err
}

// nameOf is what the cluster follows, for the log.
func nameOf(now *store.Import) string {
	if now.IsStandby() {
		return "another cluster"
	}
	return "a Redis"
}

// follow applies what the Redis sends until the connection ends.
func (m *Importer) follow(ctx context.Context) error {
	began := m.cfg.Log.Now() // before currentImport: a former master may lack what was written after that
	now, err := m.currentImport(ctx)
	if err != nil || !now.IsFollowing() {
		return err
	}
	from := psyncclient.Position{Mark: now.Standby.Mark, Keys: m.keys(), Clock: began}
	if now.Phase != store.ImportCopying {
		from.History, from.Offset, from.DB = now.ReplicationID, now.Offset, now.DB
	}
	var dating sync.WaitGroup
	defer dating.Wait()
	ctx, end := context.WithCancel(ctx)
	defer end()
	link, err := m.server(now.Source).Follow(ctx, from, m.cfg.Memory.Budget())
	if err != nil {
		return err
	}
	defer link.Close()
	defer m.reached.Store(notReached) // the next stream may be another one
	m.trouble.Store(nil)
	if link.Full {
		err = m.copy(ctx, link, began)
	} else {
		err = m.resume(ctx, now.Offset, link.Position().History)
	}
	if err != nil {
		return err
	}
	m.cfg.Logger.Info("following "+nameOf(now), "addr", now.Source, "copied", link.Full)
	dating.Go(func() {
		err := m.date(ctx, now.Source)
		for !now.IsStandby() && !errors.Is(err, psyncclient.ErrNoMaster) && clock.Sleep(ctx, dateEvery) { // its connection may end alone
			err = m.date(ctx, now.Source)
		}
		end() // another server may be the master there
	})
	applied := link.Position().Offset // by this node, as the master that it is now
	for {
		m.reach(link.Position().Offset)
		link.Ack(link.Position().Offset)
		steps, err := link.Next()
		if errors.Is(err, psyncclient.ErrStream) {
			return streamApplier{m}.copyAgain(ctx, err)
		}
		if err != nil {
			return cmp.Or(ctx.Err(), err)
		}
		list := make([]importStep, len(steps))
		for i, s := range steps {
			list[i] = importStep{Step: s, after: applied}
			applied = s.Offset
		}
		if err := (streamApplier{m}).apply(ctx, list); err != nil {
			return err
		}
	}
}

// resume notes that the stream goes on from an offset, with a new identity perhaps. Steps whose
// outcome was unknown may have been applied since the offset was read: the Redis would send them
// once more. After the change none is on its way any more.
func (m *Importer) resume(ctx context.Context, offset int64, history string) error {
	return m.change(ctx, func(now *store.Import) error {
		if now.Offset != offset || now.Phase == store.ImportCopying {
			return errors.New("the cluster has more of the stream than it seemed")
		}
		now.ReplicationID = history
		return nil
	})
}

// currentImport is the import with the Redis that has the role of the master now.
func (m *Importer) currentImport(ctx context.Context) (*store.Import, error) {
	now := m.cfg.Store.Import()
	if !now.IsFollowing() {
		return now, nil
	}
	source, nodes, err := m.whereabouts(ctx, now)
	if err != nil || source == now.Source && slices.Equal(nodes, now.Sentinel) {
		return now, err
	}
	err = m.change(ctx, func(now *store.Import) error { now.Source, now.Sentinel = source, nodes; return nil })
	return m.cfg.Store.Import(), err
}

// whereabouts is the address of the current master, and addresses that lead there.
func (m *Importer) whereabouts(ctx context.Context, now *store.Import) (source string, nodes []string, err error) {
	if !now.IsStandby() {
		source, err = m.locate(ctx, now)
		return source, now.Sentinel, err
	}
	other, err := m.find(ctx, now.Sentinel, now.Cluster)
	if err != nil {
		return "", nil, fmt.Errorf("no master answers: %w", err)
	}
	defer other.Close()
	if other.lacks(now) {
		return "", nil, errRecovered
	}
	return other.addr, other.nodes, standby{m}.current(ctx, other)
}

// dateEvery is how often date asks the Redis.
const dateEvery = time.Second

// date finds out again and again until when the cluster has everything, while this node follows a
// Redis. It returns why that has ended.
func (m *Importer) date(ctx context.Context, source string) error {
	c, err := m.server(source).Connect(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	other := otherCluster{Client: c}
	for {
		at := m.cfg.Log.Now()
		if m.cfg.Store.Import().IsStandby() {
			if err := other.ask(ctx, m.cfg.Log.Now); err != nil {
				return err
			}
			if err := (standby{m}).current(ctx, &other); err != nil {
				return err
			}
		}
		end, err := m.awaitAll(ctx, c)
		if err != nil {
			return err
		}
		if !m.cfg.Store.Import().IsStandby() {
			m.complete.Store(at)
		} else if err := m.change(ctx, func(now *store.Import) error { // the operator may ask another node, when this one is lost, too
			if !now.IsFollowing() { // it has taken over meanwhile, and has its own number of moves
				return errImportEnded
			}
			now.CompleteUntil, now.Standby.Mark, now.Standby.Moves, now.Standby.ClockSkew = max(now.CompleteUntil, at), end.Mark, other.moves, max(0, other.minAhead)
			now.Standby.Unfenced = other.tells
			return nil
		}); err != nil {
			return err
		}
		if !clock.Sleep(ctx, dateEvery) {
			return ctx.Err()
		}
	}
}

// awaitOffset waits until everything before an offset is applied.
func (m *Importer) awaitOffset(ctx context.Context, offset int64) error {
	for {
		moved := m.moved.Next()
		if m.reached.Load() >= offset {
			return nil
		}
		if now := m.cfg.Store.Import(); !now.IsFollowing() || now.Phase == store.ImportStopped {
			return errImportEnded
		}
		select {
		case <-moved:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (m *Importer) reach(offset int64) {
	m.reached.Store(offset)
	m.moved.Broadcast()
}

// importStep is a step of the stream, or of the copy before it.
type importStep struct {
	psyncclient.Step
	after int64 // the offset that the import has before the step
	keys  int64 // copied so far; 0 leaves the number
}

// execute applies steps, in order and each once. It returns how many were, before the first that
// was not.
func (m *Importer) execute(ctx context.Context, steps []importStep) (done int, err error) {
	if len(steps) == 0 {
		return 0, nil
	}
	if err := m.awaitMemory(ctx); err != nil {
		return 0, err
	}
	m.writing.Lock()
	defer m.writing.Unlock()
	now := m.cfg.Store.Import()
	if !now.IsFollowing() || now.Phase == store.ImportStopped {
		return 0, errImportEnded
	}
	if now.Offset != steps[0].after { // this node was not the master for a moment, and has these steps from before
		return 0, errGoneOn
	}
	ops := make([][][]byte, len(steps))
	for i, s := range steps {
		p := command.Progress{Offset: s.Offset, DB: s.DB, Keys: cmp.Or(s.keys, now.Keys), CompleteUntil: max(m.complete.Load(), now.CompleteUntil)}
		ops[i] = command.ImportStep(now.Version+uint64(i), p, s.Effects...)
	}
	if err = m.submit(ctx, ops...); err == nil {
		return len(steps), nil
	}
	if after := m.cfg.Store.Import(); after != nil { // only another master changes the record meanwhile
		done = int(min(after.Version-now.Version, uint64(len(steps)-1)))
	}
	return done, err
}

// awaitMemory waits while the node is short of memory. A Redis keeps what it cannot send, for a
// while.
func (m *Importer) awaitMemory(ctx context.Context) error {
	for m.cfg.Memory.Refusal() != nil {
		m.report(errors.New("this node is short of memory: see memory-limit"))
		if !clock.Sleep(ctx, importRetry) {
			return ctx.Err()
		}
	}
	m.trouble.Store(nil)
	return nil
}

// change has the record of the import changed. fn gets a copy of the record. It may be called
// again, if a step from before was still on its way. Effects are executed with the change.
func (m *Importer) change(ctx context.Context, fn func(now *store.Import) error, effects ...command.Effect) error {
	return m.replace(ctx, func(now *store.Import) (*store.Import, error) {
		if now == nil {
			return nil, errNoImport
		}
		next := *now
		return &next, fn(&next)
	}, effects...)
}

// setPhase changes the phase of the import, which must be from, and what else changes with it. It
// must not be used to end a cut-over.
func (m *Importer) setPhase(ctx context.Context, from, to store.ImportPhase, also func(now *store.Import)) error {
	return m.change(ctx, func(now *store.Import) error {
		if now.Phase != from {
			return errMeanwhile
		}
		now.Phase = to
		also(now)
		return nil
	})
}

// finish notes that the cluster has taken over, and that nobody need hear of it any more.
func (m *Importer) finish(ctx context.Context, now *store.Import) error {
	return m.noteHeard(ctx, now, func(next *store.Import) { next.Phase = store.ImportDone })
}

// noteHeard changes the record with which the cluster has taken over, unless it follows another one
// since, or has taken over again: then others must hear of that.
func (m *Importer) noteHeard(ctx context.Context, now *store.Import, note func(next *store.Import)) error {
	return m.change(ctx, func(next *store.Import) error {
		if next.Phase != store.ImportTakenOver || next.Cluster != now.Cluster || next.Standby.Moves != now.Standby.Moves {
			return errImportEnded
		}
		note(next)
		return nil
	})
}

// confirm returns an error if this node is not the master any more: only a master can change the
// log. The state then has everything that was in the log before the call.
func (m *Importer) confirm(ctx context.Context) error {
	return m.change(ctx, func(*store.Import) error { return nil })
}

// replace is change for an import that begins or ends. Effects are executed with that.
func (m *Importer) replace(ctx context.Context, fn func(now *store.Import) (*store.Import, error), effects ...command.Effect) error {
	m.writing.Lock()
	defer m.writing.Unlock()
	const tries = 10
	var err error
	for range tries {
		now := m.cfg.Store.Import()
		var next *store.Import
		if next, err = fn(now); err != nil {
			return err
		}
		var change uint64
		if now != nil {
			change = now.Version
		}
		if err = m.submit(ctx, command.ImportSet(change, next, effects...)); !errors.Is(err, resp.ErrImportChanged) {
			break
		}
	}
	return err
}

// submit has operations applied, as the master and in the name of the server itself. The error is a
// stopError if one was refused for what it does. It waits for the outcome even if ctx ends: others
// could come between operations that are on their way.
func (m *Importer) submit(ctx context.Context, ops ...[][]byte) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	b := command.NewBatch()
	for _, args := range ops {
		spec := m.cfg.Table.ByName(string(args[0]))
		b.Requests = append(b.Requests, command.Request{Call: command.Call{Spec: spec, Args: args}})
	}
	m.cfg.Log.Submit(b)
	<-b.Done()
	for i := range b.Requests {
		r := &b.Requests[i]
		if !r.Reply.IsError() {
			continue
		}
		err := resp.Error(r.Reply.Bytes())
		switch {
		case err == resp.ErrImportChanged, err == resp.ErrFenceChanged, r.Outcome == command.InDoubt, err == resp.ErrDeferred:
			return err
		case r.Outcome == command.Rejected && err == resp.ErrReadOnly:
			return errNotMaster
		}
		return stopError{string(err)}
	}
	return nil
}

// logImport logs what an operator has done.
func (m *Importer) logImport(what string, now *store.Import) {
	m.cfg.Logger.Info(what, slog.String("redis", now.Source))
}
