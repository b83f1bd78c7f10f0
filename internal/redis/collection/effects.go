package collection

import (
	"unsafe"

	"github.com/holdfast/holdfast/internal/redis/effects"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// recordedEdit is the result of a handle that has recorded all its changes.
type recordedEdit struct {
	tree    *Tree
	block   *byte
	effects effects.List
}

// TakeEffects returns commands that turn the Body that a handle was opened on into b, and never
// leave the collection empty in between. ok is false unless Log.Recording was set when the handle
// was opened, and b is the latest result of such a handle. It is also false for the few changes
// that no commands can reproduce, and if the handle was opened on an empty collection.
func (l *Log) TakeEffects(b Body) (list effects.List, ok bool) {
	last := l.recorded
	l.recorded = recordedEdit{}
	return last.effects, b.Len > 0 && last.tree == b.Tree && last.block == unsafe.SliceData(b.Block) //nolint:gosec // addresses are only compared
}

// record records a change. args may alias the tree, so it must be called before the change is made.
func (t *tree) record(op effects.Op, args ...[]byte) {
	if t.edit.recording {
		t.edit.effects = t.edit.effects.With(op, args...)
	}
}

// recordRange records a command whose arguments are the first and the last index of a range.
func (t *tree) recordRange(op effects.Op, first, last int) {
	if t.edit.recording {
		t.record(op, effects.Number(first), effects.Number(last))
	}
}

// stopRecording must be called for a change that no command can reproduce.
func (t *tree) stopRecording() { t.edit.recording, t.edit.effects = false, nil }

// recordSet records that f replaces the element old, which is nil for a new field.
func (h *Hash) recordSet(f *Field, old []byte) {
	if !h.t.edit.recording {
		return
	}
	var expireTime int64
	if old != nil && string(fieldOf(old).Value) == string(f.Value) {
		expireTime = fieldOf(old).ExpireTime
	} else {
		h.t.record(effects.HSet, f.Name, f.Value)
	}
	switch f.ExpireTime {
	case expireTime:
	case 0:
		h.t.record(effects.HPersist, []byte("FIELDS"), []byte("1"), f.Name)
	default:
		h.t.record(effects.HPExpireAt, f.ExpireArgs()...)
	}
}

// ExpireArgs returns the arguments, after the key, of the HPEXPIREAT that sets the field's TTL.
func (f *Field) ExpireArgs() [][]byte {
	return [][]byte{effects.Number(f.ExpireTime), []byte("FIELDS"), []byte("1"), f.Name}
}

func (z *SortedSet) recordSet(m Member) {
	if z.t.edit.recording {
		z.t.record(effects.ZAdd, resp.AppendDouble(make([]byte, 0, 32), m.Score), m.Name)
	}
}

// The commands for a stream do not reproduce the seen and active times of consumers.

func idArg(id StreamID) []byte { return id.Append(make([]byte, 0, 41)) }

func recordAppend(s *Stream, id StreamID, fields [][]byte) {
	if s.t.edit.recording {
		s.t.record(effects.XAdd, append(append(make([][]byte, 0, 16), idArg(id)), fields...)...)
		s.replayed.LastID = id
		s.replayed.EntriesAdded++
	}
}

func recordDelete(s *Stream, from, to int) {
	switch {
	case !s.t.edit.recording:
	case from == 0:
		s.t.record(effects.XTrim, []byte("MAXLEN"), effects.Number(s.len-to))
	default:
		for i := from; i < to; i++ {
			id := s.IDAt(i)
			if s.t.record(effects.XDel, idArg(id)); s.replayed.MaxDeletedID.Less(id) {
				s.replayed.MaxDeletedID = id
			}
		}
	}
}

// recordState sets the parts of the state that do not result from the other commands. Redis ignores
// a zero MAXDELETEDID, so if a trim with ACKED is replicated as XDEL, a Redis replica keeps that ID
// as its greatest deleted ID. The alternative would be to send the whole stream.
func recordState(s *Stream) {
	switch want := s.state; {
	case !s.t.edit.recording || s.replayed == want:
	case want.LastID.Less(want.MaxDeletedID) || want.LastID.Less(s.replayed.MaxDeletedID): // XSETID would fail
		s.t.stopRecording()
	default:
		s.t.record(effects.XSetID, want.SetIDArgs()...)
	}
}

// SetIDArgs returns the arguments, after the key, of the XSETID that gives a stream this state.
func (s StreamState) SetIDArgs() [][]byte {
	return [][]byte{idArg(s.LastID), []byte("ENTRIESADDED"), effects.Number(s.EntriesAdded), []byte("MAXDELETEDID"), idArg(s.MaxDeletedID)}
}

func recordGroup(s *Stream, g Group) {
	if !s.t.edit.recording {
		return
	}
	old, found := s.Group(g.Name)
	if !found {
		s.t.record(effects.XGroupCreate, g.Name, []byte("0"))
	}
	if !found || old.LastID != g.LastID || old.EntriesRead != g.EntriesRead {
		s.t.record(effects.XGroupSetID, g.SetIDArgs()...)
	}
}

// SetIDArgs returns the arguments, after the key, of the XGROUP SETID that restores the group's
// position.
func (g Group) SetIDArgs() [][]byte {
	return [][]byte{g.Name, idArg(g.LastID), []byte("ENTRIESREAD"), effects.Number(g.EntriesRead)}
}

func recordConsumer(s *Stream, group, name []byte) {
	if !s.t.edit.recording {
		return
	}
	if _, found := s.Consumer(group, name); !found {
		s.t.record(effects.XGroupCreateConsumer, group, name)
	}
}

func recordPending(s *Stream, group []byte, p PendingEntry) {
	if !s.t.edit.recording {
		return
	}
	if _, found := s.Search(p.ID); !found { // XCLAIM ignores an ID that has no entry
		s.t.stopRecording()
		return
	}
	op, args := p.Command(group)
	s.t.record(op, args...)
}

// Command returns the command that adds the pending entry to a group, provided that the stream has
// an entry with its ID. args are the arguments that follow the key.
func (p PendingEntry) Command(group []byte) (op effects.Op, args [][]byte) {
	id, count := idArg(p.ID), effects.Number(p.DeliveryCount)
	if p.IsReleased() {
		return effects.XNack, [][]byte{group, []byte("FAIL"), []byte("IDS"), []byte("1"), id, []byte("RETRYCOUNT"), count, []byte("FORCE")}
	}
	return effects.XClaim, [][]byte{
		group, p.Consumer, []byte("0"), id, []byte("TIME"), effects.Number(p.DeliveryTime),
		[]byte("RETRYCOUNT"), count, []byte("FORCE"), []byte("JUSTID"),
	}
}
