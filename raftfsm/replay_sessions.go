package raftfsm

import (
	"cmp"
	"slices"
	"strings"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/store"
	"github.com/holdfast/holdfast/store/session"
)

// PolicyChange is the Change.Command of sessions whose TTL a new or lower MAXAGE has shortened.
const PolicyChange = "SESSION|POLICY"

// pastSessions applies the session policies to the keys as of the target time. The store's tables
// cannot serve for this, because they lack the sessions that the mistake has removed.
type pastSessions struct {
	view      store.SessionView // as of the target time
	at        int64             // the target time
	policies  session.Policies  // the policies that the restored keys are subject to
	changedBy origin            // the last change to the policies after the target time, if any
	// byOwner is built for the first revocation. It may list a key twice, or under a former owner.
	byOwner map[policyOwner][]*pastKey
}

type policyOwner struct {
	policy string
	owner  session.Owner
}

// of returns the session that rec holds and its policy, which is nil if there is no session. If the
// session was unknown at the target time, it began later, so assuming that time never extends it.
func (ps *pastSessions) of(rec *store.Record) (*session.Policy, session.Session) {
	if p := ps.policies.For(rec.DB, rec.Key); p != nil {
		if s, ok := ps.view.Session(p, rec); ok {
			s.Since = cmp.Or(s.Since, ps.at)
			return p, s
		}
	}
	return nil, session.Session{}
}

// capped returns rec with an expire time that does not exceed MAXAGE.
func (ps *pastSessions) capped(rec store.Record) store.Record {
	if p, s := ps.of(&rec); p != nil {
		rec.ExpireTime = p.Cap(s.Since, rec.ExpireTime)
	}
	return rec
}

// index adds a key to byOwner, if that has been built.
func (ps *pastSessions) index(k *pastKey) {
	if ps.byOwner == nil {
		return
	}
	if p, s := ps.of(k.current()); p != nil {
		id := policyOwner{p.Name, s.Owner}
		ps.byOwner[id] = append(ps.byOwner[id], k)
	}
}

// succeeded is called after each top-level command that did not fail, with the resulting policies.
// If the command is a revocation, it marks the selected sessions, whether or not they still exist.
func (t *changeTracker) succeeded(c *command.Call, policies session.Policies) {
	ps := &t.sessions
	if !slices.Equal(ps.policies, policies) {
		t.policiesChanged(c.User, policies)
	}
	r := c.Revocation()
	if r == nil {
		return
	}
	if ps.byOwner == nil {
		ps.byOwner = map[policyOwner][]*pastKey{}
		for _, k := range t.keys {
			ps.index(k)
		}
	}
	by := t.originOf(c.User, strings.ToUpper(c.Spec.FullName()))
	for _, k := range ps.byOwner[policyOwner{r.Policy, session.OwnerOf(r.Owner)}] {
		if r.Selects(session.IDOf([]byte(k.Key))) {
			t.mark(by, k)
		}
	}
}

// policiesChanged records that user has changed the policies. If MAXAGE was raised, the keys that
// an earlier restore wrote with the lower limit need to be written again.
func (t *changeTracker) policiesChanged(user string, policies session.Policies) {
	ps, before := &t.sessions, t.sessions
	ps.policies, ps.byOwner, ps.changedBy = policies, nil, t.originOf(user, PolicyChange)
	for _, k := range t.keys {
		k.repaired = k.repaired && !shortened(ps.capped(*k.current()).ExpireTime, before.capped(*k.current()).ExpireTime)
	}
}

// maintained attributes the events of a background scan to the command that started it, if that
// followed the target time.
func (t *changeTracker) maintained(events []store.Event) {
	t.markEvents(cmp.Or(t.sessions.changedBy, t.originOf("", PolicyChange)), events)
}

// discarded reports whether the events of a RESTORE show that a tombstone removed its key.
func discarded(events []store.Event) bool {
	return slices.ContainsFunc(events, func(e store.Event) bool { return e.ByPolicy })
}
