package store

import (
	"cmp"
	"encoding/binary"
	"errors"
	"maps"
	"slices"

	"github.com/zeebo/xxh3"
)

// Blocked calls such as BLPOP are part of the replicated state, so every node agrees on which
// waiter is served when elements arrive.

// WaitID identifies a waiter. Process is the nonzero random ID of the process that serves the
// client. Seq is a per-process sequence number that starts at 1.
type WaitID struct{ Process, Seq uint64 }

// Waiter is an immutable record of a blocked call that is waiting for one of its keys to hold a
// value of a given type. A waiter of TypeStream instead waits until its consumer group has entries
// to deliver or no longer exists.
type Waiter struct {
	ID      WaitID
	Since   uint64 // operation number set by Tx.Wait; the lowest is served first
	DB      int
	Type    Type
	Keys    []string // without duplicates
	Group   []byte   // the consumer group, for TypeStream
	User    string
	Command string // canonical command name
	Args    [][]byte
}

// WaitKey identifies a queue of waiters by key and awaited value type.
type WaitKey struct {
	DB   int
	Type Type
	Key  string
}

// Cluster-wide limits on waiters.
const (
	MaxWaiters     = 100_000
	MaxWaiterBytes = 32 << 20 // total size of keys and arguments, plus estimated overhead
	// WaiterAllowance is the size up to which a waiter is exempt from MaxWaiterBytes. The exemption
	// keeps large waiters from locking out small ones.
	WaiterAllowance = 1 << 10

	waiterOverhead = 300
	argOverhead    = 100 // overhead per key or argument, in bytes
)

// ErrTooManyWaiters is returned when adding a waiter would exceed the limits.
var ErrTooManyWaiters = errors.New("store: too many blocked clients")

// waiters indexes all blocked calls.
type waiters struct {
	byID   map[WaitID]*Waiter
	byKey  map[WaitKey][]*Waiter // sorted by Since
	digest uint64                // sum of the waiter hashes
	bytes  int64
}

func (w *Waiter) waitKey(key string) WaitKey { return WaitKey{DB: w.DB, Type: w.Type, Key: key} }

// size returns the approximate memory usage of the waiter in bytes.
func (w *Waiter) size() int64 {
	size := waiterOverhead + len(w.User) + len(w.Command) + argOverhead*(len(w.Keys)+len(w.Args))
	for _, key := range w.Keys {
		size += len(key)
	}
	for _, arg := range w.Args {
		size += len(arg)
	}
	return int64(size)
}

// hash returns a checksum of the fields that cannot be derived from the others.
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
		ws.byID, ws.byKey = map[WaitID]*Waiter{}, map[WaitKey][]*Waiter{}
	}
	ws.byID[w.ID] = w
	for _, key := range w.Keys {
		p := w.waitKey(key)
		ws.byKey[p] = append(ws.byKey[p], w)
	}
	ws.digest += w.hash()
	ws.bytes += w.size()
}

func (ws *waiters) remove(w *Waiter) {
	delete(ws.byID, w.ID)
	for _, key := range w.Keys {
		p := w.waitKey(key)
		queue := ws.byKey[p]
		at := indexIn(queue, w.Since)
		switch {
		case len(queue) == 1:
			delete(ws.byKey, p)
		case at == 0: // the common case; reslicing is O(1)
			queue[0] = nil
			ws.byKey[p] = queue[1:]
		default:
			ws.byKey[p] = slices.Delete(queue, at, at+1)
		}
	}
	ws.digest -= w.hash()
	ws.bytes -= w.size()
}

// indexIn returns the index of the first waiter in a queue whose Since is at least since.
func indexIn(queue []*Waiter, since uint64) int {
	at, _ := slices.BinarySearchFunc(queue, since, func(w *Waiter, since uint64) int { return cmp.Compare(w.Since, since) })
	return at
}

// list returns all waiters in unspecified order.
func (ws *waiters) list() []*Waiter {
	if len(ws.byID) == 0 {
		return nil
	}
	return slices.AppendSeq(make([]*Waiter, 0, len(ws.byID)), maps.Values(ws.byID))
}

// Wait registers w as of the current operation and takes ownership of the memory that w references.
// Undo does not remove the waiter, so the operation must not fail after calling Wait.
func (tx *Tx) Wait(w Waiter) error {
	ws := &tx.store.waiters
	size := w.size()
	if len(ws.byID) >= MaxWaiters || size > WaiterAllowance && ws.bytes+size > MaxWaiterBytes || ws.byID[w.ID] != nil {
		return ErrTooManyWaiters
	}
	w.Since = tx.version()
	ws.add(&w)
	tx.store.published.countWaiters(ws)
	return nil
}

// RemoveWaiter removes a waiter and reports whether it existed. Undo does not revert this.
func (tx *Tx) RemoveWaiter(id WaitID) bool {
	ws := &tx.store.waiters
	w := ws.byID[id]
	if w != nil {
		ws.remove(w)
		tx.store.published.countWaiters(ws)
	}
	return w != nil
}

