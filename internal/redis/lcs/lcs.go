// Package lcs finds the longest common subsequence of two strings.
//
// Let L(i,j) be its length for the first i bytes of a and the first j of b. In a row i it grows
// with j by 0 or 1, so a bit for each j is enough. A row is computed from the one before with
// operations on whole words (Hyyrö, Bit-parallel LCS-length computation revisited, 2004).
package lcs

import "math/bits"

// wordBits is the number of bits in a word.
const wordBits = 64

// Words is the number of words that the table of two strings of these lengths has. Common keeps
// them all; Length computes them without keeping them.
func Words(a, b int) int { return a * ((b + wordBits - 1) / wordBits) }

// row is a row of the table: bit j is 0 if L(i,j+1) is above L(i,j).
type row []uint64

// next makes the next row of r. m has the places in b of the next byte of a.
func (r row) next(m row) {
	carry := uint64(0)
	for w := range m {
		sum, over := bits.Add64(r[w], r[w]&m[w], carry)
		r[w], carry = sum|r[w]&^m[w], over
	}
}

// grows reports whether L(i,j+1) is above L(i,j).
func (r row) grows(j int) bool { return r[j/wordBits]>>(j%wordBits)&1 == 0 }

// start is row 0 for b, and for each byte that is in both strings its places in b.
func start(a, b []byte) (r row, places [256]row) {
	var inA [256]bool
	for _, c := range a {
		inA[c] = true
	}
	words := Words(1, len(b))
	r = make(row, words)
	for w := range r {
		r[w] = ^uint64(0)
	}
	for j, c := range b {
		if !inA[c] {
			continue
		}
		if places[c] == nil {
			places[c] = make(row, words)
		}
		places[c][j/wordBits] |= 1 << (j % wordBits)
	}
	return r, places
}

// Length is the length of the longest common subsequence.
func Length(a, b []byte) (n int) {
	r, places := start(a, b)
	for _, c := range a {
		r.next(places[c])
	}
	for _, w := range r {
		n += bits.OnesCount64(^w)
	}
	return n
}

// Run is a part of the subsequence that is in one piece in both strings: Len bytes from A in a, and
// from B in b.
type Run struct{ A, B, Len int }

// Common returns a longest common subsequence, its last run first. If there are several, it is the
// one that Redis finds: it goes back from the ends and, where the bytes differ, leaves out that of
// b unless this makes the rest shorter.
func Common(a, b []byte) []Run {
	r, places := start(a, b)
	table := make([]uint64, 0, Words(len(a), len(b)))
	for _, c := range a {
		r.next(places[c])
		table = append(table, r...)
	}
	var runs []Run
	joined := false // the last run ends where the next match can be
	for i, j := len(a), len(b); i > 0 && j > 0; {
		switch {
		case a[i-1] == b[j-1]:
			i, j = i-1, j-1
			if !joined {
				runs = append(runs, Run{})
			}
			last := &runs[len(runs)-1]
			*last = Run{A: i, B: j, Len: last.Len + 1}
			joined = true
		case row(table[(i-1)*len(r) : i*len(r)]).grows(j - 1):
			i, joined = i-1, false
		default:
			j, joined = j-1, false
		}
	}
	return runs
}
