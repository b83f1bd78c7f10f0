package script

import (
	"errors"
	"strconv"

	"github.com/holdfast/holdfast/internal/redis/lua"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// runner is an interpreter with its libraries loaded. It runs one script at a time, and no script
// can modify any state that later scripts see.
type runner struct {
	engine         *Engine
	state          *lua.State
	globals        *lua.Table // globals of EVAL scripts
	libraryGlobals *lua.Table // globals of function libraries
	// loadAPI is the "redis" table that a library sees while it registers its functions, and
	// callAPI is the one that it sees afterward.
	loadAPI, callAPI lua.Value
	registry         registry // functions of the most recently run library

	json jsonSettings // reset for each run

	host       Host
	proto      int   // RESP version selected with redis.setresp
	syncedWork int64 // state.Left() when work was last charged to the host
	memoryLeft int64 // host.MemoryLeft() after the last command

	argBuf  []byte   // argument bytes of the current command; reused
	argEnds []int    // end offset of each argument in argBuf; reused
	args    [][]byte // slices of argBuf; reused
}

func newRunner(e *Engine) *runner {
	r := &runner{engine: e, state: lua.NewState()}
	r.initGlobals()
	return r
}

// maxRetainedArgBytes is the size of the largest argument buffer that is reused between commands.
const maxRetainedArgBytes = 64 << 10

// run calls fn under h's limits and then returns r to the pool. It returns ErrWork or ErrMemory if
// a limit is exceeded. If the host panics, r is in an unknown state and is discarded.
func (r *runner) run(h Host, fn func()) error {
	r.host, r.proto, r.syncedWork, r.memoryLeft = h, 2, h.Left(), h.MemoryLeft()
	r.state.Begin(r.syncedWork, r.memoryLeft)
	r.state.Seed(uint32(h.Random64()))
	r.json.reset()
	err := r.state.Protect(fn)
	r.chargeHost()
	r.release()
	return err
}

func (r *runner) result(results []lua.Value, err error, name string) resp.Value {
	if raised, ok := errors.AsType[*lua.Error](err); ok {
		return r.uncaughtReply(raised, name)
	}
	if len(results) == 0 {
		return resp.Null
	}
	return r.toReply(results[0], 0)
}

// release drops all references to the run's values and returns r to the pool.
func (r *runner) release() {
	r.host, r.registry = nil, registry{}
	r.globals.Replace("KEYS", lua.Bool(false))
	r.globals.Replace("ARGV", lua.Bool(false))
	r.state.End()
	r.trimArgs()
	r.engine.idle.Put(r)
}

// trimArgs frees the argument buffer after a large command.
func (r *runner) trimArgs() {
	if cap(r.argBuf) > maxRetainedArgBytes {
		r.argBuf, r.args = nil, nil
	}
}

// execute runs a command on the host and synchronizes the host's and the interpreter's budgets.
func (r *runner) execute(args [][]byte) resp.Value {
	r.chargeHost()
	reply := r.host.Call(args)
	r.trimArgs()
	cost, memoryLeft := r.syncedWork-r.host.Left(), r.host.MemoryLeft()
	held := r.memoryLeft - memoryLeft
	r.syncedWork, r.memoryLeft = r.syncedWork-cost, memoryLeft
	r.state.Spend(cost)
	r.state.AddExternal(held)
	return reply
}

// chargeHost charges the host for the interpreter's work since the previous charge.
func (r *runner) chargeHost() {
	left := r.state.Left()
	r.host.Spend(r.syncedWork - left)
	r.syncedWork = left
}

// uncaughtReply returns the reply for an error that the script did not catch.
func (r *runner) uncaughtReply(err *lua.Error, name string) resp.Value {
	text := errorMessage(err)
	if err.Line >= 0 {
		text += " script: " + name + ", on " + err.Source + ":" + strconv.Itoa(err.Line) + "."
	}
	return r.toError(text, err.Value.Table())
}

// errorMessage returns the message of err, prefixed with an error code.
func errorMessage(err *lua.Error) string {
	switch v := err.Value; v.Kind() {
	case lua.KindTable:
		if text := v.Table().Field("err"); text.IsString() {
			return text.Str()
		}
		return "ERR unknown error"
	case lua.KindNil:
		return "ERR nil"
	case lua.KindBoolean:
		return "ERR " + strconv.FormatBool(v.Truthy())
	default:
		return "ERR " + err.Error()
	}
}
