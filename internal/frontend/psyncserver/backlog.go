package psyncserver

import (
	"slices"
	"sort"
)

// backlog holds the tail of a replication stream: the bytes that some replica has not received yet,
// plus some history for partial resynchronization.
type backlog struct {
	chunks []chunk
	end    int64 // offset just past the last byte
}

// chunk is an append-only run of stream bytes.
type chunk struct {
	at    int64
	bytes []byte
}

const chunkSize = 256 << 10

func (b *backlog) start() int64 {
	if len(b.chunks) == 0 {
		return b.end
	}
	return b.chunks[0].at
}

func (b *backlog) append(p []byte) {
	for len(p) > 0 {
		last := len(b.chunks) - 1
		if last < 0 || len(b.chunks[last].bytes) == cap(b.chunks[last].bytes) {
			b.chunks = append(b.chunks, chunk{b.end, make([]byte, 0, chunkSize)})
			last++
		}
		to := &b.chunks[last].bytes
		n := min(len(p), cap(*to)-len(*to))
		*to = append(*to, p[:n]...)
		p, b.end = p[n:], b.end+int64(n)
	}
}

// from returns the bytes from the given offset to the end of its chunk, or nil if the offset is
// outside the backlog.
func (b *backlog) from(at int64) []byte {
	i := sort.Search(len(b.chunks), func(i int) bool { return b.chunks[i].at > at }) - 1
	if i < 0 || at >= b.end {
		return nil
	}
	return slices.Clip(b.chunks[i].bytes[at-b.chunks[i].at:])
}

// trim discards the chunks that end at or before the given offset.
func (b *backlog) trim(to int64) {
	n := 0
	for n < len(b.chunks) && b.chunks[n].at+int64(len(b.chunks[n].bytes)) <= to {
		n++
	}
	clear(b.chunks[:n])
	b.chunks = b.chunks[n:]
}
