package store

import (
	"cmp"
	"encoding/binary"
	"errors"
	"maps"
	"slices"

	"github.com/zeebo/xxh3"
)

// A call that waits for elements, such as BLPOP, is part of the replicated state. So every node
// knows whose turn it is when there are some.

// WaitID names a call that waits: the process that serves the client, by a random number that is
// not 0, and the call's place among those of that process, from 1 on.
type WaitID struct{ Process, Seq uint64 }

// Waiter is a call that waits for a value of some type at one of its keys. It is never changed.
type Waiter struct {
	ID      WaitID
	Since   uint64 // the operation at which it began to wait, set by Tx.Wait; the first is served first
	DB      int
	Type    Type
	Keys    []string // each once
	User    string
	Command string // canonical name
	Args    [][]byte
}

// Place is where calls wait: at a key that may have a value of some type.
type Place struct {
	DB   int
	Type Type
	Key  string
}

// Limits of the calls that wait, in the whole cluster.
const (
	MaxWaiters     = 100_000
	MaxWaiterBytes = 32 << 20 // of their keys and arguments, with an estimate of the rest
	// WaiterShare is what a call may always take, so that large ones keep nobody else from waiting.
	WaiterShare = 1 << 10

	waiterOverhead = 300
	wordOverhead   = 100 // of a key or an argument
)

// ErrWaiters refuses a call that would exceed the limits.
var ErrWaiters = errors.New("store: too many calls wait")

// waiters are all calls that wait.
type waiters struct {
	byID    map[WaitID]*Waiter
	byPlace map[Place][]*Waiter // in the order of Since
	digest  uint64              // the sum of their hashes
	bytes   int64
}

func (w *Waiter) place(key string) Place { return Place{DB: w.DB, Type: w.Type, Key: key} }

// size is about how much memory a call takes, in bytes.
func (w *Waiter) size() int64 {
	size := waiterOverhead + len(w.User) + len(w.Command) + wordOverhead*(len(w.Keys)+len(w.Args))
	for _, key := range w.Keys {
		size += len(key)
	}
	for _, arg := range w.Args {
		size += len(arg)
	}
	return int64(size)
}

// hash is a checksum of all that does not follow from the rest.
func (w *Waiter) hash() uint64 {
	b := make([]byte, 0, 256)
	for _, n := range []uint64{w.ID.Process, w.ID.Seq, w.Since, uint64(w.DB)} {
		b = binary.LittleEndian.AppendUint64(b, n)
	}
	b = appendString(appendString(b, w.User), w.Command)
	for _, arg := range w.Args {
		b = append(binary.LittleEndian.AppendUint64(b, uint64(len(arg))), arg...)
	}
	return mix(xxh3.Hash(b))
}

func (ws *waiters) add(w *Waiter) {
	if ws.byID == nil {
		ws.byID, ws.byPlace = map[WaitID]*Waiter{}, map[Place][]*Waiter{}
	}
	ws.byID[w.ID] = w
	for _, key := range w.Keys {
		p := w.place(key)
		ws.byPlace[p] = append(ws.byPlace[p], w)
	}
	ws.digest += w.hash()
	ws.bytes += w.size()
}

func (ws *waiters) remove(w *Waiter) {
	delete(ws.byID, w.ID)
	for _, key := range w.Keys {
		p := w.place(key)
		queue := ws.byPlace[p]
		at, _ := slices.BinarySearchFunc(queue, w.Since, func(x *Waiter, since uint64) int { return cmp.Compare(x.Since, since) })
		switch {
		case len(queue) == 1:
			delete(ws.byPlace, p)
		case at == 0: // the usual one, in O(1)
			queue[0] = nil
			ws.byPlace[p] = queue[1:]
		default:
			ws.byPlace[p] = slices.Delete(queue, at, at+1)
		}
	}
	ws.digest -= w.hash()
	ws.bytes -= w.size()
}

// list are all calls, in no order.
func (ws *waiters) list() []*Waiter {
	if len(ws.byID) == 0 {
		return nil
	}
	all := make([]*Waiter, 0, len(ws.byID))
	for _, w := range ws.byID {
		all = append(all, w)
	}
	return all
}

