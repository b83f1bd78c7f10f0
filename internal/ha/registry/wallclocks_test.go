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
	"github.com/holdfast/holdfast/internal/consensus/probe"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/store"
)

// newTestWallClocks returns a WallClocks that has no clock readings yet.
func newTestWallClocks(out io.Writer) (*WallClocks, *clock.Fake) {
	log, fake := slog.New(slog.NewTextHandler(out, nil)), &clock.Fake{}
	fake.Advance(time.Hour)
	w := NewWallClocks(log, "n1", fake, nil, func() probe.Clocks { return probe.Clocks{} })
	w.fsm = raftfsm.New(raftfsm.Config{
		Store: store.New(1), Lookup: func(string) *command.Spec { return nil }, Clock: fake, Log: log, Clocks: w.Voters,
	})
	return w, fake
}

// P4: a node that knows neither cluster time nor the wall clocks must wait before it proposes an
// establishing entry. A node that knows cluster time does not wait.
func TestAwaitRequiresClusterTime(t *testing.T) {
	w, _ := newTestWallClocks(t.Output())
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	if w.Await(ctx, time.Second) {
		t.Fatal("Await succeeded without any time source")
	}
	if w.Skews() != nil {
		t.Error("got skews although cluster time is unknown")
	}
	w.fsm.ObserveMasterTime(1_800_000_000_000, w.clock.Boot())
	if !w.Await(ctx, time.Second) { // must succeed although ctx has expired
		t.Error("Await failed although cluster time is known")
	}
}

// A skewed clock is reported immediately and then once a minute until it is corrected. Both the
// affected node and the master report it.
func TestClockSkewWarning(t *testing.T) {
	var logged bytes.Buffer
	w, fake := newTestWallClocks(&logged)
	hour := []Skew{{"n1", 10 * time.Millisecond}, {"n2", -time.Hour}, {"n3", time.Second}}
	count := func(what string, want int) {
		t.Helper()
		if got := strings.Count(logged.String(), "check time synchronization"); got != want {
			t.Errorf("%s: warned %d times, want %d: %s", what, got, want, logged.String())
		}
	}
	w.warn(hour, false)
	count("replica, peer's clock", 0)
	w.warn(hour, true)
	count("master", 1)
	if text := logged.String(); !strings.Contains(text, "node=n2 ahead=-1h0m0s") {
		t.Errorf("warning does not name the node: %s", text)
	}
	fake.Advance(skewWarnInterval - time.Second)
	w.warn(hour, true)
	count("within a minute", 1)
	fake.Advance(time.Second)
	w.warn(hour, true)
	count("after a minute", 2)
	w.warn([]Skew{{"n2", 0}}, true)
	if !strings.Contains(logged.String(), "in sync with cluster time again") {
		t.Errorf("recovery was not logged: %s", logged.String())
	}
	w.warn([]Skew{{"n1", 2 * time.Second}}, false)
	count("own clock", 3)
	w.warn([]Skew{{"n1", 2 * time.Second}, {"n2", time.Hour}}, true)
	count("skewed again", 4)
}
