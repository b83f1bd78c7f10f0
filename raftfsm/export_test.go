package raftfsm

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strconv"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// Minimal commands for exercising the FSM. The real commands have their own tests.
var (
	SpecSet    = write("set", applySet)          // SET key value [PXAT time]
	SpecDel    = write("del", applyDel)          // DEL key
	SpecIncr   = write("incr", applyIncr)        // INCR key
	SpecExpire = write("pexpireat", applyExpire) // PEXPIREAT key time
	SpecRandom = write("random", applyRandom)    // RANDOM key: sets key to a random number
	SpecBoom   = write("boom", applyBoom)        // BOOM key: sets key, then panics
	SpecSub    = container("config", write("put", applySet))
	// FIELDS key time name …: sets hash fields that expire at the given time.
	SpecFields = write("fields", applyFields)
	SpecTake   = &command.Spec{Name: "take", Arity: 2, Do: command.Handler{Route: command.RouteWrite, Check: acceptAll, Apply: applyDel, Wait: waitForKey}}
	SpecGet    = &command.Spec{Name: "get", Do: command.Handler{Route: command.RouteRead, Read: readGet}}
	SpecLen    = &command.Spec{Name: "dbsize", Do: command.Handler{Route: command.RouteRead, Read: readLen}}
	SpecBad    = &command.Spec{Name: "badread", Do: command.Handler{Route: command.RouteRead, Read: readBoom}}
	SpecExec   = &command.Spec{Name: "exec", Do: command.Handler{Route: command.RouteLocal}}
	SpecPing   = &command.Spec{Name: "ping", Do: command.Handler{Route: command.RouteLocal}}
)

// Lookup finds the test commands.
func Lookup(name string) *command.Spec {
	for _, s := range []*command.Spec{
		SpecSet, SpecDel, SpecIncr, SpecExpire, SpecRandom, SpecBoom, SpecFields, SpecTake, SpecGet, SpecLen, SpecBad,
	} {
		if s.Name == name {
			return s
		}
	}
	return nil
}

func write(name string, apply func(tx *store.Tx, args [][]byte) resp.Value) *command.Spec {
	return &command.Spec{Name: name, Do: command.Handler{Route: command.RouteWrite, Apply: apply}}
}

func container(name string, sub ...*command.Spec) *command.Spec {
	return &command.Spec{Name: name, Sub: sub}
}

func applySet(tx *store.Tx, args [][]byte) resp.Value {
	expireTime := int64(0)
	if len(args) == 5 {
		expireTime, _ = strconv.ParseInt(string(args[4]), 10, 64)
	}
	tx.Set(args[1], store.StringValue(append([]byte{}, args[2]...)), expireTime)
	tx.Notify(store.ClassString, "set", args[1])
	return resp.OK
}

func applyDel(tx *store.Tx, args [][]byte) resp.Value { return resp.Flag(tx.Delete(args[1])) }

func acceptAll([][]byte) error { return nil }

func waitForKey(args [][]byte) command.Wait { return command.Wait{Keys: args[1:]} }

func applyIncr(tx *store.Tx, args [][]byte) resp.Value {
	n := int64(0)
	if e := tx.Find(args[1]); e != nil {
		n, _ = strconv.ParseInt(string(e.Value().Bytes()), 10, 64)
	}
	n++
	tx.Set(args[1], store.StringValue(strconv.AppendInt(nil, n, 10)), store.KeepTTL)
	return resp.Int(n)
}

func applyExpire(tx *store.Tx, args [][]byte) resp.Value {
	e := tx.Find(args[1])
	if e == nil {
		return resp.Zero
	}
	expireTime, _ := strconv.ParseInt(string(args[2]), 10, 64)
	tx.SetExpireTime(e, expireTime)
	return resp.One
}

func applyRandom(tx *store.Tx, args [][]byte) resp.Value {
	n := strconv.FormatUint(tx.Random64(), 10)
	tx.Set(args[1], store.StringValue([]byte(n)), 0)
	return resp.BulkString(n)
}

func applyFields(tx *store.Tx, args [][]byte) resp.Value {
	e := tx.Find(args[1])
	h := tx.Hash(nil)
	if e != nil && e.Value().Type() == store.TypeHash {
		h = tx.Hash(e)
	}
	expireTime, _ := strconv.ParseInt(string(args[2]), 10, 64)
	for _, name := range args[3:] {
		h.Set(collection.Field{Name: name, ExpireTime: expireTime})
	}
	n := h.Len()
	tx.Set(args[1], store.CollectionValue(store.TypeHash, h.Body()), store.KeepTTL)
	return resp.Int(int64(n))
}

func applyBoom(tx *store.Tx, args [][]byte) resp.Value {
	applySet(tx, [][]byte{nil, args[1], []byte("half-way")})
	return resp.Int(int64(args[len(args)][0]))
}

func readGet(r *store.Reader, args [][]byte) resp.Value {
	if e := r.Find(args[1]); e != nil {
		return resp.Bulk(e.Value().Bytes())
	}
	return resp.Null
}

func readLen(r *store.Reader, _ [][]byte) resp.Value { return resp.Int(int64(r.Len())) }

