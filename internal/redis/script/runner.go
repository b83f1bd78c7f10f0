package script

import (
	"errors"
	"strconv"

	"github.com/holdfast/holdfast/internal/redis/lua"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// runner is an interpreter with its libraries. It runs one script after the other. Scripts cannot
// change anything that the next one sees.
type runner struct {
	engine  *Engine
	state   *lua.State
	globals *lua.Table // of scripts
	library *lua.Table // the globals of libraries
	// The two tables "redis" of libraries: while their code registers functions, and afterwards.
	loading, calling lua.Value
	registry         registry // of the library that was run last

	json jsonSettings // of the present run

	host  Host
	proto int   // what the script has chosen by redis.setresp
	told  int64 // what the state had left when the host last learnt of it
	room  int64 // the host's MemoryLeft after the last command

	bytes []byte   // of the words of the present command; reused
	ends  []int    // where each word ends in bytes; reused
	args  [][]byte // the words; reused
}

func newRunner(e *Engine) *runner {
	r := &runner{engine: e, state: lua.NewState()}
	r.environment()
	return r
}

// keptBytes is the room for words that is kept from one command to the next.
const keptBytes = 64 << 10

// run calls fn within the limits of h and then returns the runner to the idle ones. The error is
// ErrWork or ErrMemory. If the host panics, the runner is in an unknown state and is dropped.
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

// trimWords frees the memory of a large command.
func (r *runner) trimWords() {
	if cap(r.bytes) > keptBytes {
		r.bytes, r.args = nil, nil
	}
}

// carryOut has the host carry out a command. Both count the work of the script together.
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

// settle has the host know what the script has spent.
func (r *runner) settle() {
	left := r.state.Left()
	r.host.Spend(r.told - left)
	r.told = left
}

// uncaught is the reply after an error that the script has not caught.
func (r *runner) uncaught(err *lua.Error, name string) resp.Value {
	text := messageOf(err)
	if err.Line >= 0 {
		text += " script: " + name + ", on " + err.Source + ":" + strconv.Itoa(err.Line) + "."
	}
	return resp.Err(resp.Error(r.oneLine(text)))
}

// messageOf is the text of an error, with a code in front.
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
