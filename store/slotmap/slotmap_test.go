package slotmap

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

// samples are the slots at which a randomSet can change.
var samples = []int{0, 1, 2, 3, 4, 5, Count - 2, Count - 1}

func randomSet(r *rand.Rand) (s Set) {
	for i, next := range append(slices.Clone(samples[1:]), Count) {
		if r.IntN(2) == 0 {
			s = s.Union(Range(samples[i], next-1))
		}
	}
	return s
}

func TestSetOperationsAgreeWithMembership(t *testing.T) {
	r := testkit.Rand(t)
	for range 1000 {
		a, b, n := randomSet(r), randomSet(r), r.IntN(8)
		top := a.Highest(n)
		for _, slot := range samples {
			x, y := a.Contains(slot), b.Contains(slot)
			got := []bool{a.Union(b).Contains(slot), a.Minus(b).Contains(slot), a.Intersect(b).Contains(slot), top.Contains(slot)}
			if want := []bool{x || y, x && !y, x && y, x && n > 0 && slot >= top.First()}; !slices.Equal(got, want) {
				t.Fatalf("slot %d of %q and %q: got %v, want %v", slot, a, b, got, want)
			}
		}
		if a.Overlaps(b) != (a.Union(b).Len() < a.Len()+b.Len()) || top.Len() != min(n, a.Len()) {
			t.Fatalf("%q and %q: Overlaps is %t, Highest(%d) is %q", a, b, a.Overlaps(b), n, top)
		}
	}
}

func TestSetParsesOnlyAscendingRanges(t *testing.T) {
	for text, want := range map[string]string{
		"0-99,200": "0-99,200", "1,2-3,4-4": "1-4", "0-16383": "0-16383",
		"16384": "", "-1": "", "2-1": "", "1-5,5": "", "2,1": "", "1-": "", "a": "",
	} {
		var s Set
		if err := s.UnmarshalText([]byte(text)); s.String() != want || (err != nil) != (want == "") {
			t.Errorf("%q: got %q and error %v, want %q", text, s, err, want)
		}
	}
}

func TestTableMergeKeepsTheHigherEpoch(t *testing.T) {
	r := testkit.Rand(t)
	for range 1000 {
		x, y := randomSet(r), randomSet(r)
		old, recent := Table{}.assign(x, "a", 1), Table{}.assign(y, "b", 2)
		got := old.Merge(recent)
		if !got.valid() || !slices.Equal(got, recent.Merge(old)) || !slices.Equal(got.only(y), recent) ||
			!got.Of("a").Equal(x.Minus(y)) || !got.newerThan(old).Equal(y) {
			t.Fatalf("%v and %v merge to %v", old, recent, got)
		}
	}
}

// after returns the state of shard a, which has all slots and is linked to b, after the events.
func after(tb testing.TB, list ...Event) (s *State) {
	tb.Helper()
	for _, e := range append([]Event{Init{}, Link{peer(1, 0)}}, list...) {
		var err error
		if s, err = Step(s, e, Env{Cluster: "a", Op: 1}); err != nil {
			tb.Fatalf("%+v: %v", e, err)
		}
	}
	return s
}

var (
	low      = Range(0, 99)
	offerLow = Offer{1, "b", low}
	lowAtB   = initialTable("a").assign(low, "b", 1)
	moveLow  = []Event{offerLow, Release{1}, Merge{From: peer(1, 0), Table: lowAtB}}
	openLow  = Open{Source: "b", ID: 1, Table: lowAtB.only(low)}
)

