package command

import (
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

func grouped(group string, specs ...*Spec) []*Spec {
	for _, s := range specs {
		s.Group = group
		for _, sub := range s.Sub {
			sub.Group = group
		}
	}
	return specs
}

// oneKey, everyKey and twoKeys return the key specifications for commands whose keys are the first
// argument, all arguments, and the first two arguments, respectively.
func oneKey(f KeyFlags) []Keys { return []Keys{{Flags: f, First: 1, Step: 1}} }

func everyKey(f KeyFlags) []Keys { return []Keys{{Flags: f, First: 1, Last: -1, Step: 1}} }

func twoKeys(first, second KeyFlags) []Keys {
	return []Keys{{Flags: first, First: 1, Step: 1}, {Flags: second, First: 2, Step: 1}}
}

// perShard, allShards and nondeterministic return common tips for COMMAND INFO.
func perShard(response string) []string {
	return []string{"request_policy:multi_shard", "response_policy:" + response}
}

func allShards(response string) []string {
	return []string{"request_policy:all_shards", "response_policy:" + response}
}

func nondeterministic() []string { return []string{"nondeterministic_output"} }

// none is the parsed form of a command without arguments.
type none struct{}

func parseNone([][]byte) (none, error) { return none{}, nil }

func parseKey(args [][]byte) ([]byte, error) { return args[1], nil }

func parseSubKey(args [][]byte) ([]byte, error) { return args[2], nil }

func parseKeys(args [][]byte) ([][]byte, error) { return args[1:], nil }

// find returns the key's entry, or nil if the key does not exist. It returns an error if the key
// holds a type other than t.
func find(r *store.Reader, key []byte, t store.Type) (*store.Entry, error) {
	if r.Left() < 0 { // stop a command that is copying too many values
		return nil, resp.ErrWork
	}
	e := r.Find(key)
	if e != nil && e.Type() != t {
		return nil, resp.ErrWrongType
	}
	return e, nil
}

// findFirst returns the first key that exists and its entry, or a nil entry if none exists. It
// returns an error if the key does not hold a value of type t.
func findFirst(r *store.Reader, keys [][]byte, t store.Type) (key []byte, e *store.Entry, err error) {
	for _, key := range keys {
		if e, err := find(r, key, t); e != nil || err != nil {
			return key, e, err
		}
	}
	return nil, nil, nil
}

// readsKey is like Reads for a command whose first argument is a key of type t. The run function
// receives the key's entry, or nil if the key does not exist.
func readsKey[T any](t store.Type, parse func(args [][]byte) (T, error), run func(r *store.Reader, e *store.Entry, op T) resp.Value) Handler {
	return Handler{
		Route: RouteRead,
		Check: checkOf(parse),
		Read: func(r *store.Reader, args [][]byte) resp.Value {
			op, err := parse(args)
			if err != nil {
				return resp.Err(err)
			}
			e, err := find(r, args[1], t)
			if err != nil {
				return resp.Err(err)
			}
			return run(r, e, op)
		},
	}
}

// writesKey is the counterpart of readsKey for Writes.
func writesKey[T any](t store.Type, parse func(args [][]byte) (T, error), apply func(tx *store.Tx, e *store.Entry, op T) resp.Value) Handler {
	return Handler{
		Route: RouteWrite,
		Check: checkOf(parse),
		Apply: func(tx *store.Tx, args [][]byte) resp.Value {
			op, err := parse(args)
			if err != nil {
				return resp.Err(err)
			}
			e, err := find(&tx.Reader, args[1], t)
			if err != nil {
				return resp.Err(err)
			}
			return apply(tx, e, op)
		},
	}
}

func findString(r *store.Reader, key []byte) (*store.Entry, error) {
	return find(r, key, store.TypeString)
}

// stringAt returns the string at key, or nil if the key does not exist.
func stringAt(r *store.Reader, key []byte) ([]byte, error) {
	e, err := findString(r, key)
	return stringIn(e), err
}

// stringIn returns the string in e, or nil if e is nil.
func stringIn(e *store.Entry) []byte {
	if e == nil {
		return nil
	}
	return e.Value().Bytes()
}

// bulk returns the string in e as a reply, or null if e is nil.
func bulk(e *store.Entry) resp.Value {
	if e == nil {
		return resp.Null
	}
	return bulkBytes(e.Value().Bytes())
}

// emptyBulk is the empty bulk string. It is built from a non-nil slice, because resp.Bulk(nil) is
// the null reply.
var emptyBulk = resp.Bulk([]byte{})

// bulkBytes returns b as a bulk string. A nil b yields the empty string, not null.
func bulkBytes(b []byte) resp.Value {
	if len(b) == 0 {
		return emptyBulk
	}
	return resp.Bulk(b)
}

// setString stores a copy of value at key and records the event.
func setString(tx *store.Tx, key, value []byte, expireTime int64, event string) {
	tx.SetString(key, value, expireTime)
	tx.Notify(store.ClassString, event, key)
}

// remove deletes key, records the event, and reports whether the key existed.
func remove(tx *store.Tx, key []byte) bool {
	if !tx.Delete(key) {
		return false
	}
	tx.Notify(store.ClassGeneric, "del", key)
	return true
}

// Parsers use this shorthand for IsKeyword.
func is(arg []byte, keyword string) bool { return IsKeyword(arg, keyword) }

// IsKeyword reports whether arg equals the keyword, ignoring the case of ASCII letters.
func IsKeyword(arg []byte, keyword string) bool {
	if len(arg) != len(keyword) {
		return false
	}
	for i, c := range arg {
		if lower(c) != lower(keyword[i]) {
			return false
		}
	}
	return true
}

func lower(c byte) byte {
	if 'A' <= c && c <= 'Z' {
		c += 'a' - 'A'
	}
	return c
}

// clone returns a copy of b that is never nil and has no spare capacity.
func clone(b []byte) []byte { return append(make([]byte, 0, len(b)), b...) }
