package command

import (
	"github.com/holdfast/holdfast/internal/redis/hyperloglog"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// HyperLogLogSpecs returns the HyperLogLog commands.
func HyperLogLogSpecs() []*Spec {
	return grouped("hyperloglog", []*Spec{
		{
			Name: "pfadd", Arity: -2, Flags: FlagDenyOOM | FlagFast, Keys: oneKey(KeyRW | KeyInsert), Since: "2.8.9",
			Complexity: "O(N) in the number of elements",
			Summary:    "Adds elements to a HyperLogLog, creating the key if needed.", Syntax: "key [element ...]",
			Do: Writes(parseNames, pfadd),
		},
		{
			Name: "pfcount", Arity: -2, Flags: FlagMayReplicate, Keys: everyKey(KeyRW | KeyAccess), Since: "2.8.9",
			Complexity: "O(N) in the number of keys, with a large constant",
			Summary:    "Estimates the number of distinct elements in the union of one or more HyperLogLogs.", Syntax: "key [key ...]",
			Do: Reads(parseKeys, pfcount),
		},
		{
			Name: "pfmerge", Arity: -2, Flags: FlagDenyOOM, Since: "2.8.9",
			Keys:       []Keys{{Flags: KeyRW | KeyAccess | KeyInsert, First: 1, Step: 1}, {Flags: KeyRO | KeyAccess, First: 2, Last: -1, Step: 1}},
			Complexity: "O(N) in the number of keys, with a large constant",
			Summary:    "Merges HyperLogLogs into a destination key.", Syntax: "destkey sourcekey [sourcekey ...]",
			Do: Writes(parseKeys, pfmerge),
		},
	}...)
}

// Work charged for operations on HyperLogLog sketches. See store.Meter.
const (
	sketchWork      = 40_000  // reading all registers
	sketchRunWork   = 10      // reading one byte of a sparse sketch
	sketchMergeWork = 400_000 // updating all registers
	sketchAddWork   = 50      // adding an element; a sparse sketch costs 1 more per byte
)

// findSketch returns the entry and the sketch at key. Both are nil if the key does not exist. The
// sketch is valid until the key changes.
func findSketch(r *store.Reader, key []byte) (*store.Entry, *hyperloglog.Sketch, error) {
	e, err := findString(r, key)
	if e == nil || err != nil {
		return nil, nil, err
	}
	s, ok := hyperloglog.Parse(r.Borrow(e).Bytes())
	if !ok {
		return nil, nil, resp.ErrNotHLL
	}
	return e, s, nil
}

func storeSketch(tx *store.Tx, key []byte, s *hyperloglog.Sketch) {
	setString(tx, key, s.Bytes(), store.KeepTTL, "pfadd")
}

func pfadd(tx *store.Tx, op namesOp) resp.Value {
	e, s, err := findSketch(&tx.Reader, op.key)
	if err != nil {
		return resp.Err(err)
	}
	if s != nil && s.Dense() {
		return pfaddDense(tx, e, op)
	}
	changed := e == nil
	if changed {
		s = hyperloglog.New()
	}
	for _, element := range op.names {
		cost := int64(sketchAddWork)
		if !s.Dense() {
			cost += int64(len(s.Bytes()))
		}
		if tx.Spend(cost + int64(len(element))); tx.Left() < 0 {
			return resp.Err(resp.ErrWork)
		}
		raised, err := s.Add(element)
		if err != nil {
			return resp.Err(resp.ErrCorruptHLL)
		}
		changed = changed || raised
	}
	if changed {
		storeSketch(tx, op.key, s)
	}
	return resp.Flag(changed)
}

// pfaddDense changes the registers of a dense sketch in place.
func pfaddDense(tx *store.Tx, e *store.Entry, op namesOp) resp.Value {
	s := tx.EditString(e, 0)
	for _, element := range op.names {
		if tx.Spend(sketchAddWork + int64(len(element))); tx.Left() < 0 {
			return resp.Err(resp.ErrWork)
		}
		hyperloglog.AddDense(&s, element)
	}
	return resp.Flag(storeString(tx, &s, op.key, "pfadd"))
}

// unionOf returns the union of the sketches at keys, ignoring missing keys.
func unionOf(r *store.Reader, keys [][]byte) (*hyperloglog.Union, error) {
	u := new(hyperloglog.Union)
	r.Spend(sketchWork)
	for _, key := range keys {
		_, s, err := findSketch(r, key)
		if err != nil {
			return nil, err
		}
		if s == nil {
			continue
		}
		if r.SpendTime(min(sketchRunWork*int64(len(s.Bytes())), sketchWork)); r.Left() < 0 {
			return nil, resp.ErrWork
		}
		if u.Add(s) != nil {
			return nil, resp.ErrCorruptHLL
		}
	}
	return u, nil
}

// pfcount implements PFCOUNT as a read-only command. Redis, by contrast, caches the estimate by
// writing it back to the key.
func pfcount(r *store.Reader, keys [][]byte) resp.Value {
	if len(keys) > 1 {
		u, err := unionOf(r, keys)
		if err != nil {
			return resp.Err(err)
		}
		return resp.Int(int64(u.Estimate()))
	}
	_, s, err := findSketch(r, keys[0])
	if s == nil {
		return resp.ErrOr(err, resp.Zero)
	}
	r.Spend(sketchWork)
	n, err := s.Estimate()
	if err != nil {
		return resp.Err(resp.ErrCorruptHLL)
	}
	return resp.Int(int64(n))
}

func pfmerge(tx *store.Tx, keys [][]byte) resp.Value {
	u, err := unionOf(&tx.Reader, keys)
	if err != nil {
		return resp.Err(err)
	}
	_, s, err := findSketch(&tx.Reader, keys[0])
	if err != nil {
		return resp.Err(err)
	}
	if s == nil {
		s = hyperloglog.New()
	}
	tx.Spend(sketchMergeWork)
	if s.Merge(u) != nil {
		return resp.Err(resp.ErrCorruptHLL)
	}
	storeSketch(tx, keys[0], s)
	return resp.OK
}
