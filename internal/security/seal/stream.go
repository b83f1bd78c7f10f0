package seal

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"

	"golang.org/x/crypto/chacha20poly1305"
)

// A stream is encrypted in chunks to limit memory use:
//
//	magic, 19 random bytes, chunk …
//
// A chunk's nonce consists of the random bytes, the chunk number and a last-chunk flag, so chunks
// cannot be reordered, dropped or spliced, and truncation is detected. This is the STREAM
// construction of Hoang, Reyhanitabar, Rogaway and Vizár (Online Authenticated-Encryption and its
// Nonce-Reuse Misuse-Resistance, 2015).

const (
	magic       = "HOLDFAST sealed\x01"
	prefixSize  = chacha20poly1305.NonceSizeX - 5
	streamHead  = len(magic) + prefixSize
	chunkSize   = 64 << 10 // plaintext bytes
	sealedChunk = chunkSize + chacha20poly1305.Overhead
)

// PlainSize returns the plaintext size of an encrypted stream of the given size.
func PlainSize(sealed int64) int64 {
	body := max(0, sealed-int64(streamHead))
	chunks := (body + sealedChunk - 1) / sealedChunk
	return max(0, body-chunks*chacha20poly1305.Overhead)
}

// chunks holds the state common to Writer and Reader.
type chunks struct {
	key     *Key
	context []byte
	nonce   [chacha20poly1305.NonceSizeX]byte // random prefix, chunk number and last-chunk flag
	number  uint32
	ended   bool // the last chunk has been processed
}

var errTooLong = errors.New("the encrypted stream exceeds the maximum number of chunks")

// next prepares the nonce of the next chunk.
func (c *chunks) next(last bool) error {
	if c.number == math.MaxUint32 {
		return errTooLong
	}
	binary.BigEndian.PutUint32(c.nonce[prefixSize:], c.number)
	c.nonce[len(c.nonce)-1] = 0
	if last {
		c.nonce[len(c.nonce)-1] = 1
	}
	c.number++
	c.ended = last
	return nil
}

// Writer encrypts a stream. Close must be called to complete it.
type Writer struct {
	chunks
	to    io.Writer
	plain []byte // buffered plaintext, at most one chunk
	buf   []byte
	err   error // first error, returned by all later calls
}

// Writer returns a Writer that encrypts to w.
func (k *Key) Writer(w io.Writer, context []byte) *Writer {
	s := &Writer{chunks: chunks{key: k, context: context}, to: w, plain: make([]byte, 0, chunkSize), buf: make([]byte, 0, sealedChunk)}
	rand.Read(s.nonce[:prefixSize])
	_, s.err = w.Write(append([]byte(magic), s.nonce[:prefixSize]...))
	return s
}

// Write encrypts p.
func (s *Writer) Write(p []byte) (int, error) {
	done := 0
	for done < len(p) && s.err == nil {
		if len(s.plain) == chunkSize { // more follows, so this is not the last chunk
			s.flush(false)
		}
		n := min(len(p)-done, chunkSize-len(s.plain))
		s.plain = append(s.plain, p[done:done+n]...)
		done += n
	}
	return done, s.err
}

// Close writes the final chunk. It does not close the underlying writer.
func (s *Writer) Close() error {
	if s.err == nil && !s.ended {
		s.flush(true)
	}
	return s.err
}

func (s *Writer) flush(last bool) {
	if s.err = s.next(last); s.err != nil {
		return
	}
	s.buf = s.key.aead.Seal(s.buf[:0], s.nonce[:], s.plain, s.context)
	s.plain = s.plain[:0]
	_, s.err = s.to.Write(s.buf)
}

// Reader decrypts a stream. It returns only authenticated data.
type Reader struct {
	chunks
	from  *bufio.Reader
	plain []byte // decrypted but not yet returned
	buf   []byte
	err   error
}

// Reader returns a Reader that decrypts r.
func (k *Key) Reader(r io.Reader, context []byte) *Reader {
	return &Reader{chunks: chunks{key: k, context: context}, from: bufio.NewReaderSize(r, chunkSize)}
}

// Read implements io.Reader. A truncated stream yields an error other than io.EOF.
func (s *Reader) Read(p []byte) (int, error) {
	for len(s.plain) == 0 && s.err == nil {
		s.plain, s.err = s.chunk()
	}
	if len(s.plain) == 0 {
		return 0, s.err
	}
	n := copy(p, s.plain)
	s.plain = s.plain[n:]
	return n, nil
}

func (s *Reader) chunk() ([]byte, error) {
	if s.ended {
		return nil, io.EOF
	}
	if s.buf == nil {
		if err := s.head(); err != nil {
			return nil, err
		}
		s.buf = make([]byte, sealedChunk)
	}
	n, err := io.ReadFull(s.from, s.buf)
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		return nil, err
	}
	_, end := s.from.Peek(1)
	if end != nil && !errors.Is(end, io.EOF) {
		return nil, end
	}
	if err := s.next(end != nil); err != nil {
		return nil, err
	}
	plain, err := s.key.aead.Open(s.buf[:0], s.nonce[:], s.buf[:n], s.context)
	if err != nil {
		return nil, fmt.Errorf("chunk %d: %w", s.number-1, ErrAuthentication)
	}
	return plain, nil
}

func (s *Reader) head() error {
	var head [streamHead]byte
	_, err := io.ReadFull(s.from, head[:])
	switch {
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return fmt.Errorf("stream header is truncated: %w", ErrAuthentication)
	case err != nil:
		return err
	case !bytes.HasPrefix(head[:], []byte(magic)):
		return fmt.Errorf("stream is not encrypted: %w", ErrAuthentication)
	}
	copy(s.nonce[:], head[len(magic):])
	return nil
}