func TestStepRejects(t *testing.T) {
	idle, unsorted := after(t), Table{{First: 1}, {First: 0}}
	for name, c := range map[string]struct {
		state *State
		event Event
		want  error
	}{
		"an event before init":        {nil, Cancel{}, ErrNotJoined},
		"a second deployment":         {idle, Join{Deployment: "z"}, ErrJoined},
		"joining with slots":          {nil, Join{Table: idle.Table}, ErrMalformed},
		"a peer without nodes":        {idle, Link{Peer{ID: "c"}}, ErrMalformed},
		"an unknown target":           {idle, Offer{1, "c", low}, ErrNotLinked},
		"an empty offer":              {idle, Offer{ID: 1, Target: "b"}, ErrConflict},
		"an unknown source":           {idle, Open{Source: "c"}, ErrNotLinked},
		"an unsorted table":           {idle, Open{Source: "b", Table: unsorted}, ErrMalformed},
		"a stream for its own slots":  {idle, openLow, ErrNeedsRepair},
		"stream 0":                    {idle, Adopt{}, ErrSuperseded},
		"migration 0":                 {idle, Release{}, ErrSuperseded},
		"an offer on a copy":          {idle.Suspend(), offerLow, ErrNeedsRepair},
		"a release on a copy":         {after(t, offerLow).Suspend(), Release{1}, ErrNeedsRepair},
		"an adoption on a copy":       {after(t, append(moveLow, openLow)...).Swept(0).Suspend(), Adopt{Stream: 1}, ErrNeedsRepair},
		"a report on a copy":          {idle.Suspend(), Merge{From: peer(1, 0)}, ErrNeedsRepair},
		"a replaced cluster's report": {idle, Merge{From: peer(1, 1)}, ErrNotLinked},
		"unlinking a target":          {after(t, offerLow), Unlink{"b"}, ErrHasSlots},
		"unlinking a server":          {after(t, moveLow...), Unlink{"b"}, ErrHasSlots},
		"a repair that keeps garbage": {after(t, append(moveLow, Prepare{"g"})...), Repair{Generation: "g", Table: idle.Table}, ErrSweeping},
	} {
		if _, err := Step(c.state, c.event, Env{Cluster: "a", Op: 2}); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}

// A shard that was declared lost or was replaced stops serving when it learns of the repair.
func TestUnexplainedEpochSuspendsAShard(t *testing.T) {
	for _, c := range []struct {
		before []Event
		table  Table
	}{{nil, lowAtB}, {moveLow[:1], lowAtB}, {moveLow, lowAtB.assign(low, "a", 1)}} {
		if s := after(t, append(slices.Clip(c.before), Merge{From: peer(1, 0), Table: c.table})...); !s.Served().IsZero() {
			t.Errorf("after %v and table %v, the shard serves %s", c.before, c.table, s.Served())
		}
	}
}

func TestRepairReportsTheSlotsOfALostShard(t *testing.T) {
	if p := PlanRepair([]*State{after(t, moveLow...)}); !p.Missing.Equal(low) || !p.Table.Of("a").Equal(All()) {
		t.Errorf("got %+v", p)
	}
}

func TestRepairReportsSlotsReleasedToALostShard(t *testing.T) {
	if p := PlanRepair([]*State{after(t, offerLow, Release{1})}); !p.Stale.Equal(low) {
		t.Errorf("got %+v", p)
	}
}

func FuzzParse(f *testing.F) {
	f.Add(after(f, offerLow).Encode())
	f.Add(after(f, append(moveLow, openLow)...).Encode())
	f.Add(`{"Table":[{"First":16384,"Shard":"a","Epoch":1}]}`)
	f.Fuzz(func(t *testing.T, text string) {
		s, err := Parse([]byte(text))
		if err != nil {
			return
		}
		if s.Encode() != text || s.Served().Contains(0) != s.Serves(0) || !PlanRepair([]*State{s}).Table.valid() {
			t.Errorf("inconsistent state %+v", s)
		}
	})
}

// No event modifies the previous state, or leads to one that a snapshot could not restore.
func FuzzParseEvent(f *testing.F) {
	for _, e := range slices.Concat(events, moveLow, []Event{openLow}) {
		name, body := EncodeEvent(e)
		if _, err := ParseEvent([]byte(name), []byte(body)); err != nil {
			f.Errorf("%s %s: %v", name, body, err)
		}
		f.Add(name, body)
	}
	states := []*State{nil, after(f), after(f, moveLow[:2]...), after(f, moveLow...), after(f, Prepare{"g"})}
	f.Fuzz(func(t *testing.T, name, body string) {
		e, err := ParseEvent([]byte(name), []byte(body))
		for i := 0; i < len(states) && err == nil; i++ {
			before := states[i].Encode()
			if next, rejected := Step(states[i], e, Env{Cluster: "a", Op: 2}); rejected == nil {
				_, err = Parse([]byte(next.Encode()))
			}
			if err != nil || states[i].Encode() != before {
				t.Errorf("state %s became %s; parsing the result: %v", before, states[i].Encode(), err)
			}
		}
	})
}
