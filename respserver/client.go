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

// client is one connection. Unless noted otherwise, its fields are owned by the connection's
// goroutine.
type client struct {
	srv     *Server
	sock    *clientconn.Socket
	id      int64
	cluster bool // connected through a Redis Cluster port

	life    lifecycle         // controls when the connection closes
	in      input             // reads requests
	replies replies           // encodes replies
	out     clientconn.Output // sends encoded replies
	pushes  pushes            // delivers push messages
	state   localState        // read access to the node's state
	record  recorder          // records command statistics
	card    card              // state visible to other goroutines

	sess session
	seg  segment      // commands awaiting execution
	tx   *transaction // nil outside MULTI
	seen watchList

	follows psyncserver.Request // REPLCONF and PSYNC parameters of a Redis replica

	now   step          // running local command; its entry is nil if the segment will count it
	idled time.Duration // time that the running command has spent blocked

	led      bool  // connected while the node was mistaken for the master; see Role
	misled   bool  // such a client got READONLY and must be disconnected
	failures uint8 // consecutive failed logins; see delayAuthFailure
}

var _ adminapi.Conn = (*client)(nil)

// session holds the connection settings that RESET clears.
type session struct {
	db         int
	who        identity
	authorized bool
	muted      muteMode
	track      tracker // CLIENT TRACKING state
	unseen     bool    // reads do not update key access statistics
	tuned      *Tuning // source of the reader's current limits
}

// muteMode is the CLIENT REPLY mode.
type muteMode uint8

const (
	muteOff  muteMode = iota
	muteOn            // no replies
	muteSkip          // no reply to the next command
)

func now() time.Duration { return clock.Mono() }

// ID returns the client ID, which is unique for the server's lifetime.
func (c *client) ID() int64 { return c.id }

// Proto returns the protocol version, 2 or 3.
func (c *client) Proto() int { return c.replies.proto }

// DB returns the selected database.
func (c *client) DB() int { return c.sess.db }

// User returns the name of the authenticated user.
func (c *client) User() string { return c.sess.who.name }

// Secure reports whether the client uses TLS.
func (c *client) Secure() bool { return c.sock.Secure() }

// CloseUnanswered closes the connection after the replies to earlier commands are sent.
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

// reset restores the state of a new connection.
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

// applyLimits applies the current request limits. It also authorizes the client if the default user
// needs no password.
func (c *client) limit() {
	c.sess.tuned = c.srv.tuning()
	c.record.slowFrom = c.sess.tuned.slowFrom
	c.sess.authorized = c.sess.authorized || open(c.sess.who.users)
	c.card.authorized.Store(c.sess.authorized)
	l := c.sess.tuned.Requests
	l.Unauthenticated = !c.sess.authorized
	c.in.rd.SetLimits(l)
}

// serve executes the client's commands until the connection closes.
//
// The role is loaded before checking whether the pipeline may run. A node that steps down closes
// its connections first and publishes its new role afterwards, so a command sent to the master is
// never served by a replica.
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

// handleReadError replies to a protocol error. Other read errors get no reply.
func (c *client) refuseInput(err error) {
	broken, ok := errors.AsType[resp.Error](err)
	if !ok {
		if errors.Is(err, resp.ErrQueryLimit) {
			c.srv.cfg.Log.Warn("closing client: client-query-buffer-limit exceeded", "client", c.id)
		}
		return
	}
	c.srv.stats.errors.count(broken)
	c.replies.turn.Lock()
	defer c.replies.turn.Unlock()
	c.replies.write(resp.Err(broken), false)
	_ = c.replies.flush() // the connection is closing anyway
}

// runPipeline executes one pipeline and sends its replies.
func (c *client) carryOut(cmds []resp.Command) error {
	c.replies.turn.Lock()
	defer c.replies.turn.Unlock()
	if c.sess.tuned != c.srv.tuning() {
		c.limit()
	}
	c.pushes.sendInvalidations() // invalidations for earlier reads precede the replies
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

// closeTimeout limits how long a closing connection may take to send its last replies.
const closeBound = time.Second

// finish closes the connection and releases its resources. It also recovers from panics.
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

// handlePanic logs a panic recovered while serving a client, and closes the connection.
func (s *Server) contain(id int64, l *lifecycle, p any) {
	if p == nil {
		return
	}
	s.stats.panics.Add(1)
	s.cfg.Log.Error("panic while serving a client", "client", id, "panic", withoutContents(p), "stack", string(debug.Stack()))
	l.close()
}

// redactPanic describes a panic value without revealing user data. Runtime errors never contain
// requests or keys; any other value is reduced to its type.
func withoutContents(p any) string {
	if err, ok := p.(runtime.Error); ok {
		return err.Error()
	}
	return fmt.Sprintf("%T", p)
}
