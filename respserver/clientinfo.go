package respserver

import (
	"sync"
	"sync/atomic"

	"github.com/holdfast/holdfast/internal/redis/pubsub"
)

// clientInfo is the client state that other goroutines may read, for example for CLIENT LIST.
type clientInfo struct {
	db, proto       atomic.Int32
	last            atomic.Pointer[entry] // most recent command
	subs            [pubsub.Kinds]atomic.Int32
	changingMembers atomic.Bool // waiting for a membership change; see WaitDrained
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
// closes.
func (k *clientInfo) inHandshake() bool {
	e := k.last.Load()
	return e != nil && e.spec.ACL().In("connection")
}
