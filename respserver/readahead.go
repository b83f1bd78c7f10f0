package respserver

import (
	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/frontend/blocking"
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// Libraries such as ioredis and Lettuce send the commands of many tasks over one shared connection.
// So that these commands reach the same log entry as they would through a pool, the connection
// keeps reading while its batch waits:
//
//   - While the batch is queued, new writes join it, as if they had arrived in the same pipeline.
//   - Once the batch is in an entry, new commands become the next pipeline, and the Proposer holds
//     the next entry for them.
//
// Either way, the connection has only one batch at a time, and dispatches nothing while that batch
// can still fail. No command can therefore overtake one that is rejected or in doubt.

const (
	// maxExtendedPipeline is the size at which a pipeline stops accepting commands. It bounds the
	// cost of resubmitting the batch, and how long the connection acts on the same role.
	maxExtendedPipeline = 128
	// sharedPipelines is the number of pipelines for which a connection counts as shared after a
	// command has arrived behind a batch.
	sharedPipelines = 8
)

// backlog summarizes the commands that were read ahead.
type backlog struct {
	commands int32 // see command.Backlog
	hasWrite bool
	blocked  bool              // one of them may wait indefinitely, so later ones are ignored
	removal  *blocking.Removal // the keys that they remove
}

// readAhead submits the last segment of a pipeline if it contains writes, and reads from the client
// until the batch is done. If mayExtend is set and another write can join the batch, readAhead
// withdraws the batch and returns the commands to add. Otherwise it returns nil, and the caller
// must call runSegment next.
func (c *client) readAhead(mayExtend bool) []resp.Command {
	g := &c.seg
	c.answerLeadingSteps()
	if g.logSteps == 0 || g.noMaster {
		return nil
	}

	// Other tasks need not wait for this batch to get their replies.
	if g.shared > 0 && c.replies.flush() != nil {
		return nil
	}

	// Reading ahead is optional, so it must never be the reason why clients are evicted.
	g.start(0, false, c.in.interrupt)
	for c.srv.limits.requests.Load() <= c.srv.cfg.RequestBudget/2 {
		cmds := c.in.rd.Peek()
		if len(cmds) == 0 {
			break
		}

		g.shared = sharedPipelines
		for i := range cmds {
			c.addToBacklog(cmds[i].Args)
		}

		if g.ahead.hasWrite && mayExtend {
			if !c.lc.is(stateClosing|stateClosed) && !c.refused && g.withdraw() {
				c.srv.cfg.Removals.Release(g.ahead.removal) // the batch takes over
				g.ahead = backlog{}
				return c.in.rd.Consume()
			}
			mayExtend = false
		}

		hint := &g.batch.Backlog
		hint.Shared.Store(true)
		hint.Commands.Store(g.ahead.commands)
		hint.HasWrite.Store(g.ahead.hasWrite)
	}
	return nil
}

// addToBacklog takes note of a command that has not been dispatched yet.
func (c *client) addToBacklog(args [][]byte) {
	ahead := &c.seg.ahead
	spec, err := c.srv.table.lookup(args)
	switch {
	case err != nil || ahead.blocked:
		return
	case spec.Do.Wait != nil:
		ahead.blocked = true
		return
	case spec.Do.Route == command.RouteLocal:
		ahead.blocked = !runsImmediately(spec)
		return
	}

	call := command.Call{Spec: spec, DB: c.sess.db, Args: args, User: c.User(), NoTouch: true}
	if !spec.Do.Logged() || c.srv.wouldSkip(&call) {
		if !ahead.hasWrite { // later reads are answered with the next batch
			ahead.commands++
		}
		return
	}
	ahead.commands++
	ahead.hasWrite = true

	// A client must not be able to delay reads of keys that it may not remove.
	if user := c.sess.identity.user; user != nil && call.MayRemove(c.srv.cfg.Clock.WallMilli) {
		if denial, _ := spec.Denies(user, args); denial == acl.Permitted {
			r := command.Request{Call: call}
			ahead.removal = c.srv.cfg.Removals.Add(ahead.removal, &r)
		}
	}
}

// endPipeline prepares for the next pipeline, which consists of the backlog if there is one.
func (g *segment) endPipeline() {
	g.releaseRemoval()
	g.removal, g.ahead = g.ahead.removal, backlog{}
	g.shared = max(g.shared-1, 0)
}
