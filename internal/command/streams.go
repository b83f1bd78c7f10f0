package command

import (
	"bytes"
	"iter"
	"math"
	"slices"
	"strconv"

	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// StreamSpecs returns the stream commands. They behave as in Redis 7.2, or as in the later version
// that introduced them.
func StreamSpecs() []*Spec {
	return grouped("stream", slices.Concat(
		streamRangeSpecs(), streamWriteSpecs(), streamReadSpecs(), pendingSpecs(), referenceSpecs(),
		[]*Spec{xgroupSpec(), xinfoSpec()},
	)...)
}

func streamRangeSpecs() []*Spec {
	const perEntry = "O(log(N)+M) for a stream of N entries and M entries returned"
	return []*Spec{
		{
			Name: "xlen", Arity: 2, Flags: FlagFast, Keys: oneKey(KeyRO), Since: "5.0.0", Complexity: "O(log N)",
			Summary: "Returns the number of entries in a stream.", Syntax: "key",
			Do: Reads(parseKey, xlen),
		},
		{
			Name: "xrange", Arity: -4, Keys: oneKey(KeyRO | KeyAccess), Since: "5.0.0", Complexity: perEntry, LexBounds: true,
			Summary: "Returns the entries of a stream whose IDs are within a range.", Syntax: "key start end [COUNT count]",
			Do: Reads(parseXRange(firstEnd), xrange),
		},
		{
			Name: "xrevrange", Arity: -4, Keys: oneKey(KeyRO | KeyAccess), Since: "5.0.0", Complexity: perEntry, LexBounds: true,
			Summary: "Returns the entries of a stream whose IDs are within a range, newest first.", Syntax: "key end start [COUNT count]",
			Do: Reads(parseXRange(lastEnd), xrange),
		},
	}
}

// parseStreamID parses "ms-seq", or "ms" with the given default for the sequence number.
func parseStreamID(arg []byte, seq uint64) (collection.StreamID, error) {
	const maxLen = 127 // as in Redis
	if len(arg) > maxLen {
		return collection.StreamID{}, resp.ErrStreamID
	}
	parse := func(digits []byte) (uint64, error) {
		return strconv.ParseUint(string(bytes.TrimPrefix(digits, []byte("+"))), 10, 64)
	}
	before, after, hasSeq := bytes.Cut(arg, []byte("-"))
	ms, err := parse(before)
	if err == nil && hasSeq {
		seq, err = parse(after)
	}
	if err != nil {
		return collection.StreamID{}, resp.ErrStreamID
	}
	return collection.StreamID{Ms: ms, Seq: seq}, nil
}

// parseStreamIDs parses a list of IDs.
func parseStreamIDs(args [][]byte) (ids []collection.StreamID, err error) {
	ids = make([]collection.StreamID, len(args))
	for i, arg := range args {
		if ids[i], err = parseStreamID(arg, 0); err != nil {
			return nil, err
		}
	}
	return ids, nil
}

// parseIDOrEnd is like parseStreamID, but also accepts "-" and "+" for the minimum and maximum IDs.
func parseIDOrEnd(arg []byte, seq uint64) (collection.StreamID, error) {
	switch string(arg) {
	case "-":
		return collection.StreamID{}, nil
	case "+":
		return collection.MaxStreamID(), nil
	}
	return parseStreamID(arg, seq)
}

// parseIDBound parses one end of a range of IDs, which is exclusive if it starts with "(". The
// result is inclusive.
func parseIDBound(arg []byte, which end) (collection.StreamID, error) {
	seq, step, empty := uint64(0), collection.StreamID.Next, resp.ErrIntervalStart
	if which == lastEnd {
		seq, step, empty = math.MaxUint64, collection.StreamID.Previous, resp.ErrIntervalEnd
	}
	rest, exclusive := bytes.CutPrefix(arg, []byte("("))
	if !exclusive {
		return parseIDOrEnd(arg, seq)
	}
	id, err := parseStreamID(rest, seq)
	if err != nil {
		return id, err
	}
	id, ok := step(id)
	if !ok {
		return id, empty
	}
	return id, nil
}

// idRange is an inclusive range of IDs.
type idRange struct{ start, end collection.StreamID }

func parseIDRange(start, end []byte) (r idRange, err error) {
	if r.start, err = parseIDBound(start, firstEnd); err == nil {
		r.end, err = parseIDBound(end, lastEnd)
	}
	return r, err
}

func idReply(id collection.StreamID) resp.Value {
	return resp.Bulk(id.Append(make([]byte, 0, 20)))
}

// maxEagerFields is the maximum number of fields for which an entry's reply is built eagerly.
const maxEagerFields = 64

// entryReply returns the reply for an entry of a shared stream, and the cost of building it.
func entryReply(e collection.StreamEntry) (reply resp.Value, work int64) {
	n := e.Len()
	if n > maxEagerFields {
		return resp.Array(idReply(e.ID), lazyFields(e, n)), 4 * valueWork
	}
	values := make([]resp.Value, 2, 2+2*n)
	for name, value := range e.Fields() {
		values = append(values, bulkBytes(name), bulkBytes(value))
	}
	values[0], values[1] = idReply(e.ID), resp.Array(values[2:]...)
	return resp.Array(values[:2]...), valueWork * int64(2+n)
}

func lazyFields(e collection.StreamEntry, n int) resp.Value {
	return resp.Lazy(resp.KindArray, 2*n, func(yield func(resp.Value) bool) {
		for name, value := range e.Fields() {
			if !yield(bulkBytes(name)) || !yield(bulkBytes(value)) {
				return
			}
		}
	})
}

// copyEntry returns the reply for an entry of a stream that is not shared, and charges for it.
func copyEntry(r *store.Reader, e collection.StreamEntry) resp.Value {
	reply, work := entryReply(e.Retain())
	r.Spend(work + int64(min(e.Size(), collection.MaxRetainCopy)))
	return reply
}

// entryArray returns the first n entries that entries yields for the stream in e, which may be nil.
func entryArray(r *store.Reader, e *store.Entry, n int, entries func(s *collection.Stream) iter.Seq[collection.StreamEntry]) resp.Value {
	switch {
	case n <= 0:
		return resp.Empty
	case n > maxCopiedElements:
		return lazyEntries(r.Stream(e), n, entries)
	}
	s, list := r.Borrow(e).Stream(), make([]resp.Value, 0, n)
	for entry := range entries(&s) {
		if list = append(list, copyEntry(r, entry)); len(list) == n || r.Left() < 0 {
			break
		}
	}
	return resp.Array(list...)
}

func lazyEntries(s collection.Stream, n int, entries func(s *collection.Stream) iter.Seq[collection.StreamEntry]) resp.Value {
	return resp.Lazy(resp.KindArray, n, func(yield func(resp.Value) bool) {
		left := n
		for entry := range entries(&s) {
			reply, _ := entryReply(entry)
			if left--; !yield(reply) || left == 0 {
				return
			}
		}
	})
}

// entriesFrom returns n entries of the stream in e, starting at the given index.
func entriesFrom(r *store.Reader, e *store.Entry, from, n int) resp.Value {
	return entryArray(r, e, n, func(s *collection.Stream) iter.Seq[collection.StreamEntry] { return s.From(from) })
}

// borrowStream opens the stream at key for reading. If the key does not exist, the entry is nil and
// the stream is empty.
func borrowStream(r *store.Reader, key []byte) (*store.Entry, collection.Stream, error) {
	e, err := find(r, key, store.TypeStream)
	if e != nil {
		r.Spend(searchWork)
	}
	return e, r.Borrow(e).Stream(), err
}

func xlen(r *store.Reader, key []byte) resp.Value {
	_, s, err := borrowStream(r, key)
	return resp.ErrOr(err, resp.Int(int64(s.Len())))
}

type xrangeOp struct {
	key   []byte
	ids   idRange
	from  end
	count int64
}

func parseXRange(from end) func(args [][]byte) (xrangeOp, error) {
	return func(args [][]byte) (op xrangeOp, err error) {
		op = xrangeOp{key: args[1], from: from, count: math.MaxInt64}
		start, end := args[2], args[3]
		if from == lastEnd {
			start, end = end, start
		}
		op.ids, err = parseIDRange(start, end)
		for rest := args[4:]; err == nil && len(rest) > 0; rest = rest[2:] {
			if len(rest) < 2 || !is(rest[0], "count") {
				return op, resp.ErrSyntax
			}
			op.count, err = resp.ParseInt(rest[1])
		}
		return op, err
	}
}

func xrange(r *store.Reader, op xrangeOp) resp.Value {
	e, s, err := borrowStream(r, op.key)
	switch {
	case err != nil || e == nil:
		return resp.ErrOr(err, resp.Empty)
	case op.count <= 0:
		return resp.NullArray
	}
	r.Spend(2 * searchWork)
	from, _ := s.Search(op.ids.start)
	to := s.SearchAfter(op.ids.end)
	n := int(min(int64(to-from), op.count))
	if op.from == firstEnd {
		return entriesFrom(r, e, from, n)
	}
	return entryArray(r, e, n, func(s *collection.Stream) iter.Seq[collection.StreamEntry] { return s.Back(to - 1) })
}
