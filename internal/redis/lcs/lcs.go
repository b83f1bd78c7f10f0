// Package lcs finds the longest common subsequence of two strings.
//
// Let L(i,j) be the LCS length of the first i bytes of a and the first j bytes of b. Within row i,
// L grows by 0 or 1 at each j, so one bit per column is enough. Each row is computed from the
// previous one with word-wide operations (Hyyrö, Bit-parallel LCS-length computation revisited,
// 2004).
package lcs

import "math/bits"

const wordBits = 64

// Words returns the table size, in 64-bit words, for two strings of the given lengths. [Common]
// stores the whole table, whereas [Length] computes every row but retains only the current one.
func Words(a, b int) int { return a * ((b + wordBits - 1) / wordBits) }

// row is a table row: bit j is 0 if L(i,j+1) > L(i,j).
type row []uint64

// advance turns r into the next row. m marks the positions in string b that match the next byte of
// string a.
func (r row) advance(m row) {
	carry := uint64(0)
	for w := range m {
		sum, over := bits.Add64(r[w], r[w]&m[w], carry)
		r[w], carry = sum|r[w]&^m[w], over
	}
}

// grows reports whether L(i,j+1) > L(i,j).
func (r row) grows(j int) bool { return r[j/wordBits]>>(j%wordBits)&1 == 0 }

// start returns row 0 and, for each byte that occurs in both strings, a mask of its positions in b.
func start(a, b []byte) (r row, masks [256]row) {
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
		if masks[c] == nil {
			masks[c] = make(row, words)
		}
		masks[c][j/wordBits] |= 1 << (j % wordBits)
	}
	return r, masks
}

// Length returns the length of the longest common subsequence.
func Length(a, b []byte) (n int) {
	r, masks := start(a, b)
	for _, c := range a {
		r.advance(masks[c])
	}
	for _, w := range r {
		n += bits.OnesCount64(^w)
	}
	return n
}

// Run is a part of the subsequence that is contiguous in both strings. It is Len bytes long and
// starts at offset A in the first string and at offset B in the second.
type Run struct{ A, B, Len int }

// Common returns the runs of a longest common subsequence, last run first. It breaks ties as Redis
// does: it backtracks from the ends of the strings and, where the bytes differ, skips the second
// string's byte unless that would shorten the result.
func Common(a, b []byte) []Run {
	r, masks := start(a, b)
	table := make([]uint64, 0, Words(len(a), len(b)))
	for _, c := range a {
		r.advance(masks[c])
		table = append(table, r...)
	}
	var runs []Run
	joined := false // whether the next match would extend the last run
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
