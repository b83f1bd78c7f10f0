package limits

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/redis/script"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit"
)

// scriptCall returns a script command issued by the user "app".
func scriptCall(t *testing.T, name, arg string) *command.Call {
	t.Helper()
	table, err := command.Join(command.DataSpecs())
	if err != nil {
		t.Fatal(err)
	}
	args := [][]byte{[]byte(name), []byte(arg), []byte("0")}
	return &command.Call{Spec: table.ByName(name), Args: args, User: "app"}
}

// An aborted script is throttled for nine times its running time, whether it is called by source or
// by hash. Penalties for overlapping runs add up. Several aborts are reported in a single log line,
// which omits the script's source.
func TestThrottleLeavesATenthOfTheTime(t *testing.T) {
	const text = "while true do end"
	eval, other := scriptCall(t, "eval", text), scriptCall(t, "eval", "return 1")
	bySHA := scriptCall(t, "evalsha_ro", strings.ToUpper(script.SHA1(text)))
	synctest.Test(t, func(t *testing.T) {
		for clock.Mono() < 0 { // the fake clock initially reads earlier than the process start time
			testkit.Pause(t.Context(), -clock.Mono())
		}
		var log bytes.Buffer
		master := false
		m := &RequestMonitor{log: slog.New(slog.NewTextHandler(&log, nil))}
		m.master = func() bool { return master }
		abort := func(runs int, why resp.Error) {
			started := m.Now()
			testkit.Pause(t.Context(), time.Second)
			for range runs {
				m.Aborted(command.Abort{Call: eval, Started: started, Replicated: true, Reason: why})
			}
		}
		wantThrottled := func(d time.Duration) {
			t.Helper()
			testkit.Pause(t.Context(), d-time.Millisecond)
			if !m.Throttled(eval) || !m.Throttled(bySHA) || m.Throttled(other) {
				t.Errorf("want only the aborted script to be throttled for %v", d)
			}
			testkit.Pause(t.Context(), time.Millisecond)
			if m.Throttled(eval) {
				t.Errorf("the script is throttled for more than %v", d)
			}
		}

		abort(1, resp.ErrWork)
		if m.Throttled(eval) || log.Len() > 0 {
			t.Error("a follower reports the abort of a replicated script")
		}
		master = true
		abort(3, resp.ErrWork)
		wantThrottled(29 * time.Second)
		abort(1, resp.ErrScriptMemory)
		wantThrottled(9 * time.Second)

		if m.Aborts() != 4 {
			t.Errorf("counted %d aborts", m.Aborts())
		}
		got, want := log.String(), `cmd=eval user=app reason="`+string(resp.ErrScriptMemory)+`" script=`+script.SHA1(text)
		if strings.Count(got, "\n") != 2 || !strings.Contains(got, want) ||
			!strings.Contains(got, "suppressed=2") || strings.Contains(got, text) {
			t.Errorf("log:\n%s", got)
		}
	})
}

// Only a long request makes the node busy. Once a request has run far beyond the highest limit,
// health checks no longer bypass it.
func TestBusyExcludesShortAndHungRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m RequestMonitor
		m.Begin()
		for _, step := range []struct {
			wait time.Duration
			busy bool
		}{{longRequest - 1, false}, {1, true}, {hungRequest, false}} {
			if testkit.Pause(t.Context(), step.wait); m.Busy() != step.busy {
				t.Errorf("Busy() = %t after another %v", !step.busy, step.wait)
			}
		}
	})
}
