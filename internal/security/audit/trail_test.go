package audit

import (
	"context"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/sys/wake"
)

// sink is a handler that enables no level, and blocks until resume is closed.
type sink struct {
	slog.Handler
	resume chan struct{}

	mu    sync.Mutex // synctest.Wait does not order a read before the writes that a timer causes
	lines []map[string]string
}

func (s *sink) Handle(_ context.Context, r slog.Record) error {
	<-s.resume
	line := map[string]string{}
	for a := range r.Attrs {
		line[a.Key] = a.Value.String()
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.lines = append(s.lines, line)
	return nil
}

// tally returns the number of lines with the given value in a field, and of the events in them.
func (s *sink) tally(field, value string) (lines, events int) {
	synctest.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, line := range s.lines {
		if line[field] == value {
			count, _ := strconv.Atoi(line["count"])
			lines, events = lines+1, events+max(count, 1)
		}
	}
	return lines, events
}

// start runs a Trail until the test, which must be in a synctest bubble, ends.
func start(t *testing.T) (*Trail, *sink) {
	t.Helper()
	out := &sink{Handler: slog.DiscardHandler, resume: make(chan struct{})}
	trail := New(slog.New(out), clock.System{})
	go trail.Run(t.Context())
	return trail, out
}

func failedLogin(host int) Event {
	client := fmt.Sprintf("[2001:db8::%x]:1", host)
	return Event{User: "ops", Client: client, Action: ActionPassword, Outcome: Denied, Anonymous: true}
}

// P7: floods from any number of hosts take bounded memory and few lines, are counted exactly, and
// leave other events alone, even those of the user under attack.
func TestFloodsAreSummarized(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const flood = 20_000
		trail, out := start(t)
		close(out.resume)
		for i := range flood {
			trail.Record(failedLogin(i))
			trail.Record(Event{User: "app", Client: "10.0.0.1:" + strconv.Itoa(i), Action: "flushall", Outcome: Denied})
		}
		trail.Record(Event{User: "ops", Action: "save", Outcome: Denied})
		trail.Record(Event{User: "app", Action: "save", Outcome: OK})
		if lines, _ := out.tally("action", "save"); lines != 2 {
			t.Errorf("%d of the 2 other events were logged at once", lines)
		}

		<-time.After(window)
		for action, maxLines := range map[string]int{ActionPassword: maxPerSource + maxKinds + 1, "flushall": maxPerKind + 1} {
			if lines, events := out.tally("action", action); lines > maxLines || events != flood {
				t.Errorf("%s: %d lines for %d events, want at most %d for %d", action, lines, events, maxLines, flood)
			}
		}

		next := failedLogin(flood)
		trail.Record(next)
		if lines, _ := out.tally("client", next.Client); lines != 1 {
			t.Error("the next window has no new budget")
		}
	})
}

// A blocked log delays no caller and loses no count, and one user cannot take the whole queue.
func TestBlockedLogLosesNoEvent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const flood = 2 * maxQueued
		trail, out := start(t)
		for range flood {
			trail.Record(Event{User: "app", Action: "session|revoke", Outcome: OK})
		}
		trail.Record(Event{User: "ops", Action: "flushall", Object: "db*", Outcome: OK})

		close(out.resume)
		<-time.After(2 * window)
		if lines, events := out.tally("user", "app"); lines > 2*maxQueuedPerSource+1 || events != flood {
			t.Errorf("%d lines for %d events, want %d events", lines, events, flood)
		}
		if lines, _ := out.tally("object", "db*"); lines != 1 {
			t.Error("the other user's event was summarized")
		}
	})
}

// A client cannot hide an action by outrunning the log, and a blocked log delays it only once.
func TestFloodWaitsUnlessTheLogIsBlocked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const flood = 3 * maxQueuedPerSource
		trail, out := start(t)
		harmless := Event{User: "ops", Action: "slowlog|reset", Outcome: OK}

		began := time.Now()
		for range flood {
			trail.RecordOrWait(harmless)
		}
		if waited := time.Since(began); waited != flushTimeout {
			t.Errorf("a blocked log delayed the client by %v", waited)
		}

		// From here on, the log accepts one line per millisecond.
		go func() {
			for wake.Wait(t.Context(), time.After(time.Millisecond)) {
				select {
				case out.resume <- struct{}{}:
				default:
				}
			}
			close(out.resume)
		}()
		<-time.After(2 * window)
		for range flood {
			trail.RecordOrWait(harmless)
		}
		trail.RecordOrWait(Event{User: "ops", Action: "acl|setuser", Object: "backdoor", Outcome: OK})

		<-time.After(2 * window)
		if lines, _ := out.tally("object", "backdoor"); lines != 1 {
			t.Error("the flood has hidden the event that followed it")
		}
	})
}

func TestBlockedLogDoesNotPreventStopping(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		out := &sink{Handler: slog.DiscardHandler, resume: make(chan struct{})}
		defer close(out.resume)
		trail := New(slog.New(out), clock.System{})
		trail.Record(failedLogin(1))

		ctx, stop := context.WithCancel(t.Context())
		stop()
		if err := trail.Run(ctx); err != nil { // synctest reports a deadlock if Run keeps waiting
			t.Error(err)
		}
	})
}

func TestFieldsAreEscapedAndTruncated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		trail, out := start(t)
		close(out.resume)
		trail.Record(Event{Object: "a\n\x1b\xff", Detail: strings.Repeat("x", 1<<20), Outcome: OK})

		for field, want := range map[string]string{"object": `a\x0a\x1b\xff`, "detail": strings.Repeat("x", maxText) + "..."} {
			if lines, _ := out.tally(field, want); lines != 1 {
				t.Errorf("%s is %.100q", field, out.lines[0][field])
			}
		}
	})
}

// A script that loops over audited commands takes a bounded number of lines.
func TestScriptCallsAreBounded(t *testing.T) {
	table, err := command.Join(command.DataSpecs())
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		const calls = 1000
		trail, out := start(t)
		close(out.resume)

		scripts := NewScripts(trail)
		for db := range calls {
			scripts.Called(&command.Call{Spec: table.ByName("flushdb"), DB: db, Args: [][]byte{[]byte("flushdb")}}, resp.OK)
		}
		scripts.Finished([]byte("10.0.0.1:1"), false)
		if lines, events := out.tally("client", "10.0.0.1:1"); lines != maxScriptCalls+1 || events != calls {
			t.Errorf("%d lines for %d events, want %d for %d", lines, events, maxScriptCalls+1, calls)
		}
	})
}

// An application user needs no privileges for SCRIPT FLUSH, so it must not be able to fill the log.
func TestUnprivilegedCommandsAreLimited(t *testing.T) {
	table, err := command.Join(command.DataSpecs())
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]bool{"script|flush": true, "flushall": false} {
		e := ForCommand(&command.Result{Spec: table.ByName(name), Reply: resp.OK}, command.Description{})
		if e.limited() != want {
			t.Errorf("%s: limited is %t", name, e.limited())
		}
	}
}
