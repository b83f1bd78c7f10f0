package peerconn

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
)

// MaxFrame is the maximum size of a frame body. Frames are read into fixed-size buffers, so a
// length received from the network never determines an allocation.
const MaxFrame = 4096

// ErrMalformed indicates a frame that is empty, too large or cannot be parsed.
var ErrMalformed = errors.New("malformed frame")

func writeFrame(w io.Writer, body []byte) error {
	if len(body) > MaxFrame {
		return ErrMalformed
	}
	buf := make([]byte, 0, 2+len(body))
	buf = binary.BigEndian.AppendUint16(buf, uint16(len(body)))
	_, err := w.Write(append(buf, body...))
	return err
}

func readFrame(r io.Reader, buf []byte) ([]byte, error) {
	var head [2]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return nil, err
	}
	n := int(binary.BigEndian.Uint16(head[:]))
	if n == 0 || n > len(buf) {
		return nil, ErrMalformed
	}
	_, err := io.ReadFull(r, buf[:n])
	return buf[:n], err
}

// AppendString appends s, which must be shorter than 256 bytes, with a one-byte length prefix.
func AppendString(b []byte, s string) []byte {
	return append(append(b, byte(len(s))), s...)
}

// Decoder reads the fields of a frame. After a read past the end, all reads return zero values.
type Decoder struct {
	rest   []byte
	failed bool
}

// NewDecoder returns a Decoder that reads from b.
func NewDecoder(b []byte) Decoder { return Decoder{rest: b} }

// More reports whether input remains and no read has failed.
func (f *Decoder) More() bool { return !f.failed && len(f.rest) > 0 }

// Failed reports whether a read went past the end of the input.
func (f *Decoder) Failed() bool { return f.failed }

// take returns the next n bytes. If fewer remain, it sets failed and returns up to 8 zero bytes.
func (f *Decoder) take(n int) []byte {
	if f.failed || len(f.rest) < n {
		f.failed = true
		return make([]byte, min(n, 8))
	}
	b := f.rest[:n]
	f.rest = f.rest[n:]
	return b
}

// Byte reads one byte.
func (f *Decoder) Byte() byte { return f.take(1)[0] }

// Str reads a string written by AppendString.
func (f *Decoder) Str() string {
	s := string(f.take(int(f.Byte())))
	if f.failed {
		return ""
	}
	return s
}

// Uint16 reads a big-endian uint16.
func (f *Decoder) Uint16() uint16 { return binary.BigEndian.Uint16(f.take(2)) }

// Uint32 reads a big-endian uint32.
func (f *Decoder) Uint32() uint32 { return binary.BigEndian.Uint32(f.take(4)) }

// Uint64 reads a big-endian uint64.
func (f *Decoder) Uint64() uint64 { return binary.BigEndian.Uint64(f.take(8)) }

// Done reports whether all reads succeeded and the input is exhausted.
func (f *Decoder) Done() bool { return !f.failed && len(f.rest) == 0 }

func closeConn(c net.Conn) { _ = c.Close() }
