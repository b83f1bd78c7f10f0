package lcs

import (
	"slices"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

// table returns the textbook dynamic programming table of LCS lengths.
func table(a, b []byte) [][]int {
	l := make([][]int, len(a)+1)
	l[0] = make([]int, len(b)+1)
	for i := range a {
		l[i+1] = make([]int, len(b)+1)
		for j := range b {
			if l[i+1][j+1] = max(l[i][j+1], l[i+1][j]); a[i] == b[j] {
				l[i+1][j+1] = l[i][j] + 1
			}
		}
	}
	return l
}

// Common and Length agree with the textbook algorithm.
func TestAgreesWithTextbookAlgorithm(t *testing.T) {
	rnd := testkit.Rand(t)
	text := func() []byte {
		b := make([]byte, rnd.IntN(300))
		for i, letters := 0, 1+rnd.IntN(30); i < len(b); i++ {
			b[i] = byte(rnd.IntN(letters) * 11)
		}
		return b
	}
	for range 500 {
		a, b := text(), text()
		l := table(a, b)
		var want []Run
		for i, j := len(a), len(b); i > 0 && j > 0; {
			switch {
			case a[i-1] == b[j-1]:
				i, j = i-1, j-1
				if n := len(want); n > 0 && want[n-1].A == i+1 && want[n-1].B == j+1 {
					want[n-1] = Run{i, j, want[n-1].Len + 1}
				} else {
					want = append(want, Run{i, j, 1})
				}
			case l[i-1][j] > l[i][j-1]:
				i--
			default:
				j--
			}
		}
		if got := Common(a, b); !slices.Equal(got, want) || Length(a, b) != l[len(a)][len(b)] {
			t.Fatalf("%v and %v\n got %v, length %d\nwant %v, length %d", a, b, got, Length(a, b), want, l[len(a)][len(b)])
		}
	}
}

func BenchmarkCommon(b *testing.B) {
	one, two := make([]byte, 11_000), make([]byte, 11_000)
	for i := range one {
		one[i], two[i] = byte(i*i>>3), byte(i*7)
	}
	for b.Loop() {
		Common(one, two)
	}
}
