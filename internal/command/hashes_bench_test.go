package command_test

import (
	"fmt"
	"testing"
)

// BenchmarkHashFields reads and writes each field in turn, for a session and for hashes on either
// side of the limit for keeping insertion order.
func BenchmarkHashFields(b *testing.B) {
	for _, n := range []int{10, 100, 512, 513} {
		var gets, sets [][][]byte
		for i := range n {
			field := fmt.Sprint("attribute:", i)
			gets = append(gets, byteArgs([]string{"HGET", "session", field}))
			sets = append(sets, byteArgs([]string{"HSET", "session", field, "a value of some length"}))
		}
		run := runner(b, dataTable(b), newStore())
		for _, calls := range [][][][]byte{sets, gets} {
			b.Run(fmt.Sprintf("%s/%d", calls[0][0], n), func(b *testing.B) {
				for _, args := range sets {
					run(args)
				}
				b.ReportAllocs()
				for i := 0; b.Loop(); i++ {
					sink = run(calls[i%n])
				}
			})
		}
	}
}
