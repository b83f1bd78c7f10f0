package respserver

import (
	"slices"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store/session"
)

// This file decides which reads may be stale. Only "replica-mode redis" and "read-mode local" allow
// stale reads, and neither applies to a read that can see a session, because a stale session is a
// login that has been revoked. Such a read waits for the read barrier and then executes locally.

// allowsStaleReads reports whether the node's role and settings permit reads that miss acknowledged
// writes. A forwarding replica ignores read-mode, because it may not have applied the connection's
// own writes yet.
func (l *localState) allowsStaleReads() bool {
	return !l.role.Forward && (!l.role.Master || l.srv.cfg.ReadMode == config.ReadLocal)
}

// mustBeLinearizable reports whether the segment's reads must reflect every acknowledged write.
//
// The policies come from the local state, so a replica protects a policy's keys from the moment
// that it has applied the policy. A restart does not undo that, because a node serves no reads
// until it has caught up.
func (g *segment) mustBeLinearizable() bool {
	if !g.state.allowsStaleReads() {
		return true
	}

	policies := g.srv.policies()
	if len(policies) == 0 {
		return false
	}
	for i := range g.steps {
		if g.steps[i].maySeeSessions(policies) {
			return true
		}
	}
	return false
}

func (s *Server) policies() session.Policies {
	if s.cfg.Policies == nil {
		return nil
	}
	return s.cfg.Policies()
}

// maySeeSessions reports whether the reply to s can depend on a key under one of the policies.
func (s *step) maySeeSessions(policies session.Policies) bool {
	if s.kind == stepAnswered {
		return false
	}
	if s.tx == nil {
		return callMaySeeSessions(&s.call.Call, policies)
	}

	exec := &s.tx.exec
	for i := range exec.Queue {
		if callMaySeeSessions(&exec.Queue[i], policies) {
			return true
		}
	}
	return slices.ContainsFunc(exec.Watch, func(w command.Watched) bool { return isSessionKey(policies, w.DB, w.Key) })
}

// callMaySeeSessions assumes the worst of a call that does not name all of its keys, such as SCAN,
// SORT with a pattern, or a script, which may even select another database.
func callMaySeeSessions(c *command.Call, policies session.Policies) bool {
	if !c.Spec.NamesAllKeys(c.Args) {
		return !c.Spec.Has(command.FlagLoading) // a command that runs while loading needs no keys
	}

	var buf [4]command.KeyAt
	for _, at := range c.Spec.KeysOf(buf[:0], c.Args) {
		if isSessionKey(policies, c.DB, c.Args[at.Pos]) {
			return true
		}
	}
	return false
}

func isSessionKey(policies session.Policies, db int, key []byte) bool {
	return policies.For(db, string(key)) != nil
}

// needsMasterLink reports whether "replica-serve-stale-data no" applies to a command. Redis flags
// the script commands as stale, but decides by each script's allow-stale flag. Holdfast rejects all
// scripts instead, so that it need not check the commands that they call.
func needsMasterLink(s *command.Spec) bool {
	return !s.Has(command.FlagStale) || s.Do.Script != nil
}

// checkStale enforces "replica-serve-stale-data no" on a replica that serves its own state.
func checkStale(c *client, _ *entry, _ [][]byte) error {
	role := &c.state.role
	if role.ActsAsMaster() || !c.srv.runtimeConfig().RejectStale {
		return nil
	}

	// The role is not refreshed while the process is paused, so check the age of the contact too.
	if role.LinkUp && !role.MasterExpired(c.srv.cfg.Clock.Boot()) {
		return nil
	}
	return resp.ErrMasterDown
}

// checkStaleExec is checkStale for a transaction whose commands were queued while the link was up.
func checkStaleExec(c *client, e *entry, args [][]byte) error {
	err := checkStale(c, e, args)
	if err == nil || c.tx == nil {
		return nil
	}
	if slices.ContainsFunc(c.tx.queue, func(q call) bool { return needsMasterLink(q.Spec) }) {
		return err
	}
	return nil
}
