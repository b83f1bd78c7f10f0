package audit

import (
	"slices"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// Scripts records the audited commands that scripts call. It holds them back until their request
// has finished, because a request that exceeds a limit is rolled back. It is not safe for
// concurrent use.
type Scripts struct {
	trail *Trail
	calls []scriptCall // of the current request, in the order of their first occurrence
}

// scriptCall stands for the identical calls of one request.
type scriptCall struct {
	event Event
	times int
}

// maxScriptCalls is the number of distinct calls per request that keep their object and detail.
const maxScriptCalls = 32

// NewScripts returns a Scripts that records events in t.
func NewScripts(t *Trail) *Scripts { return &Scripts{trail: t} }

// Called notes a script's call of a command for which Spec.Audited is true. It does not retain c.
func (s *Scripts) Called(c *command.Call, reply resp.Value) {
	r := &command.Result{Spec: c.Spec, DB: c.DB, Args: c.Args, Reply: reply}
	if !r.Audited() {
		return
	}

	e := ForCommand(r, r.Describe())
	e.User, e.Via = c.User, ViaScript
	same := func(call scriptCall) bool { return call.event == e }
	if len(s.calls) >= maxScriptCalls && !slices.ContainsFunc(s.calls, same) {
		e.Object, e.Detail = "", "" // the remaining fields have few values
	}

	if at := slices.IndexFunc(s.calls, same); at >= 0 {
		s.calls[at].times++
		return
	}
	s.calls = append(s.calls, scriptCall{e, 1})
}

// Finished records the calls that were noted since it was last called. client is the address of the
// client that sent their request.
func (s *Scripts) Finished(client []byte, rolledBack bool) {
	for i := range s.calls {
		call := &s.calls[i]
		call.event.Client = string(client)
		if rolledBack && call.event.Outcome == OK {
			call.event.Outcome = Aborted
		}
		s.trail.record(&call.event, call.times, false)
	}
	s.calls = nil
}
