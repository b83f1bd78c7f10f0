package applyguard_test

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/applyguard"
)

const pause = time.Minute

func request(t *testing.T, id string) applyguard.Request {
	t.Helper()
	r, err := applyguard.ParseRequest(id)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// start simulates a restart after a kill: it opens a new guard without closing the previous one.
func start(tb testing.TB, dir string) *applyguard.Guard {
	tb.Helper()
	g, err := applyguard.Open(dir, applyguard.Backoff{First: pause, Max: 20 * pause})
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		if err := g.Close(); err != nil {
			tb.Error(err)
		}
	})
	return g
}

type admission struct {
	skipped []int
	err     error
	waited  time.Duration
}

func admit(g *applyguard.Guard, r applyguard.Request) admission {
	begin := time.Now()
	skipped, err := g.Admit(r.Term, r.Index(), func(applyguard.Request, time.Duration) bool { return true })
	return admission{skipped, err, time.Since(begin)}
}

// admitInBackground returns once Admit has returned or is blocked.
func admitInBackground(g *applyguard.Guard, r applyguard.Request) <-chan admission {
	done := make(chan admission, 1)
	go func() { done <- admit(g, r) }()
	synctest.Wait()
	return done
}

// crash simulates a series of processes, each of which crashes while executing one of the requests.
func crash(t *testing.T, dir string, requests ...applyguard.Request) {
	t.Helper()
	for _, r := range requests {
		g := start(t, dir)
		if a := admit(g, r); a.err != nil || a.waited > 0 {
			t.Fatalf("request %s: %+v", r, a)
		}
		g.Executing(r.Unit())
	}
}

// If the process is killed twice while executing a harmless request, the node pauses once and then
// continues.
func TestPauseExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, r := t.TempDir(), request(t, "3-10-2")
		crash(t, dir, request(t, "3-10-1"), r, r)
		g := start(t, dir)
		if a := admit(g, r); a.err != nil || a.waited != pause || a.skipped != nil {
			t.Fatalf("after two crashes: %+v", a)
		}
		g.Executing(r.Unit())
		g.Executed()
		crash(t, dir, r) // the replay after a restart does not pause
	})
}

// The pause grows with every crash. An operator's attempt to skip the request extends it at once.
func TestPauseBacksOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, r := t.TempDir(), request(t, "3-10-2")
		crash(t, dir, r, r)
		for _, want := range []time.Duration{pause, 4 * pause, 16 * pause, 20 * pause, 20 * pause} {
			g := start(t, dir)
			if a := admit(g, r); a.err != nil || a.waited != want {
				t.Fatalf("got %+v, want a pause of %v", a, want)
			}
			g.Executing(r.Unit())
		}
		dir = t.TempDir()
		crash(t, dir, r, r)
		g := start(t, dir)
		done := admitInBackground(g, r)
		if err := g.Prepare(r, false); err != nil {
			t.Fatal(err)
		}
		if a := <-done; a.waited != 20*pause {
			t.Errorf("after Prepare: %+v", a)
		}
	})
}

// A node agrees to skip a request only while it is paused just before that request. Once pinned,
// the node never executes the request, no matter how much time passes or how often it restarts.
func TestPinnedNodeWaitsForTheDecision(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, r := t.TempDir(), request(t, "3-10-2")
		crash(t, dir, r, r)
		g := start(t, dir)
		if err := g.Prepare(r, true); !errors.Is(err, applyguard.ErrNotPaused) {
			t.Fatalf("before the node reached the request: %v", err)
		}
		done := admitInBackground(g, r)
		if err := g.Prepare(request(t, "3-10-3"), true); !errors.Is(err, applyguard.ErrNotPaused) {
			t.Fatalf("for another request: %v", err)
		}
		if err := g.Prepare(r, true); err != nil {
			t.Fatal(err)
		}
		g.Stop()
		if a := <-done; !errors.Is(a.err, applyguard.ErrStopped) {
			t.Fatalf("after Stop: %+v", a)
		}
		crash(t, dir, request(t, "3-9-0")) // this process crashes before it reaches r

		g = start(t, dir)
		done = admitInBackground(g, r)
		<-time.After(100 * pause)
		if added, err := g.Skip(r); !added || err != nil {
			t.Fatalf("Skip: %v, %v", added, err)
		}
		if a := <-done; !slices.Equal(a.skipped, []int{2}) || a.waited != 100*pause {
			t.Fatalf("after Skip: %+v", a)
		}
		g = start(t, dir)
		if a := admit(g, r); !slices.Equal(a.skipped, []int{2}) || a.waited != 0 {
			t.Errorf("after a restart: %+v", a)
		}
		got := applyguard.ParseDecisions(g.Decisions())
		if !slices.Equal(got, []applyguard.Request{r}) {
			t.Errorf("decisions are %v", got)
		}
	})
}

// A node remembers that it applied a request, even if the same request later crashes the node
// during log replay.
func TestAppliedRequestIsNeverSkipped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, r := t.TempDir(), request(t, "3-10-2")
		g := start(t, dir)
		admit(g, r)
		g.Executing(r.Unit())
		if _, err := g.Skip(r); !errors.Is(err, applyguard.ErrNotPaused) {
			t.Errorf("while it is executing: %v", err)
		}
		g.Executed()
		crash(t, dir, r, r)
		g = start(t, dir)
		done := admitInBackground(g, r)
		_, err := g.Skip(r)
		for _, err := range []error{err, g.Prepare(r, false)} {
			if !errors.Is(err, applyguard.ErrApplied) {
				t.Errorf("got %v", err)
			}
		}
		<-done
	})
}

func TestMalformedRequestIDsAreRejected(t *testing.T) {
	for _, id := range []string{
		"", "1", "1-2", "1-2-3-4", "1-0-0", "1-2-x", "1-2-32768", "1-281474976710657-0", "-1-2-3",
	} {
		if r, err := applyguard.ParseRequest(id); err == nil {
			t.Errorf("%q is parsed as %s", id, r)
		}
	}
}

// BenchmarkEntry measures the overhead for an entry with ten requests.
func BenchmarkEntry(b *testing.B) {
	g, index := start(b, b.TempDir()), uint64(0)
	for b.Loop() {
		index++
		if _, err := g.Admit(1, index, nil); err != nil {
			b.Fatal(err)
		}
		for unit := range 10 {
			g.Executing(unit)
			g.Executed()
		}
		g.Reached(1, index)
	}
}
