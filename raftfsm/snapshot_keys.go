package raftfsm

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"

	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/redis/streamsync"
	"github.com/holdfast/holdfast/store"
)

// A string is stored as one record, and a collection as one or more, depending on its size:
//
//	SET key value [PXAT time]
//	HSET key field value …       HPEXPIREAT key time FIELDS 1 field
//	RPUSH key item …
//	SADD key member …
//	ZADD key score member …
//	XSETID key …                 begins a stream; see snapshot_streams.go
//	PEXPIREAT key time
//
// The first record of a key has kind recordKey, and the others have kind recordMore.

// Per-command limits, so that neither the writer nor the reader has to buffer an entire collection.
const (
	maxArgs     = 128 // arguments after the key
	maxArgBytes = 64 << 10
)

type keyWriter struct {
	// put receives each record; cmd is valid only during the call.
	put func(kind byte, version uint64, cmd []byte)
	// portable selects Redis commands for streams, which lose details that a snapshot needs.
	portable bool
	cmd      []byte   // buffer for the current record's command
	args     [][]byte // pending element arguments
	size     int      // total size of args

	// State of the key being written.
	name    string
	version uint64
	kind    byte // kind of the next record
}

// database writes a record that selects db for the keys that follow.
func (w *keyWriter) database(db int) {
	w.record(recordSelect, 0, "SELECT", strconv.Itoa(db))
}

// record writes the command "name first args...". It runs for every key, so it must not allocate.
func (w *keyWriter) record(kind byte, version uint64, name, first string, args ...[]byte) {
	w.cmd = append(strconv.AppendInt(append(w.cmd[:0], '*'), int64(2+len(args)), 10), '\r', '\n')
	w.cmd = resp.AppendBulk(resp.AppendBulk(w.cmd, name), first)
	for _, arg := range args {
		w.cmd = resp.AppendBulk(w.cmd, arg)
	}
	w.put(kind, version, w.cmd)
	if cap(w.cmd) > maxPayload {
		w.cmd = nil // do not retain the buffer of an unusually large value
	}
}

// command writes a command that rebuilds part of the current key.
func (w *keyWriter) command(name string, args ...[]byte) {
	w.record(w.kind, w.version, name, w.name, args...)
	w.kind = recordMore
}

// add appends an element's arguments to the pending command, first writing out that command if it
// is full.
func (w *keyWriter) add(name string, args ...[]byte) {
	if len(w.args)+len(args) > maxArgs || w.size > maxArgBytes {
		w.end(name)
	}
	w.args = append(w.args, args...)
	for _, arg := range args {
		w.size += len(arg)
	}
}

func (w *keyWriter) end(name string) {
	w.command(name, w.args...)
	clear(w.args)
	w.args, w.size = w.args[:0], 0
}

func (w *keyWriter) key(rec *store.Record) {
	w.name, w.version, w.kind = rec.Key, rec.Version, recordKey
	expireTime := strconv.AppendInt(make([]byte, 0, 20), rec.ExpireTime, 10)
	body := rec.Value.Body()
	switch rec.Value.Type() {
	case store.TypeString:
		if rec.ExpireTime == 0 {
			w.command("SET", rec.Value.Bytes())
		} else {
			w.command("SET", rec.Value.Bytes(), []byte("PXAT"), expireTime)
		}
		return
	case store.TypeHash:
		w.hash(collection.HashOf(body, 0))
	case store.TypeList:
		list := collection.ListOf(body, 0)
		for item := range list.From(0) {
			w.add("RPUSH", item)
		}
		w.end("RPUSH")
	case store.TypeSet:
		set := collection.SetOf(body, 0)
		for name := range set.All() {
			w.add("SADD", name)
		}
		w.end("SADD")
	case store.TypeSortedSet:
		set := collection.SortedSetOf(body, 0)
		for m := range set.From(0) {
			w.add("ZADD", resp.AppendDouble(nil, m.Score), m.Name)
		}
		w.end("ZADD")
	case store.TypeStream:
		if s := collection.StreamOf(body, 0); w.portable {
			streamsync.Create(w.streamCommand, []byte(rec.Key), s)
		} else {
			w.stream(s)
		}
	case store.TypeNone:
	}
	if rec.ExpireTime != 0 {
		w.command("PEXPIREAT", expireTime)
	}
}

func (w *keyWriter) hash(h collection.Hash) {
	for f := range h.All() {
		w.add("HSET", f.Name, f.Value)
	}
	w.end("HSET")
	if h.NextExpiry() == 0 {
		return
	}
	for f := range h.All() {
		if f.ExpireTime != 0 {
			w.command("HPEXPIREAT", f.ExpireArgs()...)
		}
	}
}

type keyReader struct {
	seed      uint64 // hash seed for values
	done      func(rec store.Record) error
	oversized func()

	size   int // total size of the current key's commands; tracked only if oversized is set
	rec    store.Record
	open   bool // rec is being built; it is complete once the next key starts
	typ    store.Type
	hash   collection.Hash // only the collection that matches typ is in use
	list   collection.List
	set    collection.Set
	zset   collection.SortedSet
	stream streamReader
}

