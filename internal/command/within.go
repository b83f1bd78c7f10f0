package command

import (
	"errors"
	"slices"

	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/redis/script"
	"github.com/holdfast/holdfast/store"
)

// scriptCallWork is the overhead of each command that a script calls.
const scriptCallWork = 500

// ScriptContext executes the commands that a script calls, all of which go through its Call method.
// It is valid only while the script runs.
type Within struct {
	r        *store.Reader
	tx       *store.Tx // nil if the script runs as a read
	outer    *Call     // the call that runs the script
	inner    Call      // the script's current command; stored here to avoid an allocation
	observer Observer
	db       int   // database selected by the script
	wrote    bool  // the script has called a write command
	readOnly bool  // write commands are rejected
	allowOOM bool  // commands are allowed even when out of memory
	slot     int   // slot of the keys so far, in cluster mode
	anySlot  bool  // in cluster mode, each command may use a different slot
	overrun  bool  // a command has exceeded store.MaxWork
	memory   int64 // memory limit in bytes
	words    int32 // total arguments of the commands so far

	abort resp.Error // why the script was aborted, for the ScriptMonitor
}

var _ script.Host = (*Within)(nil)

func newWithin(c *Call, r *store.Reader, tx *store.Tx, o Observer) *Within {
	w := &Within{r: r, tx: tx, outer: c, observer: o, db: c.DB}
	if c.Clustered {
		w.slot, _ = c.Spec.Slot(c.Args) // the client's node has already rejected cross-slot keys
	}
	return w
}

// Call executes a command with the script's user and database. The reply is an error if the command
// is rejected or fails. If the script's work budget is exhausted, Left is negative afterward and
// the script must be rolled back.
func (w *Within) Call(args [][]byte) resp.Value {
	w.r.Spend(scriptCallWork)
	w.inner = Call{DB: w.db, Args: args, User: w.outer.User, Before: w.words}
	w.words += int32(len(args))
	c := &w.inner
	if err := w.find(c); err != nil {
		return resp.Err(err)
	}
	if err := c.Spec.Do.Check(args); err != nil {
		// Fail before allocating a version, so that all nodes agree on later versions.
		return resp.Err(err)
	}
	before := w.r.Work()
	w.r.BeginCommand()
	reply := w.carryOut(c)
	w.overrun = w.r.EndCommand()
	w.observer.Called(c, reply, w.r.Work()-before)
	return reply
}

// execute runs a command that has passed all checks.
func (w *Within) carryOut(c *Call) resp.Value {
	if w.tx != nil {
		w.tx.Next(w.db)
	} else {
		w.r.Use(w.db)
	}
	w.wrote = w.wrote || c.Spec.IsWrite()
	reply := c.run(w.r, w.tx, w.observer)
	w.db = w.r.DB()
	if c.Spec.Publishes() && !reply.IsError() {
		return resp.Zero // the receiver count depends on the node
	}
	return reply
}

// resolve looks up c.Spec and checks that the script may call it. The checks are in Redis's order.
func (w *Within) find(c *Call) error {
	spec, err := w.outer.Spec.table.Lookup(c.Args)
	switch {
	case spec == nil || spec.Level > w.r.Level():
		return resp.ErrScriptUnknown
	case err != nil:
		return resp.ErrScriptArity
	case !spec.Scriptable():
		return resp.ErrScriptCommand
	}
	c.Spec = spec
	if err := w.permit(c, w.observer); err != nil {
		return err
	}
	writes := spec.IsWrite() || spec.Has(FlagMayReplicate)
	switch {
	case writes && w.readOnly:
		return resp.ErrScriptWrites
	case writes && w.tx == nil:
		return resp.ErrReadOnly
	case spec.IsWrite() && w.outer.User != "" && w.barred() != nil:
		return w.barred()
	case w.outer.Short && spec.Has(FlagDenyOOM) && !w.wrote && !w.allowOOM:
		return resp.ErrOOM
	case w.outer.Clustered:
		return w.stay(c)
	}
	return nil
}

// Scriptable reports whether scripts can call the command, or one of its subcommands.
func (s *Spec) Scriptable() bool {
	if len(s.Sub) > 0 {
		return slices.ContainsFunc(s.Sub, (*Spec).Scriptable)
	}
	return !s.Has(FlagNoScript) && !s.PerNode && (s.Do.Route != RouteLocal || s.Do.InScript != nil)
}

