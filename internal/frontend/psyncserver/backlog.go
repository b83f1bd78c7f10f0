package psyncserver

import (
	"slices"
	"sort"
)

// backlog is the end of a stream: what some server has yet to get, and a little more.
type backlog struct {
	pieces []piece
	end    int64 // the offset behind the last byte
}

// piece is a run of bytes. What was written once never changes.
type piece struct {
	at    int64
	bytes []byte
}

const pieceSize = 256 << 10 // bytes

// start is the offset of the first byte that is still there.
func (b *backlog) start() int64 {
	if len(b.pieces) == 0 {
		return b.end
	}
	return b.pieces[0].at
}

// append copies bytes to the end.
func (b *backlog) append(p []byte) {
	for len(p) > 0 {
		last := len(b.pieces) - 1
		if last < 0 || len(b.pieces[last].bytes) == cap(b.pieces[last].bytes) {
			b.pieces = append(b.pieces, piece{b.end, make([]byte, 0, pieceSize)})
			last++
		}
		to := &b.pieces[last].bytes
		n := min(len(p), cap(*to)-len(*to))
		*to = append(*to, p[:n]...)
		p, b.end = p[n:], b.end+int64(n)
	}
}

// from are bytes from an offset on, which must be there; none at the end.
func (b *backlog) from(at int64) []byte {
	i := sort.Search(len(b.pieces), func(i int) bool { return b.pieces[i].at > at }) - 1
	if i < 0 || at >= b.end {
		return nil
	}
	return slices.Clip(b.pieces[i].bytes[at-b.pieces[i].at:])
}

// trim forgets pieces that end before an offset.
func (b *backlog) trim(to int64) {
	n := 0
	for n < len(b.pieces) && b.pieces[n].at+int64(len(b.pieces[n].bytes)) <= to {
		n++
	}
	clear(b.pieces[:n])
	b.pieces = b.pieces[n:]
}
