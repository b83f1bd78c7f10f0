// Package streamsync expresses a stream as commands that Redis 7.0 accepts, except that entries
// released by XNACK require Redis 8.8. The commands do not reproduce the seen and active times of
// consumers.
package streamsync

import (
	"slices"

	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/effects"
	"github.com/holdfast/holdfast/internal/redis/rdb"
)

// Emit receives one command. It must not retain args.
type Emit func(name string, args ...[]byte)

// Create emits commands that create s at key, which must not exist. Each command has at most one
// entry, unless only Replace can reproduce the stream.
func Create(emit Emit, key []byte, s collection.Stream) {
	missing, state := missingEntries(&s), s.State()
	if state.LastID.Less(state.MaxDeletedID) || len(missing) > 0 && (missing[0].IsZero() || state.LastID.Less(missing[len(missing)-1])) {
		Replace(emit, key, s) // XADD or XSETID would fail
		return
	}
	w := effects.Writer{Emit: func(op effects.Op, args [][]byte) { emit(op.String(), args...) }}
	w.Write(effects.XGroupCreate, key, nil, []byte("0"), []byte("MKSTREAM")) // creates an empty stream
	w.Write(effects.XGroupDestroy, key, nil)
	// XCLAIM ignores an ID that has no entry, so missing entries get temporary placeholders.
	addEntries(&w, key, &s, missing)
	addGroups(&w, key, &s)
	for _, id := range missing {
		if s.Len() > 0 && s.FirstID().Less(id) {
			w.Write(effects.XDel, key, id.Append(nil))
		}
	}
	if len(missing) > 0 { // unlike XDEL, this does not affect the greatest deleted ID
		w.Write(effects.XTrim, key, []byte("MAXLEN"), effects.Number(s.Len()))
	}
	w.Write(effects.XSetID, key, state.SetIDArgs()...)
	for g := range s.Groups() { // after XSETID, because Redis 8 caps entries-read at entries-added
		w.Write(effects.XGroupSetID, key, g.SetIDArgs()...)
	}
	w.Flush()
}

// Replace emits a single command that overwrites key with s and clears its TTL.
func Replace(emit Emit, key []byte, s collection.Stream) {
	emit("RESTORE", key, []byte("0"), rdb.StreamPayload(&s, 0), []byte("REPLACE"))
}

// missingEntries returns, in order, the IDs that are pending although their entries were removed.
func missingEntries(s *collection.Stream) (ids []collection.StreamID) {
	for g := range s.Groups() {
		for p := range s.PendingFrom(g.Name, collection.StreamID{}) {
			if _, found := s.Search(p.ID); !found {
				ids = append(ids, p.ID)
			}
		}
	}
	slices.SortFunc(ids, collection.StreamID.Compare)
	return slices.Compact(ids)
}

func addEntries(w *effects.Writer, key []byte, s *collection.Stream, missing []collection.StreamID) {
	var args [][]byte
	for e := range s.From(0) {
		for ; len(missing) > 0 && missing[0].Less(e.ID); missing = missing[1:] {
			w.Write(effects.XAdd, key, missing[0].Append(nil), nil, nil)
		}
		args = append(args[:0], e.ID.Append(nil))
		for name, value := range e.Fields() {
			args = append(args, name, value)
		}
		w.Write(effects.XAdd, key, args...)
	}
	for _, id := range missing {
		w.Write(effects.XAdd, key, id.Append(nil), nil, nil)
	}
}

func addGroups(w *effects.Writer, key []byte, s *collection.Stream) {
	for g := range s.Groups() {
		w.Write(effects.XGroupCreate, key, g.Name, []byte("0"))
		for c := range s.Consumers(g.Name) {
			w.Write(effects.XGroupCreateConsumer, key, g.Name, c.Name)
		}
		for p := range s.PendingFrom(g.Name, collection.StreamID{}) {
			op, args := p.Command(g.Name)
			w.Write(op, key, args...)
		}
	}
}
