package cluster

import (
	"bufio"
	"bytes"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
)

// Reports survive a round trip. Ages are rounded up so that a confirmation never appears more
// recent than it is.
func TestReportRoundTrip(t *testing.T) {
	for _, r := range []report{
		{term: 8, low: true, full: true, election: time.Second, wall: maxWall},
		{term: 8, lowMemory: true, timeKnown: true, script: true},
		{term: 7, election: time.Second, applied: 9, clusterTime: -5, hash: 11},
		{term: 1 << 60, master: true, age: 1500 * time.Microsecond, election: 250 * time.Millisecond, info: []byte("record"), hash: 1},
	} {
		got, err := readReport(bufio.NewReader(bytes.NewReader(r.append(nil))))
		if err != nil {
			t.Fatal(err)
		}
		if got.age < r.age || got.age > r.age+time.Millisecond {
			t.Errorf("age %v became %v", r.age, got.age)
		}
		got.age = r.age
		if !reflect.DeepEqual(got, r) {
			t.Errorf("%+v became %+v", r, got)
		}
	}
}

// An implausible wall clock is treated as unknown.
func TestImplausibleWallClocksAreDropped(t *testing.T) {
	for _, wall := range []int64{-1, maxWall + 1, 1<<63 - 1} {
		r := report{wall: wall, timeKnown: true}
		got, err := readReport(bufio.NewReader(bytes.NewReader(r.append(nil))))
		if err != nil || got.wall != 0 || !got.timeKnown {
			t.Errorf("wall clock %d became %+v, %v", wall, got, err)
		}
	}
}

// No input makes readReport panic or return out-of-range values.
func FuzzReport(f *testing.F) {
	r := report{term: 7, master: true, info: []byte("record")}
	f.Add(r.append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		rd := bufio.NewReader(bytes.NewReader(b))
		got, err := readReport(rd)
		if err == nil && len(got.info) > MaxInfo {
			t.Errorf("info record of %d bytes", len(got.info))
		}
		if got.wall < 0 || got.wall > maxWall {
			t.Errorf("wall clock %d", got.wall)
		}
	})
}

// Any bootstrap state that parses survives a round trip.
func FuzzBootstrapState(f *testing.F) {
	for _, s := range []bootstrapState{
		{stage: datadir.StageEmpty, peers: []Peer{{ID: "n1", Addr: "a:1"}, {ID: "n2", Addr: "b:1"}}},
		{stage: datadir.StageFormed, cluster: "c"},
	} {
		f.Add(s.encode())
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		s, err := parseState(b)
		if err != nil {
			return
		}
		again, err := parseState(s.encode())
		if err != nil || again.stage != s.stage || again.cluster != s.cluster || !slices.Equal(again.peers, s.peers) {
			t.Errorf("%+v became %+v, %v", s, again, err)
		}
	})
}
