package collection

import (
	"slices"

	"github.com/holdfast/holdfast/internal/redis/effects"
)

// mode determines how a handle treats the Body that it was opened on.
type mode uint8

const (
	sharing   mode = iota // the handle makes the Body immutable
	borrowing             // the handle only reads, and only until the Body is edited
	editing               // the handle may modify the Body in place
)

// stamp records when a block or node was created or patched. Stamps increase along the versions of
// a collection. An even stamp is that of the handle that allocated the memory. An odd stamp is one
// less than that of a handle that saved parts of older memory in a Log and then modified it. If a
// subtree is newer than a savepoint or a shared version, then so are its ancestors.
type stamp uint64

func (s stamp) next() stamp { return s + 2 }

func (s stamp) patched() bool { return s%2 == 1 }

// Borrow returns a Body for opening a read-only handle that does not share b. The handle and the
// slices that it returns are valid until b is edited or its Block is overwritten; see Retain. The
// handle's Body method panics.
func (b Body) Borrow() Body {
	b.mode = borrowing
	return b
}

// Edit returns a Body for opening one handle that modifies b.Tree in place, except for the parts
// that are shared. Once the handle has changed an element, b must either be replaced by the result
// of the handle's Body method or be restored with log.Rollback. Until then, only its Len, Size,
// Hash and NextExpiry remain valid. After its Body method has been called, the handle is borrowed.
//
// b.Block is copied before it is changed, unless privateBlock is true. In that case the handle
// takes ownership of the block, including its spare capacity, and log does not record changes to
// it. The resulting Block may then have any amount of spare capacity.
func (b Body) Edit(log *Log, privateBlock bool) Body {
	b.mode, b.log, b.privateBlock = editing, log, privateBlock && b.Tree == nil
	return b
}

// edit is the state of a handle in mode editing.
type edit struct {
	log          *Log
	source       *Tree // the tree being edited; nil if it was shared or the Body was a single block
	floor        stamp // see Tree.floor
	privateBlock bool
	patched      bool // the handle has called patch
	recording    bool // effects holds all changes so far
	effects      effects.List
}

func (t *tree) beginEdit(b *Body) {
	t.stamp = max(t.stamp, b.log.clock.next())
	b.log.clock = t.stamp
	t.edit = edit{log: b.log, privateBlock: b.privateBlock, recording: b.log.Recording && b.Len > 0}
	switch {
	case b.privateBlock:
		t.root.stamp = t.stamp
	case b.Tree == nil:
	case b.Tree.Shared() || b.Tree.log != b.log:
		t.edit.floor = b.Tree.stamp
	default:
		t.edit.source, t.edit.floor = b.Tree, b.Tree.floor
	}
}

func (t *tree) endEdit() {
	log, source := t.edit.log, t.edit.source
	if source != nil && source.Shared() {
		panic("collection: a tree was shared during an edit") //nolint:forbidigo // a bug in the caller
	}
	if source != nil && source.stamp <= log.saved && t.kind != named {
		log.sources = append(log.sources, source)
	}
	if t.edit.patched {
		log.unfinished--
	}
	t.mode, t.edit = borrowing, edit{}
}

// Shared reports whether the tree is immutable.
func (t *Tree) Shared() bool { return t.shared.Load() }

// Share makes the tree immutable: neither later edits nor a rollback will affect it. t may be nil.
// Calls to Share may be concurrent with each other and with borrowed handles, provided that the Log
// of the last edit has been reset. Until the tree is shared, they must not be concurrent with any
// use of that Log.
func (t *Tree) Share() {
	if t == nil || t.Shared() {
		return
	}
	if len(t.log.slots)+len(t.log.spans) > 0 {
		since := max(t.floor, t.log.start)
		t.elements.detach(since)
		t.named.detach(since)
	}
	t.shared.Store(true)
}

// detach replaces the memory that was patched after the given stamp with copies, because a rollback
// would overwrite it.
func (s *subtree) detach(since stamp) {
	if s.stamp <= since {
		return
	}
	if s.stamp.patched() {
		s.stamp++
		s.block = slices.Clone(s.block)
		if s.node != nil {
			s.node = &node{children: slices.Clone(s.node.children)}
		}
	}
	if s.node != nil {
		for i := range s.node.children {
			s.node.children[i].detach(since)
		}
	}
}

