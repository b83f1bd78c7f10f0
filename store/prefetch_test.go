package store

import (
	"fmt"
	"testing"
)

// Prefetch has no side effects, for any number of keys.
func TestPrefetchHasNoSideEffects(t *testing.T) {
	s := New(2)
	var keys [][]byte
	for i := range 500 {
		keys = append(keys, fmt.Append(nil, i))
	}
	warm := func() {
		if visited := s.View(50, 0, func(r *Reader) {
			r.Prefetch(nil)
			r.Prefetch(keys[:1])
			r.Prefetch(append([][]byte{nil, {}}, keys...))
			r.Select(1)
			r.Prefetch(keys)
		}); len(visited) > 0 {
			t.Fatalf("Prefetch reported %d expired keys", len(visited))
		}
	}
	warm() // prefetch on an empty keyspace
	s.Update(1, 1, func(tx *Tx) {
		tx.Set([]byte(""), StringValue([]byte("empty key")), 0)
		for i, key := range keys {
			// Half of the keys expire at time 40, before the read.
			tx.Set(key, StringValue(make([]byte, i%3*100)), int64(i%2)*40)
		}
	})
	before := s.Digest()
	warm()
	if s.Digest() != before {
		t.Fatal("the state has changed")
	}
}

// BenchmarkPrefetch looks up 50 keys that are not in the CPU cache, with and without Prefetch.
func BenchmarkPrefetch(b *testing.B) {
	const all = 1_000_000
	s := New(1)
	value := make([]byte, 512)
	for i := 0; i < all; i += 1000 {
		s.Update(1, 1, func(tx *Tx) {
			for k := range 1000 {
				tx.Set(fmt.Append(nil, "key:", i+k), StringValue(value), 0)
			}
		})
	}
	for _, warm := range []bool{false, true} {
		b.Run(fmt.Sprint(warm), func(b *testing.B) {
			next := uint64(0)
			keys := make([][]byte, 50)
			for b.Loop() {
				for i := range keys {
					next += 0x9e3779b97f4a7c15
					keys[i] = fmt.Appendf(keys[i][:0], "key:%d", next%all)
				}
				s.View(1, 0, func(r *Reader) {
					if warm {
						r.Prefetch(keys)
					}
					for _, key := range keys {
						if r.Peek(key) == nil {
							b.Fatal("missing")
						}
					}
				})
			}
		})
	}
}
