package respserver

import (
	"sync/atomic"

	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/pubsub"
	"github.com/holdfast/holdfast/internal/redis/tracking"
)

// pushes delivers unsolicited output to a client: Pub/Sub messages, MONITOR lines and
// invalidations. Unless noted otherwise, it is guarded by the reply lock.
type pushes struct {
	srv     *Server
	id      int64 // client ID
	life    *lifecycle
	card    *card
	replies *replies

	sub     *pubsub.Subscriber // nil before the first SUBSCRIBE
	monitor *pubsub.Subscriber // nil unless in MONITOR mode
	heard   *acl.Users         // last user set checked by isAuthorized

	inbox atomic.Pointer[tracking.Inbox] // queued invalidations; nil until needed
	taken []tracking.Message             // reused buffer for inbox messages
}

// start starts a goroutine that delivers messages between pipelines. It calls encode each time
// ready is signaled, and exits when ready is closed.
func (p *pushes) start(ready <-chan struct{}, encode func()) {
	send := func() error {
		p.replies.turn.Lock()
		defer p.replies.turn.Unlock()
		encode()
		return p.replies.flush()
	}
	p.srv.tasks.conns.Go(func() {
		defer func() { p.srv.contain(p.id, p.life, recover()) }()
		for range ready {
			if send() != nil {
				p.life.close()
				return
			}
		}
	})
}

// isAuthorized reports whether the current ACL rules let the client receive its messages. If not,
// it closes the connection.
func (p *pushes) hears() bool {
	users := p.srv.users()
	if users != p.heard && p.dismissed(users) {
		return false
	}
	p.heard = users
	return true
}

// closeIfRevoked closes the connection and returns true if the client's login is no longer valid,
// or its user may no longer receive the requested messages. It is safe for concurrent use.
func (p *pushes) dismissed(users *acl.Users) bool {
	if l := p.card.login.Load(); l.holds(users) {
		u := users.Find(l.name)
		if tracks, _, _ := p.srv.tracking.Tracking(p.id); p.card.mayHear(u) && p.card.mayWatch(u) && (!tracks.Broadcast || learns(u, tracks.Prefixes)) {
			return false
		}
	}
	p.life.closeAfterReply()
	return true
}

// stop cancels all subscriptions and MONITOR without sending confirmations.
func (p *pushes) end() {
	p.unsubscribeAll()
	p.endMonitor()
}
