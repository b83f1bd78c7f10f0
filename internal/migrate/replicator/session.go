package replicator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/frontend/adminapi"
	"github.com/holdfast/holdfast/internal/migrate/psyncclient"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/redis/respclient"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store"
	"github.com/holdfast/holdfast/store/primacy"
)

// session is one attempt to replicate from a target. At most one session runs at a time. Before it
// commits a step, it updates the import record, which invalidates the steps of earlier sessions.
type session struct {
	*Replicator
	target target
	ctx    context.Context // ends when the session is interrupted
	keys   int64           // number of keys copied by the current sync or scan pass, if any
}

var (
	errOffsetChanged = errors.New("the replication offset has changed since the session started")
	errLowMemory     = errors.New("this node is too low on memory to accept more data (see memory-limit)")
)

// haltError is a failure that a retry cannot resolve. It halts replication until an operator
// intervenes.
type haltError struct{ error }

func (e haltError) Unwrap() error { return e.error }

func haltf(format string, args ...any) error { return haltError{fmt.Errorf(format, args...)} }

// truncate limits the length of a reason that may contain text from the source.
func truncate(reason string) string { return reason[:min(len(reason), 1<<10)] }

// runSession replicates until that fails or is interrupted, and records the reason. It returns at
// once if there is nothing to replicate.
func (r *Replicator) runSession(ctx context.Context) {
	r.running.Lock()
	defer r.running.Unlock()
	r.Refresh()
	sessionCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	s := &session{Replicator: r, ctx: sessionCtx}
	r.setStatus(func(st *status) {
		if st.paused == 0 {
			s.target, st.cancel = st.target, cancel
		}
	})
	if s.target == (target{}) {
		return
	}
	replicate := s.scan
	if s.target.kind.Streams() {
		replicate = s.follow
	}
	err := replicate(sessionCtx)
	if _, halted := errors.AsType[haltError](err); halted {
		reason := truncate(err.Error())
		if s.update(ctx, func(next *store.Import) error { next.Halted = reason; return nil }) == nil {
			r.cfg.Logger.Error("replication halted", "source", s.target.addr, "err", reason)
		}
	}
	r.Refresh() // a change of the target is an interruption rather than a problem
	s.report(err)
	s.publish(func(st *status) { st.applied, st.lastPass = psyncclient.Position{}, err })
}

// publish changes the status unless the session has been interrupted.
func (s *session) publish(fn func(st *status)) {
	s.setStatus(func(st *status) {
		if s.ctx.Err() == nil {
			fn(st)
		}
	})
}

// report sets the result of Problem, and logs a problem unless it repeats the previous one.
func (s *session) report(problem error) {
	previous := problem
	s.publish(func(st *status) { previous, st.problem = st.problem, problem })
	if problem != nil && (previous == nil || previous.Error() != problem.Error()) {
		s.cfg.Logger.Warn("replication interrupted", "source", s.target.addr, "err", problem)
	}
}

// update is like Update, but fails if the session's target is out of date.
func (s *session) update(ctx context.Context, fn func(next *store.Import) error, effects ...command.Effect) error {
	return s.Update(ctx, func(next *store.Import) error {
		if t, _ := s.currentTarget(); t != s.target {
			return errInterrupted
		}
		return fn(next)
	}, effects...)
}

// commit applies steps in order and at most once each. It returns how many were applied before the
// first failure.
func (s *session) commit(ctx context.Context, steps ...psyncclient.Step) (applied int, err error) {
	if len(steps) == 0 {
		return 0, nil
	}
	if err := s.awaitMemory(); err != nil {
		return 0, err
	}
	s.writing.Lock()
	defer s.writing.Unlock()
	record := s.cfg.Store.Import()
	if t, _ := s.currentTarget(); t != s.target {
		return 0, errInterrupted
	}
	ops := make([][][]byte, len(steps))
	for i, step := range steps {
		p := command.Progress{Offset: step.Offset, DB: step.DB, Keys: cmp.Or(s.keys, record.Keys), CompleteUntil: record.CompleteUntil}
		ops[i] = command.ImportStep(record.Version+uint64(i), p, step.Effects...)
	}
	if err = s.Submit(ctx, ops...); err == nil {
		s.progress.Add(1)
		return len(steps), nil
	}
	return int(min(s.cfg.Store.Import().Version-record.Version, uint64(len(steps)-1))), err
}

