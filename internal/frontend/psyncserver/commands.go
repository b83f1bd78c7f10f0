package psyncserver

import (
	"bytes"
	"strconv"

	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// writer makes commands of changes. What a command has changed becomes the shortest commands that do the
// same: of a large hash in which one field has changed, that is one HSET.
type writer struct {
	out      []byte // the commands
	commands int    // how many, without SELECT
	db       int    // that the servers have selected; -1 if that is not known
	seed     uint64 // of the values in the store
	lives    bool   // the servers know deadlines of fields
	lost     bool   // a field had one, and they do not know them
	marker   []byte // an item that no list has

	words [][]byte // of elements, for the next command
	size  int      // of words, in bytes
}

// Limits of a command that has elements.
const (
	maxWords     = 256
	maxWordBytes = 64 << 10
)

// How long the commands of one change may be, in bytes, to be a transaction. A server keeps a transaction in
// memory until it is complete. A cluster must never have a part of a change: it may have to take over.
const (
	maxAtomic      = 1 << 20
	maxAtomicLives = 64 << 20
)

// group appends the commands of changes that belong together.
func (w *writer) group(dst []byte, changes []store.Change) []byte {
	w.out, w.commands = w.out[:0], 0
	for i := 0; i < len(changes); i++ {
		if i+1 < len(changes) && w.move(&changes[i], &changes[i+1]) {
			i++
		} else {
			w.change(&changes[i])
		}
	}
	most := maxAtomic
	if w.lives {
		most = maxAtomicLives
	}
	atomic := w.commands > 1 && len(w.out) <= most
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
		w.use(c.DB)
		w.key([]byte(c.Key), &c.Before, &c.After)
	case store.ChangedAll:
		w.use(c.DB)
		w.command("FLUSHDB")
	case store.ChangedPlaces:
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

// move reports whether two changes have removed a large value from one key and then given it to
// another, and makes one command of them.
func (w *writer) move(from, to *store.Change) bool {
	if from.Kind != store.ChangedKey || to.Kind != store.ChangedKey {
		return false
	}
	value := &to.After
	if from.After.Value.Type() != store.TypeNone || !from.Before.Value.Is(value.Value) || from.Before.Deadline != value.Deadline || weight(&value.Value) < treeBytes {
		return false
	}
	switch {
	case from.DB == to.DB:
		w.use(from.DB)
		w.command("RENAME", []byte(from.Key), []byte(to.Key))
	case from.Key == to.Key && to.Before.Value.Type() == store.TypeNone:
		w.use(from.DB)
		w.command("MOVE", []byte(from.Key), number(int64(to.DB)))
	default:
		return false
	}
	return true
}

func number(n int64) []byte { return strconv.AppendInt(nil, n, 10) }

func (w *writer) append(name string, words ...[]byte) {
	w.out = append(strconv.AppendInt(append(w.out, '*'), int64(1+len(words)), 10), '\r', '\n')
	w.out = resp.AppendBulk(w.out, name)
	for _, word := range words {
		w.out = resp.AppendBulk(w.out, word)
	}
}

func (w *writer) command(name string, words ...[]byte) {
	w.append(name, words...)
	w.commands++
}

// use selects a database.
func (w *writer) use(db int) {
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

// key gives a key of the selected database other contents.
func (w *writer) key(key []byte, before, after *store.Content) {
	was, is := before.Value.Type(), after.Value.Type()
	switch {
	case is == store.TypeNone:
		w.command("DEL", key)
		return
	case before.Value.Is(after.Value):
	case is == store.TypeString:
		if w.text(key, before, after) {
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
	switch {
	case before.Deadline == after.Deadline:
	case after.Deadline == 0:
		w.command("PERSIST", key)
	default:
		w.command("PEXPIREAT", key, number(after.Deadline))
	}
}

// minShared is from which size on a string is looked at for what has not changed.
const minShared = 256

// text changes a string. whole says that the key has its deadline, too.
func (w *writer) text(key []byte, before, after *store.Content) (whole bool) {
	now := after.Value.Bytes()
	if before.Value.Type() == store.TypeString {
		old := before.Value.Bytes()
		if len(old) >= minShared && len(now) > len(old) && bytes.HasPrefix(now, old) {
			w.command("APPEND", key, now[len(old):])
			return false
		}
		if len(old) >= minShared && len(now) == len(old) {
			from, to := difference(old, now)
			if to-from < len(now)/2 {
				w.command("SETRANGE", key, number(int64(from)), now[from:to])
				return false
			}
		}
	}
	if after.Deadline == 0 {
		w.command("SET", key, now)
	} else {
		w.command("SET", key, now, []byte("PXAT"), number(after.Deadline))
	}
	return true
}

// difference is the range in which two strings of one length differ. It is not empty.
func difference(a, b []byte) (from, to int) {
	const step = 64 // is compared at once
	to = len(a)
	for from+step < to && bytes.Equal(a[from:from+step], b[from:from+step]) {
		from += step
	}
	for to-step > from && bytes.Equal(a[to-step:to], b[to-step:to]) {
		to -= step
	}
	return from, to
}

// collection changes a collection, which may have been empty. It returns false if the key has lost its
// deadline by that.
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
	case store.TypeNone, store.TypeString:
	}
	return true
}

// add adds the words of an element to the command that is being gathered, which is made if it is long
// enough.
func (w *writer) add(name string, key []byte, words ...[]byte) {
	if len(w.words)+len(words) > maxWords || w.size > maxWordBytes {
		w.end(name, key)
	}
	w.words = append(w.words, words...)
	for _, word := range words {
		w.size += len(word)
	}
}

// end makes the command that was gathered, if there is one.
func (w *writer) end(name string, key []byte) {
	if len(w.words) == 0 {
		return
	}
	w.append(name, append([][]byte{key}, w.words...)...)
	w.commands++
	clear(w.words)
	w.words, w.size = w.words[:0], 0
}

// What is new is added before anything is removed. Otherwise the key could be empty in between, and lose
// its deadline.

func (w *writer) hash(key []byte, before, after collection.Hash) {
	var gone [][]byte
	var timed []collection.Field // whose deadlines have changed
	collection.HashChanges(&before, &after, func(name []byte) { gone = append(gone, name) }, func(old, f collection.Field) {
		if old.Name == nil || !bytes.Equal(old.Value, f.Value) {
			w.add("HSET", key, f.Name, f.Value)
			old.Deadline = 0
		}
		if old.Deadline != f.Deadline {
			timed = append(timed, f)
		}
	})
	w.end("HSET", key)
	for _, name := range gone {
		w.add("HDEL", key, name)
	}
	w.end("HDEL", key)
	if !w.lives {
		w.lost = w.lost || len(timed) > 0
		return
	}
	for _, f := range timed {
		if f.Deadline == 0 {
			w.command("HPERSIST", key, []byte("FIELDS"), []byte("1"), f.Name)
		} else {
			w.command("HPEXPIREAT", key, number(f.Deadline), []byte("FIELDS"), []byte("1"), f.Name)
		}
	}
}

func (w *writer) set(key []byte, before, after collection.Set) {
	var gone [][]byte
	collection.SetChanges(&before, &after,
		func(name []byte) { gone = append(gone, name) },
		func(name []byte) { w.add("SADD", key, name) })
	w.end("SADD", key)
	for _, name := range gone {
		w.add("SREM", key, name)
	}
	w.end("SREM", key)
}

func (w *writer) sortedSet(key []byte, before, after collection.SortedSet) {
	var gone [][]byte
	collection.SortedSetChanges(&before, &after,
		func(m collection.Member) { gone = append(gone, m.Name) },
		func(m collection.Member) { w.add("ZADD", key, resp.AppendDouble(nil, m.Score), m.Name) })
	w.end("ZADD", key)
	for _, name := range gone {
		if _, stays := after.Score(name); !stays {
			w.add("ZREM", key, name)
		}
	}
	w.end("ZREM", key)
}
