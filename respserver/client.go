package respserver

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"runtime/debug"
	"time"

	"github.com/holdfast/holdfast/internal/frontend/adminapi"
	"github.com/holdfast/holdfast/internal/frontend/clientconn"
	"github.com/holdfast/holdfast/internal/frontend/psyncserver"
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// client is one connection. Unless a field says otherwise it belongs to the connection's goroutine.
type client struct {
	srv     *Server
	sock    *clientconn.Socket
	id      int64
	cluster bool // connected through a Redis Cluster port

	life    lifecycle         // decides when the connection ends
	in      input             // reads what the client sends
	replies replies           // encodes what it is answered
	out     clientconn.Output // sends that
	pushes  pushes            // sends it messages
	state   localState        // shows its commands the state of this node
	record  recorder          // accounts for its commands
	card    card              // shows it to others

	sess session
	seg  segment      // the commands that are carried out next
	tx   *transaction // since MULTI, nil before
	seen watchList    // the keys of WATCH

	follows psyncserver.Request // what it said of itself as a replica of Redis

	now   step          // the Local command that runs now; its entry is nil once a step counts it
	idled time.Duration // for how long that command has only waited

	led      bool  // it came in search of the master; see Role.Sought
	misled   bool  // it did, and got READONLY: it closes
	failures uint8 // logins that failed since the last right one; see delayRefusal
}

var _ adminapi.Conn = (*client)(nil)

// session is what a client has chosen for its connection.
type session struct {
	db         int
	who        identity
	authorized bool
	muted      muteMode
	track      tracker // what CLIENT TRACKING asked for
	unseen     bool    // its reads do not count as use of a key
	tuned      *Tuning // what the reader's limits come from
}

// muteMode is what CLIENT REPLY asked for.
type muteMode uint8

const (
	muteOff  muteMode = iota
	muteOn            // no replies
	muteSkip          // the next command is not answered
)

func now() time.Duration { return clock.Mono() }

// ID is unique within the server's life.
func (c *client) ID() int64 { return c.id }

// Proto is the protocol version, 2 or 3.
func (c *client) Proto() int { return c.replies.proto }

// DB is the selected database.
func (c *client) DB() int { return c.sess.db }

// User is the authenticated user.
func (c *client) User() string { return c.sess.who.name }

// Secure reports whether the client uses TLS.
func (c *client) Secure() bool { return c.sock.Secure() }

// CloseUnanswered ends the connection behind the replies to the commands before this one.
func (c *client) CloseUnanswered() { c.life.ending = true }

// Context implements adminapi.Conn.
func (c *client) Context() context.Context { return c.life.ctx }

// KeepDuringHandover implements adminapi.Conn.
func (c *client) KeepDuringHandover() (release func()) {
	c.card.changes.Store(true)
	return func() { c.card.changes.Store(false) }
}

func (c *client) selectDB(db int) {
	c.sess.db = db
	c.card.db.Store(int32(db))
}

func (c *client) setProto(proto int) {
	c.replies.proto = proto
	c.card.proto.Store(int32(proto))
}

// reset puts the connection into the state it has after the accept.
func (c *client) reset() {
	c.endTransaction()
	c.pushes.end()
	c.sess.track.stop()
	c.sess = session{track: tracker{table: c.srv.tracking, id: c.id}}
	c.setProto(2)
	c.selectDB(0)
	c.card.readOnly.Store(false)
	c.card.update(func(p *particulars) {
		p.name, p.noEvict, p.noTouch = "", false, false
	})
	c.become(c.srv.users(), acl.DefaultName, "")
	c.limit()
}

// limit bounds what this client may send from now on, by the present parameters. Everybody is let in
// if "default" needs no password.
func (c *client) limit() {
	c.sess.tuned = c.srv.tuning()
	c.record.slowFrom = c.sess.tuned.slowFrom
	c.sess.authorized = c.sess.authorized || open(c.sess.who.users)
	c.card.authorized.Store(c.sess.authorized)
	l := c.sess.tuned.Requests
	l.Unauthenticated = !c.sess.authorized
	c.in.rd.SetLimits(l)
}

