package raftfsm

import (
	"fmt"
	"strconv"

	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/decimal"
)

// A stream is stored as the following records, in this order. Redis's commands cannot express all
// of a stream's state, so the records only resemble them. An ID is written as two numbers.
//
//	XSETID key last-id max-deleted-id entries-added
//	XTEMPLATE key field …                            for each template
//	XADD key id field value …                        for each entry
//	XGROUP key name last-id entries-read             for each group, followed by
//	XCONSUMER key name seen-time active-time         for each of its consumers, and
//	XPENDING key consumer id time count              for each of its pending entries

var errBadStream = fmt.Errorf("%w: malformed stream", ErrBadSnapshot)

// recordArgs builds the arguments of a record, reusing its memory.
type recordArgs struct {
	list   [][]byte
	digits []byte
}

func (a *recordArgs) reset(first ...[]byte) *recordArgs {
	clear(a.list)
	a.list, a.digits = append(a.list[:0], first...), a.digits[:0]
	return a
}

// numbers appends numbers. The halves of an ID are stored as signed integers with the same bits.
func (a *recordArgs) numbers(all ...int64) *recordArgs {
	for _, n := range all {
		from := len(a.digits)
		a.digits = strconv.AppendInt(a.digits, n, 10)
		a.list = append(a.list, a.digits[from:])
	}
	return a
}

func (a *recordArgs) id(id collection.StreamID) *recordArgs {
	return a.numbers(int64(id.Ms), int64(id.Seq))
}

func (w *keyWriter) stream(s collection.Stream) {
	var a recordArgs
	state := s.State()
	w.command("XSETID", a.id(state.LastID).id(state.MaxDeletedID).numbers(state.EntriesAdded).list...)
	for names := range s.Templates() {
		w.command("XTEMPLATE", names...)
	}
	for e := range s.From(0) {
		a.reset().id(e.ID)
		for name, value := range e.Fields() {
			a.list = append(a.list, name, value)
		}
		w.command("XADD", a.list...)
	}
	for g := range s.Groups() {
		w.command("XGROUP", a.reset(g.Name).id(g.LastID).numbers(g.EntriesRead).list...)
		for c := range s.Consumers(g.Name) {
			w.command("XCONSUMER", a.reset(c.Name).numbers(c.SeenTime, c.ActiveTime).list...)
		}
		for p := range s.PendingFrom(g.Name, collection.StreamID{}) {
			w.command("XPENDING", a.reset(p.Consumer).id(p.ID).numbers(p.DeliveryTime, p.DeliveryCount).list...)
		}
	}
}

// streamCommand writes a Redis command, whose key need not be the first argument.
func (w *keyWriter) streamCommand(name string, args ...[]byte) {
	w.record(recordMore, w.version, name, string(args[0]), args[1:]...)
}

// streamReader rebuilds a stream from its records.
type streamReader struct {
	collection.Stream
	state    collection.StreamState // to be set once the entries have been appended
	group    []byte                 // name of the last group
	hasGroup bool
}

// parseNumbers fills dst from args and reports whether args are exactly that many numbers.
func parseNumbers(dst []int64, args [][]byte) bool {
	if len(args) != len(dst) {
		return false
	}
	for i, arg := range args {
		var ok bool
		if dst[i], ok = decimal.Parse(arg); !ok {
			return false
		}
	}
	return true
}

func idOf(n []int64) collection.StreamID {
	return collection.StreamID{Ms: uint64(n[0]), Seq: uint64(n[1])}
}

// begin starts a stream, given the arguments of its first record after the key.
func (r *streamReader) begin(args [][]byte, seed uint64) error {
	var n [5]int64
	if !parseNumbers(n[:], args) {
		return errBadStream
	}
	*r = streamReader{
		Stream: collection.StreamOf(collection.Body{}, seed),
		state:  collection.StreamState{LastID: idOf(n[:]), MaxDeletedID: idOf(n[2:]), EntriesAdded: n[4]},
	}
	return nil
}

// extend applies a record, given its name and at least one argument after the key. It reports
// whether the record is valid.
func (r *streamReader) extend(record string, args [][]byte) bool {
	var n [4]int64
	switch name := args[0]; {
	case record == "XTEMPLATE":
		return r.AddTemplate(args)
	case record == "XADD":
		return len(args) > 2 && parseNumbers(n[:2], args[:2]) && r.Append(idOf(n[:]), args[2:])
	case len(name) > collection.MaxStreamName:
	case record == "XGROUP" && parseNumbers(n[:3], args[1:]):
		r.group, r.hasGroup = append(r.group[:0], name...), true
		return r.SetGroup(collection.Group{Name: name, LastID: idOf(n[:]), EntriesRead: n[2]})
	case record == "XCONSUMER" && r.hasGroup && parseNumbers(n[:2], args[1:]):
		return r.SetConsumer(r.group, collection.Consumer{Name: name, SeenTime: n[0], ActiveTime: n[1]})
	case record == "XPENDING" && r.hasGroup && parseNumbers(n[:], args[1:]):
		p := collection.PendingEntry{ID: idOf(n[:]), Consumer: name, DeliveryTime: n[2], DeliveryCount: n[3]}
		_, valid := r.Consumer(r.group, name)
		if p.IsReleased() {
			valid = len(name) == 0
		}
		return valid && r.SetPending(r.group, p)
	}
	return false
}