// RemoveWaiters removes the waiters of the given process, or all waiters if process is 0. It
// returns their IDs in unspecified order.
func (tx *Tx) RemoveWaiters(process uint64) []WaitID {
	return tx.removeWaiters(func(w *Waiter) bool { return process == 0 || w.ID.Process == process })
}

func (tx *Tx) removeWaiters(match func(w *Waiter) bool) (removed []WaitID) {
	for id, w := range tx.store.waiters.byID {
		if match(w) {
			removed = append(removed, id)
		}
	}
	for _, id := range removed {
		tx.RemoveWaiter(id)
	}
	return removed
}

// NextWaiter returns the first waiter in the queue for p that can be served, or nil if there is
// none. If after is not nil, it considers only the waiters queued behind it. As a side effect, it
// selects database p.DB.
func (tx *Tx) NextWaiter(p WaitKey, after *Waiter) *Waiter {
	tx.Select(p.DB)
	queue := tx.store.waiters.byKey[p]
	if after != nil {
		queue = queue[indexIn(queue, after.Since+1):]
	}
	if len(queue) == 0 {
		return nil
	}
	e := tx.Peek([]byte(p.Key))
	switch hasType := e != nil && e.Type() == p.Type; {
	case p.Type == TypeStream && hasType:
		return tx.nextConsumer(e, queue)
	case p.Type == TypeStream || hasType:
		return queue[0]
	}
	return nil
}

// nextConsumer returns the first waiter whose group in the stream e has entries to deliver or does
// not exist.
func (tx *Tx) nextConsumer(e *Entry, queue []*Waiter) *Waiter {
	s := tx.Borrow(e).Stream()
	for i, w := range queue {
		if tx.work += waiterWork; i > 0 && string(w.Group) == string(queue[i-1].Group) {
			continue
		}
		tx.work += ChangeWork
		if g, found := s.Group(w.Group); !found || s.SearchAfter(g.LastID) < s.Len() {
			return w
		}
	}
	return nil
}

// WaiterCount returns the number of waiters. It is lock-free.
func (s *Store) WaiterCount() int { return int(s.published.waiters.Load()) }

func (p *published) countWaiters(ws *waiters) { p.waiters.Store(int64(len(ws.byID))) }

// WaitIDs returns the IDs of all waiters in unspecified order.
func (s *Store) WaitIDs() []WaitID {
	if s.WaiterCount() == 0 {
		return nil
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	return slices.AppendSeq(make([]WaitID, 0, len(s.waiters.byID)), maps.Keys(s.waiters.byID))
}

// ReadyKeys returns the keys that appear in the events and have waiters that may now be served. The
// keys are in event order, without duplicates. The second result is the extra work of scanning the
// waiters after a flush or SWAPDB, which can be large. ReadyKeys is lock-free if there are no
// waiters.
func (s *Store) ReadyKeys(events []Event) (ready []WaitKey, work int64) {
	if s.WaiterCount() == 0 {
		return nil, 0
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	seen, swapped := map[WaitKey]bool{}, map[int]bool{}
	add := func(p WaitKey) {
		if len(s.waiters.byKey[p]) > 0 && !seen[p] {
			seen[p] = true
			ready = append(ready, p)
		}
	}
	for i := range events {
		e := &events[i]
		if e.Class == ClassGroup {
			continue
		}
		if e.Class != ClassFlushed {
			add(WaitKey{DB: e.DB, Type: TypeStream, Key: e.Key})
			add(WaitKey{DB: e.DB, Type: s.typeAt(e.DB, e.Key), Key: e.Key})
			continue
		}
		if !swapped[e.DB] {
			swapped[e.DB] = true
			work += LookupWork * int64(len(s.waiters.byKey))
			for _, p := range s.readyKeysIn(e.DB) {
				add(p)
			}
		}
	}
	return ready, work
}

func (s *Store) typeAt(db int, key string) Type {
	if e := s.dbs[db].keys.find(s.seeds.hash([]byte(key)), []byte(key)); e.header != nil {
		return e.value.typ()
	}
	return TypeNone
}

// readyKeysIn returns the keys in database db whose waiters may be served, starting with the key
// that has the oldest waiter.
func (s *Store) readyKeysIn(db int) (ready []WaitKey) {
	all := s.waiters.byKey
	for p := range all {
		if p.DB == db && (p.Type == TypeStream || s.typeAt(db, p.Key) == p.Type) {
			ready = append(ready, p)
		}
	}
	slices.SortFunc(ready, func(a, b WaitKey) int {
		return cmp.Or(cmp.Compare(all[a][0].Since, all[b][0].Since), cmp.Compare(a.Key, b.Key))
	})
	return ready
}

// Waiters returns the waiters as of the freeze, oldest first.
func (f *Frozen) Waiters() []*Waiter {
	slices.SortFunc(f.waiters, func(a, b *Waiter) int { return cmp.Compare(a.Since, b.Since) })
	return f.waiters
}

// LoadWaiter adds a waiter to a new store. Waiters must be loaded in the order returned by
// Frozen.Waiters.
func (s *Store) LoadWaiter(w Waiter) {
	s.waiters.add(&w)
	s.published.countWaiters(&s.waiters)
}
