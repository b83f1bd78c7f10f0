package rdb

import (
	"bufio"
	"errors"
	"fmt"
	"hash/crc64"
	"io"
	"strings"
)

// source wraps a reader and checksums the bytes read. After an error, all reads return zero values.
type source struct {
	in       *bufio.Reader
	sum      uint64 // running checksum, with its bits inverted
	err      error
	captured []byte // see capture
	budget   int64  // bytes that may still be captured; negative when not capturing
}

// capture runs the callback and returns the bytes that it consumed, which are valid until the next
// call. If they exceed the budget, fits is false.
func (s *source) capture(budget int64, consume func()) (captured []byte, fits bool) {
	s.captured, s.budget = s.captured[:0], budget
	consume()
	fits = s.budget >= 0
	s.budget = -1
	return s.captured, fits
}

// next returns the next n bytes, which are valid until the next call. n must not exceed the
// reader's buffer size.
func (s *source) next(n int) []byte {
	if s.err != nil {
		return nil
	}
	b, err := s.in.Peek(n)
	if err != nil {
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		s.err = fmt.Errorf("rdb: %w", err)
		return nil
	}
	s.sum = crc64.Update(s.sum, jones, b)
	if s.budget >= 0 {
		if s.budget -= int64(n); s.budget >= 0 {
			s.captured = append(s.captured, b...)
		}
	}
	_, _ = s.in.Discard(n) // cannot fail after Peek
	return b
}

func (s *source) skip(n uint64) {
	for n > 0 && s.err == nil {
		part := min(n, uint64(s.in.Size()))
		s.next(int(part))
		n -= part
	}
}

func (s *source) byte() byte {
	if b := s.next(1); b != nil {
		return b[0]
	}
	return 0
}

// uint reads a little-endian integer of up to 8 bytes.
func (s *source) uint(size int) uint64 {
	c := cursor{b: s.next(size)}
	return c.uint(uint64(size))
}

func (s *source) length() uint64 {
	n, encoding := s.lengthOrEncoding()
	if encoding >= 0 {
		s.fail()
		return 0
	}
	return n
}

func (s *source) lengthOrEncoding() (n uint64, encoding int) {
	first, err := s.in.Peek(1)
	size := 1
	if err == nil {
		size = lengthSize(first[0])
	}
	c := cursor{b: s.next(size)}
	n, encoding = c.lengthOrEncoding()
	if c.bad {
		s.fail()
	}
	return n, encoding
}

func (s *source) fail() {
	if s.err == nil {
		s.err = ErrFormat
	}
}

func (s *source) skipString() {
	n, encoding := s.lengthOrEncoding()
	switch encoding {
	case encodingInt8, encodingInt16, encodingInt32:
		s.skip(1 << encoding)
	case encodingLZF:
		n = s.length()
		s.length()
		s.skip(n)
	default:
		if encoding > 0 {
			s.fail()
		}
		s.skip(n)
	}
}

// skipLayout skips the items described by layout:
//
//	s      a string
//	l      a length
//	8      8 bytes
//	t      a score encoded as a string
//	a      an array
//	m      module data
//	(...)  a count, followed by that many repetitions of the enclosed layout
func (s *source) skipLayout(layout string) {
	for i := 0; i < len(layout) && s.err == nil; i++ {
		switch layout[i] {
		case 's':
			s.skipString()
		case 'l':
			s.length()
		case '8':
			s.skip(8)
		case 't':
			if n := s.byte(); n < scoreNaN {
				s.skip(uint64(n))
			}
		case 'a':
			s.skipArray()
		case 'm':
			s.skipModule()
		case '(':
			size := closingParen(layout[i:])
			for n := s.length(); n > 0 && s.err == nil; n-- {
				s.skipLayout(layout[i+1 : i+size])
			}
			i += size
		}
	}
}

// closingParen returns the index of the parenthesis that matches the first one in layout.
func closingParen(layout string) int {
	open := 0
	return strings.IndexFunc(layout, func(c rune) bool {
		switch c {
		case '(':
			open++
		case ')':
			open--
		}
		return open == 0
	})
}

// skipArray skips an array: the element count, an optional insert index, and the elements. Each
// element consists of an index, a type code, and a number or string.
func (s *source) skipArray() {
	n := s.length()
	if s.length() != 0 {
		s.length()
	}
	for ; n > 0 && s.err == nil; n-- {
		s.length()
		switch s.length() {
		case 1, 2:
			s.skip(8)
		case 3:
			s.skipString()
		default:
			s.fail()
		}
	}
}

// skipModule skips module data: a sequence of opcode-value pairs terminated by 0.
func (s *source) skipModule() {
	for s.err == nil {
		switch s.length() {
		case 0:
			return
		case 1, 2: // signed or unsigned integer
			s.length()
		case 3:
			s.skip(4)
		case 4:
			s.skip(8)
		case 5:
			s.skipString()
		default:
			s.fail()
		}
	}
}
