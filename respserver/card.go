package respserver

import (
	"sync"
	"sync/atomic"

	"github.com/holdfast/holdfast/internal/redis/pubsub"
)

// card is what other connections may see of a client, in CLIENT LIST for example.
type card struct {
	db, proto  atomic.Int32
	last       atomic.Pointer[entry] // the last command
	subs       [pubsub.Kinds]atomic.Int32
	changes    atomic.Bool // it waits for a change of the membership; see Retired
	authorized atomic.Bool
	delayed    atomic.Bool // its login has failed, and it waits for the answer
	readOnly   atomic.Bool // READONLY: replicas may answer its reads
	login      atomic.Pointer[login]
	topics     atomic.Pointer[pubsub.Subscriber]
	monitors   atomic.Pointer[entry] // MONITOR, while it shows commands
	follows    atomic.Pointer[entry] // PSYNC, once it follows as a replica of Redis

	tx struct {
		multi   atomic.Int32 // commands queued since MULTI, -1 without one
		queued  atomic.Int64 // bytes of them
		watched atomic.Int64 // bytes of the keys that it watches, 0 for none
	}
	mu struct {
		sync.Mutex
		particulars
	}
}

// particulars are what a client says about itself, and what it holds.
type particulars struct {
	name, libName, libVer string
	noEvict, noTouch      bool
	usage                 usage
}

func (k *card) read() particulars {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.mu.particulars
}

func (k *card) update(fn func(p *particulars)) {
	k.mu.Lock()
	defer k.mu.Unlock()
	fn(&k.mu.particulars)
}

// subscriptions is the number of channels and patterns that the client is subscribed to.
func (k *card) subscriptions() int {
	return int(k.subs[pubsub.ToChannel].Load() + k.subs[pubsub.ToPattern].Load())
}

// subscribed reports whether the client counts as one of class pubsub.
func (k *card) subscribed() bool { return k.subscriptions() > 0 || k.subs[pubsub.ToShard].Load() > 0 }

// listens reports whether the client gets messages without asking.
func (k *card) listens() bool { return k.subscribed() || k.monitors.Load() != nil }

// engaged reports whether a transaction has begun or keys are watched: the client is
// about to send more.
func (k *card) engaged() bool { return k.tx.multi.Load() >= 0 || k.tx.watched.Load() > 0 }

// introduces reports whether the last command was about the connection itself, such as AUTH, or a
// PING that tests it. Clients send the command that they need the connection for right after that,
// and many libraries do not repeat it if the connection is closed.
func (k *card) introduces() bool {
	e := k.last.Load()
	return e != nil && e.spec.ACL().In("connection")
}
