package hyperloglog_test

import (
	"bytes"
	"fmt"
	"strconv"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/hyperloglog"
	"github.com/holdfast/holdfast/internal/testkit"
)

// mirror applies the same operations to a sketch and to a key on a real Redis server.
type mirror struct {
	t      *testing.T
	redis  *testkit.Client
	key    string
	sketch *hyperloglog.Sketch
}

func (w *mirror) add(elements []string) {
	w.t.Helper()
	changed := false
	for _, e := range elements {
		c, err := w.sketch.Add([]byte(e))
		if err != nil {
			w.t.Fatal(err)
		}
		changed = changed || c
	}
	if reply := w.redis.MustDo(w.t, append([]string{"PFADD", w.key}, elements...)...); changed != (reply.Int() == 1) {
		w.t.Fatalf("%s: changed is %t, want %s", w.key, changed, reply)
	}
}

// compare checks that the sketch and the Redis key have the same bytes and estimate. PFCOUNT caches
// its estimate in the value, so it is run on a copy of the key.
func (w *mirror) compare() {
	w.t.Helper()
	want := w.redis.MustDo(w.t, "GET", w.key).Text
	if got := w.sketch.Bytes(); string(got) != string(want) {
		w.t.Fatalf("%s: %d bytes, want %d\n got %x\nwant %x", w.key, len(got), len(want), got[:min(len(got), 300)], want[:min(len(want), 300)])
	}
	w.redis.MustDo(w.t, "COPY", w.key, "copy", "REPLACE")
	count := uint64(w.redis.MustDo(w.t, "PFCOUNT", "copy").Int())
	cached, ok := hyperloglog.Parse(w.redis.MustDo(w.t, "GET", "copy").Text)
	if !ok {
		w.t.Fatalf("Parse rejected the value of %s", w.key)
	}
	for _, s := range []*hyperloglog.Sketch{w.sketch, cached} {
		if got, err := s.Estimate(); err != nil || got != count {
			w.t.Fatalf("%s: estimate %d, %v, want %d", w.key, got, err, count)
		}
	}
}

// Encoded bytes and estimates match Redis's after random adds and merges, in both encodings.
func TestSketchesMatchRedis(t *testing.T) {
	client := testkit.MustDial(t, testkit.StartRedis(t).Addr())
	rnd := testkit.Rand(t)
	for round := range 12 {
		var all []*mirror
		for i := range 3 {
			w := &mirror{t, client, fmt.Sprint("k", i), hyperloglog.New()}
			client.MustDo(t, "PFADD", w.key)
			all = append(all, w)
			for n := rnd.IntN(1 << (round + 4)); n > 0; {
				elements := make([]string, 1+rnd.IntN(1<<round))
				for j := range elements {
					elements[j] = strconv.FormatUint(rnd.Uint64N(1<<(round+5)), 36) + string(make([]byte, rnd.IntN(9)))
				}
				w.add(elements)
				n -= len(elements)
				if rnd.IntN(10) == 0 {
					w.compare()
				}
			}
			w.compare()
		}
		client.MustDo(t, "PFMERGE", "k0", "k1", "k2")
		var u hyperloglog.Union
		for _, w := range all {
			if err := u.Add(w.sketch); err != nil {
				t.Fatal(err)
			}
		}
		if err := all[0].sketch.Merge(&u); err != nil {
			t.Fatal(err)
		}
		all[0].compare()
		client.MustDo(t, "FLUSHALL")
	}
}

// Clients can store a sketch whose estimate overflows 64 bits. Every architecture must then return
// the same estimate as Redis, because a script could write that estimate to a key.
func TestOverflowingEstimateIsDeterministic(t *testing.T) {
	for name, registers := range map[string][]byte{
		"infinite":       bytes.Repeat([]byte{0xff}, 12288),
		"beyond 64 bits": append(bytes.Repeat([]byte{0xff}, 12287), 50<<2|3),
	} {
		s, ok := hyperloglog.Parse(append([]byte("HYLL\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x80"), registers...))
		if !ok {
			t.Fatal("Parse rejected the sketch")
		}
		if got, err := s.Estimate(); err != nil || got != 1<<63 {
			t.Errorf("%s: estimate %d, %v, want %d", name, got, err, uint64(1<<63))
		}
	}
}

// Arbitrary input never causes a panic and is never modified.
func FuzzAnyBytes(f *testing.F) {
	s := hyperloglog.New()
	for i := range 100 {
		if _, err := s.Add([]byte{byte(i)}); err != nil {
			f.Fatal(err)
		}
	}
	f.Add(s.Bytes())
	f.Add(hyperloglog.New().Bytes())
	f.Add([]byte("HYLL\x00"))
	f.Add([]byte("HYLL\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x80\x7f"))
	f.Fuzz(func(t *testing.T, value []byte) {
		before := string(value)
		s, ok := hyperloglog.Parse(value)
		if !ok {
			return
		}
		_, _ = s.Estimate()
		for i := range 200 {
			_, _ = s.Add([]byte{byte(i)})
		}
		var u hyperloglog.Union
		if u.Add(s) == nil {
			_ = u.Estimate()
			if err := s.Merge(&u); err != nil {
				t.Fatal(err)
			}
		}
		if string(value) != before {
			t.Fatal("the input was modified")
		}
	})
}
