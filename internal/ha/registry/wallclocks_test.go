package registry

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/consensus/cluster"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/store"
)

// newTestWallClocks returns the WallClocks of a node that has no clock readings yet.
func newTestWallClocks(out io.Writer) (*WallClocks, *clock.Fake) {
	log, fake := slog.New(slog.NewTextHandler(out, nil)), &clock.Fake{}
	fake.Advance(time.Hour)
	w := NewWallClocks(log, "n1", fake, nil, func() cluster.Clocks { return cluster.Clocks{} })
	w.fsm = raftfsm.New(raftfsm.Config{
		Store: store.New(1), Lookup: func(string) *command.Spec { return nil }, Clock: fake, Log: log, Clocks: w.Voters,
	})
	return w, fake
}

// P4: a node that knows neither cluster time nor the wall clocks establishes no term. One that
// knows cluster time does so at once.
func TestNodeWithoutTheTimeDoesNotEstablish(t *testing.T) {
	w, _ := newTestWallClocks(t.Output())
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	if w.Await(ctx, time.Second) {
		t.Fatal("the term would be established with a stamp out of nowhere")
	}
	if w.Skews() != nil {
		t.Error("there are distances from a time that is not known")
	}
	w.fsm.Observe(1_800_000_000_000, w.clock.Boot())
	if !w.Await(ctx, time.Second) { // although ctx has ended
		t.Error("the time is known, and the node waits")
	}
}

// A wrong wall clock is warned of at once, and then once a minute until it is right again: by its
// own node and by the master.
func TestWrongWallClocksAreWarnedOf(t *testing.T) {
	var logged bytes.Buffer
	w, fake := newTestWallClocks(&logged)
	hour := []Skew{{"n1", 10 * time.Millisecond}, {"n2", -time.Hour}, {"n3", time.Second}}
	count := func(what string, want int) {
		t.Helper()
		if got := strings.Count(logged.String(), "set it right"); got != want {
			t.Errorf("%s: warned %d times, want %d: %s", what, got, want, logged.String())
		}
	}
	w.warn(hour, false)
	count("a replica, of another node", 0)
	w.warn(hour, true)
	count("the master", 1)
	if text := logged.String(); !strings.Contains(text, "node=n2 ahead=-1h0m0s") {
		t.Errorf("it does not say whose: %s", text)
	}
	fake.Advance(skewWarnInterval - time.Second)
	w.warn(hour, true)
	count("within a minute", 1)
	fake.Advance(time.Second)
	w.warn(hour, true)
	count("after a minute", 2)
	w.warn([]Skew{{"n2", 0}}, true)
	if !strings.Contains(logged.String(), "agrees with cluster time again") {
		t.Errorf("it does not say that it is right again: %s", logged.String())
	}
	w.warn([]Skew{{"n1", 2 * time.Second}}, false)
	count("its own", 3)
	w.warn([]Skew{{"n1", 2 * time.Second}, {"n2", time.Hour}}, true)
	count("wrong anew", 4)
}
