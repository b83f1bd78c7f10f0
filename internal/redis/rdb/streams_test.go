package rdb_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/rdb"
	"github.com/holdfast/holdfast/internal/testkit"
)

func emptyStream() *collection.Stream {
	s := collection.StreamOf(collection.Body{}, 0)
	return &s
}

var errOverspent = errors.New("the work limit is exceeded")

// appendPayload adds a payload to s and returns the work that it took.
func appendPayload(s *collection.Stream, payload []byte, maxWork int64) (work int64, err error) {
	r, err := rdb.NewReader(payload, 4*sizeLimit)
	if err != nil {
		return 0, err
	}
	err = r.LoadStream(s, 4*sizeLimit, func(n int64) error {
		if work += n; work > maxWork {
			return errOverspent
		}
		return nil
	})
	return work, err
}

func loadStream(tb testing.TB, payload []byte) *collection.Stream {
	tb.Helper()
	s := emptyStream()
	if _, err := appendPayload(s, payload, math.MaxInt64); err != nil {
		tb.Fatal(err)
	}
	return s
}

// describeStream returns all contents of a stream.
func describeStream(s *collection.Stream) string {
	var b strings.Builder
	fmt.Fprint(&b, s.State())
	for e := range s.From(0) {
		fmt.Fprint(&b, "|", e.ID)
		for name, value := range e.Fields() {
			fmt.Fprintf(&b, " %s=%s", name, value)
		}
	}
	for g := range s.Groups() {
		fmt.Fprintf(&b, "|group %s %v %d", g.Name, g.LastID, g.EntriesRead)
		for c := range s.Consumers(g.Name) {
			fmt.Fprintf(&b, "|consumer %s %d %d", c.Name, c.SeenTime, c.ActiveTime)
		}
		for p := range s.PendingFrom(g.Name, collection.StreamID{}) {
			fmt.Fprintf(&b, "|pending %v %s %d %d", p.ID, p.Consumer, p.DeliveryTime, p.DeliveryCount)
		}
	}
	return b.String()
}

// randomStream returns a stream with up to n entries. Some of its pending entries have no entry.
func randomStream(rnd *rand.Rand, n int) *collection.Stream {
	s, id := emptyStream(), collection.StreamID{}
	for _, group := range []string{"", "g", "idle"} {
		s.SetGroup(collection.Group{Name: []byte(group), LastID: collection.StreamID{Ms: rnd.Uint64()}, EntriesRead: rnd.Int64N(3) - 1})
		for _, name := range []string{"a", "b", "idle"} {
			s.SetConsumer([]byte(group), collection.Consumer{Name: []byte(name), SeenTime: rnd.Int64(), ActiveTime: rnd.Int64N(3) - 1})
		}
	}
	for range n {
		id = collection.StreamID{Ms: id.Ms + 1 + rnd.Uint64()>>(20+rnd.IntN(44)), Seq: rnd.Uint64() >> rnd.IntN(64)}
		var fields [][]byte
		for range 1 + rnd.IntN(2) {
			size := []int{0, 1, 63, 64, 126, 4095, 4096, 16378}[rnd.IntN(2+6*(rnd.IntN(40)/39))]
			fields = append(fields, []byte{'a' + byte(rnd.IntN(2))}, bytes.Repeat([]byte("7"), size))
		}
		if rnd.IntN(10) > 0 {
			s.Append(id, fields)
		}
		p := collection.PendingEntry{ID: id, Consumer: []byte{'a' + byte(rnd.IntN(2))}, DeliveryTime: rnd.Int64(), DeliveryCount: rnd.Int64N(100)}
		s.SetPending([]byte("g")[:rnd.IntN(2)], p)
	}
	s.SetState(collection.StreamState{LastID: id, MaxDeletedID: collection.StreamID{Ms: id.Ms / 2}, EntriesAdded: int64(n + 5)})
	return s
}

