package lineage

import (
	"encoding/binary"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/host"
)

// maxSpans is the number of terms that a history covers. The spans must fit in one frame.
const maxSpans = 128

// A span states that all commands with an index from First to Last are committed and have the given
// term. Last is the index of a command. Spans say nothing about Raft's own entries.
type span struct {
	Term  uint64 `json:"term"`
	First uint64 `json:"first"`
	Last  uint64 `json:"last"`
	// Checksum belongs to the first command in the span. It distinguishes two leaders of the same
	// term, which a node that has forgotten its vote can elect.
	Checksum uint32 `json:"checksum"`
}

// contradicts reports whether s and other cannot describe the same log.
func (s span) contradicts(other span) bool {
	switch {
	case s.Term < other.Term:
		return s.Last >= other.First
	case s.Term > other.Term:
		return other.Last >= s.First
	}
	return s.First == other.First && s.Checksum != other.Checksum
}

// A history summarizes the committed log with one span per term, oldest first. Like PostgreSQL's
// timeline history, it outlives log compaction. It has a gap where a snapshot replaced the log.
type history []span

// head returns the position of the last command, or zero if the history is empty.
func (h history) head() host.Position {
	if len(h) == 0 {
		return host.Position{}
	}
	last := h[len(h)-1]
	return host.Position{Term: last.Term, Index: last.Last}
}

// extend adds the committed command e, unless the history already covers it. There must be no
// command between the index previous and e. Like append, extend may modify h.
func (h history) extend(e *raft.Log, previous uint64) history {
	head := h.head()
	if e.Index <= head.Index {
		return h
	}
	if e.Term == head.Term {
		h[len(h)-1].Last = e.Index
		return h
	}

	h = append(h, span{
		Term:     e.Term,
		First:    min(max(previous, head.Index)+1, e.Index),
		Last:     e.Index,
		Checksum: binary.BigEndian.Uint32(e.Extensions),
	})
	return h[max(0, len(h)-maxSpans):]
}

// contradicts reports whether h and other cannot describe the same log. A history never contradicts
// an earlier or later version of itself.
func (h history) contradicts(other history) bool {
	return slices.ContainsFunc(h, func(s span) bool {
		return slices.ContainsFunc(other, s.contradicts)
	})
}

// excludes reports whether a log that has an entry at p cannot also have one at other, because
// terms never decrease along a log. The zero position excludes nothing.
func excludes(p, other host.Position) bool {
	return p.Index <= other.Index && p.Term > other.Term || p.Index >= other.Index && p.Term < other.Term
}
