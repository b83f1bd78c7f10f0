package respserver

import (
	"cmp"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/frontend/clientapi"
	"github.com/holdfast/holdfast/internal/frontend/clientconn"
	"github.com/holdfast/holdfast/internal/redis/pubsub"
)

// clientInfo is the client state that other goroutines may read, for example for CLIENT LIST.
type clientInfo struct {
	db, proto       atomic.Int32
	last            atomic.Pointer[entry] // most recent command
	subs            [pubsub.Kinds]atomic.Int32
	changingMembers atomic.Bool // waiting for a membership change; see awaitClosed
	managesPeer     atomic.Bool // has sent IMPORT or STANDBY; see survivesFence
	authorized      atomic.Bool
	authDelayed     atomic.Bool // waiting out the delay after a failed login
	readOnly        atomic.Bool // the client sent READONLY, so replicas may serve its reads
	login           atomic.Pointer[login]
	topics          atomic.Pointer[pubsub.Subscriber]
	monitors        atomic.Pointer[entry] // the MONITOR command, while active
	psync           atomic.Pointer[entry] // the PSYNC command, once the client is a Redis replica

	tx struct {
		multi   atomic.Int32 // commands queued since MULTI; -1 outside a transaction
		queued  atomic.Int64 // bytes of queued commands
		watched atomic.Int64 // bytes of watched keys
	}
	mu struct {
		sync.Mutex
		clientAttrs
	}
}

type clientAttrs struct {
	name, libName, libVer string
	noEvict, noTouch      bool
	usage                 usage
}

func (k *clientInfo) attrs() clientAttrs {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.mu.clientAttrs
}

func (k *clientInfo) update(fn func(p *clientAttrs)) {
	k.mu.Lock()
	defer k.mu.Unlock()
	fn(&k.mu.clientAttrs)
}

func (k *clientInfo) subscriptions() int {
	return int(k.subs[pubsub.ToChannel].Load() + k.subs[pubsub.ToPattern].Load())
}

func (k *clientInfo) subscribed() bool {
	return k.subscriptions() > 0 || k.subs[pubsub.ToShard].Load() > 0
}

func (k *clientInfo) isListening() bool { return k.subscribed() || k.monitors.Load() != nil }

// inTransaction reports whether the client has sent MULTI or WATCH and is therefore about to send
// more commands.
func (k *clientInfo) inTransaction() bool { return k.tx.multi.Load() >= 0 || k.tx.watched.Load() > 0 }

// inHandshake reports whether the last command was a connection command such as AUTH or PING. A
// real command usually follows immediately, and many libraries do not retry it if the connection
// closes. WAIT shares their ACL category, but ends an exchange.
func (k *clientInfo) inHandshake() bool {
	e := k.last.Load()
	return e != nil && e.spec.ACL().In("connection") && e.spec.Group != "generic"
}

func (k *clientInfo) class() clientapi.Class {
	if k.psync.Load() != nil {
		return clientapi.ClassReplica
	}
	if k.subscribed() {
		return clientapi.ClassPubSub
	}
	return clientapi.ClassNormal
}

func (s *Server) secondsSince(since int64) int64 {
	return (s.tick.Load() - since) * int64(clientconn.TickPeriod) / int64(time.Second)
}

// describe returns c's CLIENT LIST line. u is the client's memory usage, and buffered is
// the size of its unflushed replies. It may be called from any goroutine.
func (c *client) describe(u usage, buffered int) string {
	last := "NULL"
	if e := c.info.last.Load(); e != nil {
		last = e.name
	}
	attrs := c.info.attrs()
	chunks, pending := c.out.Queued()
	events := "r" // always readable; writable only while output is pending
	if pending > 0 {
		events = "rw"
	}
	redir := int64(-1) // ID of the client that receives the invalidations; 0 if not redirected
	options, broken, tracks := c.srv.tracking.Tracking(c.id)
	if tracks {
		redir = options.Redirect
	}
	flags := ""
	flag := func(letter string, on bool) {
		if on {
			flags += letter
		}
	}
	flag("O", c.info.monitors.Load() != nil)
	flag("S", c.info.psync.Load() != nil)
	flag("P", c.info.subscribed())
	flag("x", c.info.tx.multi.Load() >= 0)
	flag("b", c.lc.is(stateBlocked) && c.info.psync.Load() == nil)
	flag("t", tracks)
	flag("R", broken)
	flag("B", options.Broadcast)
	flag("c", c.lc.is(stateClosing))
	flag("U", c.sock.IsUnix())
	flag("r", c.info.readOnly.Load())
	flag("e", attrs.noEvict)
	flag("T", attrs.noTouch)
	return fmt.Sprintf("id=%d addr=%s laddr=%s fd=%d name=%s age=%d idle=%d flags=%s db=%d sub=%d psub=%d ssub=%d multi=%d "+
		"qbuf=%d qbuf-free=%d argv-mem=%d multi-mem=%d rbs=0 rbp=0 obl=%d oll=%d omem=%d tot-mem=%d events=%s cmd=%s user=%s "+
		"redir=%d resp=%d lib-name=%s lib-ver=%s\n",
		c.id, c.sock.RemoteAddr(), c.sock.LocalAddr(), c.sock.Descriptor(), attrs.name,
		c.srv.secondsSince(c.lc.created), c.srv.secondsSince(c.lc.lastActive.Load()), cmp.Or(flags, "N"),
		c.info.db.Load(), c.info.subs[pubsub.ToChannel].Load(), c.info.subs[pubsub.ToPattern].Load(), c.info.subs[pubsub.ToShard].Load(), c.info.tx.multi.Load(),
		u.Query, u.Free, u.Args, c.info.tx.queued.Load(), buffered, chunks, pending, u.memory+int64(buffered)+pending,
		events, last, c.info.login.Load().name, redir, c.info.proto.Load(), attrs.libName, attrs.libVer)
}
