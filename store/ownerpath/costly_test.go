package ownerpath_test

import (
	"compress/flate"
	"encoding/binary"
	"math/rand/v2"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/costly"
	"github.com/holdfast/holdfast/store/ownerpath"
)

// P7: values that are built to exhaust a reader stop at the limit, allocate no more than they are
// charged for, and use no stack for their depth. Too much stack would crash the test.
func TestWorkLimitBoundsCostlySessions(t *testing.T) {
	defer debug.SetMaxStack(debug.SetMaxStack(1 << 20))
	const limit = 16 << 20
	for _, s := range costly.Sessions(4 * limit) {
		p, value := mustParse(t, s.Path), []byte(s.Value)
		var got ownerpath.Result
		cost := testkit.Measure(func() { got = p.Read(nil, value, limit, ownerpath.NewestLevel) })
		if got.Kind != ownerpath.Unreadable || got.Work <= limit || got.Work > 2*limit+maxOvershoot || cost.Bytes > limit {
			t.Errorf("%s: got %q for %d work and %d bytes", s.Name, outcome(got), got.Work, cost.Bytes)
		}
	}
}

// A reader must not take longer than it is charged for. The reference is an ordinary session.
func TestWorkCoversTime(t *testing.T) {
	testkit.SkipIfRace(t)
	run := func(path string, value []byte, times int) func() (testkit.Cost, int64) {
		p := mustParse(t, path)
		return func() (cost testkit.Cost, work int64) {
			cost = testkit.Measure(func() {
				for range times {
					work += p.Read(nil, value, 4<<20, ownerpath.NewestLevel).Work
				}
			})
			return cost, work
		}
	}
	auditor := testkit.NewAuditor(!testing.Short(), run("@pickle/_auth_user_id", librarySession(t, "django"), 1000))
	for _, s := range costlySessions(4 << 20) {
		if cost, work, covered := auditor.Check(run(s.Path, []byte(s.Value), 1)); !covered {
			t.Errorf("%s: allocated %d bytes in %v, but was charged %d", s.Name, cost.Bytes, cost.CPU, work)
		}
	}
}

// costlySessions returns all values that are built to cost about the given work or more.
func costlySessions(work int) []costly.Session {
	sessions := costly.Sessions(work)
	text := randomText(rand.New(rand.NewPCG(1, 0)), work/4)
	for name, level := range map[string]int{"zlib-literals": flate.HuffmanOnly, "zlib-matches": flate.BestSpeed} {
		sessions = append(sessions, costly.Session{Name: name, Path: "@zlib/@java", Value: compress("@zlib", level, text)})
	}
	for _, p := range paddings {
		sessions = append(sessions, costly.Session{Name: p.name, Path: p.path, Value: string(p.value(work))})
	}
	return sessions
}

func TestCompressionDoesNotHideOwner(t *testing.T) {
	value, path := `["`+strings.Repeat("x", 4<<20)+`",5]`, "@json/1"
	for range 7 {
		value = compress("@gzip", flate.BestSpeed, compress("@zlib", flate.BestSpeed, value))
		path = "@gzip/@zlib/" + path
	}
	defer debug.SetMaxStack(debug.SetMaxStack(1 << 20))
	if got := read(t, path, value); got != "=5" {
		t.Errorf("got %q, want =5", got)
	}
}

// A count is checked against the remaining bytes, even if the elements have no fields.
func TestHugeCountsAreCheap(t *testing.T) {
	huge := string(binary.BigEndian.AppendUint32(nil, 1<<31-1))
	for path, value := range map[string]string{
		"@gob/2000000000":  strings.TrimSuffix(encodeGob(t, []struct{}{{}}), "\x01\x00") + "\xfc" + huge + "\x00",
		"@java/2000000000": javaArray + huge + "p",
	} {
		if got := mustParse(t, path).Read(nil, []byte(value), typicalLimit, ownerpath.NewestLevel); got.Kind != ownerpath.Unreadable || got.Work > 1000 {
			t.Errorf("%s: got %+v", path, got)
		}
	}
}