func readBoom(_ *store.Reader, args [][]byte) resp.Value {
	return resp.Int(int64(args[len(args)][0]))
}

// Entry encodes an entry of requests, as if proposed by another process.
func Entry(timestamp int64, seed uint64, reqs ...command.Request) []byte {
	h := entryHeader{level: 1, timestamp: timestamp, seed: seed}
	for i := range reqs {
		h.addUsers(&reqs[i])
	}
	data := appendHeader(nil, h, len(reqs))
	for i := range reqs {
		data = appendRequest(data, &reqs[i], &h)
	}
	return data
}

// TickEntry encodes an entry with one tick.
func TickEntry(timestamp int64, expired ...store.ExpiredKey) []byte {
	return appendTick(appendHeader(nil, entryHeader{level: 1, timestamp: timestamp}, 1), expired)
}

// TickAndEvictionEntry encodes an entry with a tick and an eviction.
func TickAndEvictionEntry(timestamp int64, expired []store.ExpiredKey, keys ...store.EvictedKey) []byte {
	return appendEviction(appendTick(appendHeader(nil, entryHeader{level: 1, timestamp: timestamp}, 2), expired), keys)
}

// EstablishEntry encodes an establishing entry.
func EstablishEntry(timestamp int64, clusterID string, s store.Settings) []byte {
	return appendEstablish(appendHeader(nil, entryHeader{level: 1, timestamp: timestamp}, 1),
		establishment{node: "n1", clusterID: clusterID, hashSeed: [2]uint64{1, 2}, settings: s})
}

// SnapshotAtLevel returns an empty snapshot as written by a release with the given apply level.
func SnapshotAtLevel(level uint64) []byte {
	var buf bytes.Buffer
	f := store.New(1).Freeze()
	defer f.Release()
	if _, err := writeSnapshot(&buf, snapshotHeader{level: level, databases: 1}, f); err != nil {
		panic(err)
	}
	return buf.Bytes()
}

// WaitingTicks returns the number of queued ticks.
func WaitingTicks(p *Proposer) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.mu.ticks)
}

// Crossed exposes Checkpoints.crossed.
func Crossed(c *Checkpoints, before, index uint64, used int64) bool {
	return c.crossed(before, index, func() int64 { return used })
}

// LevelOf returns the apply level of an entry.
func LevelOf(entry []byte) uint64 {
	d := decode(entry)
	level, _ := d.version()
	return level
}

// Export verifies the snapshot in r and writes its keys to w as an append-only file that Redis can
// load. The output is complete only if Export returns nil.
func Export(w io.Writer, r io.Reader) error {
	return readSnapshot(r, visitor{command: func(cmd []byte) error {
		_, err := w.Write(cmd)
		return err
	}})
}

// LevelEntry encodes an entry that raises the cluster to the newest apply level.
func LevelEntry(timestamp int64) []byte {
	return append(appendHeader(nil, entryHeader{level: command.Level, timestamp: timestamp}, 1), byte(unitLevel))
}

// SessionsEntry encodes an entry with one step of background work for session policies.
func SessionsEntry(timestamp int64) []byte {
	return append(appendHeader(nil, entryHeader{level: 1, timestamp: timestamp}, 1), byte(unitMaintenance))
}

// OwnEntries returns an entry for every kind of unit that the node proposes itself, built to act on
// as much of st as it can. A kind that has no encoder here gets a nil entry.
func OwnEntries(st *store.Store, timestamp int64, s store.Settings) map[byte][]byte {
	evicted, _ := store.NewEvictor(st, 1).Choose(timestamp, 1<<62, maxEvicted, defaultSamples)
	units := map[unitKind][]byte{
		unitTick:        appendTick(nil, st.Expired(nil, timestamp, maxTickKeys)),
		unitEviction:    appendEviction(nil, evicted),
		unitMaintenance: {byte(unitMaintenance)},
		unitEstablish:   appendEstablish(nil, establishment{node: "n1"}),
		unitEndWaits:    appendWait(nil, unitEndWaits, store.WaitID{Process: 1}),
		unitMember:      appendMember([]byte{byte(unitMember)}, store.Member{ID: "n1"}),
		unitSettings:    appendSettings([]byte{byte(unitSettings)}, s),
		unitLevel:       {byte(unitLevel)},
		unitHealth:      appendHealth([]byte{byte(unitHealth)}, nil),
	}
	entries := map[byte][]byte{}
	for kind := unitKind(1); ; kind++ {
		d := decode([]byte{byte(kind)})
		switch u, err := newEntryDecoder(Lookup).unit(&d); {
		case errors.Is(err, ErrNewerEntry):
			return entries
		case u.isRequest():
		case units[kind] == nil:
			entries[byte(kind)] = nil
		default:
			entries[byte(kind)] = append(appendHeader(nil, entryHeader{level: 1, timestamp: timestamp}, 1), units[kind]...)
		}
	}
}

// MaintainSessions commits a step of background work for the session policies, even if none is due.
func MaintainSessions(ctx context.Context, p *Proposer) {
	_ = p.put(ctx, []byte{byte(unitMaintenance)})
}
