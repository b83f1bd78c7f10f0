package roster

import (
	"cmp"
	"encoding/binary"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/host"
	"github.com/holdfast/holdfast/internal/consensus/peerconn"
)

// Peer is this node's view of another node. A node keeps its Peer for as long as it stays in the
// roster. It is safe for concurrent use.
type Peer struct {
	ID     string
	Bit    uint64        // the peer's bit in quorum masks
	Dialed chan struct{} // signaled when the peer connects to this node

	host   *host.Host
	static bool     // in the configured peer list
	states sync.Map // see State

	mu struct {
		sync.Mutex
		listed, advertised string // configured address and last advertised address
		failed             int    // consecutive failed dials
		alive              process
		report             Report        // last ping response
		reportSent         time.Duration // when that ping was sent (clock.Boot), or 0
		nonce              uint64        // nonce of that ping
		stored             uint64        // see Stored
	}
}

// State returns the T that belongs to p, which starts as the zero value. A component keeps what it
// knows about a peer in an unexported type, so that state is private and is dropped with the peer.
func State[T any](p *Peer) *T {
	key := (*T)(nil)
	state, ok := p.states.Load(key)
	if !ok {
		state, _ = p.states.LoadOrStore(key, new(T))
	}
	typed, _ := state.(*T) // the key determines the type
	return typed
}

// process describes the process that was last seen using a peer's ID.
type process struct {
	instance [16]byte
	seen     time.Duration // last contact (clock.Boot); 0 after the process disconnected
}

// ProcessID returns the numeric ID of a process instance, or 0 for the zero instance.
func ProcessID(instance [16]byte) uint64 {
	if instance == [16]byte{} {
		return 0
	}
	return binary.BigEndian.Uint64(instance[:]) | 1
}

// Process returns the ProcessID of the process last seen, or 0.
func (p *Peer) Process() uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return ProcessID(p.mu.alive.instance)
}

// Address returns the address to dial next. It prefers the advertised address, but after failed
// dials it alternates between the advertised and configured addresses.
func (p *Peer) Address() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.advertised == "" || p.mu.failed%2 == 1 && p.mu.listed != "" {
		return p.mu.listed
	}
	return p.mu.advertised
}

// setConfiguredAddr records the address from the Raft configuration, unless the peer is static.
func (p *Peer) setConfiguredAddr(addr string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.static && peerconn.ValidAddr(addr) {
		p.mu.listed = addr
	}
}

// RecordDial records the result of dialing Address.
func (p *Peer) RecordDial(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err == nil {
		p.mu.failed = 0
		return
	}
	p.mu.failed++
}

// AdvertisedAddr returns the address that the peer last advertised, or else the configured one.
func (p *Peer) AdvertisedAddr() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return cmp.Or(p.mu.advertised, p.mu.listed)
}

// RecordHello records an authenticated hello. It records nothing and returns false if another
// process with the same ID was seen within maxAge.
func (p *Peer) RecordHello(h *peerconn.Hello, now, maxAge time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	last := p.mu.alive
	if last.seen != 0 && last.instance != h.Instance && now-last.seen < maxAge {
		return false
	}
	// A handshake can complete while a process is shutting down, so a hello must not mark a
	// disconnected process as alive again. Only Touch does that.
	if last.seen != 0 || last.instance != h.Instance {
		p.mu.alive = process{h.Instance, now}
	}
	if peerconn.ValidAddr(h.Addr) {
		p.mu.advertised = h.Addr
	}
	return true
}

// Touch records contact with the given process at now (clock.Boot).
func (p *Peer) Touch(instance [16]byte, now time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.alive.instance == instance {
		p.mu.alive.seen = now
	}
}

// Disconnected records that the given process closed a connection, so that a new process with the
// same node ID is accepted immediately.
func (p *Peer) Disconnected(instance [16]byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.alive.instance == instance {
		p.mu.alive.seen = 0
	}
}

// RecordReport records the response to a ping sent at the given time. Nonces increase, so responses
// to older pings are ignored.
func (p *Peer) RecordReport(r Report, nonce uint64, sent time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if nonce < p.mu.nonce {
		return
	}
	if r.Info == nil {
		r.Info = p.mu.report.Info
	}
	p.mu.report, p.mu.nonce, p.mu.reportSent = r, nonce, sent
	p.mu.stored = max(p.mu.stored, r.Applied)
}

// RecordStored records that the peer has the committed entry at index on its disk.
func (p *Peer) RecordStored(index uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.stored = max(p.mu.stored, index)
}

// Stored returns the highest committed index that a node with the peer's ID is known to have had on
// its disk, or 0. The index does not decrease if that node loses data.
func (p *Peer) Stored() uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.stored
}

// LastReport returns the last report and when its ping was sent.
func (p *Peer) LastReport() (Report, time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.report, p.mu.reportSent
}

// InContact reports whether the peer has answered a ping sent within the contact window.
func (p *Peer) InContact() bool { return p.AnsweredWithin(p.host.ContactWindow()) }

// AnsweredWithin reports whether the peer has answered a ping sent within maxAge.
func (p *Peer) AnsweredWithin(maxAge time.Duration) bool {
	_, sent := p.LastReport()
	return sent != 0 && p.host.Clock.Boot()-sent < maxAge
}
