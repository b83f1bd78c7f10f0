package rdb

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
)

// Split makes Next return a large collection as consecutive records of about partSize encoded bytes
// each, so that the Stream's size limit applies to each part instead of the whole collection. Every
// part is a valid payload unless the key is a Redis stream, in which case only Record.Commands can
// read the parts, and the last part holds all consumer groups. An unsupported part is always the
// last part returned for its key. A collection that is encoded as a single string, such as a
// listpack, is never split.
func (s *Stream) Split(partSize int) { s.partSize = partSize }

// remainder describes the unread part of a collection.
type remainder struct {
	record Record // the next part, without its payload
	code   byte
	head   []byte // the bytes that precede the item count
	item   string // layout of an item, which is an element or a node
	tail   string // layout of what follows the items
	count  uint64 // number of unread items
}

// beginParts reads a collection up to its first item.
func (s *Stream) beginParts(r Record, code byte, layout string) {
	head, list, _ := strings.Cut(layout, "(")
	item, tail, _ := strings.Cut(list, ")")
	prefix, _ := s.in.capture(s.maxSize, func() { s.in.skipLayout(head) }) // at most 8 bytes
	s.rest = remainder{record: r, code: code, head: bytes.Clone(prefix), item: item, tail: tail}
	s.rest.count = s.in.length()
}

func (s *Stream) readPart() (r Record, err error) {
	rest, n := &s.rest, uint64(0)
	items, fits := s.in.capture(s.maxSize, func() {
		// Once the size limit is exceeded, skip all remaining items.
		for ; n < rest.count && s.in.err == nil && (len(s.in.captured) < s.partSize || s.in.budget < 0); n++ {
			s.in.skipLayout(rest.item)
		}
		if n == rest.count {
			s.in.skipLayout(rest.tail)
		}
	})
	rest.count -= n
	r = rest.record
	if r.More = rest.count > 0; r.More {
		rest.record.Key, rest.record.Continued = bytes.Clone(r.Key), true
	}
	if !fits {
		r.Unsupported = fmt.Sprintf(tooLargeFormat, s.maxSize)
	}
	if !fits || s.in.err != nil {
		return r, s.in.err
	}
	w := Writer{b: slices.Clip(rest.head)}
	w.length(n)
	r.Payload, err = newPayload(rest.code, append(w.b, items...), s.maxSize)
	return r, err
}