// P1: A stream of any size survives a full sync, whose commands each have a bounded cost.
func TestStreamSurvivesFileAndCommands(t *testing.T) {
	rnd := testkit.Rand(t)
	for _, c := range []struct{ entries, partSize, minCommands int }{{0, 0, 1}, {0, 1, 1}, {5, 1, 1}, {300, 1, 3}, {4000, 0, 5}, {4000, 32 << 10, 5}} {
		want := randomStream(rnd, c.entries)
		var b bytes.Buffer
		f := rdb.NewFile(&b, true, true)
		if f.Stream([]byte("k"), 77, want); f.Finish() != nil {
			t.Fatal(f.Err())
		}
		in := streamWithLimit(b.Bytes(), 4*sizeLimit)
		in.Split(c.partSize)
		list, err := records(in)
		if !errors.Is(err, io.EOF) {
			t.Fatal(err)
		}
		got, commands := emptyStream(), 0
		for _, r := range list {
			err := r.Commands(sizeLimit, func(args [][]byte) error {
				mode := []string{"REPLACE", "APPEND"}[min(commands, 1)]
				if text := fmt.Sprintf("%s %s", args[:3], args[4:]); text != "[RESTORE k 77] ["+mode+" ABSTTL]" {
					t.Errorf("command %d is %s", commands, text)
				}
				commands++
				_, err := appendPayload(got, args[3], 5<<20)
				return errors.Join(err, rdb.Check(args[3]))
			})
			if err != nil {
				t.Fatalf("%+v: %v", c, err)
			}
		}
		if describeStream(got) != describeStream(want) || commands < c.minCommands {
			t.Errorf("%+v: %d commands\n got %.300s\nwant %.300s", c, commands, describeStream(got), describeStream(want))
		}
	}
}

// The parts of a hand-made payload of type 19. It has the entry 5-1, which is pending for the
// consumer c of the group g.
const (
	id5       = "\x00\x00\x00\x00\x00\x00\x00\x05\x00\x00\x00\x00\x00\x00\x00\x01"
	id6       = "\x00\x00\x00\x00\x00\x00\x00\x06\x00\x00\x00\x00\x00\x00\x00\x01"
	time9     = "\x09\x00\x00\x00\x00\x00\x00\x00"
	nodeHead  = "\x01\x01\x00\x01\x01\x01\x81f\x02\x00\x01"
	nodeEntry = "\x02\x01\x00\x01\x00\x01\x81v\x02\x04\x01"
	node      = "\x10" + id5 + "\x1d\x1d\x00\x00\x00\x0a\x00" + nodeHead + nodeEntry + "\xff"
	state     = "\x01\x05\x01\x05\x01\x00\x00\x01"
	pending   = "\x01" + id5 + time9 + "\x03"
	consumer  = "\x01c" + time9 + "\x01" + id5
	group     = "\x01g\x05\x01\x01" + pending + "\x01" + consumer
	handMade  = "\x13\x01" + node + state + "\x01" + group
)

func withFooter(body string) []byte { return append([]byte(body), make([]byte, 10)...) }

// P7: A payload that violates an invariant of streams is rejected.
func TestInvalidStreamsAreRejected(t *testing.T) {
	if got, want := describeStream(loadStream(t, withFooter(handMade))), "{5-1 0-0 1}|5-1 f=v|group g 5-1 1|consumer c 9 9|pending 5-1 c 9 3"; got != want {
		t.Fatalf("got %s, want %s", got, want)
	}
	for name, edit := range map[string][2]string{
		"repeated entry":          {"\x01" + node + state, "\x02" + node + node + "\x02\x05\x01\x05\x01\x00\x00\x02"},
		"entry 0-0":               {"\x10" + id5, "\x10" + strings.Repeat("\x00", 16)},
		"long base ID":            {"\x10" + id5, "\x11" + id5 + "x"},
		"wrong live count":        {nodeHead, "\x02" + nodeHead[1:]},
		"wrong item count":        {"\x04\x01\xff", "\x05\x01\xff"},
		"wrong length":            {state, "\x00" + state[1:]},
		"entry after last ID":     {state, "\x01\x04" + state[2:]},
		"too few added":           {state, state[:7] + "\x00"},
		"repeated group":          {"\x01" + group, "\x02" + group + group},
		"repeated consumer":       {"\x01" + consumer, "\x02" + consumer + "\x01c" + time9 + "\x00"},
		"repeated pending entry":  {pending, "\x02" + pending[1:] + pending[1:]},
		"two owners":              {"\x01" + consumer, "\x02" + consumer + "\x01d" + consumer[2:]},
		"no owner":                {consumer, "\x01c" + time9 + "\x00"},
		"owner of no such entry":  {consumer, "\x01c" + time9 + "\x02" + id5 + id6},
		"too many pending":        {pending, "\x80\x7f\xff\xff\xff" + pending[1:]},
		"trailing data":           {consumer, consumer + "x"},
		"truncated consumer list": {"\x01" + consumer, "\x02" + consumer},
	} {
		if _, err := appendPayload(emptyStream(), withFooter(strings.Replace(handMade, edit[0], edit[1], 1)), math.MaxInt64); !errors.Is(err, rdb.ErrFormat) {
			t.Errorf("%s: got %v, want %v", name, err, rdb.ErrFormat)
		}
	}
	long := "\x42\x01" + strings.Repeat("n", collection.MaxStreamName+1)
	for _, name := range []string{"\x01g", "\x01c"} {
		_, err := appendPayload(emptyStream(), withFooter(strings.Replace(handMade, name, long, 1)), math.MaxInt64)
		if !errors.Is(err, rdb.ErrStreamName) || !strings.Contains(err.Error(), "longer than 512 bytes") {
			t.Errorf("got %v for a long name", err)
		}
	}
}