// awaitMemory waits while the node is low on memory. The source buffers its stream meanwhile.
func (s *session) awaitMemory() error {
	if s.cfg.Memory.Refusal() == nil {
		return nil
	}
	s.report(errLowMemory)
	for s.cfg.Memory.Refusal() != nil {
		if !clock.Sleep(s.ctx, retryDelay) {
			return s.ctx.Err()
		}
	}
	s.report(nil)
	return nil
}

// follow applies the source's replication stream, after a full sync if necessary.
func (s *session) follow(ctx context.Context) error {
	began := s.cfg.Log.Now() // before Verify, because a deposed master may lack later writes
	c, err := s.cfg.Server(s.target.addr).Connect(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := s.cfg.Verify(ctx, c); err != nil {
		return err
	}
	record := s.cfg.Store.Import()
	// The history is checked on the connection that then receives the data, so the source cannot
	// restart in between.
	mark, err := s.checkHistory(ctx, c, record)
	if err != nil {
		return err
	}
	link, err := psyncclient.Follow(ctx, c, s.resumePosition(record, began), s.cfg.Memory.Budget())
	if err != nil {
		return err
	}
	defer link.Close()
	s.report(nil)
	if link.Full {
		err = s.fullSync(ctx, link, mark, began)
	} else {
		err = s.resume(ctx, link, mark)
	}
	if err != nil {
		return err
	}
	s.cfg.Logger.Info("following the source", "source", s.target.addr, "full_sync", link.Full)
	s.acknowledge(link)
	ctx, stop := context.WithCancelCause(ctx)
	context.AfterFunc(ctx, func() { _ = c.Close() })
	var tracker sync.WaitGroup
	tracker.Go(func() { stop(s.trackCompleteness(ctx)) })
	err = s.stream(ctx, link)
	stop(err)
	tracker.Wait()
	if _, halted := errors.AsType[haltError](err); halted {
		return err
	}
	return context.Cause(ctx)
}

func (s *session) resumePosition(record *store.Import, now int64) psyncclient.Position {
	from := psyncclient.Position{Clock: now}
	if !record.Copying {
		from.History, from.Offset, from.DB = record.ReplicationID, record.Offset, record.DB
	}
	if s.target.kind == primacy.Holdfast {
		from.Mark = record.Mark
		for _, db := range s.cfg.Store.Stats(now).Databases {
			from.Keys += db.Keys
		}
	}
	return from
}

// resume records a partial resync. A step whose outcome was unknown may have been applied after the
// offset was read, in which case the source would send it again. Once the record has been updated,
// no such step can be applied anymore.
func (s *session) resume(ctx context.Context, link *psyncclient.Link, mark string) error {
	return s.update(ctx, func(next *store.Import) error {
		if next.Offset != link.Position().Offset || next.Copying {
			return errOffsetChanged
		}
		next.ReplicationID = link.Position().History
		if s.target.kind.IsRedis() {
			next.Mark = mark
		}
		return nil
	}, s.deleteStaged()...)
}

// stream applies commands until the link fails.
func (s *session) stream(ctx context.Context, link *psyncclient.Link) error {
	for ; ; s.acknowledge(link) {
		steps, err := link.Next()
		if errors.Is(err, psyncclient.ErrStream) {
			return s.requireFullSync(ctx, err)
		}
		if err != nil {
			return fmt.Errorf("the replication connection failed: %w", err)
		}
		for i := range steps {
			steps[i].Effects = withoutEpoch(steps[i].Effects)
		}
		if err := s.apply(ctx, steps); err != nil {
			return err
		}
	}
}

// acknowledge reports that everything received so far has been applied.
func (s *session) acknowledge(link *psyncclient.Link) {
	link.Ack(link.Position().Offset)
	s.publish(func(st *status) { st.applied = link.Position() })
}

// trackCompleteness advances CompleteUntil every second until it fails.
func (s *session) trackCompleteness(ctx context.Context) error {
	c, err := s.cfg.Server(s.target.addr).Connect(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	for {
		// A source that is running a long script will send the script's effects afterward.
		if err := s.advanceCompleteness(ctx, c); err != nil && !isBusy(err) {
			return err
		}
		if !clock.Sleep(ctx, time.Second) {
			return ctx.Err()
		}
	}
}

func (s *session) advanceCompleteness(ctx context.Context, c *respclient.Client) error {
	now := s.cfg.Log.Now()
	if err := s.cfg.Verify(ctx, c); err != nil {
		return err
	}
	end, err := s.catchUp(ctx, c)
	if err != nil {
		return err
	}
	return s.update(ctx, func(next *store.Import) error {
		next.CompleteUntil, next.Mark = max(next.CompleteUntil, now), cmp.Or(end.Mark, next.Mark)
		return nil
	})
}

func isBusy(err error) bool {
	reply, ok := errors.AsType[resp.Error](err)
	return ok && strings.HasPrefix(string(reply), "BUSY")
}

// A sync replaces this cluster's data with the source's. If the source has lost writes, this
// cluster may hold their only copy, so replication halts instead. The evidence is kept in the
// import record, where the next master finds it. For a primary cluster, Import.Mark begins with the
// ID of its history. For Redis, Import.Mark lists the server processes that were copied.

// checkHistory returns a haltError if a streaming source may lack writes that this cluster has.
// Otherwise it returns a mark that identifies the source but no position.
func (s *session) checkHistory(ctx context.Context, c *respclient.Client, record *store.Import) (mark string, err error) {
	if s.target.kind == primacy.Holdfast {
		info, err := c.Info(ctx, "replication")
		if err != nil {
			return "", err
		}
		if history, _, ok := strings.Cut(record.Mark, "-"); ok && history != info["master_replid"] {
			return "", haltf("the primary cluster was restored or recovered, and may lack writes that this cluster has")
		}
		return adminapi.StreamMark(info["master_replid"], 0), nil
	}
	info, err := masterInfo(ctx, c)
	if err != nil {
		return "", err
	}
	return processMark(s.target.addr, info), checkRedisHistory(s.target.addr, info, record)
}

// hasPosition reports whether a primary cluster's mark identifies a position in its history.
func hasPosition(mark string) bool { return mark != "" && !strings.HasSuffix(mark, "-0") }

// masterInfo returns the INFO fields of a Redis master. It fails for a server that is a replica or
// is still loading, because the history of such a server is about to change.
func masterInfo(ctx context.Context, c *respclient.Client) (map[string]string, error) {
	info, err := c.Info(ctx, "default")
	switch {
	case err != nil:
		return nil, err
	case info["loading"] == "1":
		return nil, errors.New("the server is loading its dataset")
	case info["role"] == "slave":
		return nil, fmt.Errorf("%w: it is a replica", psyncclient.ErrNoMaster)
	}
	return info, nil
}

// checkRedisHistory returns a haltError unless the master at addr continues the recorded stream.
func checkRedisHistory(addr string, info map[string]string, record *store.Import) error {
	offset := func(field string) int64 {
		n, _ := strconv.ParseInt(info[field], 10, 64) // a missing offset covers no writes
		return n
	}
	sameAddr, restarted := findProcess(record.Mark, addr, info)
	switch id := record.ReplicationID; {
	case id == "", id == info["master_replid"] && offset("master_repl_offset") >= record.Offset:
		return nil
	case id == info["master_replid2"] && offset("second_repl_offset") > record.Offset:
		return nil // the history forked after the last write that this cluster has
	case id == info["master_replid2"] && !sameAddr:
		return nil // a failover to a lagging replica, whose loss of writes the deployment has accepted
	case sameAddr && !restarted && strings.Trim(info["master_replid2"], "0") == "":
		return nil // Redis changes its replication ID when repl-backlog-ttl expires
	case restarted:
		return errRestarted(addr)
	}
	return haltf("the Redis server at %s has a different replication history, and may lack writes that this cluster has", addr)
}

func errRestarted(addr string) error {
	return haltf("the Redis server at %s was restarted or replaced, and may lack writes that this cluster has", addr)
}

// processMark identifies the Redis process at addr. The run ID is shortened because the marks of
// all masters of a Redis Cluster must fit in the import record.
func processMark(addr string, info map[string]string) string {
	return fmt.Sprintf("%s=%.12s", addr, info["run_id"])
}

// findProcess reports whether a space-separated list of process marks contains addr, and if so,
// whether another process is running there now.
func findProcess(marks, addr string, info map[string]string) (found, restarted bool) {
	for mark := range strings.FieldsSeq(marks) {
		if strings.HasPrefix(mark, addr+"=") {
			return true, mark != processMark(addr, info)
		}
	}
	return false, false
}
