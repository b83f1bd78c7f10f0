package respserver

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// pauseGate implements CLIENT PAUSE for all connections. It is safe for concurrent use.
type pauseGate struct {
	current atomic.Pointer[pause] // nil if not paused
	mu      sync.Mutex            // serializes updates of current
}

// pause is an immutable CLIENT PAUSE request. Its channel is closed when the pause is replaced or
// lifted.
type pause struct {
	until   time.Duration // monotonic time
	all     bool          // pause reads as well as writes
	changed chan struct{}
}

// begin pauses clients until the given time. It never shortens or weakens an active pause.
func (p *pauseGate) begin(until time.Duration, all bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	next := &pause{until: until, all: all, changed: make(chan struct{})}
	old := p.current.Load()
	if old != nil && old.until > now() {
		next.until, next.all = max(until, old.until), all || old.all
	}
	p.replace(old, next)
}

func (p *pauseGate) end() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.replace(p.current.Load(), nil)
}

func (p *pauseGate) replace(old, next *pause) {
	p.current.Store(next)
	if old != nil {
		close(old.changed)
	}
}

// blocks reports whether a command must wait. writes indicates that the command may modify data.
func (p *pause) blocks(writes bool) bool {
	return p != nil && (p.all || writes) && now() < p.until
}

// WritesPaused reports whether CLIENT PAUSE is holding back writes.
func (s *Server) WritesPaused() bool { return s.pause.current.Load().blocks(true) }

// mayWrite reports whether CLIENT PAUSE WRITE applies to a command or, for EXEC, to any queued one.
func (c *client) mayWrite(e *entry, args [][]byte) bool {
	stored := sync.OnceValue(c.storedScripts)
	if e.isExec && c.tx != nil {
		return slices.ContainsFunc(c.tx.queue, func(q call) bool { return q.Spec.MayWrite(q.Args, stored) })
	}
	return e.spec.MayWrite(args, stored)
}

// storedScripts returns the cluster's scripts and functions, or nil if the node cannot serve reads.
func (c *client) storedScripts() (stored *store.Scripts) {
	if c.state.awaitReadBarrier() {
		c.srv.cfg.Data.View(0, func(r *store.Reader) { stored = r.Scripts() })
	}
	return stored
}

// wait blocks while the pause applies. It returns false if the connection is closing.
func (p *pauseGate) wait(writes bool, woken <-chan wakeup, result <-chan struct{}) bool {
	for at := p.current.Load(); at.blocks(writes); at = p.current.Load() {
		t := time.NewTimer(at.until - now())
		select {
		case <-t.C:
		case <-at.changed:
		case why := <-woken: // CLIENT UNBLOCK does not lift a pause
			if why.closes() {
				return false
			}
		case <-result:
			return false
		}
		t.Stop()
	}
	return true
}

// awaitPause blocks while command e is paused by CLIENT PAUSE. It returns false if the command was
// rejected or the connection is closing.
func (c *client) awaitPause(e *entry, args [][]byte, muted bool) bool {
	at := c.srv.pause.current.Load()
	if !at.blocks(true) {
		return true
	}
	if !c.runSegmentBefore(e, muted) { // an earlier command may load the script that e runs
		return false
	}
	writes := c.mayWrite(e, args)
	if !at.blocks(writes) {
		return true
	}
	if c.replies.flush() != nil { // do not delay earlier replies
		return false
	}
	c.replies.mu.Unlock() // allow push messages while blocked
	defer c.replies.mu.Lock()
	woken, unblocked := c.lc.block()
	defer unblocked()
	over := c.srv.pause.wait(writes, woken, c.lc.ctx.Done())
	c.lc.closing = c.lc.closing || !over
	return over
}

func pauseSpec() *command.Spec {
	return withDocs(clientSub("pause", -3, command.FlagAdmin, "2.9.50", clientPause),
		"timeout [WRITE | ALL]", "Suspends command processing for all clients. The timeout is in milliseconds.")
}

func unpauseSpec() *command.Spec {
	s := withDocs(clientSub("unpause", 2, command.FlagAdmin, "6.2.0", clientUnpause), "", "Resumes processing commands from paused clients.")
	s.Complexity = "O(N) Where N is the number of paused clients"
	return s
}

func clientPause(conn command.Conn, args [][]byte) resp.Value {
	c := conn.(*client)
	all := len(args) == 3 || isKeyword(args[3], "ALL")
	switch {
	case len(args) > 4:
		return resp.Err(resp.SubcommandArity("client", args[1]))
	case !all && !isKeyword(args[3], "WRITE"):
		return resp.Err(resp.ErrPauseMode)
	}
	timeout, err := parseTimeout(args[2])
	if err != nil {
		return resp.Err(err)
	}
	c.srv.pause.begin(now()+min(timeout, maxPause), all)
	return resp.OK
}

// maxPause caps the length of a pause so that its end time cannot overflow a Duration.
const maxPause = 100 * 365 * 24 * time.Hour

func clientUnpause(conn command.Conn, _ [][]byte) resp.Value {
	conn.(*client).srv.pause.end()
	return resp.OK
}
