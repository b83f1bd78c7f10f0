package script

import (
	"math/bits"
	"strconv"
	"strings"

	"github.com/holdfast/holdfast/internal/redis/lua"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// newString returns a Lua string with a copy of b.
func (r *runner) text(b []byte) lua.Value { return r.state.Bytes(b) }

// toLua converts a reply to a Lua value, according to the protocol version that the script
// selected.
func (r *runner) value(v resp.Value) lua.Value {
	switch v.Kind() {
	case resp.KindInt:
		return lua.Number(float64(v.Int64()))
	case resp.KindBulk:
		return r.text(v.Bytes())
	case resp.KindSimple:
		return r.record("ok", r.text(v.Bytes()))
	case resp.KindArray, resp.KindPush:
		return r.list(v)
	default:
		if r.proto == 3 {
			return r.value3(v)
		}
		return r.value2(v)
	}
}

// toLuaRESP2 converts the reply types that RESP2 lacks, for a script that uses RESP2.
func (r *runner) value2(v resp.Value) lua.Value {
	switch v.Kind() {
	case resp.KindDouble:
		return r.text(resp.AppendDouble(nil, v.Float64()))
	case resp.KindBool:
		return lua.Number(float64(v.Int64()))
	case resp.KindVerbatim, resp.KindDecimal:
		return r.text(v.Bytes())
	case resp.KindMap, resp.KindSet, resp.KindPairs:
		return r.list(v)
	default: // null
		return lua.Bool(false)
	}
}

// toLuaRESP3 converts the same types for a script that uses RESP3.
func (r *runner) value3(v resp.Value) lua.Value {
	switch v.Kind() {
	case resp.KindDouble:
		return r.record("double", lua.Number(v.Float64()))
	case resp.KindDecimal:
		n, _ := strconv.ParseFloat(string(v.Bytes()), 64) // always a valid number
		return r.record("double", lua.Number(n))
	case resp.KindBool:
		return lua.Bool(v.Int64() != 0)
	case resp.KindVerbatim:
		t := r.state.NewTable(0, 0)
		t.SetField("string", r.text(v.Bytes()))
		t.SetField("format", lua.String("txt"))
		return r.record("verbatim_string", lua.Of(t))
	case resp.KindMap:
		return r.record("map", lua.Of(r.mapOf(v)))
	case resp.KindSet:
		t := r.state.NewTable(0, 0)
		for e := range v.All() {
			_ = t.Set(r.value(e), lua.Bool(true)) // members are strings
		}
		return r.record("set", lua.Of(t))
	case resp.KindPairs:
		return r.pairs(v)
	default:
		return lua.Value{}
	}
}

func (r *runner) mapOf(v resp.Value) *lua.Table {
	t := r.state.NewTable(0, 0)
	var key lua.Value
	odd := false
	for e := range v.All() {
		if odd = !odd; odd {
			key = r.value(e)
		} else {
			_ = t.Set(key, r.value(e)) // keys are strings
		}
	}
	return t
}

// pairsTable converts v to an array of two-element arrays.
func (r *runner) pairs(v resp.Value) lua.Value {
	t := r.newList(v.Len() / 2)
	i := 0
	var pair *lua.Table
	for e := range v.All() {
		if i%2 == 0 {
			pair = r.newList(2)
			t.SetIndex(i/2+1, lua.Of(pair))
		}
		pair.SetIndex(i%2+1, r.value(e))
		i++
	}
	return lua.Of(t)
}

func (r *runner) list(v resp.Value) lua.Value {
	t := r.newList(v.Len())
	i := 0
	for e := range v.All() {
		i++
		t.SetIndex(i, r.value(e))
	}
	return lua.Of(t)
}

// newArray returns a table for n elements. The array part is sized as if they had been appended one
// at a time, as in Redis, because the length of an array with holes depends on that size. A RESP3
// reply may already contain holes, so its table starts empty.
func (r *runner) newList(n int) *lua.Table {
	switch {
	case r.proto == 3:
		n = 0
	case n > 1:
		n = 1 << bits.Len(uint(n-1))
	}
	return r.state.NewTable(n, 0)
}

// stringArray returns a script's keys or arguments as a pinned Lua array.
func (r *runner) strings(list [][]byte) lua.Value {
	t := r.newList(len(list))
	r.state.Pin(lua.Of(t))
	for i, b := range list {
		t.SetIndex(i+1, r.text(b))
	}
	return lua.Of(t)
}

// fieldTable returns the table {name = v}.
func (r *runner) record(name string, v lua.Value) lua.Value {
	t := r.state.NewTable(0, 1)
	t.SetField(name, v)
	return lua.Of(t)
}

// maxDepth limits the nesting of tables that a script returns. A transaction adds one level, and
// the reply must still be within the limit for forwarding between nodes.
const maxDepth = resp.MaxDepth - 2

// Costs of converting what a script returns.
const (
	valueBytes    = 96  // any value, including the spare capacity of its array
	aggregateWork = 600 // looking for the special fields of a table
)

// chargeCopy charges for a copy of text in the reply and returns text.
func (r *runner) copied(text string) string {
	r.state.Allocate(int64(len(text)))
	return text
}

// toReply converts a script's return value to a reply. A table can refer to the same large value
// many times, so each copy is charged before it is made.
func (r *runner) reply(v lua.Value, depth int) resp.Value {
	r.state.Allocate(valueBytes)
	switch v.Kind() {
	case lua.KindString:
		return resp.BulkString(r.copied(v.Text()))
	case lua.KindNumber:
		return resp.Int(lua.Integer(v.Number()))
	case lua.KindBoolean:
		switch {
		case r.proto == 3:
			return resp.Bool(v.Truth())
		case v.Truth():
			return resp.One
		}
		return resp.Null
	case lua.KindTable:
		if depth > maxDepth {
			return resp.Err(resp.ErrScriptDepth)
		}
		return r.tableReply(v.Table(), depth)
	default:
		return resp.Null
	}
}

// tableReply converts a table to an array reply, unless a special field selects another reply type.
func (r *runner) tableReply(t *lua.Table, depth int) resp.Value {
	r.state.Spend(aggregateWork)
	if v := t.Field("err"); v.IsString() {
		return resp.Err(resp.Error(r.oneLine(v.Text())))
	}
	if v := t.Field("ok"); v.IsString() {
		return resp.Simple(r.oneLine(v.Text()))
	}
	if v := t.Field("double"); v.IsNumber() {
		return resp.Double(v.Number())
	}
	if v := t.Field("big_number"); v.IsString() {
		return resp.BigNumber(r.oneLine(v.Text()))
	}
	if v := t.Field("verbatim_string").Table(); v != nil {
		if format, text := v.Field("format"), v.Field("string"); format.IsString() && text.IsString() {
			return resp.Formatted(r.copied(format.Text()), r.copied(text.Text()))
		}
	}
	if v := t.Field("map").Table(); v != nil {
		return resp.Map(r.entries(v, depth, true)...)
	}
	if v := t.Field("set").Table(); v != nil {
		return resp.Set(r.entries(v, depth, false)...)
	}
	var list []resp.Value
	for i := 1; ; i++ {
		v := t.Index(i)
		if v.IsNil() {
			break
		}
		list = append(list, r.reply(v, depth+1))
	}
	return resp.Array(list...)
}

// entries converts the keys of t, interleaved with their values if values is true.
func (r *runner) entries(t *lua.Table, depth int, values bool) (list []resp.Value) {
	for key, value := range t.All() {
		if list = append(list, r.reply(key, depth+1)); values {
			list = append(list, r.reply(value, depth+1))
		}
	}
	return list
}

// oneLine returns text with spaces instead of line breaks, which would end the reply. It charges
// for that copy and for the one in the reply.
func (r *runner) oneLine(text string) string {
	r.state.Allocate(2 * int64(len(text)))
	return lineBreaks.Replace(text)
}

var lineBreaks = strings.NewReplacer("\r", " ", "\n", " ")
