package psyncserver

import (
	"bytes"
	"strconv"

	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// writer translates store changes into short, equivalent Redis commands. For example, a change to
// one field of a large hash becomes a single HSET.
type writer struct {
	out       []byte // encoded commands
	commands  int    // number of encoded commands, excluding SELECT
	db        int    // database selected on the replicas, or -1 if unknown
	seed      uint64 // hash seed of the store's values
	fieldTTLs bool   // the replicas support hash field TTLs
	lost      bool   // a field TTL was dropped because the replicas do not support field TTLs
	tooLarge  bool   // a change was omitted because of its size, so the replicas need a full sync
	marker    []byte // a random list element, used as an LINSERT pivot

	args [][]byte // element arguments of the pending command
	size int      // total bytes in args
}

// Limits on the arguments of one variadic command.
const (
	maxArgs     = 256
	maxArgBytes = 64 << 10
)

// maxAtomic is the size limit, in bytes, for wrapping a group of commands in MULTI/EXEC. It exists
// because Redis buffers a whole transaction in memory. It does not apply to a standby cluster,
// which may be promoted at any time and so must never apply part of a group. A standby falls back
// to a full sync if a transaction exceeds its memory budget.
const maxAtomic = 1 << 20

// group appends the commands for one atomic group of changes to dst.
func (w *writer) group(dst []byte, changes []store.Change) []byte {
	w.out, w.commands = w.out[:0], 0
	for i := 0; i < len(changes); i++ {
		if i+1 < len(changes) && w.move(&changes[i], &changes[i+1]) {
			i++
		} else {
			w.change(&changes[i])
		}
	}
	atomic := w.commands > 1 && (w.fieldTTLs || len(w.out) <= maxAtomic)
	if atomic {
		dst = resp.AppendRequest(dst, "MULTI")
	}
	dst = append(dst, w.out...)
	if atomic {
		dst = resp.AppendRequest(dst, "EXEC")
	}
	if cap(w.out) > maxAtomic {
		w.out = nil
	}
	return dst
}

func (w *writer) change(c *store.Change) {
	switch c.Kind {
	case store.ChangedKey:
		w.selectDB(c.DB)
		w.key([]byte(c.Key), &c.Before, &c.After)
	case store.ChangedTTL:
		w.selectDB(c.DB)
		w.expireTime([]byte(c.Key), &c.Before, &c.After)
	case store.FlushedDB:
		w.selectDB(c.DB)
		w.command("FLUSHDB")
	case store.SwappedDBs:
		w.command("SWAPDB", number(int64(c.DB)), number(int64(c.Other)))
	case store.Published:
		name := "PUBLISH"
		if c.Class == store.ClassShardMessage {
			name = "SPUBLISH"
		}
		w.command(name, []byte(c.Key), []byte(c.Text))
	case store.ChangedLibraries:
		w.libraries(c.Libraries[0], c.Libraries[1])
	}
}

// move emits RENAME or MOVE if the two changes move a large value between keys. It reports whether
// it emitted a command.
func (w *writer) move(from, to *store.Change) bool {
	if from.Kind != store.ChangedKey || to.Kind != store.ChangedKey {
		return false
	}
	value := &to.After
	if from.After.Value.Type() != store.TypeNone || !from.Before.Value.Identical(value.Value) || weight(&value.Value) < treeBytes {
		return false
	}
	switch {
	case from.DB == to.DB:
		w.selectDB(from.DB)
		w.command("RENAME", []byte(from.Key), []byte(to.Key))
	case from.Key == to.Key && to.Before.Value.Type() == store.TypeNone:
		w.selectDB(from.DB)
		w.command("MOVE", []byte(from.Key), number(int64(to.DB)))
	default:
		return false
	}
	if from.Before.ExpireTime != value.ExpireTime { // a script has changed the TTL as well
		w.selectDB(to.DB)
		w.expireTime([]byte(to.Key), &from.Before, value)
	}
	return true
}

func number(n int64) []byte { return strconv.AppendInt(nil, n, 10) }

func (w *writer) append(name string, args ...[]byte) {
	w.out = append(strconv.AppendInt(append(w.out, '*'), int64(1+len(args)), 10), '\r', '\n')
	w.out = resp.AppendBulk(w.out, name)
	for _, arg := range args {
		w.out = resp.AppendBulk(w.out, arg)
	}
}

func (w *writer) command(name string, args ...[]byte) {
	w.append(name, args...)
	w.commands++
}

func (w *writer) selectDB(db int) {
	if w.db != db {
		w.append("SELECT", number(int64(db)))
		w.db = db
	}
}

func (w *writer) libraries(before, after *store.Scripts) {
	for name, code := range after.All(store.ScriptLibrary) {
		if old, _ := before.Get(store.ScriptLibrary, name); old != code {
			w.command("FUNCTION", []byte("LOAD"), []byte("REPLACE"), []byte(code))
		}
	}
	for name := range before.All(store.ScriptLibrary) {
		if _, stays := after.Get(store.ScriptLibrary, name); !stays {
			w.command("FUNCTION", []byte("DELETE"), []byte(name))
		}
	}
}

// key emits the commands that turn a key's old content into its new content. The key's database
// must already be selected.
func (w *writer) key(key []byte, before, after *store.Content) {
	was, is := before.Value.Type(), after.Value.Type()
	switch {
	case is == store.TypeNone:
		w.command("DEL", key)
		return
	case before.Value.Identical(after.Value):
	case is == store.TypeString:
		if w.updateString(key, before, after) {
			return
		}
	default:
		old := *before
		if was != is && was != store.TypeNone {
			w.command("DEL", key)
			old = store.Content{}
		}
		if !w.collection(key, is, old.Value.Body(), after.Value.Body()) {
			old = store.Content{}
		}
		before = &old
	}
	w.expireTime(key, before, after)
}

// expireTime emits a command that updates a key's TTL, unless the TTL is unchanged.
func (w *writer) expireTime(key []byte, before, after *store.Content) {
	switch {
	case before.ExpireTime == after.ExpireTime:
	case after.ExpireTime == 0:
		w.command("PERSIST", key)
	default:
		w.command("PEXPIREAT", key, number(after.ExpireTime))
	}
}

// minDiffBytes is the smallest string size for which an incremental update is attempted.
const minDiffBytes = 256

// updateString emits a command that updates a string value. It reports whether the command also
// sets the TTL.
func (w *writer) updateString(key []byte, before, after *store.Content) (whole bool) {
	now := after.Value.Bytes()
	if before.Value.Type() == store.TypeString {
		old := before.Value.Bytes()
		if len(old) >= minDiffBytes && len(now) > len(old) && bytes.HasPrefix(now, old) {
			w.command("APPEND", key, now[len(old):])
			return false
		}
		if len(old) >= minDiffBytes && len(now) == len(old) {
			from, to := difference(old, now)
			if to-from < len(now)/2 {
				w.command("SETRANGE", key, number(int64(from)), now[from:to])
				return false
			}
		}
	}
	if after.ExpireTime == 0 {
		w.command("SET", key, now)
	} else {
		w.command("SET", key, now, []byte("PXAT"), number(after.ExpireTime))
	}
	return true
}

// difference returns a non-empty range that covers all differences between a and b, which must have
// the same length.
func difference(a, b []byte) (from, to int) {
	const step = 64 // bytes per comparison
	to = len(a)
	for from+step < to && bytes.Equal(a[from:from+step], b[from:from+step]) {
		from += step
	}
	for to-step > from && bytes.Equal(a[to-step:to], b[to-step:to]) {
		to -= step
	}
	return from, to
}

// collection emits the commands that update or create a collection. It returns false if those
// commands clear the key's TTL.
func (w *writer) collection(key []byte, t store.Type, before, after collection.Body) (kept bool) {
	switch t {
	case store.TypeHash:
		w.hash(key, collection.HashOf(before, w.seed), collection.HashOf(after, w.seed))
	case store.TypeSet:
		w.set(key, collection.SetOf(before, w.seed), collection.SetOf(after, w.seed))
	case store.TypeSortedSet:
		w.sortedSet(key, collection.SortedSetOf(before, w.seed), collection.SortedSetOf(after, w.seed))
	case store.TypeList:
		return w.list(key, before, after)
	case store.TypeStream:
		return w.streamKey(key, before, after)
	case store.TypeNone, store.TypeString:
	}
	return true
}

// add appends an element's arguments to the pending command. If that command is already full, add
// emits it and starts a new one.
func (w *writer) add(name string, key []byte, args ...[]byte) {
	if len(w.args)+len(args) > maxArgs || w.size > maxArgBytes {
		w.end(name, key)
	}
	w.args = append(w.args, args...)
	for _, arg := range args {
		w.size += len(arg)
	}
}

func (w *writer) end(name string, key []byte) {
	if len(w.args) == 0 {
		return
	}
	w.command(name, append([][]byte{key}, w.args...)...)
	clear(w.args)
	w.args, w.size = w.args[:0], 0
}

// The hash, set and sortedSet methods never let the key become empty in between, because it would
// lose its TTL. They emit additions before removals, except in a small hash: there, a field moves
// to the end by being removed and added again, and the replica must not exceed the size limits.

func (w *writer) hash(key []byte, before, after collection.Hash) {
	var removed [][]byte
	var timed []collection.Field // fields whose expire time changed
	length := before.Len()       // the number of fields after the commands so far
	remove := func() {
		n := min(len(removed), length-1)
		if n <= 0 {
			return
		}
		w.end("HSET", key)
		for _, name := range removed[:n] {
			w.add("HDEL", key, name)
		}
		w.end("HDEL", key)
		removed, length = removed[n:], length-n
	}
	collection.HashChanges(&before, &after, func(name []byte) { removed = append(removed, name) }, func(old, f collection.Field) {
		if old.Name == nil {
			if after.Small() {
				remove()
			}
			length++
		}
		if old.Name == nil || !bytes.Equal(old.Value, f.Value) {
			w.add("HSET", key, f.Name, f.Value)
			old.ExpireTime = 0
		}
		if old.ExpireTime != f.ExpireTime {
			timed = append(timed, f)
		}
	})
	w.end("HSET", key)
	remove()
	if !w.fieldTTLs {
		w.lost = w.lost || len(timed) > 0
		return
	}
	for _, f := range timed {
		if f.ExpireTime == 0 {
			w.command("HPERSIST", key, []byte("FIELDS"), []byte("1"), f.Name)
		} else {
			w.command("HPEXPIREAT", key, number(f.ExpireTime), []byte("FIELDS"), []byte("1"), f.Name)
		}
	}
}

func (w *writer) set(key []byte, before, after collection.Set) {
	var removed [][]byte
	collection.SetChanges(&before, &after,
		func(name []byte) { removed = append(removed, name) },
		func(name []byte) { w.add("SADD", key, name) })
	w.end("SADD", key)
	for _, name := range removed {
		w.add("SREM", key, name)
	}
	w.end("SREM", key)
}

func (w *writer) sortedSet(key []byte, before, after collection.SortedSet) {
	var removed [][]byte
	collection.SortedSetChanges(&before, &after,
		func(m collection.Member) { removed = append(removed, m.Name) },
		func(m collection.Member) { w.add("ZADD", key, resp.AppendDouble(nil, m.Score), m.Name) })
	w.end("ZADD", key)
	for _, name := range removed {
		if _, stays := after.Score(name); !stays {
			w.add("ZREM", key, name)
		}
	}
	w.end("ZREM", key)
}
