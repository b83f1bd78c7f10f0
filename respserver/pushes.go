package respserver

import (
	"sync/atomic"

	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/pubsub"
	"github.com/holdfast/holdfast/internal/redis/tracking"
)

// pushes sends a client what it gets without asking for it each time: messages of channels, the
// lines of MONITOR, and invalidations of tracked keys. Unless a comment says otherwise, it belongs
// to who holds the turn of the replies.
type pushes struct {
	srv     *Server
	id      int64 // of the client
	life    *lifecycle
	card    *card
	replies *replies

	sub     *pubsub.Subscriber // nil before the first SUBSCRIBE
	monitor *pubsub.Subscriber // nil unless the client monitors
	heard   *acl.Users         // see hears

	inbox atomic.Pointer[tracking.Inbox] // of invalidations; nil until one may come
	taken []tracking.Message             // from it; reused
}

// start has messages sent between the pipelines. Each time ready delivers, encode writes those that
// wait; that ends when ready is closed.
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

// hears reports whether the client may have messages by the present users. If not, the connection
// ends.
func (p *pushes) hears() bool {
	users := p.srv.users()
	if users != p.heard && p.dismissed(users) {
		return false
	}
	p.heard = users
	return true
}

// dismissed reports whether the client's login does not hold any more, or its user may not have the
// messages any more that the client asked for. The connection ends then. It is safe for concurrent
// use.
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

// end ends the subscriptions and MONITOR, without an answer.
func (p *pushes) end() {
	p.unsubscribeAll()
	p.endMonitor()
}
