package node

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/consensus/cluster"
	"github.com/holdfast/holdfast/internal/ha/forward"
	"github.com/holdfast/holdfast/internal/ops/limits"
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/sys/crash"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/respserver"
	"github.com/holdfast/holdfast/store"
)

// forwarded carries out what other nodes forward, if this node is the master. It never uses the
// relay, so that nothing is forwarded twice.
type forwarded struct {
	log      *slog.Logger
	raft     *cluster.Node
	fsm      *raftfsm.FSM
	proposer *raftfsm.Proposer
	role     func() respserver.Role
	serving  func() uint64 // the term in which this node serves as master, 0 if it does not
	noMemory func() error  // why a master takes no data, nil if it does
	monitor  *limits.ScriptMonitor

	denied func(origin int64, c *command.Call, why acl.Denial, object []byte) // see Denied
}

var _ forward.Master = (*forwarded)(nil)

// Submit takes a batch to the log. The Proposer refuses it if this node is not the master. Batches
// of reads are answered without the log. A write for which there is no room is refused alone, as if its
// client were connected to this node.
func (f *forwarded) Submit(b *command.Batch) {
	role := f.role()
	refused := make([]error, len(b.Requests))
	for i := range b.Requests {
		r := &b.Requests[i]
		refused[i] = role.Shortage(f.noMemory, r)
		if refused[i] != nil && r.Exec != nil {
			refused[i] = resp.ExecAborted(refused[i])
		}
	}
	if !slices.ContainsFunc(refused, func(err error) bool { return err != nil }) {
		f.carryOut(b)
		return
	}
	b.Start()
	go f.carryOutRest(b, refused) // within the bounds of a confirmation and of proposals
}

// carryOut carries out a batch that has room.
func (f *forwarded) carryOut(b *command.Batch) {
	if slices.ContainsFunc(b.Requests, func(r command.Request) bool { return changes(&r) }) {
		f.proposer.Submit(b)
		return
	}
	b.Start()
	go f.read(b) // within the bound of a confirmation
}

// carryOutRest carries out a batch that has begun, without the requests that are refused.
func (f *forwarded) carryOutRest(b *command.Batch, refused []error) {
	rest := command.NewBatch()
	for i, err := range refused {
		if err == nil {
			rest.Requests = append(rest.Requests, b.Requests[i])
		}
	}
	if len(rest.Requests) > 0 {
		f.carryOut(rest)
		<-rest.Done()
	}
	carriedOut := rest.Requests
	for i, err := range refused {
		if err != nil {
			b.End(i, command.Refused, resp.Err(err))
			continue
		}
		b.End(i, carriedOut[0].Outcome, carriedOut[0].Reply)
		carriedOut = carriedOut[1:]
	}
}

// changes reports whether a request has to go through the log.
func changes(r *command.Request) bool {
	return r.Any(func(c *command.Call) bool { return c.Spec.Do.Route != command.RouteRead })
}

// read answers reads, if this node is confirmed as master.
func (f *forwarded) read(b *command.Batch) {
	ctx, cancel := f.monitor.Timeouts.WithTimeout(context.Background(), forwardedBound)
	defer cancel()
	confirmed := f.raft.Confirm(ctx) == nil
	held := int64(0)
	for i, n := 0, len(b.Requests); i < n; i++ {
		if !confirmed {
			b.End(i, command.Refused, resp.Err(resp.ErrReadOnly))
			continue
		}
		if held > command.MaxHeld {
			b.End(i, command.Refused, resp.Err(resp.ErrPutOff))
			continue
		}
		reply, err := f.answer(ctx, &b.Requests[i])
		if errors.Is(err, resp.ErrScriptThrottled) { // later reads must not overtake it
			for ; i < n; i++ {
				b.End(i, command.Refused, resp.Err(err))
			}
			return
		}
		if err != nil {
			b.End(i, command.Refused, resp.Err(resp.ErrMasterDown))
			continue
		}
		held += reply.Memory()
		b.End(i, command.Replied, reply)
	}
}

