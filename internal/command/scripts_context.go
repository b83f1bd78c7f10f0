package command

import (
	"bytes"
	"errors"
	"slices"

	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/redis/script"
	"github.com/holdfast/holdfast/store"
)

const scriptCallWork = 500

// ScriptContext executes the commands that a script calls. All of them go through its Call method.
// It is valid only while the script runs.
type ScriptContext struct {
	r        *store.Reader
	tx       *store.Tx // nil if the script runs as a read
	outer    *Call     // the call that runs the script
	inner    Call      // the script's current command; stored here to avoid an allocation
	observer Observer
	db       int   // database selected by the script
	wrote    bool  // the script has called a write command
	readOnly bool  // write commands are rejected
	allowOOM bool  // commands are allowed even when out of memory
	slot     int   // in cluster mode, the slot of the keys accessed so far
	anySlot  bool  // in cluster mode, each command may use a different slot
	memory   int64 // memory limit in bytes
	argCount int32 // total number of arguments in the commands called so far
}

var _ script.Host = (*ScriptContext)(nil)

func newScriptContext(c *Call, r *store.Reader, tx *store.Tx, o Observer) *ScriptContext {
	sc := &ScriptContext{r: r, tx: tx, outer: c, observer: o, db: c.DB}
	if c.ClusterMode || r.SlotMap() != nil {
		sc.slot, _ = c.Spec.Slot(c.Args) // the client's node has already rejected cross-slot keys
	}
	return sc
}

// Call executes a command as the script's user, in the script's database. The reply is an error if
// the command is rejected or fails. If the command exceeds a limit, Left is negative afterward and
// the script must stop.
func (sc *ScriptContext) Call(args [][]byte) resp.Value {
	sc.r.Spend(scriptCallWork)
	// As in Redis, low memory does not interrupt a script that has already written.
	lowMemory := sc.outer.LowMemory && !sc.allowOOM && !sc.wrote
	sc.inner = Call{DB: sc.db, Args: args, User: sc.outer.User, LowMemory: lowMemory, PriorArgs: sc.argCount}
	sc.argCount += int32(len(args))
	c := &sc.inner
	err := sc.resolve(c)
	if c.Rejected = err != nil; !c.Rejected {
		// Fail before allocating a version number, so that all nodes agree on later versions.
		err = c.Spec.Do.Check(args)
	}
	if err != nil {
		reply := resp.Err(err)
		c.abortAtLimit(sc.r, resp.Error(reply.Bytes()))
		sc.observer.Called(c, reply, 0)
		return reply
	}
	before := sc.r.Work()
	reply := sc.execute(c)
	sc.observer.Called(c, reply, sc.r.Work()-before)
	return reply
}

func (sc *ScriptContext) execute(c *Call) resp.Value {
	if sc.tx != nil {
		sc.tx.BeginNested(sc.db)
	} else {
		sc.r.Select(sc.db)
	}
	sc.wrote = sc.wrote || c.Spec.IsWrite()
	reply := c.run(sc.r, sc.tx, sc.observer)
	sc.db = sc.r.DB()
	if c.Spec.Publishes() && !reply.IsError() {
		return receivers(sc.r, c)
	}
	return reply
}

// resolve looks up c.Spec and checks that the script may call the command. The checks run in the
// same order as in Redis.
func (sc *ScriptContext) resolve(c *Call) error {
	spec, err := sc.outer.Spec.table.Lookup(c.Args)
	if spec == nil || spec.Level > sc.r.Level() {
		return resp.ErrScriptUnknown
	}
	switch c.Spec = spec; {
	case err != nil:
		return resp.ErrScriptArity
	case spec.Group == ClusterGroup && !spec.Has(FlagNoScript) && !sc.outer.ClusterMode:
		return resp.ErrNoCluster
	case spec.Has(FlagNoScript):
		return resp.ErrScriptCommand
	}
	if err := sc.permit(c, sc.observer); err != nil {
		return err
	}
	writes := spec.IsWrite() || spec.Has(FlagMayReplicate)
	switch {
	// A read-only call runs on one node, so it may see that node's access statistics.
	case !spec.Scriptable() && (sc.tx != nil || !spec.PerNode || spec.Do.Read == nil):
		return resp.ErrScriptPerNode
	case writes && sc.readOnly:
		return resp.ErrScriptWrites
	case writes && sc.tx == nil:
		return resp.ErrReadOnly
	case spec.IsWrite() && sc.outer.User != "" && sc.checkWritable() != nil:
		return sc.checkWritable()
	case c.LowMemory && spec.Has(FlagDenyOOM):
		return resp.ErrOOM
	case sc.outer.ClusterMode, sc.r.SlotMap() != nil && sc.outer.User != "":
		return sc.checkSlot(c)
	}
	return nil
}

