package command

import (
	"time"

	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// Call is a command with its arguments: what a client sends or queues, what another node
// forwards, and what the log holds.
//
// Read, ReadFrozen and Write run every command that sees the state, whichever way it comes.
type Call struct {
	Spec *Spec
	DB   int      // the database that the command finds selected
	Args [][]byte // the whole command, its name first
	// User is the name of the user who calls it. The node that runs the command checks that this user
	// may do so. Empty is the server itself, which may do everything.
	User string
	// Short says that memory was short at the node that proposed the call. Then commands that may
	// need more of it are refused, also within a script.
	Short bool
	// Clustered says of a call that runs a script that its client uses Redis Cluster: the keys that the
	// script touches must be in one slot.
	Clustered bool
	// Unseen reads do not count as use of a key. It is not passed on to other nodes.
	Unseen bool
	// Before says of a command that a script calls how many words the script's commands before it had.
	Before int32
}

// Observer is who runs a call. It has what this package must not know: a log, counters, a clock.
type Observer interface {
	// Panicked is called while a call panics. The reply is an error then.
	Panicked(c *Call)
	// Ran is called after command i of a transaction. work is what it has cost, in the unit of package
	// store. The observer may note in Exec.Ran how long that took.
	Ran(x *Exec, i int, work int64)
	// Called is called after a command that a script has called. work is as in Ran. Nothing may be kept
	// of c.
	Called(c *Call, reply resp.Value, work int64)
	// Denied is called when a script calls a command that its user may not run. why and object are
	// the results of Spec.Denies. It must not retain c or object.
	Denied(c *Call, why acl.Denial, object []byte)
}

// Unobserved is an Observer for calls that nobody accounts for.
type Unobserved struct{}

// Panicked does nothing: the reply says it.
func (Unobserved) Panicked(*Call) {}

// Ran does nothing.
func (Unobserved) Ran(*Exec, int, int64) {}

// Called does nothing.
func (Unobserved) Called(*Call, resp.Value, int64) {}

// Denied does nothing.
func (Unobserved) Denied(*Call, acl.Denial, []byte) {}

// Read runs a read. What the reads cost that share r, those of a transaction, is bounded together.
func (c *Call) Read(r *store.Reader, o Observer) (reply resp.Value) {
	if c.DB >= r.Databases() {
		return resp.Err(resp.ErrDBIndex)
	}
	defer func() {
		if p := recover(); p != nil {
			reply = c.panicked(o)
		}
	}()
	if err := c.permit(r.User(c.User), r.KeepsUsers(), &r.Meter); err != nil {
		return resp.Err(err)
	}
	r.Use(c.DB)
	r.Unseen(c.Unseen)
	if reply = c.run(r, nil, o); r.Trial() && r.Left() < 0 {
		return resp.None // it runs again with its full limits
	}
	return reply
}

// run runs the body of the command. tx is nil for a read, otherwise r belongs to it.
//
// Every command passes here, and is charged for its arguments and for the data that it adds. The
// store charges for keys and values. A command has to charge only for work that grows with
// something else; the cost audit (audit_test.go) finds omissions.
func (c *Call) run(r *store.Reader, tx *store.Tx, o Observer) resp.Value {
	before, used := r.Work(), r.Used()
	if r.Spend(c.Spec.Work(c.Args)); r.Left() < 0 {
		return resp.Err(resp.ErrWork)
	}
	var reply resp.Value
	switch do := &c.Spec.Do; {
	case do.Script != nil && r.Trial(): // its commands are reported, so it must not run twice
		r.Spend(store.MaxWork)
	case do.Script != nil:
		return do.Script(newWithin(c, r, tx, o), c.Args)
	case do.Apply != nil:
		reply = do.Apply(tx, c.Args)
		// A copy of a value can share memory with the original, but not after a restart.
		r.Spend(max(r.Used()-used-(r.Work()-before), 0))
	case do.Read != nil:
		reply = do.Read(r, c.Args)
	default:
		reply = do.InScript(r, c.Args)
	}
	if r.Left() < 0 {
		return resp.Err(resp.ErrWork)
	}
	return reply.AtMost(r.Work() - before) // the rest is shared with the store
}

// WantsFrozen reports whether ReadFrozen must run the call instead of Read.
func (c *Call) WantsFrozen(r *store.Reader) bool {
	if c.Spec.Do.Frozen == nil || c.DB >= r.Databases() {
		return false
	}
	r.Use(c.DB)
	return r.Len() >= c.Spec.Do.FrozenFrom
}

// ReadFrozen runs a read that may take long. Writes go on meanwhile.
func (c *Call) ReadFrozen(f *store.Frozen, o Observer) (reply resp.Value) {
	defer func() {
		if p := recover(); p != nil {
			reply = c.panicked(o)
		}
	}()
	if err := c.permit(f.User(c.User), f.System().Users != nil, new(store.Meter)); err != nil {
		return resp.Err(err)
	}
	return c.Spec.Do.Frozen(f, c.DB, c.Args)
}

// Write runs a command of the log. If it panics or costs too much, its changes are undone.
func (c *Call) Write(tx *store.Tx, o Observer) (reply resp.Value) {
	if c.DB >= tx.Databases() {
		return resp.Err(resp.ErrDBIndex)
	}
	tx.Begin(c.DB)
	defer func() {
		if p := recover(); p != nil {
			tx.Undo()
			reply = c.panicked(o)
		}
	}()
	if err := c.permit(tx.User(c.User), tx.KeepsUsers(), &tx.Meter); err != nil {
		return resp.Err(err)
	}
	if err := c.Shortage(&tx.Reader); err != nil {
		return resp.Err(err)
	}
	if c.User != "" && c.Spec.IsWrite() {
		if err := Barred(tx.Import(), tx.Fence()); err != nil {
			return resp.Err(err)
		}
	}
	reply = c.run(&tx.Reader, tx, o)
	if tx.Left() < 0 {
		tx.Undo()
		return resp.Err(resp.ErrWork)
	}
	return reply
}

// Shortage returns the error for a command that adds data although memory was short when it was
// proposed, and nil for all others. The connection has checked this too, but possibly before the
// commands ahead of it had taken the memory.
func (c *Call) Shortage(r *store.Reader) error {
	if !c.Short || !c.Spec.Has(FlagDenyOOM) {
		return nil
	}
	if limit := r.System().Settings.MaxMemory; limit > 0 && r.Used() > limit {
		return resp.ErrOOM
	}
	return resp.ErrMemoryLimit
}

// panicked reports a panic that is being recovered.
func (c *Call) panicked(o Observer) resp.Value {
	o.Panicked(c)
	return resp.Err(resp.ErrInternal)
}

// Exec is the body of a transaction: its commands run as one unit unless a watched key has changed.
type Exec struct {
	Queue []Call
	Watch []Watched
	// Ran is how long the commands of Queue have run on the node that answers. It is 0 for those that were
	// too quick to be measured, and nil if all were.
	Ran []time.Duration
}

// Note sets how long command i has run, unless took is 0.
func (x *Exec) Note(i int, took time.Duration) {
	if took == 0 {
		return
	}
	if x.Ran == nil {
		x.Ran = make([]time.Duration, len(x.Queue))
	}
	x.Ran[i] = took
}

// RanFor is what Note has set for command i, or 0.
func (x *Exec) RanFor(i int) time.Duration {
	if x.Ran == nil {
		return 0
	}
	return x.Ran[i]
}

// Watched is a key as WATCH saw it: the transaction runs only if the version in the database is
// still the same when EXEC is applied.
type Watched struct {
	DB      int
	Key     []byte
	Version uint64
}

// Read runs a transaction of reads.
func (x *Exec) Read(r *store.Reader, o Observer) resp.Value {
	for i := range x.Watch {
		w := &x.Watch[i]
		if w.DB >= r.Databases() {
			return resp.NullArray
		}
		r.Use(w.DB)
		r.Peek(w.Key) // a due key counts as changed, once its removal is committed
		if !r.Unchanged(w.Key, w.Version) {
			return resp.NullArray
		}
	}
	replies := make([]resp.Value, len(x.Queue))
	for i := range x.Queue {
		before := r.Work()
		replies[i] = x.Queue[i].Read(r, o)
		o.Ran(x, i, r.Work()-before)
	}
	return resp.Array(replies...)
}
