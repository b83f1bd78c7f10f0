package rdb

import (
	"bufio"
	"errors"
	"fmt"
	"hash/crc64"
	"io"
	"strings"
)

// source takes bytes from in and adds them to a checksum. After an error everything is 0 or empty.
type source struct {
	in   *bufio.Reader
	sum  uint64 // inverted
	err  error
	kept []byte // see keep
	room int64  // how many bytes may still be kept; below 0 none are
}

// keep returns the bytes that pass takes, valid until the next call. fits is false if these are more
// than room.
func (s *source) keep(room int64, pass func()) (kept []byte, fits bool) {
	s.kept, s.room = s.kept[:0], room
	pass()
	fits = s.room >= 0
	s.room = -1
	return s.kept, fits
}

// next returns the next n bytes, valid until the next call. n is at most the size of in's buffer.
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
	if s.room >= 0 {
		if s.room -= int64(n); s.room >= 0 {
			s.kept = append(s.kept, b...)
		}
	}
	_, _ = s.in.Discard(n) // they are there
	return b
}

// skip passes over n bytes.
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

// uint reads a little-endian number of up to 8 bytes.
func (s *source) uint(size int) uint64 {
	c := cursor{b: s.next(size)}
	return c.uint(uint64(size))
}

func (s *source) length() uint64 {
	n, form := s.lengthOrForm()
	if form >= 0 {
		s.refuse()
		return 0
	}
	return n
}

// lengthOrForm is as cursor has it.
func (s *source) lengthOrForm() (n uint64, form int) {
	first, err := s.in.Peek(1)
	size := 1
	if err == nil {
		size = lengthSize(first[0])
	}
	c := cursor{b: s.next(size)}
	n, form = c.lengthOrForm()
	if c.bad {
		s.refuse()
	}
	return n, form
}

func (s *source) refuse() {
	if s.err == nil {
		s.err = ErrFormat
	}
}

// text passes over a string.
func (s *source) text() {
	n, form := s.lengthOrForm()
	switch form {
	case int8Text, int16Text, int32Text:
		s.skip(1 << form)
	case lzfText:
		n = s.length()
		s.length()
		s.skip(n)
	default:
		if form > 0 {
			s.refuse()
		}
		s.skip(n)
	}
}

// pass passes over the parts of a layout:
//
//	s  a string
//	l  a length
//	8  8 bytes
//	t  the text of a score
//	a  an array
//	m  what a module has written
//	(  a number, and as many times what is between the brackets
func (s *source) pass(layout string) {
	for i := 0; i < len(layout) && s.err == nil; i++ {
		switch layout[i] {
		case 's':
			s.text()
		case 'l':
			s.length()
		case '8':
			s.skip(8)
		case 't':
			if n := s.byte(); n < scoreNaN {
				s.skip(uint64(n))
			}
		case 'a':
			s.array()
		case 'm':
			s.module()
		case '(':
			size := closing(layout[i:])
			for n := s.length(); n > 0 && s.err == nil; n-- {
				s.pass(layout[i+1 : i+size])
			}
			i += size
		}
	}
}

// closing is the place of the bracket that closes the first one.
func closing(layout string) int {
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

// array passes over an array: the number of its elements, perhaps the place of the next one, and the elements.
// Each has its place, a code, and a number or a string.
func (s *source) array() {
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
			s.text()
		default:
			s.refuse()
		}
	}
}

// module passes over what a module has written: codes of types, each with a value, and a 0.
func (s *source) module() {
	for s.err == nil {
		switch s.length() {
		case 0:
			return
		case 1, 2: // numbers
			s.length()
		case 3:
			s.skip(4)
		case 4:
			s.skip(8)
		case 5:
			s.text()
		default:
			s.refuse()
		}
	}
}
