package collection

import (
	"encoding/binary"
	"fmt"
	"testing"
)

// BenchmarkDeleteRange removes a range from a sorted set with a million members, as a rate limiter
// does when it drops old entries.
func BenchmarkDeleteRange(b *testing.B) {
	const n = 1_000_000
	z := SortedSetOf(Body{}, seed)
	var name [32]byte
	for i := range n {
		binary.BigEndian.PutUint64(name[8:], uint64(i))
		z.Set(Member{Name: name[:], Score: float64(i)})
	}
	body := z.Body()
	for _, removed := range []int{1, 100, 1000, 10_000, 100_000, 600_000, 999_000} {
		b.Run(fmt.Sprint(removed), func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				z := SortedSetOf(body, seed)
				z.DeleteRange(0, removed)
				z.Body()
			}
		})
	}
}
