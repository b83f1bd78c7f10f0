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

// Reports of nodes come back as they were sent, ages rounded up to the next ms so
// that they never look younger.
func TestReportsComeBack(t *testing.T) {
	for _, r := range []report{
		{term: 8, low: true, full: true, election: time.Second, wall: latestWall},
		{term: 8, short: true, timed: true, script: true},
		{term: 7, election: time.Second, applied: 9, instant: -5, hash: 11},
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

// A wall clock beyond reason counts as unknown.
func TestAbsurdWallClocksAreDropped(t *testing.T) {
	for _, wall := range []int64{-1, latestWall + 1, 1<<63 - 1} {
		r := report{wall: wall, timed: true}
		got, err := readReport(bufio.NewReader(bytes.NewReader(r.append(nil))))
		if err != nil || got.wall != 0 || !got.timed {
			t.Errorf("a wall clock at %d became %+v, %v", wall, got, err)
		}
	}
}

// No bytes of a peer make the reader of reports break or take more than a record may
// be long.
func FuzzReport(f *testing.F) {
	r := report{term: 7, master: true, info: []byte("record")}
	f.Add(r.append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		rd := bufio.NewReader(bytes.NewReader(b))
		got, err := readReport(rd)
		if err == nil && len(got.info) > MaxInfo {
			t.Errorf("a record of %d bytes", len(got.info))
		}
		if got.wall < 0 || got.wall > latestWall {
			t.Errorf("a wall clock at %d", got.wall)
		}
	})
}

// A formation state that can be read says the same when written again.
func FuzzState(f *testing.F) {
	for _, s := range []state{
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
