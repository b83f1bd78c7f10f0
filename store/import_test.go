package store_test

import (
	"math"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/store"
)

// P1: once accepted, an import record can still be parsed no matter how large its counters grow.
// Otherwise, no node could restore a snapshot that contains it.
func TestImportWithLargeCountersIsParsable(t *testing.T) {
	i := store.Import{Copying: true, Mark: "m", Halted: strings.Repeat("x", store.MaxImportBytes-1)}
	if _, err := store.ParseImport(i.Encode()); err != nil {
		t.Fatal(err)
	}
	i.Version, i.Offset, i.DB, i.Keys = math.MaxUint64, math.MaxInt64, math.MaxInt32, math.MaxInt64
	i.CompleteUntil = math.MaxInt64
	if got, err := store.ParseImport(i.Encode()); err != nil || *got != i {
		t.Errorf("got %v, %v", got, err)
	}
	i.Findings = "x"
	if _, err := store.ParseImport(i.Encode()); err == nil {
		t.Error("ParseImport accepted strings above the size limit")
	}
}

func TestTruncatedImportIsRejected(t *testing.T) {
	text := (&store.Import{Version: 300, ReplicationID: "id", Mark: "mark", Findings: "a\nb"}).Encode()
	for n := 1; n < len(text); n++ {
		if _, err := store.ParseImport(text[:n]); err == nil {
			t.Errorf("ParseImport accepted a record truncated to %d bytes", n)
		}
	}
}
