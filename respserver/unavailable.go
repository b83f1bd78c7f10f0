package respserver

import (
	"cmp"
	"errors"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// This file decides what a client sees if the node can neither serve nor forward its command, or
// does not know the command's outcome. docs/adr/0077-forwarding.md explains the choices.

// waitWhile delays the pipeline while cond holds, for a total of at most Config.UnavailableWait.
func (c *client) waitWhile(cond func() bool) {
	const pollInterval = 10 * time.Millisecond

	c.state.waitDeadline = cmp.Or(c.state.waitDeadline, now()+c.srv.cfg.UnavailableWait)
	for cond() && now() < c.state.waitDeadline && clock.Sleep(c.lc.ctx, pollInterval) {
	}
}

// awaitLoaded delays a data command while a forwarding node is catching up. Clients that reconnect
// to a restarted node would otherwise fail the commands that they queued while it was down. The
// node cannot forward yet, because it may have authenticated the client with an outdated password.
func (c *client) awaitLoaded(e *entry) {
	role := &c.state.role
	if !role.Loading || !c.sess.authorized || c.cluster || e.spec.Do.Route == command.RouteLocal {
		return
	}

	c.waitWhile(func() bool {
		c.loadRole()
		return role.Loading && role.Forward && !role.Isolated && !c.lc.is(stateClosing)
	})
}

// awaitRollback delays a refused command while a rollback is in progress, because the client has
// nowhere else to go yet. Once Redis has taken over, the connection closes without a reply, and
// libraries resend the command there.
func (c *client) awaitRollback() {
	state := c.srv.primacy()
	if !state.RollingBack() || c.tx != nil { // see shouldDrain
		return
	}

	// A rollback stays incomplete while a Sentinel is down, even though Redis is already serving.
	if c.srv.cfg.Data.Time()-state.Since > c.srv.cfg.UnavailableWait.Milliseconds() {
		return
	}

	c.runSegment()
	if c.replies.flush() != nil { // do not delay earlier replies
		return
	}

	inProgress := func() bool { return c.srv.primacy().RollingBack() }
	c.waitWhile(inProgress)
	if !inProgress() {
		c.closeUnanswered()
	}
}

// explainRefusal returns the reply to send in place of reply. If reply means that the node cannot
// serve the client, the connection closes after the pipeline, because some libraries look for the
// master again only then. The cause of an outage is appended, which is safe because libraries match
// only on the prefix.
func (c *client) explainRefusal(reply resp.Value) resp.Value {
	if !reply.IsError() {
		return reply
	}

	text := resp.Error(reply.Bytes())
	if strings.HasPrefix(string(text), string(resp.ErrFencedRead)) { // a script appends its position
		text = resp.ErrFencedReply
	}
	if code := resp.Code(text); code != "READONLY" && code != "LOADING" {
		return reply
	}

	// The master's refusal may arrive before the log entry that has fenced the cluster.
	unavailable := text == resp.ErrNoMaster || text == resp.ErrLoading
	if !unavailable && c.state.role.Forward && c.srv.primacy().Writable() {
		c.state.awaitReadBarrier()
	}

	// On a node that is serving, such an error can only come from a script.
	serving := c.state.role.ActsAsMaster() && c.srv.primacy().Writable() && !unavailable
	if !serving && !c.info.survivesFence() {
		c.refused = true
		c.seg.noMaster = c.seg.noMaster || text == resp.ErrNoMaster
		c.awaitRollback()
	}

	if c.srv.cfg.Outage != nil && (text == resp.ErrReadOnly || text == resp.ErrNoMaster) {
		if why := c.srv.cfg.Outage(); why != "" {
			text += " " + resp.Error(why)
		}
	}
	return resp.Err(text)
}

func isError(reply resp.Value, err resp.Error) bool {
	return reply.IsError() && string(reply.Bytes()) == string(err)
}

func isInDoubt(reply resp.Value) bool {
	return isError(reply, resp.ErrInDoubt) || isError(reply, resp.ErrCommitTimeout)
}

var errUnanswered = errors.New("a command was left unanswered")

// closeUnanswered discards all further replies and closes the connection. The caller must have
// flushed the earlier replies.
func (c *client) closeUnanswered() {
	c.replies.err = errUnanswered
	c.lc.bits.Or(stateLinger)
}

// endInDoubt sends the replies that precede step s, whose outcome is unknown, and closes the
// connection. An application gets no reply to s, as when a Redis server crashes, because that is
// the only unknown outcome that libraries are prepared for. An operator gets the error.
func (c *client) endInDoubt(s *step, reply resp.Value) {
	if s.call.Spec.Has(command.FlagAdmin) {
		c.replies.write(reply, s.muted)
	}
	if c.replies.flush() != nil {
		return
	}

	c.closeUnanswered()
	if !c.sock.HungUp() && c.srv.limits.inDoubt.allow(c.srv.tick.Load()) {
		c.srv.cfg.Log.Warn("closing client: the outcome of its command is unknown", "client", c.id, "err", string(reply.Bytes()))
	}
}
