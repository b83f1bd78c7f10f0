package script

import (
	"math/bits"
	"strconv"
	"strings"

	"github.com/holdfast/holdfast/internal/redis/lua"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// toLua converts a reply to a Lua value, according to the protocol version that the script
// selected.
func (r *runner) toLua(v resp.Value) lua.Value {
	switch v.Kind() {
	case resp.KindInt:
		return lua.Number(float64(v.Int64()))
	case resp.KindBulk:
		return r.state.NewStringFromBytes(v.Bytes())
	case resp.KindSimple:
		return r.fieldTable("ok", r.state.NewStringFromBytes(v.Bytes()))
	case resp.KindArray, resp.KindPush:
		return r.arrayTable(v)
	default:
		if r.proto == 3 {
			return r.toLuaRESP3(v)
		}
		return r.toLuaRESP2(v)
	}
}

// toLuaRESP2 converts a reply of a RESP3-only type to a Lua value for a script that uses RESP2.
func (r *runner) toLuaRESP2(v resp.Value) lua.Value {
	switch v.Kind() {
	case resp.KindDouble:
		return r.state.NewStringFromBytes(resp.AppendDouble(nil, v.Float64()))
	case resp.KindBool:
		return lua.Number(float64(v.Int64()))
	case resp.KindVerbatim, resp.KindDecimal:
		return r.state.NewStringFromBytes(v.Bytes())
	case resp.KindMap, resp.KindSet, resp.KindPairs:
		return r.arrayTable(v)
	case resp.KindNestedMap:
		return r.pairsTable(v)
	default: // null bulk string or null array
		return lua.Bool(false)
	}
}

// toLuaRESP3 converts a reply of a RESP3-only type to a Lua value for a script that uses RESP3.
func (r *runner) toLuaRESP3(v resp.Value) lua.Value {
	switch v.Kind() {
	case resp.KindDouble:
		return r.fieldTable("double", lua.Number(v.Float64()))
	case resp.KindDecimal:
		n, _ := strconv.ParseFloat(string(v.Bytes()), 64) // always a valid number
		return r.fieldTable("double", lua.Number(n))
	case resp.KindBool:
		return lua.Bool(v.Int64() != 0)
	case resp.KindVerbatim:
		t := r.state.NewTable(0, 0)
		t.SetField("string", r.state.NewStringFromBytes(v.Bytes()))
		t.SetField("format", lua.String("txt"))
		return r.fieldTable("verbatim_string", lua.TableValue(t))
	case resp.KindMap, resp.KindNestedMap:
		return r.fieldTable("map", lua.TableValue(r.mapTable(v)))
	case resp.KindSet:
		t := r.state.NewTable(0, 0)
		for e := range v.All() {
			_ = t.Set(r.toLua(e), lua.Bool(true)) // cannot fail, because members are strings
		}
		return r.fieldTable("set", lua.TableValue(t))
	case resp.KindPairs:
		return r.pairsTable(v)
	default:
		return lua.Value{}
	}
}

func (r *runner) mapTable(v resp.Value) *lua.Table {
	t := r.state.NewTable(0, 0)
	var key lua.Value
	odd := false
	for e := range v.All() {
		if odd = !odd; odd {
			key = r.toLua(e)
		} else {
			_ = t.Set(key, r.toLua(e)) // cannot fail, because keys are strings
		}
	}
	return t
}

func (r *runner) pairsTable(v resp.Value) lua.Value {
	t := r.newArray(v.Len() / 2)
	i := 0
	var pair *lua.Table
	for e := range v.All() {
		if i%2 == 0 {
			pair = r.newArray(2)
			t.SetIndex(i/2+1, lua.TableValue(pair))
		}
		pair.SetIndex(i%2+1, r.toLua(e))
		i++
	}
	return lua.TableValue(t)
}

func (r *runner) arrayTable(v resp.Value) lua.Value {
	t := r.newArray(v.Len())
	i := 0
	for e := range v.All() {
		i++
		t.SetIndex(i, r.toLua(e))
	}
	return lua.TableValue(t)
}

// newArray returns a table for n elements. As in Redis, the array part is sized as if the elements
// had been appended one at a time, because the length of an array with holes depends on that size.
// A RESP3 reply may itself contain nil elements, so in RESP3 the table starts empty.
func (r *runner) newArray(n int) *lua.Table {
	switch {
	case r.proto == 3:
		n = 0
	case n > 1:
		n = 1 << bits.Len(uint(n-1))
	}
	return r.state.NewTable(n, 0)
}

// stringArray returns a script's keys or arguments as a pinned Lua array.
func (r *runner) stringArray(list [][]byte) lua.Value {
	t := r.newArray(len(list))
	r.state.Pin(lua.TableValue(t))
	for i, b := range list {
		t.SetIndex(i+1, r.state.NewStringFromBytes(b))
	}
	return lua.TableValue(t)
}

// fieldTable returns the table {name = v}.
func (r *runner) fieldTable(name string, v lua.Value) lua.Value {
	t := r.state.NewTable(0, 1)
	t.SetField(name, v)
	return lua.TableValue(t)
}

// maxDepth limits the nesting of tables that a script returns. A transaction adds one level, and
// the reply must still be within the depth limit for forwarding between nodes.
const maxDepth = resp.MaxDepth - 2

// Costs of converting a script's result to a reply.
const (
	valueBytes    = 96  // per value, including the spare capacity of the enclosing array
	aggregateWork = 600 // per table, to look for special fields such as "err"
)

func (r *runner) chargeCopy(text string) string {
	r.state.Allocate(int64(len(text)))
	return text
}

// toReply converts a script's return value to a reply. A table can refer to the same large value
// many times, so toReply charges for each copy before making it.
func (r *runner) toReply(v lua.Value, depth int) resp.Value {
	r.state.Allocate(valueBytes)
	switch v.Kind() {
	case lua.KindString:
		return resp.BulkString(r.chargeCopy(v.Str()))
	case lua.KindNumber:
		return resp.Int(lua.Integer(v.Number()))
	case lua.KindBoolean:
		switch {
		case r.proto == 3:
			return resp.Bool(v.Truthy())
		case v.Truthy():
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
		return r.toError(v.Str(), t)
	}
	if v := t.Field("ok"); v.IsString() {
		return resp.Simple(r.oneLine(v.Str()))
	}
	if v := t.Field("double"); v.IsNumber() {
		return resp.Double(v.Number())
	}
	if v := t.Field("big_number"); v.IsString() {
		return resp.BigNumber(r.oneLine(v.Str()))
	}
	if v := t.Field("verbatim_string").Table(); v != nil {
		if format, text := v.Field("format"), v.Field("string"); format.IsString() && text.IsString() {
			return resp.Formatted(r.chargeCopy(format.Str()), r.chargeCopy(text.Str()))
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
		list = append(list, r.toReply(v, depth+1))
	}
	return resp.Array(list...)
}

// countedField is set in the table for a command's error, which the host has already counted.
const countedField = "ignore_error_stats_update"

// toError returns an error reply. from is the table that held the text, or nil.
func (r *runner) toError(text string, from *lua.Table) resp.Value {
	reply := resp.Err(resp.Error(r.oneLine(text)))
	if from != nil && from.Field(countedField).Truthy() {
		return reply.Counted()
	}
	return reply
}

// entries converts t's keys to replies. If values is true, each key is followed by its value.
func (r *runner) entries(t *lua.Table, depth int, values bool) (list []resp.Value) {
	for key, value := range t.All() {
		if list = append(list, r.toReply(key, depth+1)); values {
			list = append(list, r.toReply(value, depth+1))
		}
	}
	return list
}

// oneLine replaces the line breaks in text with spaces, because a line break would end the reply.
// It charges for two copies: the returned string and the one in the reply.
func (r *runner) oneLine(text string) string {
	r.state.Allocate(2 * int64(len(text)))
	return lineBreaks.Replace(text)
}

var lineBreaks = strings.NewReplacer("\r", " ", "\n", " ")
