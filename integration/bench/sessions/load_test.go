package sessions

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"
)

// These tests are not parallel, because their loops would delay the workers of the other tests.

func random() *rand.Rand { return rand.New(rand.NewPCG(1, 2)) }

// The schedules of all connections add up to exactly rate × duration commands. Each command is due
// within its own slot.
func TestScheduleMatchesRate(t *testing.T) {
	for _, o := range []Options{
		{Connections: 200, Rate: 5000, Duration: 10 * time.Second},
		{Connections: 7, Rate: 100, Duration: 1500 * time.Millisecond},
		{Connections: 50, Rate: 3, Duration: 2 * time.Second},
	} {
		total, inFirstHalf := 0, 0
		for i := range o.Connections {
			s := newSchedule(o, i, random())
			for n := 0; ; n++ {
				due, ok := s.next()
				if !ok {
					break
				}
				if from := time.Duration(n) * s.slot; due < from || due >= from+s.slot {
					t.Fatalf("command %d of connection %d is due at %v, outside its slot of %v", n, i, due, s.slot)
				}
				total++
				if due < o.Duration/2 {
					inFirstHalf++
				}
			}
		}
		if want := totalCommands(o); total != want {
			t.Errorf("%d connections at %d/s for %v: %d commands, want %d", o.Connections, o.Rate, o.Duration, total, want)
		}
		if o.Rate >= 1000 && math.Abs(float64(inFirstHalf)/float64(total)-0.5) > 0.01 {
			t.Errorf("%d of %d commands are due in the first half", inFirstHalf, total)
		}
	}
}

// Commands are chosen in the documented proportions: out of 900, 500 are GET, 280 EXPIRE, 100 SET,
// 15 DEL, and 5 SCAN or MGET.
func TestCommandMixProportions(t *testing.T) {
	const draws = 900_000
	got := map[string]int{}
	shares, r := commandMix(), random()
	for range draws {
		got[choose(shares, r).name]++
	}
	got["many"] = got["SCAN"] + got["MGET"]
	for name, per900 := range map[string]float64{"GET": 500, "EXPIRE": 280, "SET": 100, "DEL": 15, "many": 5} {
		want := per900 / 900 * draws
		if off := math.Abs(float64(got[name]) - want); off > 5*math.Sqrt(want) {
			t.Errorf("%d of %d commands are %s, want about %.0f", got[name], draws, name, want)
		}
	}
}

// Value sizes follow the distribution in the bands table, with a mean of about 1,150 bytes.
func TestValueSizes(t *testing.T) {
	const n = 100_000
	v := newValues(1)
	in, sum := make([]int, len(bands)), 0
	for id := range n {
		size := v.size(id, 1)
		sum += size
		if got := len(v.value(id, 1)); id < 100 && got != size {
			t.Fatalf("session %d has %d bytes, want %d", id, got, size)
		}
		for i, b := range bands {
			if size >= b.from && size < b.to {
				in[i]++
			}
		}
	}
	for i, b := range bands {
		if got := 100 * float64(in[i]) / n; math.Abs(got-float64(b.percent)) > 1 {
			t.Errorf("%.1f %% of the values have %d to %d bytes, want %d %%", got, b.from, b.to, b.percent)
		}
	}
	if mean := sum / n; mean < 1000 || mean > 1300 {
		t.Errorf("mean value size = %d bytes, want 1000 to 1300", mean)
	}
}

// A value matches only its own session, version and seed, and corruption is detected.
func TestValuesAreRecognized(t *testing.T) {
	v := newValues(1)
	good := []byte(v.value(12, 3))
	if !v.matches(good, 12, 3) {
		t.Fatal("value does not match itself")
	}
	for _, at := range []int{0, 9, len(good) / 2, len(good) - 1} {
		bad := append([]byte(nil), good...)
		bad[at] ^= 1
		if v.matches(bad, 12, 3) {
			t.Errorf("value still matches with byte %d changed", at)
		}
	}
	if v.matches(good, 12, 4) || v.matches(good, 13, 3) || v.matches(good[:len(good)-1], 12, 3) || v.matches(nil, 12, 3) || newValues(2).matches(good, 12, 3) {
		t.Error("value matches despite a different version, session, length or seed")
	}
	for text, want := range map[string]string{
		string(good): "version 3 of session 12", string(good[:60]): "a corrupt version 3 of session 12", "foo": "3 unrecognized bytes",
	} {
		if got := v.describe([]byte(text)); got != want {
			t.Errorf("described as %q, want %q", got, want)
		}
	}
}

// Keys are unique and have the same lengths as the keys of real session libraries.
func TestKeysAreDistinct(t *testing.T) {
	v := newValues(1)
	seen := map[string]bool{}
	for id := range 100_000 {
		key := v.key(id)
		if seen[key] || len(key) < 35 || len(key) > 110 {
			t.Fatalf("key %q of session %d: duplicate = %v", key, id, seen[key])
		}
		seen[key] = true
	}
}

func TestOptions(t *testing.T) {
	good := Options{Sessions: 10, Connections: 5, Rate: 1, Duration: time.Second, TTL: time.Second, Handover: HandoverKill}
	if err := good.Check(); err != nil {
		t.Error(err)
	}
	for name, mutate := range map[string]func(o *Options){
		"fewer sessions than connections": func(o *Options) { o.Sessions = 4 },
		"zero rate":                       func(o *Options) { o.Rate = 0 },
		"TTL of 0.5s":                     func(o *Options) { o.TTL = time.Second / 2 },
		"TTL of 1.5s":                     func(o *Options) { o.TTL = 3 * time.Second / 2 },
		"unknown handover mode":           func(o *Options) { o.Handover = "reboot" },
	} {
		o := good
		mutate(&o)
		if o.Check() == nil {
			t.Errorf("%s was accepted", name)
		}
	}
}
