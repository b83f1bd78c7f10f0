package respserver

import (
	"slices"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/frontend/activity"
	"github.com/holdfast/holdfast/store"
)

// answerLeadingSteps executes the steps that precede the segment's first real write without the
// log, and removes them from the segment. They are reads, and renewals that a session policy skips.
// Later steps must see that write, so they stay in the batch, where apply skips renewals by the
// same rule.
func (c *client) answerLeadingSteps() {
	g, mode := &c.seg, c.srv.cfg.ReadMode
	if g.logSteps == 0 || !c.state.role.Master {
		return
	}

	n := 0
	for ; n < len(g.steps); n++ {
		if s := &g.steps[n]; s.kind == stepLog && !c.srv.wouldSkip(&s.call.Call) {
			break
		}
	}

	// If a write remains, early replies help only the other tasks on a shared connection, and must
	// not delay that write by a probe round.
	if n == 0 || n < len(g.steps) && (g.shared == 0 || mode == config.ReadQuorum) {
		return
	}

	// A deposed master must never acknowledge a renewal. It cannot, whatever the read mode, because
	// a renewal names a session; see mustBeLinearizable.
	all := g.steps
	g.steps, g.executing, g.timing.reason = all[:n], true, activity.WaitConfirmation
	answered := c.runReads()
	g.steps, g.executing = slices.Delete(all, 0, answered), false
	g.recount()
}

// wouldSkip reports whether c is a renewal that its policy would skip at the moment. The result is
// only a prediction, because leadership has not been confirmed.
func (s *Server) wouldSkip(c *command.Call) bool {
	if s.cfg.Renewals == nil || !s.cfg.Renewals.SkipsRenewals() || !c.MayRenew() {
		return false
	}

	renewal, skipped := *c, false // a copy, so that other commands do not escape to the heap
	s.cfg.Data.View(c.DB, func(r *store.Reader) { _, skipped = renewal.SkipRenewal(r) })
	return skipped
}

// countSkipped records the renewals among the steps that have just been executed as reads.
func (g *segment) countSkipped() {
	for i := g.cursor.from; i < g.cursor.to; i++ {
		if g.steps[i].kind == stepLog {
			g.srv.cfg.Renewals.CountSkippedRenewals(1)
			g.wrote = true // WAIT must cover the earlier write that set the key's TTL
		}
	}
}