// P7: The work of loading a stream covers the names that its payload stores only once.
func TestRepeatedNamesAreCharged(t *testing.T) {
	long := bytes.Repeat([]byte("n"), collection.MaxStreamName)
	s := emptyStream()
	s.SetGroup(collection.Group{Name: long})
	s.SetConsumer(long, collection.Consumer{Name: long})
	for i := range uint64(1000) {
		s.SetPending(long, collection.PendingEntry{ID: collection.StreamID{Ms: i}, Consumer: long})
	}
	body := s.Body()
	if work, err := appendPayload(emptyStream(), rdb.StreamPayload(s, 0), math.MaxInt64); err != nil || work < body.Size() {
		t.Errorf("%d bytes of pending entries cost %d (%v)", body.Size(), work, err)
	}

	// This node has 1,000 entries that share a name of 60,000 bytes.
	items := "\xc3\xe8\x02\x00\x01\x01\x01\xf0\x60\xea\x00\x00" + strings.Repeat("n", 60_000) + "\x03\xd4\xe5\x00\x01"
	for i := range 1000 {
		items += "\x02\x01" + string([]byte{0xc0 | byte(i>>8), byte(i)}) + "\x02\x00\x01\x80\x01\x04\x01"
	}
	n := len(items) + 7
	packed := string([]byte{0x80, 0, byte(n >> 16), byte(n >> 8), byte(n), byte(n), byte(n >> 8), byte(n >> 16), 0, 0xff, 0xff}) + items + "\xff"
	s = emptyStream()
	if _, err := appendPayload(s, withFooter("\x13\x01\x10"+id5+packed), 1<<20); !errors.Is(err, errOverspent) || s.Len() == 0 || s.Len()*60_000 > 1<<20 {
		t.Errorf("loaded %d entries, %v", s.Len(), err)
	}
}

// Redis 7 and 8.8 encode the trailer of a 16,383-byte listpack entry differently.
func TestBothListPackTrailersAreRead(t *testing.T) {
	for _, trailer := range []string{"\x00\xff\xff", "\x7f\xff"} {
		items := "\xf0\xfa\x3f\x00\x00" + strings.Repeat("x", 16378) + trailer + "\x07\x01"
		n := len(items) + 7
		head := []byte{20, 0x80, 0, 0, byte(n >> 8), byte(n), byte(n), byte(n >> 8), 0, 0, 2, 0}
		r, err := rdb.NewReader(withFooter(string(head)+items+"\xff"), 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := formatElements(rdb.Set, r); len(got) != 2 || got[0] != "7" || r.Err() != nil {
			t.Errorf("trailer %q: got %.20q, %v", trailer, got, r.Err())
		}
	}
}

// FuzzLoadStream checks that loading a stream never panics, that its work bounds its size, and that
// an accepted stream survives a round trip.
func FuzzLoadStream(f *testing.F) {
	f.Add([]byte(handMade))
	for _, name := range []string{"redis-6.2", "redis-7.4", "redis-8.6-stream", "redis-8.8-new"} {
		for _, r := range fixture(f, name) {
			if r.Kind() == rdb.StreamKind {
				f.Add(r.Payload[:len(r.Payload)-10])
			}
		}
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		r := rdb.Record{Payload: withFooter(string(body))}
		if len(body) == 0 || r.Kind() != rdb.StreamKind {
			return
		}
		s, again := emptyStream(), emptyStream()
		work, err := appendPayload(s, r.Payload, 20<<20)
		if b := s.Body(); b.Size() > work+100 {
			t.Fatalf("%d bytes cost %d", b.Size(), work)
		}
		if err != nil {
			return
		}
		err = r.Commands(4*sizeLimit, func(args [][]byte) error {
			_, err := appendPayload(again, args[3], math.MaxInt64)
			return err
		})
		if err != nil || describeStream(again) != describeStream(s) {
			t.Fatalf("got %s (%v), want %s", describeStream(again), err, describeStream(s))
		}
	})
}