func (k *keyReader) begin(db int, version uint64, args [][]byte) error {
	if err := k.end(); err != nil {
		return err
	}
	if len(args) < 3 {
		return fmt.Errorf("%w: key has no value", ErrBadSnapshot)
	}
	k.size = 0
	k.open, k.rec = true, store.Record{DB: db, Key: string(args[1]), Version: version}
	var empty collection.Body
	switch name := string(args[0]); name {
	case "SET":
		k.typ = store.TypeString
		return k.parseSet(args)
	case "HSET":
		k.typ, k.hash = store.TypeHash, collection.HashOf(empty, k.seed)
	case "RPUSH":
		k.typ, k.list = store.TypeList, collection.ListOf(empty, k.seed)
	case "SADD":
		k.typ, k.set = store.TypeSet, collection.SetOf(empty, k.seed)
	case "ZADD":
		k.typ, k.zset = store.TypeSortedSet, collection.SortedSetOf(empty, k.seed)
	case "XSETID":
		k.typ = store.TypeStream
		return k.stream.begin(args[2:], k.seed)
	default:
		return fmt.Errorf("%w: unknown key type", ErrNewerSnapshot)
	}
	return k.extend(args)
}

func (k *keyReader) parseSet(args [][]byte) (err error) {
	if len(args) == 5 && string(args[3]) == "PXAT" {
		k.rec.ExpireTime, err = strconv.ParseInt(string(args[4]), 10, 64)
	}
	if err != nil || len(args) != 3 && (len(args) != 5 || k.rec.ExpireTime <= 0) {
		return fmt.Errorf("%w: malformed SET command", ErrBadSnapshot)
	}
	k.rec.Value = store.StringValue(bytes.Clone(args[2]))
	return nil
}

// extend applies another command to the current key.
func (k *keyReader) extend(args [][]byte) (err error) {
	if k.skipOversized(args) {
		return nil
	}
	if !k.open || k.typ == store.TypeString || len(args) < 3 || string(args[1]) != k.rec.Key {
		return fmt.Errorf("%w: continuation record does not match the current key", ErrBadSnapshot)
	}
	ok := false
	switch name, rest := string(args[0]), args[2:]; {
	case name == "PEXPIREAT":
		k.rec.ExpireTime, err = strconv.ParseInt(string(rest[0]), 10, 64)
		ok = len(rest) == 1 && k.rec.ExpireTime > 0
	case name == "HSET" && k.typ == store.TypeHash:
		ok = len(rest)%2 == 0
		for pair := range slices.Chunk(rest, 2) {
			ok = ok && k.hash.Set(collection.Field{Name: pair[0], Value: pair[1]})
		}
	case name == "HPEXPIREAT" && k.typ == store.TypeHash:
		ok = k.setFieldExpireTime(rest)
	case name == "RPUSH" && k.typ == store.TypeList:
		ok = true
		for _, item := range rest {
			k.list.Insert(k.list.Len(), item)
		}
	case name == "SADD" && k.typ == store.TypeSet:
		ok = true
		for _, member := range rest {
			ok = ok && k.set.Add(member)
		}
	case name == "ZADD" && k.typ == store.TypeSortedSet:
		ok = k.addMembers(rest)
	case k.typ == store.TypeStream:
		ok = k.stream.extend(name, rest)
	}
	if err != nil || !ok {
		return fmt.Errorf("%w: malformed collection record", ErrBadSnapshot)
	}
	return nil
}

// skipOversized adds the command's size to the key's total and reports whether the key is too large
// to verify.
func (k *keyReader) skipOversized(args [][]byte) bool {
	if k.oversized == nil {
		return false
	}
	for _, arg := range args {
		k.size += len(arg)
	}
	if k.size <= maxVerifiedValue {
		return false
	}
	*k = keyReader{seed: k.seed, done: k.done, oversized: k.oversized, size: k.size}
	k.oversized()
	return true
}

func (k *keyReader) setFieldExpireTime(args [][]byte) bool {
	if len(args) != 4 {
		return false
	}
	expireTime, err := strconv.ParseInt(string(args[0]), 10, 64)
	f, found := k.hash.Get(args[3])
	if err != nil || expireTime <= 0 || !found {
		return false
	}
	f.ExpireTime = expireTime
	f.Value = bytes.Clone(f.Value)
	return !k.hash.Set(f)
}

func (k *keyReader) addMembers(args [][]byte) bool {
	if len(args)%2 != 0 {
		return false
	}
	for pair := range slices.Chunk(args, 2) {
		score, err := strconv.ParseFloat(string(pair[0]), 64)
		if err != nil || score != score || !k.zset.Set(collection.Member{Name: pair[1], Score: score}) {
			return false
		}
	}
	return true
}

// end emits the key being built, if any.
func (k *keyReader) end() error {
	if !k.open {
		return nil
	}
	k.open = false
	switch k.typ {
	case store.TypeHash:
		k.rec.Value = store.CollectionValue(k.typ, k.hash.Body())
	case store.TypeList:
		k.rec.Value = store.CollectionValue(k.typ, k.list.Body())
	case store.TypeSet:
		k.rec.Value = store.CollectionValue(k.typ, k.set.Body())
	case store.TypeSortedSet:
		k.rec.Value = store.CollectionValue(k.typ, k.zset.Body())
	case store.TypeStream:
		if !k.stream.SetState(k.stream.state) {
			return errBadStream
		}
		k.rec.Value = store.CollectionValue(k.typ, k.stream.Body())
	case store.TypeString, store.TypeNone:
	}
	return call(k.done, k.rec)
}
