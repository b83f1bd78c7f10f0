package respserver

import (
	"errors"
	"fmt"
	"runtime"
	"runtime/debug"
	"time"

	"github.com/holdfast/holdfast/internal/frontend/activity"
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

	lc      lifecycle
	in      input
	replies replyWriter
	out     clientconn.Output
	pushes  pushes
	state   localState
	record  activity.Recorder
	info    clientInfo // state visible to other goroutines

	sess    connSettings
	seg     segment      // commands awaiting execution
	tx      *transaction // nil outside MULTI
	watched watchList

	replica psyncserver.Request // REPLCONF and PSYNC parameters of a Redis replica

	// current is the running local command. Its entry is nil if the segment, rather than callLocal,
	// records the command's statistics.
	current    step
	blockedFor time.Duration // time that the running command has spent blocked

	lastAudited *transfer // the last audited command that succeeded, or nil

	refused      bool  // the node could neither serve nor forward a command; see explainRefusal
	authFailures uint8 // consecutive failed logins; see delayAuthFailure
}

// connSettings holds the connection settings that RESET clears.
type connSettings struct {
	db         int
	identity   identity
	authorized bool
	muted      muteMode
	track      tracker
	noTouch    bool           // reads do not update key access statistics
	runtime    *RuntimeConfig // source of the current request limits
}

type muteMode uint8

const (
	muteOff  muteMode = iota
	muteOn            // no replies
	muteSkip          // no reply to the next command
)

func now() time.Duration { return clock.Mono() }

// ID returns the client ID, which is unique for the server's lifetime.
func (c *client) ID() int64 { return c.id }

func (c *client) DB() int { return c.sess.db }

func (c *client) User() string { return c.sess.identity.name }

func (c *client) Secure() bool { return c.sock.Secure() }

func (c *client) selectDB(db int) {
	c.sess.db = db
	c.info.db.Store(int32(db))
}

func (c *client) setProto(proto int) {
	c.replies.proto = proto
	c.info.proto.Store(int32(proto))
}

// reset returns the connection to its initial state.
func (c *client) reset() {
	c.endTransaction()
	c.pushes.stop()
	c.sess.track.stop()
	c.sess = connSettings{track: tracker{table: c.srv.tracking, id: c.id}}
	c.setProto(2)
	c.selectDB(0)
	c.info.readOnly.Store(false)
	c.info.update(func(p *clientAttrs) {
		p.name, p.noEvict, p.noTouch = "", false, false
	})
	c.setUser(c.srv.users(), acl.DefaultName, credential{})
	c.applyLimits()
}

// applyLimits applies the current request limits. It also authorizes the client if the default user
// needs no password.
func (c *client) applyLimits() {
	c.sess.runtime = c.srv.runtimeConfig()
	c.record.Refresh()
	c.sess.authorized = c.sess.authorized || isPasswordless(c.sess.identity.users)
	c.info.authorized.Store(c.sess.authorized)
	l := c.sess.runtime.Requests
	l.Unauthenticated = !c.sess.authorized
	c.in.rd.SetLimits(l)
}

// start runs on the goroutine of a new connection.
func (c *client) start() {
	c.sock.KeepAlive(c.srv.runtimeConfig().KeepAlive)
	c.authenticateCertificate()
	c.serve()
}

// serve executes the client's commands until the connection closes or parks. It recovers from
// panics.
func (c *client) serve() {
	parked := false
	defer func() {
		c.srv.handlePanic(c.id, &c.lc, recover())
		if !parked {
			c.finish()
		}
	}()
	if parked = c.runPipelines(); parked {
		c.srv.tasks.conns.Go(c.awaitInput)
	}
}

// runPipelines implements serve and reports whether the connection has parked.
func (c *client) runPipelines() (parked bool) {
	for {
		cmds, err := c.in.rd.ReadPipeline()
		if err != nil && c.park(err) {
			return true
		}
		c.loadRole()
		c.state.waitDeadline = 0
		if !c.lc.begin(c.srv.tick.Load()) {
			return false
		}
		if err != nil {
			c.handleReadError(err)
			return false
		}
		err = c.runPipeline(cmds)
		if err == nil && c.info.psync.Load() != nil {
			c.serveReplica()
		}
		if err != nil || c.lc.closing || !c.lc.end(c.srv.tick.Load()) {
			return false
		}
	}
}

