package cluster

import (
	"encoding/binary"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/peerconn"
	"github.com/holdfast/holdfast/internal/sys/wake"
)

// peer is what this node knows of another one. It is safe for concurrent use.
type peer struct {
	id   string
	bit  uint64 // its place in the masks of rounds
	link *link

	static bool // it is in the list of peers in the configuration of this node

	called atomic.Int64 // clock.Mono when a stranger was called at its address
	busy   atomic.Int64 // clock.Mono when this node's raft last sent entries to it

	heartbeat atomic.Pointer[heartbeat] // the last one that this node has sent to it, nil before the first

	mu struct {
		sync.Mutex
		listed, heard string // addresses: of the list or else raft's configuration, and the last one that the node has announced
		failed        int    // dials that failed in a row
		alive         process
		report        report        // its last answer to a ping
		asked         time.Duration // clock.Boot when that was asked, 0 before the first
		nonce         uint64        // of the ping
		wall          sighting      // of its wall clock
		answer        contact       // its last successful answer to a request of raft
		progress      progress      // in following our log
		trial         uint64        // the term of progress
		pledged       pledged       // what it has reported about its pledge
		raft          [16]byte      // the process that gets raft's requests; zero before the first dial

		agreed raft.AppendEntriesRequest // an empty append behind all entries that it has acknowledged
		missed contact                   // when entries did not arrive, the first time since some last arrived
	}
	beats wake.Signal // rung when a heartbeat reaches the peer
}

// process is the process that was last seen with a peer's id.
type process struct {
	instance [16]byte
	seen     time.Duration // clock.Boot; 0 if it has ended
}

// number identifies a process. It is 0 for none.
func (p process) number() uint64 {
	if p.instance == [16]byte{} {
		return 0
	}
	return binary.BigEndian.Uint64(p.instance[:]) | 1
}

// process is the number of the process that was last seen with the peer's id.
func (p *peer) process() uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.alive.number()
}

// address is where to dial the peer next. The address that it has announced counts more than the
// list. If dialing fails, both are tried in turn.
func (p *peer) address() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.heard == "" || p.mu.failed%2 == 1 && p.mu.listed != "" {
		return p.mu.listed
	}
	return p.mu.heard
}

// configured records the address in raft's configuration. The static list counts more, because the
// operator has written it.
func (p *peer) configured(addr string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.static && validAddr(addr) {
		p.mu.listed = addr
	}
}

func (p *peer) dialed(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err == nil {
		p.mu.failed = 0
		return
	}
	p.mu.failed++
}

// announced is the address that the peer has announced, or else the listed one.
func (p *peer) announced() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.heard != "" {
		return p.mu.heard
	}
	return p.mu.listed
}

// meet records what a proved hello says. It reports false, and records nothing, if another process
// with the same id was seen within the last while.
func (p *peer) meet(h *peerconn.Hello, now, while time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	last := p.mu.alive
	if last.seen != 0 && last.instance != h.Instance && now-last.seen < while {
		return false
	}
	p.mu.alive = process{h.Instance, now}
	if validAddr(h.Addr) {
		p.mu.heard = h.Addr
	}
	return true
}

func (p *peer) sighted(instance [16]byte, now time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.alive.instance == instance {
		p.mu.alive.seen = now
	}
}

// disconnected records that a connection of a process has ended. Another process with its id may
// come at once.
func (p *peer) disconnected(instance [16]byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.alive.instance == instance {
		p.mu.alive.seen = 0
	}
}

// reported records the answer to a ping that was sent at asked. Later pings have higher nonces; an
// answer to an earlier ping than the last one is ignored.
func (p *peer) reported(r report, nonce uint64, asked time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if nonce < p.mu.nonce {
		return
	}
	if r.info == nil {
		r.info = p.mu.report.info
	}
	p.mu.report, p.mu.nonce, p.mu.asked = r, nonce, asked
}

// last is the last report, and when it was asked for.
func (p *peer) last() (report, time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.report, p.mu.asked
}

// contact reports whether a ping was answered that was sent within the last while.
func (p *peer) contact(now, while time.Duration) bool {
	_, asked := p.last()
	return asked != 0 && now-asked < while
}

// matched records that the peer has answered an append of this node with success: up to the last
// entry of the append their logs are the same.
func (p *peer) matched(a *raft.AppendEntriesRequest) {
	next := *a
	if n := len(a.Entries); n > 0 {
		next.PrevLogEntry, next.PrevLogTerm = a.Entries[n-1].Index, a.Entries[n-1].Term
	}
	next.Entries = nil
	p.mu.Lock()
	defer p.mu.Unlock()
	last := &p.mu.agreed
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

// acked is the index up to which the peer has acknowledged the log of this node as leader of term.
// Entries of an earlier leader's log may have been cut off since.
func (p *peer) acked(term uint64) uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.agreed.Term != term {
		return 0
	}
	return p.mu.agreed.PrevLogEntry
}

// unaware is the append that brings the peer the commit index. It reports false if the peer knows
// of all its entries whether they are committed.
func (p *peer) unaware(commit uint64) (a raft.AppendEntriesRequest, news bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	a = p.mu.agreed
	a.LeaderCommitIndex = min(commit, a.PrevLogEntry)
	return a, a.LeaderCommitIndex > p.mu.agreed.LeaderCommitIndex
}

// contact is an event in a term of this node.
type contact struct {
	term uint64
	sent time.Duration // clock.Mono
}

// answered records that the peer has answered with success a request of raft, sent as leader of
// term.
func (p *peer) answered(term uint64, sent time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if last := p.mu.answer; term > last.term || term == last.term && sent > last.sent {
		p.mu.answer = contact{term, sent}
	}
}

// lastAnswer is when, by clock.Mono, the last request of a term was sent that the peer has answered
// with success; 0 if there is none.
func (p *peer) lastAnswer(term uint64) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.answer.term != term {
		return 0
	}
	return p.mu.answer.sent
}

// reached records whether entries that this node has sent as leader of term have arrived.
func (p *peer) reached(arrived bool, term uint64, now time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case arrived:
		p.mu.missed = contact{}
	case p.mu.missed.term != term:
		p.mu.missed = contact{term, now}
	}
}

// missing is for how long entries of this node, the leader of term, have not arrived.
func (p *peer) missing(term uint64, now time.Duration) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.missed.term != term {
		return 0
	}
	return now - p.mu.missed.sent
}
