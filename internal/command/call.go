package command

import (
	"cmp"
	"time"

	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// Call is a command with its arguments. It may come from a client, another node or the log.
//
// Every command that accesses the store runs through Read, ReadFrozen, SkipRenewal, Write or
// WriteQueued.
type Call struct {
	Spec *Spec
	DB   int      // selected database
	Args [][]byte // all arguments, starting with the command name
	// User is the calling user. The node that executes the command checks this user's permissions.
	// An empty name means the server itself, which is unrestricted.
	User string
	// LowMemory is set if the proposing node was out of memory. Commands that may increase memory
	// usage are then rejected, even within scripts.
	LowMemory bool
	// ClusterMode is set for a script call from a Redis Cluster client. All keys that the script
	// touches must then be in one slot.
	ClusterMode bool
	// NoTouch keeps reads from updating access times. It is not forwarded to other nodes.
	NoTouch bool
	// Rejected is set if a script called the command and the call was rejected before execution.
	// Spec is nil if the command is unknown.
	Rejected bool
	// PriorArgs is set if the command was called by a script. It is the total number of arguments
	// in the script's earlier commands.
	PriorArgs int32
}

// Observer is notified as calls execute. It supplies logging, metrics and a clock, which this
// package must not depend on directly.
type Observer interface {
	// Panicked is called while recovering from a panic in c. The call then replies with an error.
	Panicked(c *Call)
	// Ran is called after command i of a transaction has run. It receives the work charged for that
	// command (see store.Meter) and may record the elapsed time with Exec.SetDuration.
	Ran(x *Exec, i int, work int64)
	// Called is like Ran, but is invoked for each command that a script calls, even a rejected
	// one. It must not retain c.
	Called(c *Call, reply resp.Value, work int64)
	// Denied is called when a script calls a command that the user may not run. The why and object
	// arguments are the results of Spec.Denies. Denied must not retain c or object.
	Denied(c *Call, why acl.Denial, object []byte)
	// Applied is called after a command has executed against a Tx, whether it came from a client, a
	// script or an import source, and even if it failed or is rolled back later. A script is
	// reported after its commands and without events. Applied must not retain its arguments.
	Applied(c *Call, events []store.Event)
}

// NopObserver is an Observer that does nothing.
type NopObserver struct{}

// Panicked implements Observer.
func (NopObserver) Panicked(*Call) {}

// Ran implements Observer.
func (NopObserver) Ran(*Exec, int, int64) {}

// Called implements Observer.
func (NopObserver) Called(*Call, resp.Value, int64) {}

// Denied implements Observer.
func (NopObserver) Denied(*Call, acl.Denial, []byte) {}

// Applied implements Observer.
func (NopObserver) Applied(*Call, []store.Event) {}

// Read executes a read command. Reads that share r, as in a transaction, share one work limit.
func (c *Call) Read(r *store.Reader, o Observer) (reply resp.Value) {
	if c.DB >= r.Databases() {
		return resp.Err(resp.ErrDBIndex)
	}
	if err := r.Err(); err != nil && !r.IsTrial() { // an earlier read has used up the limit
		return resp.Err(err)
	}
	started := c.startTime()
	defer func() {
		switch p := recover(); {
		case p != nil:
			reply = c.panicked(o)
		case r.Left() >= 0:
		case r.IsTrial():
			reply = resp.None // the caller retries with the full limit
		default:
			reply = c.aborted(Abort{Reason: r.Err(), Started: started})
		}
	}()
	if err := c.permit(r.User(c.User), r.HasUsers(), &r.Meter); err != nil {
		return resp.Err(err)
	}
	if err := c.CheckServed(r.SlotMap()); err != nil {
		return resp.Err(err)
	}
	r.Select(c.DB)
	r.SetNoTouch(c.NoTouch)
	return c.run(r, nil, o)
}

// run executes the command's handler. For a read, tx is nil; for a write, r is tx.Reader.
//
// run charges every command for its arguments, its reply and the data that it adds, and the store
// charges for keys and values. A handler only has to charge for other work that grows with its
// input. The cost audit (audit_test.go) detects missing charges.
func (c *Call) run(r *store.Reader, tx *store.Tx, o Observer) resp.Value {
	before, used := r.Memory.Allocated(), r.Used()
	r.Spend(c.Spec.Work(c.Args)) // before BeginCommand, because the arguments are already in memory
	if r.Memory.BeginCommand(); r.Left() < 0 {
		return resp.Err(r.Err())
	}
	var reply resp.Value
	switch do := &c.Spec.Do; {
	// Abort the trial run; otherwise the script's commands would be reported again by the retry.
	case do.Script != nil && r.IsTrial():
		r.Abort(resp.ErrWork)
	case do.Script != nil:
		if reply = do.Script(newScriptContext(c, r, tx, o), c.Args); tx != nil && do.Logged() {
			o.Applied(c, nil)
		}
		r.Memory.EndCommand()
		r.Memory.KeepReply(reply.Memory(), false)
		return reply
	case do.Apply != nil:
		reply = c.apply(tx, o)
		// Charge for all added data. A copied value may share memory with the original for now, but
		// it will have its own after a restart.
		r.Spend(max(r.Used()-used-(r.Memory.Allocated()-before), 0))
	case do.Read != nil:
		if err := c.checkReadable(r.Primacy()); err != nil {
			reply = resp.Err(err)
		} else {
			reply = do.Read(r, c.Args)
		}
	default:
		reply = do.InScript(r, c.Args)
	}
	if reply.IsError() {
		c.abortAtLimit(r, resp.Error(reply.Bytes()))
	}
	if r.Memory.EndCommand(); r.Left() < 0 {
		return resp.Err(r.Err())
	}
	// Any reply memory beyond the charged work is shared with the store.
	if reply = reply.AtMost(r.Memory.Allocated() - before); !r.InScript() {
		r.Memory.KeepReply(reply.Memory(), reply.Shared())
	}
	return reply
}

// apply runs the handler of a write, followed by the rules that apply to every write.
func (c *Call) apply(tx *store.Tx, o Observer) resp.Value {
	first := len(tx.Events())
	reply, skipped := c.skippedReply(&tx.Reader)
	if !skipped {
		reply = c.Spec.Do.Apply(tx, c.Args)
	}
	if tx.HasUnfinishedEdit() {
		panic("command: a collection was edited but not stored") //nolint:forbidigo // a bug; the caller undoes the edit
	}
	tx.EnforcePolicies()
	events := tx.Events()
	o.Applied(c, events[min(first, len(events)):])
	if c.User != "" { // an import pauses instead
		tx.Memory.CheckGrowth()
	}
	return reply
}

// abortAtLimit aborts the request if a handler's error reports a limit that Redis does not have. A
// transaction or script that was written for Redis does not expect such an error.
func (c *Call) abortAtLimit(r *store.Reader, err resp.Error) {
	switch err {
	case resp.ErrWork: // the meter knows whether work or memory has run out
		r.Spend(max(r.Left()+1, 0))
	case resp.ErrFunctionsFull, resp.ErrLibraryLimit, resp.ErrTooManyUsers, resp.ErrStreamName, resp.ErrFlushMigrating:
		r.Abort(err)
	case resp.ErrTooBig: // the parser rejects sizes beyond Redis's own maximum
		if c.Spec.Do.Check(c.Args) == nil {
			r.Abort(err)
		}
	default:
	}
}

// WantsFrozen reports whether the call must be executed with ReadFrozen instead of Read.
func (c *Call) WantsFrozen(r *store.Reader) bool {
	if c.Spec.Do.Frozen == nil || c.DB >= r.Databases() {
		return false
	}
	r.Select(c.DB)
	return r.Len() >= c.Spec.Do.FrozenMinKeys
}

// ReadFrozen executes a potentially slow read on a frozen view, without blocking writes.
func (c *Call) ReadFrozen(f *store.Frozen, o Observer) (reply resp.Value) {
	defer func() {
		if p := recover(); p != nil {
			reply = c.panicked(o)
		}
	}()
	if err := c.permit(f.User(c.User), f.System().Users != nil, new(store.Meter)); err != nil {
		return resp.Err(err)
	}
	if err := c.checkReadable(f.System().Primacy); err != nil {
		return resp.Err(err)
	}
	return c.Spec.Do.Frozen(f, c.DB, c.Args)
}

// Write executes a command from the log. If the command panics or exceeds a limit, Write undoes its
// changes and tx.Err returns the reason.
func (c *Call) Write(tx *store.Tx, o Observer) resp.Value { return c.write(tx, o, tx.Begin) }

// WriteQueued is like Write for one command of a transaction, which may be a read. The caller must
// have called tx.Begin, and a failure that sets tx.Err undoes everything since then.
func (c *Call) WriteQueued(tx *store.Tx, o Observer) resp.Value {
	reply := c.write(tx, o, tx.BeginNested)
	// Otherwise a transaction could change a password but leave the user's sessions valid.
	if reply.IsError() && resp.Error(reply.Bytes()) == resp.ErrPolicyIndexing {
		tx.Abort(resp.ErrPolicyIndexing)
		tx.Undo()
	}
	return reply
}

func (c *Call) write(tx *store.Tx, o Observer, begin func(db int)) (reply resp.Value) {
	if c.DB >= tx.Databases() {
		return resp.Err(resp.ErrDBIndex)
	}
	begin(c.DB)
	started := c.startTime()
	defer func() {
		if p := recover(); p != nil {
			o.Panicked(c)
			tx.Abort(resp.ErrInternal)
		}
		if err := tx.Err(); err != nil {
			tx.Undo()
			reply = c.aborted(Abort{Reason: err, Started: started, Replicated: true})
		}
	}()
	if err := c.permit(tx.User(c.User), tx.HasUsers(), &tx.Meter); err != nil {
		return resp.Err(err)
	}
	if err := cmp.Or(c.CheckServed(tx.SlotMap()), c.Admit(&tx.Reader)); err != nil {
		return resp.Err(err)
	}
	tx.SetNoTouch(c.NoTouch)
	return c.run(&tx.Reader, tx, o)
}

// Admit returns an error if the command is a client's write and the cluster rejects writes, or if
// it adds data and memory was low when it was proposed. The connection has already made these
// checks, but earlier log entries may have fenced the cluster or used up the memory since then.
func (c *Call) Admit(r *store.Reader) error {
	if c.User != "" && c.Spec.IsWrite() {
		if err := CheckWritable(r.Primacy()); err != nil {
			return err
		}
	}
	if !c.LowMemory || !c.Spec.Has(FlagDenyOOM) {
		return nil
	}
	return outOfMemory(r)
}

// AdmitQueued is like Admit for a command in a transaction. If memory was low, it also rejects a
// script, whose writes would fail after the earlier commands had taken effect. Redis does not
// execute such a transaction either.
func (c *Call) AdmitQueued(r *store.Reader) error {
	if c.LowMemory && c.RunsScript() && c.Spec.Do.Logged() {
		return outOfMemory(r)
	}
	return c.Admit(r)
}

// MayRemove predicts from the arguments whether c deletes or renames its keys, or flushes a
// database. Any script that writes may do so, and so does an expire time that has already passed.
// The arguments must have a valid arity. now returns the Unix time in milliseconds.
func (c *Call) MayRemove(now func() int64) bool {
	s := c.Spec
	if s.Do.renewal == nil {
		return s.Flags&(FlagRemoves|FlagFlushes) != 0 || s.Do.Script != nil && s.Do.Logged()
	}

	when := s.Do.renewal(c.Args).expiry
	if when.relative {
		return when.milli <= 0
	}
	return when.given && when.milli <= now()
}

func outOfMemory(r *store.Reader) error {
	if limit := r.System().Settings.MaxMemory; limit > 0 && r.Used() > limit {
		return resp.ErrOOM
	}
	return resp.ErrMemoryLimit
}

func (c *Call) panicked(o Observer) resp.Value {
	o.Panicked(c)
	return resp.Err(resp.ErrInternal)
}

// Exec is the body of a transaction. Its commands run atomically, and only if no watched key has
// changed.
type Exec struct {
	Queue []Call
	Watch []Watched
	// Durations holds each queued command's execution time on the node that replies, or 0 if it was
	// too short to measure. The slice is nil if all durations are 0.
	Durations []time.Duration
}

// SetDuration records the execution time of command i.
func (x *Exec) SetDuration(i int, took time.Duration) {
	if took == 0 {
		return
	}
	if x.Durations == nil {
		x.Durations = make([]time.Duration, len(x.Queue))
	}
	x.Durations[i] = took
}

// Duration returns the recorded execution time of command i, or 0.
func (x *Exec) Duration(i int) time.Duration {
	if x.Durations == nil {
		return 0
	}
	return x.Durations[i]
}

// Watched records a key and the version that it had when WATCH was called. The transaction executes
// only if the version is unchanged when EXEC is applied.
type Watched struct {
	DB      int
	Key     []byte
	Version uint64
}

// Read executes a read-only transaction. If it exceeds a limit, the reply is an EXECABORT error.
func (x *Exec) Read(r *store.Reader, o Observer) resp.Value {
	if err := CheckQueueServed(r.SlotMap(), x.Queue); err != nil {
		return resp.Err(err)
	}
	for i := range x.Watch {
		w := &x.Watch[i]
		if w.DB >= r.Databases() {
			return resp.NullArray
		}
		r.Select(w.DB)
		r.Peek(w.Key) // Peek reports an expired key so that its removal is committed first
		if !r.Unchanged(w.Key, w.Version) {
			return resp.NullArray
		}
	}
	replies := make([]resp.Value, len(x.Queue))
	for i := range x.Queue {
		before := r.Work()
		replies[i] = x.Queue[i].Read(r, o)
		switch {
		case r.Left() >= 0:
		case r.IsTrial():
			return resp.None
		default:
			return resp.Err(resp.ExecAborted(r.Err()))
		}
		o.Ran(x, i, r.Work()-before)
	}
	return resp.Array(replies...)
}