// Wait has a call wait from the present operation on. The store owns w and what it points to. Undo
// does not undo this, so nothing that may fail can follow in the same operation.
func (tx *Tx) Wait(w Waiter) error {
	ws := &tx.store.waiters
	size := w.size()
	if len(ws.byID) >= MaxWaiters || size > WaiterShare && ws.bytes+size > MaxWaiterBytes || ws.byID[w.ID] != nil {
		return ErrWaiters
	}
	w.Since = tx.version()
	ws.add(&w)
	tx.store.countWaiters()
	return nil
}

// EndWait removes a call that waits, and reports whether there was one. Undo does not undo it.
func (tx *Tx) EndWait(id WaitID) bool {
	ws := &tx.store.waiters
	w := ws.byID[id]
	if w != nil {
		ws.remove(w)
		tx.store.countWaiters()
	}
	return w != nil
}

// EndWaits is EndWait for all calls of a process, or for all there are if process is 0. It returns
// them in no order.
func (tx *Tx) EndWaits(process uint64) (ended []WaitID) {
	for id := range tx.store.waiters.byID {
		if process == 0 || id.Process == process {
			ended = append(ended, id)
		}
	}
	for _, id := range ended {
		tx.EndWait(id)
	}
	return ended
}

// NextWaiter is the call whose turn it is at a place. It is nil if none waits there, or if the key
// has no value of the type. It selects the database of the place.
func (tx *Tx) NextWaiter(p Place) *Waiter {
	tx.Use(p.DB)
	queue := tx.store.waiters.byPlace[p]
	if len(queue) == 0 {
		return nil
	}
	if e := tx.Peek([]byte(p.Key)); e == nil || e.value.typ != p.Type {
		return nil
	}
	return queue[0]
}

// Waiting is how many calls wait. It is one atomic load.
func (s *Store) Waiting() int { return int(s.published.waiters.Load()) }

func (s *Store) countWaiters() { s.published.waiters.Store(int64(len(s.waiters.byID))) }

// WaitIDs are the names of the calls that wait, in no order.
func (s *Store) WaitIDs() []WaitID {
	if s.Waiting() == 0 {
		return nil
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	return slices.AppendSeq(make([]WaitID, 0, len(s.waiters.byID)), maps.Keys(s.waiters.byID))
}

// Awaited returns the places among the keys of events at which calls wait for what is there now,
// each once and in the order of the events. If nobody waits it is one atomic load. work is what the
// search has cost beyond a look at each key: after SWAPDB there may be many places.
func (s *Store) Awaited(events []Event) (places []Place, work int64) {
	if s.Waiting() == 0 {
		return nil, 0
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	seen, swapped := map[Place]bool{}, map[int]bool{}
	add := func(p Place) {
		if !seen[p] {
			seen[p] = true
			places = append(places, p)
		}
	}
	for i := range events {
		e := &events[i]
		if e.Class != ClassFlushed {
			if p := (Place{DB: e.DB, Type: s.typeAt(e.DB, e.Key), Key: e.Key}); len(s.waiters.byPlace[p]) > 0 {
				add(p)
			}
			continue
		}
		if !swapped[e.DB] && s.dbs[e.DB].keys.len > 0 {
			swapped[e.DB] = true
			work += LookWork * int64(len(s.waiters.byPlace))
			for _, p := range s.awaitedIn(e.DB) {
				add(p)
			}
		}
	}
	return places, work
}

// typeAt is the type of the value at a key.
func (s *Store) typeAt(db int, key string) Type {
	if e := s.dbs[db].keys.find(s.seeds.hash([]byte(key)), []byte(key)); e != nil {
		return e.value.typ
	}
	return TypeNone
}

// awaitedIn are the places of a database at which calls wait for what is there, those first whose
// first call has waited longest.
func (s *Store) awaitedIn(db int) (places []Place) {
	all := s.waiters.byPlace
	for p := range all {
		if p.DB == db && s.typeAt(db, p.Key) == p.Type {
			places = append(places, p)
		}
	}
	slices.SortFunc(places, func(a, b Place) int {
		return cmp.Or(cmp.Compare(all[a][0].Since, all[b][0].Since), cmp.Compare(a.Key, b.Key))
	})
	return places
}

// Waiters are the calls that waited at the freeze, in the order in which they came.
func (f *Frozen) Waiters() []*Waiter {
	slices.SortFunc(f.waiters, func(a, b *Waiter) int { return cmp.Compare(a.Since, b.Since) })
	return f.waiters
}

// LoadWaiter adds a call that waits to a new store, in the order of Frozen.Waiters.
func (s *Store) LoadWaiter(w Waiter) {
	s.waiters.add(&w)
	s.countWaiters()
}
