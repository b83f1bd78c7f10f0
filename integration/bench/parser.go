//go:build linux

package main

import (
	"bytes"
	"fmt"
	"strconv"
)

// maxLine is the maximum length of a reply's first line, such as an error message or a length
// prefix.
const maxLine = 4096

// parser counts the replies in a RESP stream without storing them. It supports only the reply types
// of the measured commands. An error reply fails the measurement.
type parser struct {
	complete int    // number of complete replies
	line     []byte // partial line carried over from the previous read
	skip     int    // bytes remaining in the current bulk string, including CRLF
}

// feed parses the next chunk of the stream.
func (p *parser) feed(b []byte) error {
	for len(b) > 0 {
		if p.skip > 0 {
			n := min(p.skip, len(b))
			p.skip -= n
			b = b[n:]
			if p.skip == 0 {
				p.complete++
			}
			continue
		}
		end := bytes.IndexByte(b, '\n')
		if end < 0 {
			p.line = append(p.line, b...)
			if len(p.line) > maxLine {
				return fmt.Errorf("reply line too long")
			}
			return nil
		}
		line := b[:end]
		if len(p.line) > 0 {
			line = append(p.line, line...)
		}
		b = b[end+1:]
		if err := p.head(bytes.TrimSuffix(line, []byte("\r"))); err != nil {
			return err
		}
		p.line = p.line[:0]
	}
	return nil
}

// head parses the first line of a reply.
func (p *parser) head(line []byte) error {
	if len(line) == 0 {
		return fmt.Errorf("empty line in reply")
	}
	switch line[0] {
	case '+', ':':
		p.complete++
		return nil
	case '$':
		n, err := strconv.Atoi(string(line[1:]))
		if err != nil {
			return fmt.Errorf("invalid bulk length in reply: %w", err)
		}
		if n < 0 {
			return fmt.Errorf("null reply for a key that was written")
		}
		p.skip = n + 2
		return nil
	default:
		return fmt.Errorf("unexpected reply %q", line)
	}
}