// serve carries out what the client sends, until the connection ends.
//
// The node's role is read before it is known whether the pipeline may be carried out. A node that
// ceases to be master closes its connections first and changes its role afterwards. So what was
// sent to the master is never read from a replica.
func (c *client) serve() {
	defer c.finish()
	c.sock.KeepAlive(c.srv.tuning().KeepAlive)
	for {
		cmds, err := c.in.rd.ReadPipeline()
		if c.srv.cfg.Roles != nil {
			c.state.role = c.srv.cfg.Roles.Role()
		}
		if !c.life.begin(c.srv.tick.Load()) {
			return
		}
		if err != nil {
			c.refuseInput(err)
			return
		}
		err = c.carryOut(cmds)
		if err == nil && c.card.follows.Load() != nil {
			c.lead()
		}
		if err != nil || c.life.ending || !c.life.end(c.srv.tick.Load()) {
			return
		}
	}
}

// refuseInput answers a broken protocol. Other errors of the connection end it silently.
func (c *client) refuseInput(err error) {
	broken, ok := errors.AsType[resp.Error](err)
	if !ok {
		if errors.Is(err, resp.ErrQueryLimit) {
			c.srv.cfg.Log.Warn("closing a client that exceeded client-query-buffer-limit", "client", c.id)
		}
		return
	}
	c.srv.stats.errors.count(broken)
	c.replies.turn.Lock()
	defer c.replies.turn.Unlock()
	c.replies.write(resp.Err(broken), false)
	_ = c.replies.flush() // the connection ends either way
}

// carryOut carries out one pipeline and sends its replies.
func (c *client) carryOut(cmds []resp.Command) error {
	c.replies.turn.Lock()
	defer c.replies.turn.Unlock()
	if c.sess.tuned != c.srv.tuning() {
		c.limit()
	}
	c.pushes.sendInvalidations() // those of earlier reads come before the replies
	for i := range cmds {
		c.handle(cmds[i].Args)
		if c.sess.track.caching && c.tx == nil {
			c.sess.track.endCaching(cmds[i].Args[0])
		}
		if c.life.ending || c.replies.failed != nil {
			break
		}
	}
	c.settle()
	c.pushes.sendInvalidations()
	c.srv.stats.commands.Add(c.record.ran)
	c.record.ran = 0
	if c.replies.failed != nil {
		return c.replies.failed
	}
	c.life.ending = c.life.ending || c.seg.lost
	if c.misled || c.retires() {
		c.life.ending = true
		c.sock.Cork()
	}
	return c.replies.flush()
}

// closeBound is how long the last replies may take to leave before the connection is closed.
const closeBound = time.Second

// finish ends a connection for good, whatever ended its loop.
func (c *client) finish() {
	c.srv.contain(c.id, &c.life, recover())
	c.pushes.end()
	c.out.Drain(closeBound)
	if (c.misled || c.srv.drain.retiring.Load()) && c.sock.CloseWrite() {
		c.srv.forget(c)
		c.srv.linger(c.sock)
	}
	c.life.close()
	c.in.requests.Set(0)
	if c.pushes.inbox.Load() != nil {
		c.srv.tracking.Forget(c.id)
	}
	c.srv.forget(c)
}

// contain logs a panic that was recovered while a client was served, and closes the connection.
func (s *Server) contain(id int64, l *lifecycle, p any) {
	if p == nil {
		return
	}
	s.stats.panics.Add(1)
	s.cfg.Log.Error("panic while serving a client", "client", id, "panic", withoutContents(p), "stack", string(debug.Stack()))
	l.close()
}

// withoutContents describes the value of a panic. What the runtime says never contains requests or
// keys. Of anything else only the type is logged.
func withoutContents(p any) string {
	if err, ok := p.(runtime.Error); ok {
		return err.Error()
	}
	return fmt.Sprintf("%T", p)
}
