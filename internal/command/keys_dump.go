package command

import (
	"errors"
	"iter"
	"math"

	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/rdb"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

func dumpSpecs() []*Spec {
	return []*Spec{
		{
			Name: "dump", Arity: 2, Keys: oneKey(KeyRO | KeyAccess), Since: "2.6.0", Tips: nondeterministic(), Complexity: "O(N) in the size of the value",
			Summary: "Serializes the value of a key for RESTORE, in a Redis-compatible format.", Syntax: "key",
			Do: Reads(parseKey, dump),
		},
		{
			Name: "restore", Arity: -4, Flags: FlagDenyOOM, Keys: oneKey(KeyOW | KeyUpdate), Since: "2.6.0", Audit: Audit{Never: true},
			Complexity: "O(N) in the size of the value",
			Summary: "Creates a key from a DUMP payload produced by Holdfast or Redis. " +
				"APPEND and SINCE are Holdfast extensions: APPEND adds a stream payload to an existing stream, and SINCE sets the session's start time if the command begins a session.",
			Syntax: "key ttl serialized-value [REPLACE | APPEND] [ABSTTL] [IDLETIME seconds] [FREQ frequency] [SINCE unix-time-milliseconds]",
			Do:     restoreHandler(),
		},
	}
}

var dumpKinds = [...]rdb.Kind{
	store.TypeString: rdb.String, store.TypeHash: rdb.Hash, store.TypeList: rdb.List, store.TypeSet: rdb.Set,
	store.TypeSortedSet: rdb.SortedSet,
}

func dump(r *store.Reader, key []byte) resp.Value {
	e := r.Find(key)
	if e == nil {
		return resp.Null
	}
	v := e.Value()
	if r.Spend(e.Size() + readWork*int64(v.Len())); v.Type() == store.TypeStream {
		chargeStreamDump(r, r.Stream(e))
	}
	if r.Left() < 0 {
		return resp.Err(resp.ErrWork)
	}
	return resp.Bulk(DumpPayload(v, int(e.Size())))
}

// chargeStreamDump charges for the work that a stream's size does not reflect: the field names that
// its entries share, and the searches for the records of each group and consumer.
func chargeStreamDump(r *store.Reader, s collection.Stream) {
	const byteWork = 6 // the payload outgrows its buffer
	for e := range s.From(0) {
		if r.Spend(byteWork*int64(e.Size()) + 2*readWork*int64(1+e.Len())); r.Left() < 0 {
			return
		}
	}
	for g := range s.Groups() {
		if r.Spend(seekWork * int64(8+3*s.ConsumerCount(g.Name))); r.Left() < 0 {
			return
		}
	}
}

// DumpPayload serializes a value as DUMP does. sizeHint is the value's approximate size in bytes.
func DumpPayload(v store.Value, sizeHint int) []byte {
	if v.Type() == store.TypeStream {
		s := collection.StreamOf(v.Body(), 0)
		return rdb.StreamPayload(&s, sizeHint)
	}
	body := v.Body()
	w := rdb.NewWriter(DumpKind(v.Type()), v.Len(), sizeHint, body.NextExpiry())
	DumpElements(v, func(e rdb.Element) { w.Add(&e) })
	return w.Payload()
}

// DumpKind returns the RDB kind for values of type t.
func DumpKind(t store.Type) rdb.Kind { return dumpKinds[t] }

// DumpElements passes the elements of v, which must not be a stream, to add.
func DumpElements(v store.Value, add func(e rdb.Element)) {
	switch v.Type() {
	case store.TypeHash:
		hash := collection.HashOf(v.Body(), 0)
		for f := range hash.All() {
			add(rdb.Element{Name: f.Name, Value: f.Value, ExpireTime: f.ExpireTime})
		}
	case store.TypeList:
		list := collection.ListOf(v.Body(), 0)
		for item := range list.From(0) {
			add(rdb.Element{Name: item})
		}
	case store.TypeSet:
		set := collection.SetOf(v.Body(), 0)
		for name := range set.All() {
			add(rdb.Element{Name: name})
		}
	case store.TypeSortedSet:
		set := collection.SortedSetOf(v.Body(), 0)
		for m := range set.From(0) {
			add(rdb.Element{Name: m.Name, Score: m.Score})
		}
	default:
		add(rdb.Element{Name: v.Bytes()})
	}
}

type restoreOp struct {
	key, payload []byte
	expiry       expiry
	replace      bool
	append       bool  // add the payload to a stream, which lets an import send a large stream in parts
	idle         int64 // seconds since the last access
	frequency    int64 // LFU counter, as shown by OBJECT FREQ
	since        int64 // start time of the session in the value, in ms; 0 for now
}

// heavyPayload is the payload size above which RESTORE may take milliseconds.
const heavyPayload = 32 << 10

func restoreHandler() Handler {
	h := Writes(parseRestore, restore)
	h.Heavy = func(args [][]byte) bool { return len(args[3]) > heavyPayload }
	return h
}

func parseRestore(args [][]byte) (op restoreOp, err error) {
	op = restoreOp{key: args[1], payload: args[3]}
	u := ttlMillis
	accessOption := "" // IDLETIME and FREQ are mutually exclusive
	for i := 4; i < len(args); i++ {
		switch hasValue := i+1 < len(args); {
		case is(args[i], "replace") && !op.append:
			op.replace = true
		case is(args[i], "append") && !op.replace:
			op.append = true
		case is(args[i], "absttl"):
			u = unixMillis
		case is(args[i], "idletime") && hasValue && accessOption != "freq":
			i++
			accessOption = "idletime"
			op.idle, err = parseUpTo(math.MaxInt64, args[i], resp.ErrIdleTime)
		case is(args[i], "freq") && hasValue && accessOption != "idletime":
			i++
			accessOption = "freq"
			op.frequency, err = parseUpTo(255, args[i], resp.ErrFrequency)
		case is(args[i], "since") && hasValue:
			i++
			op.since, err = parseUpTo(math.MaxInt64, args[i], resp.ErrSessionSince)
		default:
			err = resp.ErrSyntax
		}
		if err != nil {
			return restoreOp{}, err
		}
	}
	n, err := parseUpTo(math.MaxInt64, args[2], resp.ErrTTL)
	if err != nil {
		return restoreOp{}, err
	}
	if n > 0 {
		op.expiry = expiry{milli: n, relative: u.isRelative(), given: true, command: "restore"}
	}
	if rdb.Check(op.payload) != nil {
		return restoreOp{}, resp.ErrPayload
	}
	return op, nil
}

func restore(tx *store.Tx, op restoreOp) resp.Value {
	expireTime, err := op.expiry.resolve(tx.Now())
	if err != nil {
		return resp.Err(err)
	}
	old := tx.Find(op.key)
	switch {
	case old == nil || op.replace:
		old = nil
	case !op.append:
		return resp.Err(resp.ErrBusyKey)
	case old.Type() != store.TypeStream:
		return resp.Err(resp.ErrWrongType)
	}
	v, err := decodePayload(tx, &op, old)
	if err != nil {
		return resp.Err(err)
	}
	if expireTime != 0 && tx.HasPassed(expireTime) || v.Type() != store.TypeString && v.Len() == 0 {
		remove(tx, op.key)
		return resp.OK
	}
	e := tx.Set(op.key, v, expireTime)
	tx.Notify(store.ClassGeneric, "restore", op.key)
	tx.BackdateSessions(op.since)
	if op.idle > 0 {
		e.SetAccessTime(tx.Now() - min(op.idle, tx.Now()/1000)*1000)
	}
	if op.frequency > 0 {
		e.SetFrequency(int(op.frequency))
	}
	return resp.OK
}

// decodePayload returns the value in a DUMP payload. A hash whose fields have all expired decodes
// as an empty hash. If old is not nil, the result is its stream with the payload appended.
func decodePayload(tx *store.Tx, op *restoreOp, old *store.Entry) (store.Value, error) {
	limit := tx.Left() / 2 // storing the data costs as much again
	r, err := rdb.NewReader(op.payload, limit)
	if err != nil || op.append && r.Kind() != rdb.StreamKind {
		return store.Value{}, resp.ErrPayloadData
	}
	defer func() { tx.Spend(limit - r.Budget()) }() // charge for decompression even if decoding fails
	if r.Kind() == rdb.StreamKind {
		return loadStream(tx, r, tx.Stream(old))
	}
	var loadErr error
	v, unique := loadValue(tx, r.Kind(), func(yield func(*rdb.Element) bool) {
		for e := range r.Elements() {
			size := int64(len(e.Name) + len(e.Value))
			tx.Spend(loadWork[r.Kind()] + size)
			switch {
			case e.ExpireTime > maxFieldExpireTime:
				loadErr = resp.ErrPayloadData
			case !fits(tx, size):
				loadErr = resp.ErrTooBig
			case tx.Left() < 0:
				loadErr = resp.ErrWork
			}
			if loadErr != nil || !yield(e) {
				return
			}
		}
	})
	switch {
	case loadErr != nil:
		return store.Value{}, loadErr
	case errors.Is(r.Err(), rdb.ErrTooLarge):
		return store.Value{}, resp.ErrWork
	case r.Err() != nil || !unique:
		return store.Value{}, resp.ErrPayloadData
	}
	return v, nil
}

// loadStream returns s with the stream in a payload added to it.
func loadStream(tx *store.Tx, r *rdb.Reader, s collection.Stream) (store.Value, error) {
	err := r.LoadStream(&s, max(alwaysFits, tx.System().Settings.MaxEntryBytes), func(work int64) error {
		if tx.Spend(work); tx.Left() < 0 {
			return resp.ErrWork
		}
		return nil
	})
	switch {
	case err == nil:
		return store.CollectionValue(store.TypeStream, s.Body()), nil
	case errors.Is(err, rdb.ErrStreamName):
		err = resp.ErrStreamName
	case errors.Is(err, rdb.ErrTooLarge):
		err = resp.ErrTooBig
	case errors.Is(err, rdb.ErrFormat):
		err = resp.ErrPayloadData
	}
	return store.Value{}, err
}

// loadWork is the cost of loading one element into a new collection, by kind.
var loadWork = [...]int64{rdb.String: 0, rdb.List: 100, rdb.Set: 250, rdb.SortedSet: 600, rdb.Hash: 250}

// loadValue builds a value from its elements. The second result is false if a hash, set or sorted
// set contains duplicates.
func loadValue(tx *store.Tx, kind rdb.Kind, elements iter.Seq[*rdb.Element]) (v store.Value, unique bool) {
	names := mapped(elements, func(e *rdb.Element) []byte { return e.Name })
	switch kind {
	case rdb.List:
		list := tx.List(nil)
		list.Fill(names)
		return store.CollectionValue(store.TypeList, list.Body()), true
	case rdb.Set:
		set := tx.Reader.Set(nil)
		unique = set.Load(names)
		return store.CollectionValue(store.TypeSet, set.Body()), unique
	case rdb.SortedSet:
		set := tx.SortedSet(nil)
		unique = set.Load(mapped(elements, func(e *rdb.Element) collection.Member {
			return collection.Member{Name: e.Name, Score: e.Score}
		}))
		return store.CollectionValue(store.TypeSortedSet, set.Body()), unique
	case rdb.Hash:
		hash := tx.Hash(nil)
		unique = hash.Load(mapped(elements, func(e *rdb.Element) collection.Field {
			return collection.Field{Name: e.Name, Value: e.Value, ExpireTime: e.ExpireTime}
		}))
		if !tx.Replicating() {
			hash.Expire(tx.Now())
		}
		return store.CollectionValue(store.TypeHash, hash.Body()), unique
	case rdb.String, rdb.StreamKind:
	}
	for text := range names {
		v = store.StringValue(clone(text))
	}
	return v, true
}

func mapped[A, B any](seq iter.Seq[A], fn func(A) B) iter.Seq[B] {
	return func(yield func(B) bool) {
		for a := range seq {
			if !yield(fn(a)) {
				return
			}
		}
	}
}
