package rdb

import (
	"encoding/binary"
	"math"
)

// Writer encodes a payload. The zero value is not usable.
type Writer struct {
	b         []byte
	kind      Kind
	version   uint16
	minExpire int64 // earliest expire time of any field; 0 for none
}

// NewWriter starts the payload for a value with n elements. sizeHint is the approximate size in
// bytes. minExpire is the earliest expire time of any field, or 0 for none. For a stream, use
// StreamPayload instead.
func NewWriter(kind Kind, n, sizeHint int, minExpire int64) *Writer {
	w := &Writer{b: make([]byte, 0, sizeHint), kind: kind, version: plainVersion, minExpire: minExpire}
	if minExpire != 0 {
		w.version = fieldTTLVersion
		w.b = binary.LittleEndian.AppendUint64(append(w.b, codeHashTTL), uint64(minExpire))
	} else {
		w.b = append(w.b, codeOf[kind])
	}
	if kind == String {
		return w
	}
	w.length(uint64(n))
	return w
}

// codeOf maps each value type to its RDB type code. A hash with field TTLs uses codeHashTTL
// instead.
var codeOf = [...]byte{String: codeString, List: codeList, Set: codeSet, SortedSet: codeScores, Hash: codeHash}

// Add adds an element.
func (w *Writer) Add(e *Element) {
	w.writeTTL(e)
	w.writeString(e.Name)
	w.writeValue(e, w.writeString)
}

// writeTTL writes a field's expire time as an offset from the earliest expire time. It does nothing
// if the hash has no field TTLs.
func (w *Writer) writeTTL(e *Element) {
	if w.minExpire == 0 {
		return
	}
	ttl := uint64(0)
	if e.ExpireTime != 0 {
		ttl = uint64(e.ExpireTime-w.minExpire) + 1
	}
	w.length(ttl)
}

// writeValue writes the value or score that follows an element's name.
func (w *Writer) writeValue(e *Element, text func(b []byte)) {
	switch w.kind {
	case Hash:
		text(e.Value)
	case SortedSet:
		w.b = binary.LittleEndian.AppendUint64(w.b, math.Float64bits(e.Score))
	case String, List, Set, StreamKind:
	}
}

// Payload appends the footer and returns the payload. The Writer must not be used afterward.
func (w *Writer) Payload() []byte {
	w.b = binary.LittleEndian.AppendUint16(w.b, w.version)
	return binary.LittleEndian.AppendUint64(w.b, checksum(w.b))
}

func (w *Writer) writeString(b []byte) {
	w.length(uint64(len(b)))
	w.b = append(w.b, b...)
}

// length writes n in RDB length encoding, using 1, 2, 5 or 9 bytes.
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
