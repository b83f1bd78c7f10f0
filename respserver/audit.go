package respserver

import (
	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/security/audit"
)

// The node to which a client is connected records the events of its commands, because only that
// node sees every command exactly once, along with the address and the final reply. The commands
// that scripts call are recorded by the master; see audit.Scripts.

// audit records the event of a command that has been executed or rejected, if it has one.
func (c *client) audit(q *call, reply resp.Value, via string) {
	switch {
	case q.Spec.Audited():
		if e, ok := c.commandEvent(q, reply); ok {
			c.recordEvent(&e, via)
		}
	case q.RunsScript() && isInDoubt(reply):
		c.auditScriptInDoubt(q, via)
	}
}

// commandEvent returns the event of an audited command, or false if this call has none.
func (c *client) commandEvent(q *call, reply resp.Value) (audit.Event, bool) {
	user := q.User
	if q.Spec.Do.Route == command.RouteLocal {
		user = c.User() // an AUTH in the same transaction may have changed the user
	}

	r := &command.Result{Spec: q.Spec, DB: q.DB, Args: q.Args, Reply: reply}
	if !r.Audited() || q.Spec.Audit.Relayed && user == c.srv.runtimeConfig().NodeUser && !r.Denied() {
		return audit.Event{}, false
	}

	d := r.Describe()
	e := audit.ForCommand(r, d)
	e.User = user
	if e.Code == resp.Code(resp.ErrNoAuth) {
		e.User, e.Anonymous = "", true
	}

	if e.Outcome == audit.OK {
		current := transfer{user: user, spec: q.Spec, object: d.Object}
		if d.Continues && c.lastAudited != nil && *c.lastAudited == current {
			return audit.Event{}, false
		}
		c.lastAudited = &current
	}
	return e, true
}

// transfer identifies the calls that continue each other; see command.Description.Continues.
type transfer struct {
	user   string
	spec   *command.Spec
	object string
}

// recordEvent adds the client's address to e and records it. via is "" for a command that the
// client has sent on its own.
func (c *client) recordEvent(e *audit.Event, via string) {
	e.Client, e.Via = c.sock.RemoteAddr(), via
	switch {
	case c.srv.cfg.Sentinel:
		// The port often has no password, so even a command that succeeds may be part of a flood.
		e.Via, e.Anonymous = audit.ViaSentinel, e.Anonymous || !c.Trusted()
	case via == "":
		e.Via = audit.ViaData
	}
	c.srv.cfg.Audit.RecordOrWait(*e)
}

// via returns the argument to recordEvent for the command that is being dispatched or executed.
func (c *client) via() string {
	if c.tx != nil || c.inExec() {
		return audit.ViaMulti
	}
	return ""
}

// auditUnfinished records the commands of a transaction whose EXEC has returned no results.
func (c *client) auditUnfinished(t *transaction, reply resp.Value) {
	for i := range t.queue {
		q := &t.queue[i]
		if isInDoubt(reply) && q.Spec.Do.Route != command.RouteLocal {
			c.audit(q, reply, audit.ViaMulti)
			continue
		}
		if !q.Spec.Audited() {
			continue
		}

		// Local commands run only after the others have succeeded, so they are never in doubt.
		if e, ok := c.commandEvent(q, resp.Err(resp.ErrExecAbort)); ok {
			e.Outcome = audit.Aborted
			c.recordEvent(&e, audit.ViaMulti)
		}
	}
}

// auditScriptInDoubt records a script whose outcome is unknown, if its user could have called an
// audited command. The master that proposed the script may be gone, and then no node records what
// the script has called.
func (c *client) auditScriptInDoubt(q *call, via string) {
	if !q.Spec.Do.Logged() || !c.srv.table.scriptsMayBeAudited(c.Rules()) {
		return
	}

	e := audit.Event{
		User: q.User, Action: q.entry.name, Object: command.Shown([]byte(q.ScriptName())),
		Outcome: audit.InDoubt, Code: resp.Code(resp.ErrInDoubt), Minor: true,
	}
	c.recordEvent(&e, via)
}

// auditFailedLogin records a failed login. It shows the name only if there is such a user, because
// any other name may be a password that was typed in the wrong place.
func (c *client) auditFailedLogin(action, name string, err error) {
	e := audit.Event{Action: action, Outcome: audit.Denied, Code: resp.Code(err), Anonymous: true}
	if c.srv.users().Find(name) != nil {
		e.User = name
	} else {
		e.Detail = "unknown user"
	}
	c.recordEvent(&e, c.via())
}
