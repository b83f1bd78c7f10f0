package resp_test

import (
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/resp"
)

func TestAppendBulkDoesNotAllocate(t *testing.T) {
	s, dst := strings.Repeat("x", 100), make([]byte, 0, 256)
	if n := testing.AllocsPerRun(10, func() { dst = resp.AppendBulk(dst[:0], s) }); n != 0 {
		t.Errorf("got %v allocations", n)
	}
}

func TestArraysAreMeasuredAndEncodedWithoutAllocating(t *testing.T) {
	v, dst := resp.Array(resp.OK, resp.Map(resp.BulkString("a"), resp.One)), make([]byte, 0, 256)
	allocs := testing.AllocsPerRun(10, func() {
		if dst = v.Append(dst[:0], 3); v.Size(10, 1000) != 53 {
			t.Errorf("size is %d", v.Size(10, 1000))
		}
	})
	if allocs != 0 {
		t.Errorf("got %v allocations", allocs)
	}
}

func TestAppendMessageMatchesPushWithoutAllocating(t *testing.T) {
	payload, dst := []byte("text"), make([]byte, 0, 256)
	push := resp.Push(resp.BulkString("message"), resp.BulkString(""), resp.Bulk(payload))
	for _, proto := range []int{2, 3} {
		allocs := testing.AllocsPerRun(10, func() { dst = resp.AppendMessage(dst[:0], proto, []string{"message", ""}, payload) })
		if want := push.Append(nil, proto); string(dst) != string(want) || allocs != 0 {
			t.Errorf("got %q with %v allocations, want %q", dst, allocs, want)
		}
	}
}