// loadRole updates the role in which the node serves this connection. Once the node has served it
// as master, its commands are forwarded regardless of replica-mode, so that it never reads stale
// data.
func (c *client) loadRole() {
	if c.srv.cfg.Roles == nil {
		return
	}

	role := c.srv.cfg.Roles.Role()
	switch {
	case c.lc.sawMaster.Load():
		role.Forward = !role.Master
	case role.Master || role.HandingOver:
		c.lc.sawMaster.Store(true)
	}
	c.state.role = role
}

func (c *client) handleReadError(err error) {
	broken, ok := errors.AsType[resp.Error](err)
	if !ok {
		if errors.Is(err, resp.ErrQueryLimit) {
			c.srv.cfg.Log.Warn("closing client: client-query-buffer-limit exceeded", "client", c.id)
		}
		return
	}
	c.srv.activity.CountError(broken)
	c.replies.mu.Lock()
	defer c.replies.mu.Unlock()
	c.replies.write(resp.Err(broken), false)
	_ = c.replies.flush() // the connection is closing anyway
}

func (c *client) runPipeline(cmds []resp.Command) error {
	c.replies.mu.Lock()
	defer c.replies.mu.Unlock()
	if c.sess.runtime != c.srv.runtimeConfig() {
		c.applyLimits()
	}
	c.pushes.sendInvalidations() // send pending invalidations ahead of this pipeline's replies

	for handled := 0; len(cmds) > 0; {
		open := c.handleAll(cmds)
		if !open {
			break
		}
		handled += len(cmds)
		cmds = c.readAhead(handled < maxExtendedPipeline)
	}
	c.runSegment()
	c.seg.endPipeline()

	c.pushes.awaitRegistered()
	c.pushes.sendInvalidations()
	c.record.EndPipeline()
	if c.replies.err != nil {
		return c.replies.err
	}
	c.lc.closing = c.lc.closing || c.seg.inDoubt
	if c.shouldDrain() {
		c.lc.closing = true
		c.lc.bits.Or(stateLinger)
		c.sock.Cork()
	}
	return c.replies.flush()
}

// handleAll dispatches commands in order. It returns false if the connection is closing.
func (c *client) handleAll(cmds []resp.Command) bool {
	for i := range cmds {
		c.handle(cmds[i].Args)
		if c.sess.track.caching && c.tx == nil {
			c.sess.track.endCaching(cmds[i].Args[0])
		}
		if c.lc.closing || c.replies.err != nil {
			return false
		}
	}
	return true
}

const closeTimeout = time.Second

// finish closes the connection and releases its resources.
func (c *client) finish() {
	c.seg.releaseRemoval()
	c.srv.cfg.Removals.Release(c.seg.ahead.removal)
	c.pushes.stop()
	c.out.Drain(closeTimeout)
	if (c.lc.is(stateLinger) || c.lc.draining.Load()) && c.sock.CloseWrite() {
		c.srv.unregister(c)
		c.srv.linger(c.sock)
	}
	c.lc.close()
	c.in.requests.Set(0)
	if c.pushes.inbox.Load() != nil {
		c.srv.tracking.Remove(c.id)
	}
	c.srv.unregister(c)
}

// handlePanic logs a panic that was recovered while serving a client and closes the connection.
func (s *Server) handlePanic(id int64, l *lifecycle, p any) {
	if p == nil {
		return
	}
	s.activity.Count.Panics.Add(1)
	s.cfg.Log.Error("panic while serving a client", "client", id, "panic", redactPanic(p), "stack", string(debug.Stack()))
	l.close()
}

// redactPanic describes a panic value without revealing user data. Runtime errors never contain
// requests or keys; any other value is reduced to its type.
func redactPanic(p any) string {
	if err, ok := p.(runtime.Error); ok {
		return err.Error()
	}
	return fmt.Sprintf("%T", p)
}
