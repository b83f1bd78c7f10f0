package forward_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/ha/forward"
)

// While the timeout clock is paused, commands wait for the master indefinitely, even if there are
// more of them than the master reads at a time (P5).
func TestCommandsWaitWhileTimeoutsArePaused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := connect(t)
		r.master.hold = true
		r.timeouts.Pause()
		defer time.AfterFunc(time.Minute, r.master.release).Stop()
		set, parts := call(t, "SET a "+strings.Repeat("v", 100)), make([]*forward.Part, 6000)
		for i := range parts {
			parts[i] = r.Send(batch(set), 0)
		}
		for i, p := range parts {
			if _, list, err := p.Wait(r.Conn); err != nil || list[0].Outcome != command.Replied {
				t.Fatalf("command %d: %v, %v", i, list, err)
			}
		}
	})
}
