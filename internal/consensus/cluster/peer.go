package cluster

import (
	"cmp"
	"encoding/binary"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/peerconn"
	"github.com/holdfast/holdfast/internal/sys/wake"
)

// peer is this node's view of another node. It is safe for concurrent use.
type peer struct {
	id   string
	bit  uint64 // the peer's bit in quorum masks
	link *link

	static bool // listed in Config.Peers

	lastNotice  atomic.Int64 // when the last notice was sent to the peer's address (clock.Mono)
	lastEntries atomic.Int64 // when entries were last sent to the peer (clock.Mono)

	heartbeat atomic.Pointer[heartbeat] // the last heartbeat sent, or nil

	mu struct {
		sync.Mutex
		listed, advertised string // configured address and last advertised address
		failed             int    // consecutive failed dials
		alive              process
		report             report        // last ping response
		reportSent         time.Duration // when that ping was sent (clock.Boot), or 0
		nonce              uint64        // nonce of that ping
		wall               clockSample
		success            termEvent   // last successful Raft RPC
		progress           progress    // how well the peer keeps up with this node's log
		progressTerm       uint64      // the term in which the progress was sampled
		promise            peerPromise // last reported lease promise
		// raft identifies the process that receives Raft RPCs. It is zero before the first dial.
		raft [16]byte

		matchedAppend raft.AppendEntriesRequest // an empty append that follows all acknowledged entries
		undelivered   termEvent                 // first undelivered append since the last delivered one
	}
	heartbeatOK wake.Signal // broadcast when a heartbeat reaches the peer
}

// process describes the process that was last seen using a peer's ID.
type process struct {
	instance [16]byte
	seen     time.Duration // last contact (clock.Boot); 0 after the process disconnected
}

// number returns a numeric process ID, or 0 if no process was seen.
func (p process) number() uint64 {
	if p.instance == [16]byte{} {
		return 0
	}
	return binary.BigEndian.Uint64(p.instance[:]) | 1
}

func (p *peer) process() uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.alive.number()
}

// address returns the address to dial next. It prefers the advertised address, but after failed
// dials it alternates between the advertised and configured addresses.
func (p *peer) address() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.advertised == "" || p.mu.failed%2 == 1 && p.mu.listed != "" {
		return p.mu.listed
	}
	return p.mu.advertised
}

// setConfiguredAddr records the address from the Raft configuration, unless the peer is static.
func (p *peer) setConfiguredAddr(addr string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.static && validAddr(addr) {
		p.mu.listed = addr
	}
}

func (p *peer) recordDial(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err == nil {
		p.mu.failed = 0
		return
	}
	p.mu.failed++
}

func (p *peer) advertisedAddr() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return cmp.Or(p.mu.advertised, p.mu.listed)
}

// recordHello records an authenticated hello. It records nothing and returns false if another
// process with the same ID was seen within maxAge.
func (p *peer) recordHello(h *peerconn.Hello, now, maxAge time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	last := p.mu.alive
	if last.seen != 0 && last.instance != h.Instance && now-last.seen < maxAge {
		return false
	}
	p.mu.alive = process{h.Instance, now}
	if validAddr(h.Addr) {
		p.mu.advertised = h.Addr
	}
	return true
}

func (p *peer) touch(instance [16]byte, now time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.alive.instance == instance {
		p.mu.alive.seen = now
	}
}

// disconnected records that the given process closed a connection, so that a new process with the
// same node ID is accepted immediately.
func (p *peer) disconnected(instance [16]byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.alive.instance == instance {
		p.mu.alive.seen = 0
	}
}

// recordReport records the response to a ping sent at the given time. Nonces increase, so responses
// to older pings are ignored.
func (p *peer) recordReport(r report, nonce uint64, sent time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if nonce < p.mu.nonce {
		return
	}
	if r.info == nil {
		r.info = p.mu.report.info
	}
	p.mu.report, p.mu.nonce, p.mu.reportSent = r, nonce, sent
}

// lastReport returns the last report and when its ping was sent.
func (p *peer) lastReport() (report, time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.report, p.mu.reportSent
}

// inContact reports whether the peer has answered a ping sent within maxAge.
func (p *peer) inContact(now, maxAge time.Duration) bool {
	_, sent := p.lastReport()
	return sent != 0 && now-sent < maxAge
}

// matched records that the peer accepted an append, so its log matches this node's up to the last
// entry of that append.
func (p *peer) matched(a *raft.AppendEntriesRequest) {
	next := *a
	if n := len(a.Entries); n > 0 {
		next.PrevLogEntry, next.PrevLogTerm = a.Entries[n-1].Index, a.Entries[n-1].Term
	}
	next.Entries = nil
	p.mu.Lock()
	defer p.mu.Unlock()
	last := &p.mu.matchedAppend
	if next.Term < last.Term {
		return
	}
	if next.Term == last.Term {
		next.LeaderCommitIndex = max(next.LeaderCommitIndex, last.LeaderCommitIndex)
		if next.PrevLogEntry < last.PrevLogEntry {
			next.PrevLogEntry, next.PrevLogTerm = last.PrevLogEntry, last.PrevLogTerm
		}
	}
	*last = next
}

// acked returns the last index that the peer acknowledged to this node in the given term. Entries
// acknowledged in earlier terms may since have been truncated.
func (p *peer) acked(term uint64) uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.matchedAppend.Term != term {
		return 0
	}
	return p.mu.matchedAppend.PrevLogEntry
}

// commitUpdate returns an empty append that carries the commit index, and reports whether the peer
// needs it.
func (p *peer) commitUpdate(commit uint64) (a raft.AppendEntriesRequest, needed bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	a = p.mu.matchedAppend
	a.LeaderCommitIndex = min(commit, a.PrevLogEntry)
	return a, a.LeaderCommitIndex > p.mu.matchedAppend.LeaderCommitIndex
}

// termEvent is the time of an event in a term that this node leads.
type termEvent struct {
	term uint64
	sent time.Duration // clock.Mono
}

// recordSuccess records a successful Raft RPC that this node sent as the given term's leader.
func (p *peer) recordSuccess(term uint64, sent time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if last := p.mu.success; term > last.term || term == last.term && sent > last.sent {
		p.mu.success = termEvent{term, sent}
	}
}

// lastSuccess returns when the given term's last successful RPC was sent (clock.Mono), or 0.
func (p *peer) lastSuccess(term uint64) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.success.term != term {
		return 0
	}
	return p.mu.success.sent
}

func (p *peer) recordDelivery(arrived bool, term uint64, now time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case arrived:
		p.mu.undelivered = termEvent{}
	case p.mu.undelivered.term != term:
		p.mu.undelivered = termEvent{term, now}
	}
}

// undeliveredFor returns how long entries sent in the given term have been failing to arrive.
func (p *peer) undeliveredFor(term uint64, now time.Duration) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.undelivered.term != term {
		return 0
	}
	return now - p.mu.undelivered.sent
}
