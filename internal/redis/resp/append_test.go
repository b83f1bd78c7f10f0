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
