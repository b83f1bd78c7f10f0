package store_test

import (
	"math"
	"reflect"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/store"
)

// P1: once accepted, an import record can still be parsed no matter how large its counters grow.
// Otherwise, no node could restore a snapshot that contains it.
func TestImportWithLargeCountersIsParsable(t *testing.T) {
	i := store.Import{Phase: store.ImportStopped, Source: "old:6379", StopReason: strings.Repeat("x", store.MaxImportBytes-18)}
	if _, err := store.ParseImport(i.Encode()); err != nil {
		t.Fatal(err)
	}
	i.Version, i.Offset, i.DB, i.Keys = math.MaxUint64, math.MaxInt64, math.MaxInt32, math.MaxInt64
	i.CompleteUntil, i.Standby.ClockSkew = math.MaxInt64, math.MaxInt64
	if got, err := store.ParseImport(i.Encode()); err != nil || !reflect.DeepEqual(*got, i) {
		t.Errorf("got %v, %v", got, err)
	}
	i.StopReason += "x"
	if _, err := store.ParseImport(i.Encode()); err == nil {
		t.Error("ParseImport accepted strings above the size limit")
	}
}

// The list fields of an Import round-trip through encoding, whatever their strings contain.
func TestImportListsRoundTrip(t *testing.T) {
	i := store.Import{
		Phase: store.ImportFenced, Sentinel: []string{"a:1", "with space"},
		Fence: []store.FencedServer{
			{Addr: "b:1", Replicas: "0", Lag: ""}, {Addr: "c:1,d:1", Cluster: "C", Number: 300},
		},
		Standby: store.StandbyState{Unfenced: []store.UnfencedCluster{{ID: "D", Nodes: []string{"e:1", "f:1"}, Since: 1 << 40}}},
	}
	text := i.Encode()
	if got, err := store.ParseImport(text); err != nil || !reflect.DeepEqual(*got, i) {
		t.Errorf("got %+v, %v", got, err)
	}
	for n := 1; n < len(text); n++ {
		if _, err := store.ParseImport(text[:n]); err == nil {
			t.Errorf("ParseImport accepted a record truncated to %d bytes", n)
		}
	}
}