// Scriptable reports whether scripts can call the command or any of its subcommands.
func (s *Spec) Scriptable() bool {
	if len(s.Sub) > 0 {
		return slices.ContainsFunc(s.Sub, (*Spec).Scriptable)
	}
	return !s.Has(FlagNoScript) && !s.PerNode && (s.Do.Route != RouteLocal || s.Do.InScript != nil)
}

func (sc *ScriptContext) checkWritable() error { return CheckWritable(sc.r.Primacy()) }

// checkSlot returns an error if cluster mode does not allow the script to make the call c.
func (sc *ScriptContext) checkSlot(c *Call) error {
	slot, err := c.Spec.Slot(c.Args)
	if err != nil || slot != NoSlot && !sc.r.SlotMap().Serves(slot) {
		return resp.ErrScriptNonLocalKey
	}
	if !sc.anySlot {
		if sc.slot, err = SameSlot(sc.slot, slot); err != nil {
			return resp.ErrScriptSlots
		}
	}
	if c.Spec.ClusterCheck != nil {
		return c.Spec.ClusterCheck(c.Args)
	}
	return c.CheckServed(sc.r.SlotMap())
}

// permit checks that the script's user may make the call. If not, it notifies o and returns an
// error.
func (sc *ScriptContext) permit(c *Call, o Observer) error {
	u := sc.r.User(c.User)
	if c.User == "" || !sc.r.HasUsers() {
		return nil
	}
	denial, object := c.Spec.denies(u, c.Args, &sc.r.Meter)
	if denial == acl.Permitted {
		return nil
	}
	o.Denied(c, denial, object)
	return resp.DeniedInScript(c.Spec.DenialError(c.User, denial, object))
}

// Permits reports whether the script's user may call a command and whether the command exists.
func (sc *ScriptContext) Permits(args [][]byte) (permitted, known bool) {
	spec, err := sc.outer.Spec.table.Lookup(args)
	if err != nil || spec.Level > sc.r.Level() {
		return false, false
	}
	sc.r.Spend(spec.Work(args))
	return sc.permit(&Call{Spec: spec, Args: args, User: sc.outer.User}, NopObserver{}) == nil, true
}

// applyFlags applies a script's declared flags. It returns an error if the flags do not allow the
// current call.
func (sc *ScriptContext) applyFlags(f script.Flags) error {
	reads := sc.outer.Spec.Do.Route == RouteRead
	sc.readOnly = reads
	sc.anySlot = f&(script.Undeclared|script.AllowCrossSlotKeys) != 0
	if f&script.Undeclared != 0 {
		return nil
	}
	sc.readOnly, sc.allowOOM = f&script.NoWrites != 0, f&script.AllowOOM != 0
	switch {
	case sc.outer.ClusterMode && f&script.NoCluster != 0:
		return resp.ErrScriptNoCluster
	case sc.readOnly:
		return nil
	case reads:
		return resp.ErrScriptWriteFlag
	case sc.tx == nil:
		return resp.ErrScriptReplica
	case sc.outer.LowMemory && !sc.allowOOM:
		return resp.ErrScriptOOM
	}
	return nil
}

// Spend charges work to the script.
func (sc *ScriptContext) Spend(work int64) { sc.r.Spend(work) }

// Left returns the script's remaining work budget.
func (sc *ScriptContext) Left() int64 { return sc.r.Left() }

// Random64 returns the seed for the script's random numbers.
func (sc *ScriptContext) Random64() uint64 { return sc.r.Random64() }

// MemoryLeft returns the script's memory limit minus the memory held by the script's changes.
func (sc *ScriptContext) MemoryLeft() int64 {
	if sc.tx == nil {
		return sc.memory
	}
	return sc.memory - sc.tx.HeldBytes()
}

// runLimited runs a script and aborts the request if the script exceeds work-limit,
// script-memory-limit or the request's memory limit. All commands in a transaction share these.
func (sc *ScriptContext) runLimited(run func() (resp.Value, error)) (reply resp.Value) {
	limit, exceeded := sc.r.System().Settings.ScriptMemory(), resp.ErrScriptMemory
	if sc.r.Memory.Limit() < limit {
		limit, exceeded = sc.r.Memory.Limit(), resp.ErrRequestMemory
	}
	sc.memory = limit - sc.r.Memory.Replies()
	var err error
	switch sc.r.RunScript(func() { reply, err = run() }); {
	case errors.Is(err, script.ErrMemory):
		sc.r.Abort(exceeded)
	case err != nil:
		sc.r.Abort(resp.ErrWork)
	// Redis would have continued. The call itself does not abort, because scripts use pcall to
	// probe for such commands.
	case reply.IsError() && bytes.HasPrefix(reply.Bytes(), []byte(resp.ErrScriptPerNode)):
		sc.r.Abort(resp.ErrScriptPerNode)
	}
	return reply
}
