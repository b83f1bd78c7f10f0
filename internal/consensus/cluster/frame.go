package cluster

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
)

// Limits of what other nodes may send. Frames are read into buffers of a fixed size: no memory is
// allocated by a length from the network.
const (
	maxFrame = 4096
	maxAddr  = 255
	maxNodes = 32
)

var errFrame = errors.New("malformed frame")

// writeFrame sends a length and the body in one write.
func writeFrame(w io.Writer, body []byte) error {
	if len(body) > maxFrame {
		return errFrame
	}
	buf := make([]byte, 0, 2+len(body))
	buf = binary.BigEndian.AppendUint16(buf, uint16(len(body)))
	_, err := w.Write(append(buf, body...))
	return err
}

// readFrame reads a frame into buf, and returns the part of buf that was filled.
func readFrame(r io.Reader, buf []byte) ([]byte, error) {
	var head [2]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return nil, err
	}
	n := int(binary.BigEndian.Uint16(head[:]))
	if n == 0 || n > len(buf) {
		return nil, errFrame
	}
	_, err := io.ReadFull(r, buf[:n])
	return buf[:n], err
}

func appendText(b []byte, s string) []byte {
	return append(append(b, byte(len(s))), s...)
}

// fields decodes a frame. After the first missing byte bad is set and every result is zero.
type fields struct {
	rest []byte
	bad  bool
}

// take returns the next n bytes, at most 8 if they may be missing: then they are zero.
func (f *fields) take(n int) []byte {
	if f.bad || len(f.rest) < n {
		f.bad = true
		return make([]byte, min(n, 8))
	}
	b := f.rest[:n]
	f.rest = f.rest[n:]
	return b
}

func (f *fields) byte() byte { return f.take(1)[0] }

func (f *fields) text() string {
	s := string(f.take(int(f.byte())))
	if f.bad {
		return ""
	}
	return s
}

func (f *fields) uint16() uint16 { return binary.BigEndian.Uint16(f.take(2)) }

func (f *fields) uint32() uint32 { return binary.BigEndian.Uint32(f.take(4)) }

func (f *fields) uint64() uint64 { return binary.BigEndian.Uint64(f.take(8)) }

// done reports whether everything was there and nothing is left.
func (f *fields) done() bool { return !f.bad && len(f.rest) == 0 }

// closeConn closes a connection that is not needed any more. An error would change nothing.
func closeConn(c net.Conn) { _ = c.Close() } // see above