// answer runs one read.
func (f *forwarded) answer(ctx context.Context, q *command.Request) (reply resp.Value, err error) {
	var freeze, throttled bool
	err = f.view(ctx, q.DB, func(r *store.Reader) {
		if throttled = q.Any(f.monitor.Throttled); throttled {
			return
		}
		if q.Exec != nil {
			reply = q.Exec.Read(r, f)
			return
		}
		if freeze = q.WantsFrozen(r); !freeze {
			reply = q.Read(r, f)
		}
	})
	if throttled && !reply.IsError() { // otherwise it was aborted, and met due keys
		return resp.None, resp.ErrScriptThrottled
	}
	if err == nil && freeze {
		f.fsm.ViewFrozen(func(frozen *store.Frozen) { reply = q.ReadFrozen(frozen, f) })
	}
	return reply, err
}

// Panicked logs where a read of another node has panicked.
func (f *forwarded) Panicked(c *command.Call) {
	f.log.Error("a forwarded read panicked", "cmd", c.Spec.FullName(), "place", crash.Place())
}

// Ran does nothing: the node that the client is connected to knows how long the whole has taken.
func (f *forwarded) Ran(*command.Exec, int, int64) {}

// Called does nothing, for the same reason.
func (f *forwarded) Called(*command.Call, resp.Value, int64) {}

// Denied records an ACL denial inside a forwarded script, which only this node sees.
func (f *forwarded) Denied(c *command.Call, why acl.Denial, object []byte) {
	f.denied(0, c, why, object)
}

// expireRounds is how often a read is repeated because it has met due keys.
const expireRounds = 16

// view runs fn. If fn meets due keys, it has them removed and runs fn again.
func (f *forwarded) view(ctx context.Context, db int, fn func(*store.Reader)) error {
	for range expireRounds {
		victims := f.fsm.View(db, fn)
		if len(victims) == 0 {
			return nil
		}
		if err := f.proposer.Expire(ctx, victims); err != nil {
			return err
		}
	}
	return errDue
}

// Versions are the versions of keys for WATCH.
func (f *forwarded) Versions(ctx context.Context, db int, keys [][]byte) (list []uint64, err error) {
	if err := f.raft.Confirm(ctx); err != nil {
		return nil, err
	}
	err = f.view(ctx, db, func(r *store.Reader) { list = r.Versions(keys) })
	return list, err
}

var errDue = errors.New("keys become due faster than they are removed")

// Index is the log index that a read needs. It is read first: then the majority confirms that this
// node was the master afterwards.
func (f *forwarded) Index(ctx context.Context) (uint64, error) {
	return readIndex(f.serving, f.fsm.Answered, func() error { return f.raft.Confirm(ctx) })
}

// readIndex returns what answered says, if confirm shows that this node is still the master of the
// term in which it served at that moment. An index from before that term could lack what the master
// before has answered.
func readIndex(serving, answered func() uint64, confirm func() error) (uint64, error) {
	term := serving()
	index := answered()
	if err := confirm(); err != nil {
		return 0, err
	}
	if serving() != term {
		return 0, errNotMaster
	}
	return index, nil
}

// Expire commits the removal of due keys.
func (f *forwarded) Expire(ctx context.Context, victims []store.ExpiredKey) (uint64, error) {
	if len(victims) == 0 {
		return f.fsm.Answered(), nil
	}
	err := f.proposer.Expire(ctx, victims)
	return f.fsm.Answered(), err
}

// Await waits until this node is the confirmed master.
func (f *forwarded) Await(ctx context.Context) (uint64, error) {
	for {
		if term := f.serving(); term != 0 && f.raft.Confirm(ctx) == nil {
			return term, nil
		}
		if !clock.Pause(ctx, awaitPause) {
			return 0, errNotMaster
		}
	}
}

const (
	awaitPause = time.Millisecond // between two looks of Await; a handover waits for it
	// forwardedBound is how long forwarded reads may take.
	forwardedBound = 2 * time.Second
)