// Log is the undo log for edits. It saves memory before an edit overwrites it, so a rollback works
// even if the edit was interrupted by a panic.
//
// A Log holds at most about maxLogBytes. When it is full, edits copy a block or node instead of
// saving it. The copy is newer than the last savepoint, so modifying it needs no record.
//
// The zero Log is empty. A Log is not safe for concurrent use and must not be copied.
type Log struct {
	// Recording makes handles record their changes; see TakeEffects.
	Recording bool
	recorded  recordedEdit

	clock stamp // the stamp of the latest edit
	start stamp // clock at the last Reset
	saved stamp // clock at the last savepoint

	slots   []savedSlot
	spans   [][]byte // parts of blocks, whose old contents are concatenated in data
	data    []byte
	sources []*Tree // trees that existed at a savepoint and were then replaced by an edit

	unfinished int // see Unfinished
}

// savedSlot holds the old value of one child of a node.
type savedSlot struct {
	at  *subtree
	old subtree
}

const (
	maxLogBytes = 1 << 20
	slotBytes   = 96 // size of a savedSlot
	spanBytes   = 24 // size of a slice
	// maxPatches is roughly the number of changes that fit in a Log.
	maxPatches = 256
)

// SaveBytes saves b, which need not belong to a collection, so that Rollback restores it. It
// returns false if b does not fit in the Log.
func (l *Log) SaveBytes(b []byte) bool {
	fits := l.size()+len(b) < maxLogBytes
	if fits {
		l.saveSpan(b)
	}
	return fits
}

func (l *Log) full() bool { return l.size() >= maxLogBytes }

func (l *Log) size() int { return len(l.data) + spanBytes*len(l.spans) + slotBytes*len(l.slots) }

func (l *Log) saveSlot(s *subtree) { l.slots = append(l.slots, savedSlot{at: s, old: *s}) }

func (l *Log) saveSpan(b []byte) { l.spans, l.data = append(l.spans, b), append(l.data, b...) }

// Unfinished reports whether a handle may have modified a tree in place and has not yet returned
// the new Body.
func (l *Log) Unfinished() bool { return l.unfinished > 0 }

// Savepoint is a position in a Log.
type Savepoint struct{ slots, spans, data, sources int }

// Savepoint returns a savepoint that is valid until Reset or a rollback to an earlier savepoint.
// Handles opened with Edit before the call must not be changed after it.
func (l *Log) Savepoint() Savepoint {
	l.saved = l.clock
	return Savepoint{slots: len(l.slots), spans: len(l.spans), data: len(l.data), sources: len(l.sources)}
}

// Rollback restores the trees that were edited since the savepoint. The Bodies that those edits
// returned become invalid unless they were shared, except for Len, Size, Hash and NextExpiry.
func (l *Log) Rollback(p Savepoint) {
	for _, span := range slices.Backward(l.spans[p.spans:]) {
		rest := len(l.data) - len(span)
		copy(span, l.data[rest:])
		l.data = l.data[:rest]
	}
	for _, slot := range slices.Backward(l.slots[p.slots:]) {
		*slot.at = slot.old
	}
	// A restored tree has unchanged parts in common with its later versions, which may be shared.
	for _, t := range l.sources[p.sources:] {
		t.Share()
	}
	l.truncate(p)
}

// Reset discards the records, which makes the edits so far permanent.
func (l *Log) Reset() {
	l.truncate(Savepoint{})
	l.start = l.clock
	if cap(l.sources) > maxPatches {
		l.sources = nil
	}
}

func (l *Log) truncate(p Savepoint) {
	clear(l.slots[p.slots:])
	clear(l.spans[p.spans:])
	clear(l.sources[p.sources:])
	l.slots, l.spans, l.data, l.sources = l.slots[:p.slots], l.spans[:p.spans], l.data[:p.data], l.sources[:p.sources]
	l.saved, l.unfinished, l.recorded = l.clock, 0, recordedEdit{}
}
