package script

import (
	"errors"
	"strconv"

	"github.com/holdfast/holdfast/internal/redis/lua"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// runner is an interpreter with its libraries. It runs one script at a time, and no script can
// modify state that the next one sees.
type runner struct {
	engine  *Engine
	state   *lua.State
	globals *lua.Table // globals of EVAL scripts
	library *lua.Table // globals of function libraries
	// The "redis" tables that libraries see during and after function registration.
	loading, calling lua.Value
	registry         registry // functions of the most recently run library

	json jsonSettings // reset for each run

	host  Host
	proto int   // RESP version selected with redis.setresp
	told  int64 // state.Left() when work was last charged to the host
	room  int64 // host.MemoryLeft() after the last command

	bytes []byte   // argument bytes of the current command; reused
	ends  []int    // end offset of each argument in argBuf; reused
	args  [][]byte // slices of argBuf; reused
}

func newRunner(e *Engine) *runner {
	r := &runner{engine: e, state: lua.NewState()}
	r.environment()
	return r
}

// maxRetainedArgBytes is the largest argument buffer that is reused between commands.
const keptBytes = 64 << 10

// run calls fn within the limits of h and then returns r to the pool. The error is ErrWork or
// ErrMemory. If the host panics, r is in an unknown state and is discarded.
func (r *runner) run(h Host, fn func()) error {
	r.host, r.proto, r.told, r.room = h, 2, h.Left(), h.MemoryLeft()
	r.state.Begin(r.told, r.room)
	r.state.Seed(uint32(h.Random64()))
	r.json.reset()
	err := r.state.Protect(fn)
	r.settle()
	r.release()
	return err
}

// result converts the outcome of a script to its reply.
func (r *runner) result(results []lua.Value, err error, name string) resp.Value {
	if raised, ok := errors.AsType[*lua.Error](err); ok {
		return r.uncaught(raised, name)
	}
	if len(results) == 0 {
		return resp.Null
	}
	return r.reply(results[0], 0)
}

// release drops all references to the values of the run.
func (r *runner) release() {
	r.host, r.registry = nil, registry{}
	r.globals.Replace("KEYS", lua.Bool(false))
	r.globals.Replace("ARGV", lua.Bool(false))
	r.state.End()
	r.trimWords()
	r.engine.idle.Put(r)
}

// trimArgs frees the argument buffer after a large command.
func (r *runner) trimWords() {
	if cap(r.bytes) > keptBytes {
		r.bytes, r.args = nil, nil
	}
}

// execute runs a command on the host and synchronizes the host's and the interpreter's budgets.
func (r *runner) carryOut(words [][]byte) resp.Value {
	r.settle()
	reply := r.host.Call(words)
	r.trimWords()
	cost, room := r.told-r.host.Left(), r.host.MemoryLeft()
	held := r.room - room
	r.told, r.room = r.told-cost, room
	r.state.Spend(cost)
	r.state.AddExternal(held)
	return reply
}

// chargeHost charges the host for the interpreter's work since the previous charge.
func (r *runner) settle() {
	left := r.state.Left()
	r.host.Spend(r.told - left)
	r.told = left
}

// uncaughtReply returns the reply for an error that the script did not catch.
func (r *runner) uncaught(err *lua.Error, name string) resp.Value {
	text := messageOf(err)
	if err.Line >= 0 {
		text += " script: " + name + ", on " + err.Source + ":" + strconv.Itoa(err.Line) + "."
	}
	return resp.Err(resp.Error(r.oneLine(text)))
}

// errorMessage returns the message of err, prefixed with an error code.
func messageOf(err *lua.Error) string {
	switch v := err.Value; v.Kind() {
	case lua.KindTable:
		if text := v.Table().Field("err"); text.IsString() {
			return text.Text()
		}
		return "ERR unknown error"
	case lua.KindNil:
		return "ERR nil"
	case lua.KindBoolean:
		return "ERR " + strconv.FormatBool(v.Truth())
	default:
		return "ERR " + err.Error()
	}
}