func (w *Within) barred() error { return Barred(w.r.Import(), w.r.Fence()) }

// checkSlot returns an error if a script may not make the call in cluster mode.
func (w *Within) stay(c *Call) error {
	slot, err := c.Spec.Slot(c.Args)
	if err != nil {
		return resp.ErrScriptElsewhere
	}
	if !w.anySlot {
		if w.slot, err = SameSlot(w.slot, slot); err != nil {
			return resp.ErrScriptSlots
		}
	}
	if c.Spec.Clustered != nil {
		return c.Spec.Clustered(c.Args)
	}
	return nil
}

// permit returns an error if the script's user may not make a call, and reports the denial to o.
func (w *Within) permit(c *Call, o Observer) error {
	u := w.r.User(c.User)
	if c.User == "" || !w.r.KeepsUsers() {
		return nil
	}
	denial, object := c.Spec.denies(u, c.Args, &w.r.Meter)
	if denial != acl.Permitted {
		o.Denied(c, denial, object)
	}
	switch denial {
	case acl.Permitted:
		return nil
	case acl.DeniedKey, acl.DeniedAllKeys:
		return resp.ErrScriptKey
	case acl.DeniedChannel:
		return resp.ErrScriptChannel
	case acl.DeniedCommand:
	}
	return resp.ErrScriptUser
}

// Permits reports whether the script's user may call a command, and whether the command exists.
func (w *Within) Permits(args [][]byte) (permitted, known bool) {
	spec, err := w.outer.Spec.table.Lookup(args)
	if err != nil || spec.Level > w.r.Level() {
		return false, false
	}
	w.r.Spend(spec.Work(args))
	return w.permit(&Call{Spec: spec, Args: args, User: w.outer.User}, Unobserved{}) == nil, true
}

// applyFlags applies the flags that a script declares, and returns an error if it cannot run here.
func (w *Within) accept(f script.Flags) error {
	reads := w.outer.Spec.Do.Route == RouteRead
	w.readOnly = reads
	w.anySlot = f&(script.Undeclared|script.AllowCrossSlotKeys) != 0
	if f&script.Undeclared != 0 {
		return nil
	}
	w.readOnly, w.allowOOM = f&script.NoWrites != 0, f&script.AllowOOM != 0
	switch {
	case w.outer.Clustered && f&script.NoCluster != 0:
		return resp.ErrScriptNoCluster
	case w.readOnly:
		return nil
	case reads:
		return resp.ErrScriptNotRead
	case w.tx == nil:
		return resp.ErrScriptReplica
	case w.outer.Short && !w.allowOOM:
		return resp.ErrScriptOOM
	}
	return nil
}

// Spend charges work to the script.
func (w *Within) Spend(work int64) { w.r.Spend(work) }

// Left returns the script's remaining work.
func (w *Within) Left() int64 { return w.r.Left() }

// Random64 returns the seed for the script's random numbers.
func (w *Within) Random64() uint64 { return w.r.Random64() }

// MemoryLeft returns the script's memory limit minus what its changes hold.
func (w *Within) MemoryLeft() int64 {
	switch {
	case w.overrun:
		return -1 // aborts the script
	case w.tx == nil:
		return w.memory
	}
	return w.memory - w.tx.Held()
}

// runLimited runs a script within the cluster's limits, and rolls it back if it exceeds one. The
// scripts of a transaction share these limits.
func (w *Within) bounded(run func() (resp.Value, error)) resp.Value {
	var reply resp.Value
	var err error
	const workPerMilli = 1_000_000
	settings := w.r.System().Settings
	w.r.RunScript(settings.ScriptMilli()*workPerMilli, func(earlierReplies int64) int64 {
		w.memory = settings.ScriptMemory() - earlierReplies
		reply, err = run()
		return reply.Memory()
	})
	if err == nil {
		return reply
	}
	if w.tx != nil {
		w.tx.Undo()
	}
	switch {
	case w.overrun:
		w.abort = resp.ErrScriptCommandWork
	case errors.Is(err, script.ErrMemory):
		w.abort = resp.ErrScriptMemory
	default:
		w.abort = resp.ErrScriptWork
	}
	return resp.Err(w.abort)
}
