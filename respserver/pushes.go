package respserver

import (
	"sync/atomic"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/pubsub"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/redis/tracking"
	"github.com/holdfast/holdfast/internal/sys/wake"
)

// pushes delivers unsolicited output to a client: Pub/Sub messages, MONITOR lines and
// invalidations. Unless noted otherwise, it is guarded by the reply lock.
type pushes struct {
	srv     *Server
	id      int64 // client ID
	lc      *lifecycle
	info    *clientInfo
	replies *replyWriter

	sub          *pubsub.Subscriber // nil before the first SUBSCRIBE
	monitor      *pubsub.Subscriber // nil unless in MONITOR mode
	checkedUsers *acl.Users         // last user set checked by isAuthorized
	unregistered bool               // scripts may not see the latest subscription yet

	inbox atomic.Pointer[tracking.Inbox] // queued invalidations; nil until needed

	spare spareQueues

	lastSent atomic.Int64 // tick of the last delivery between pipelines; 0 once idle is broadcast
	idle     wake.Signal  // tells the delivery goroutines to park; see parkIfIdle
}

// spareQueues holds delivered messages, whose memory is reused for later ones.
type spareQueues struct {
	messages      []pubsub.Message
	invalidations []tracking.Message
}

// start launches a goroutine that delivers messages between pipelines. The goroutine calls encode
// each time the ready channel is signaled and exits when the channel is closed.
func (p *pushes) start(ready <-chan struct{}, encode func()) {
	p.srv.tasks.conns.Go(func() {
		defer func() { p.srv.handlePanic(p.id, p.lc, recover()) }()
		for idle := p.idle.Next(); ; {
			select {
			case _, open := <-ready:
				if !open || !p.send(encode) {
					return
				}
				p.lastSent.Store(p.srv.tick.Load())
			case <-idle:
				if p.send(func() { p.dropQueues(encode) }) {
					p.start(ready, encode) // a new goroutine has a minimal stack
				}
				return
			}
		}
	})
}

// send calls encode under the reply lock and flushes the result. If that fails, it closes the
// connection and returns false.
func (p *pushes) send(encode func()) bool {
	p.replies.mu.Lock()
	defer p.replies.mu.Unlock()
	encode()
	if p.replies.flush() != nil {
		p.lc.close()
		return false
	}
	return true
}

// dropQueues releases the two queues that encode alternates between: the spare one, and the one
// that encode takes in exchange for it.
func (p *pushes) dropQueues(encode func()) {
	p.spare = spareQueues{}
	encode()
	p.spare = spareQueues{}
}

// isAuthorized reports whether the current ACL rules let the client receive its messages. If not,
// it closes the connection.
func (p *pushes) isAuthorized() bool {
	users := p.srv.users()
	if users != p.checkedUsers && p.closeIfRevoked(users) {
		return false
	}
	p.checkedUsers = users
	return true
}

// closeIfRevoked closes the connection if the client's login is no longer valid or its user has
// lost access to the requested messages. It reports whether it did so. It is safe for concurrent
// use.
func (p *pushes) closeIfRevoked(users *acl.Users) bool {
	if l := p.info.login.Load(); l.isValid(users) {
		u := users.Find(l.name)
		if tracks, _, _ := p.srv.tracking.Tracking(p.id); p.info.subscriptionsAllowed(u) && p.info.streamsAllowed(u) && (!tracks.Broadcast || canSeeKeyNames(u, tracks.Prefixes)) {
			return false
		}
	}
	p.lc.closeAfterReply()
	return true
}

// stop cancels all subscriptions and MONITOR without sending confirmations.
func (p *pushes) stop() {
	p.unsubscribeAll()
	p.stopMonitor()
}

func monitorCommand(c *client, _ [][]byte) resp.Value {
	if c.inExec() {
		return resp.Err(resp.ErrMonitorInExec)
	}
	if c.pushes.monitor != nil {
		return resp.None
	}
	c.pushes.startMonitor(c.current.call.entry)
	return resp.OK // sent before any MONITOR line, because the reply lock is held
}

// startMonitor starts streaming executed commands to the client. cmd is the table entry for
// MONITOR; it is kept for later ACL checks.
func (p *pushes) startMonitor(cmd *entry) {
	s := p.srv.activity.Monitor(p.replies.closeSlow)
	p.monitor = s
	p.info.monitors.Store(cmd)
	p.start(s.Ready(), func() { p.writeLines(s) })
}

// writeLines encodes the queued lines, or drops them if the user has lost permission to see them.
func (p *pushes) writeLines(s *pubsub.Subscriber) {
	lines := s.Take(nil)
	if !p.isAuthorized() {
		return
	}
	for i := range lines {
		p.replies.write(resp.Simple(string(lines[i].Payload)), false)
	}
}

func (p *pushes) stopMonitor() {
	if p.monitor != nil {
		p.monitor.Close()
		p.monitor = nil
		p.info.monitors.Store(nil)
	}
}

func monitorSpec() *command.Spec {
	return command.LocalSpec("monitor", 1, command.FlagsAdmin, "1.0.0", monitorCommand).WithDocs("", "Streams the commands that the node receives from clients.")
}
