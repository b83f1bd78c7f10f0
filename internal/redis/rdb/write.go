package rdb

import (
	"encoding/binary"
	"math"
)

// Writer writes a payload. The zero Writer must not be used.
type Writer struct {
	b       []byte
	kind    Kind
	version uint16
	first   int64 // the earliest deadline of a field, 0 if none has one
}

// NewWriter begins the payload of a value of n elements. room is about its size in bytes. deadline
// is the earliest one of a field, 0 if none has one.
func NewWriter(kind Kind, n, room int, deadline int64) *Writer {
	w := &Writer{b: make([]byte, 0, room), kind: kind, version: plainVersion, first: deadline}
	if deadline != 0 {
		w.version = timedVersion
		w.b = binary.LittleEndian.AppendUint64(append(w.b, codeTimedHash), uint64(deadline))
	} else {
		w.b = append(w.b, codeOf[kind])
	}
	if kind == String {
		return w
	}
	w.length(uint64(n))
	return w
}

// codeOf are the codes of the types without fields that have deadlines.
var codeOf = [...]byte{String: codeString, List: codeList, Set: codeSet, SortedSet: codeScores, Hash: codeHash}

// Add adds an element.
func (w *Writer) Add(e *Element) {
	w.life(e)
	w.text(e.Name)
	w.rest(e, w.text)
}

// life writes the deadline of a field, if some have one.
func (w *Writer) life(e *Element) {
	if w.first == 0 {
		return
	}
	life := uint64(0)
	if e.Deadline != 0 {
		life = uint64(e.Deadline-w.first) + 1
	}
	w.length(life)
}

// rest writes what comes behind the name of an element.
func (w *Writer) rest(e *Element, text func(b []byte)) {
	switch w.kind {
	case Hash:
		text(e.Value)
	case SortedSet:
		w.b = binary.LittleEndian.AppendUint64(w.b, math.Float64bits(e.Score))
	case String, List, Set:
	}
}

// Payload ends the payload and returns it. The writer must not be used any more.
func (w *Writer) Payload() []byte {
	w.b = binary.LittleEndian.AppendUint16(w.b, w.version)
	return binary.LittleEndian.AppendUint64(w.b, checksum(w.b))
}

func (w *Writer) text(b []byte) {
	w.length(uint64(len(b)))
	w.b = append(w.b, b...)
}

// length writes a number in the form of 1, 2, 5 or 9 bytes.
func (w *Writer) length(n uint64) {
	switch {
	case n < 1<<6:
		w.b = append(w.b, byte(n))
	case n < 1<<14:
		w.b = append(w.b, 0x40|byte(n>>8), byte(n))
	case n <= math.MaxUint32:
		w.b = binary.BigEndian.AppendUint32(append(w.b, 0x80), uint32(n))
	default:
		w.b = binary.BigEndian.AppendUint64(append(w.b, 0x81), n)
	}
}
