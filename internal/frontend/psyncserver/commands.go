package psyncserver

import (
	"strconv"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/effects"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/redis/streamsync"
	"github.com/holdfast/holdfast/store"
)

// writer translates store changes into equivalent Redis commands.
type writer struct {
	out       []byte // encoded commands
	commands  int    // number of encoded commands, excluding SELECT
	db        int    // database selected on the replicas, or -1 if unknown
	fieldTTLs bool   // the replicas support hash field TTLs
	lost      bool   // a field TTL was dropped because the replicas do not support field TTLs
	tooLarge  bool   // a change was omitted because of its size, so the replicas need a full sync
	repeated  int    // bytes by which the group's effects repeat their keys; see maxRepeated

	effects effects.Writer
	emit    streamsync.Emit // receives the commands; by default, it appends them to out
}

// maxRepeated limits the bytes by which the effects of one group repeat their keys. A request names
// a key only once, so nothing else bounds the product of its length and the number of effects.
const maxRepeated = 64 << 20

func newWriter(fieldTTLs bool) *writer {
	w := &writer{db: -1, fieldTTLs: fieldTTLs}
	w.emit = w.append
	w.effects.Emit = func(op effects.Op, args [][]byte) {
		switch w.repeated += len(args[0]); {
		case w.repeated > maxRepeated:
			w.tooLarge = true
		case op.SetsFieldTTL() && !w.fieldTTLs:
			w.lost = true
		default:
			w.command(op.String(), args...)
		}
	}
	return w
}

// Translator returns a function that passes to emit the commands that a standby cluster would
// receive for a change in database 0. The change must not set a key to a whole stream. The commands
// may be far larger than the change, so emit must not accumulate them.
func Translator(emit streamsync.Emit) func(c *store.Change) {
	w := newWriter(true)
	w.db, w.emit = 0, emit
	w.effects.Emit = func(op effects.Op, args [][]byte) { emit(op.String(), args...) }
	return w.change
}

// maxAtomic is the size limit, in bytes, for wrapping a group of commands in MULTI/EXEC. It exists
// because Redis buffers a whole transaction in memory. It does not apply to a standby cluster,
// which may be promoted at any time and so must never apply part of a group. A standby falls back
// to a full sync if a transaction exceeds its memory budget.
const maxAtomic = 1 << 20

// group appends the commands for one atomic group of changes to dst.
func (w *writer) group(dst []byte, changes []store.Change) []byte {
	w.out, w.commands, w.repeated = w.out[:0], 0, 0
	for i := range changes {
		w.change(&changes[i])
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
	case store.SetKey, store.EditedKey:
		w.selectDB(c.DB)
		w.key([]byte(c.Key), c)
	case store.RemovedKey:
		w.selectDB(c.DB)
		w.command("DEL", []byte(c.Key))
	case store.MovedKey:
		if w.selectDB(c.DB); c.Other == c.DB {
			w.command("RENAME", []byte(c.Key), []byte(c.Text))
		} else {
			w.command("MOVE", []byte(c.Key), effects.Number(c.Other))
		}
	case store.FlushedDB:
		w.selectDB(c.DB)
		w.command("FLUSHDB")
	case store.SwappedDBs:
		w.command("SWAPDB", effects.Number(c.DB), effects.Number(c.Other))
	case store.Published:
		name := "PUBLISH"
		if c.Class == store.ClassShardMessage {
			name = "SPUBLISH"
		}
		w.command(name, []byte(c.Key), []byte(c.Text))
	case store.ChangedLibraries:
		w.libraries(c.Libraries[0], c.Libraries[1])
	case store.ChangedSlotMap:
		w.toStandby(command.SlotMapEffect, c.Text)
	case store.SessionRecords:
		w.toStandby(command.SessionsEffect, c.Text)
	}
}

// toStandby emits a command that Redis replicas must not receive.
func (w *writer) toStandby(name, arg string) {
	if w.fieldTTLs {
		w.command(name, []byte(arg))
	}
}

func (w *writer) append(name string, args ...[]byte) {
	w.out = append(strconv.AppendInt(append(w.out, '*'), int64(1+len(args)), 10), '\r', '\n')
	w.out = resp.AppendBulk(w.out, name)
	for _, arg := range args {
		w.out = resp.AppendBulk(w.out, arg)
	}
}

func (w *writer) command(name string, args ...[]byte) {
	w.emit(name, args...)
	w.commands++
}

func (w *writer) selectDB(db int) {
	if w.db != db {
		w.append("SELECT", effects.Number(db))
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

// key emits the commands for a change of kind SetKey or EditedKey. The key's database must already
// be selected.
func (w *writer) key(key []byte, c *store.Change) {
	expireTime := c.OldExpireTime // on the replica
	if c.Kind == store.SetKey {
		expireTime = w.value(key, c)
	}
	w.effects.WriteList(key, c.Effects)
	w.effects.Flush()
	switch c.ExpireTime {
	case expireTime:
	case 0:
		w.command("PERSIST", key)
	default:
		w.command("PEXPIREAT", key, effects.Number(c.ExpireTime))
	}
}

// value writes the commands that set a key to c.Value, and returns the expire time that they leave.
func (w *writer) value(key []byte, c *store.Change) (expireTime int64) {
	switch t := c.Value.Type(); {
	case t == store.TypeString && c.ExpireTime != 0:
		w.command("SET", key, c.Value.Bytes(), []byte("PXAT"), effects.Number(c.ExpireTime))
		return c.ExpireTime
	case t == store.TypeString:
		w.command("SET", key, c.Value.Bytes())
	case t == store.TypeStream:
		w.stream(key, c.Value.Body())
	default:
		if c.Existed {
			w.command("DEL", key)
		}
		w.elements(key, t, c.Value.Body())
	}
	return 0
}

// elements writes the commands that create a collection other than a stream. Iterating over a
// collection does not require its seed.
func (w *writer) elements(key []byte, t store.Type, body collection.Body) {
	switch t {
	case store.TypeHash:
		w.hash(key, collection.HashOf(body, 0))
	case store.TypeSet:
		s := collection.SetOf(body, 0)
		for name := range s.All() {
			w.effects.Write(effects.SAdd, key, name)
		}
	case store.TypeSortedSet:
		z := collection.SortedSetOf(body, 0)
		for m := range z.From(0) {
			w.effects.Write(effects.ZAdd, key, resp.AppendDouble(nil, m.Score), m.Name)
		}
	case store.TypeList:
		l := collection.ListOf(body, 0)
		for item := range l.From(0) {
			w.effects.Write(effects.RPush, key, item)
		}
	case store.TypeNone, store.TypeString, store.TypeStream:
	}
}

func (w *writer) hash(key []byte, h collection.Hash) {
	for f := range h.All() {
		w.effects.Write(effects.HSet, key, f.Name, f.Value)
	}
	for f := range h.All() {
		if f.ExpireTime != 0 {
			w.effects.Write(effects.HPExpireAt, key, f.ExpireArgs()...)
		}
	}
}

// maxReplaced is the size in bytes of the largest key of type stream that is sent as one command.
// The command is built in memory, whereas a full sync is written incrementally.
const maxReplaced = 64 << 20

func (w *writer) stream(key []byte, body collection.Body) {
	s, size := collection.StreamOf(body, 0), body.Size()
	for e := range s.From(0) { // shared field names may have to be sent with each entry
		if size += int64(e.TemplateSize()); size > maxReplaced {
			break
		}
	}
	if w.tooLarge = w.tooLarge || size > maxReplaced; !w.tooLarge {
		streamsync.Replace(w.command, key, s)
	}
}
