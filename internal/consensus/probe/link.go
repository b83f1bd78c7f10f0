package probe

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/peerconn"
	"github.com/holdfast/holdfast/internal/consensus/peernet"
	"github.com/holdfast/holdfast/internal/consensus/roster"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// link is the outbound probe connection to a peer. It is redialed whenever it breaks.
type link struct {
	conn     atomic.Pointer[peerconn.Conn] // nil while disconnected
	starting atomic.Bool                   // the last dial reached the peer, but it had not started Raft

	mu struct {
		sync.Mutex
		pings      [16]ping // outstanding pings, indexed by nonce
		nonce      uint64
		unanswered int // periodic pings since the last response on this connection
		wall       clockSample
	}
}

type ping struct {
	nonce uint64
	sent  time.Duration
}

func linkTo(p *roster.Peer) *link { return roster.State[link](p) }

// Linked reports whether the link to p is up.
func Linked(p *roster.Peer) bool { return linkTo(p).conn.Load() != nil }

// Starting reports whether p is running but cannot answer probes yet, typically because it is
// loading its snapshot.
func Starting(p *roster.Peer) bool { return linkTo(p).starting.Load() }

// RequestTerm asks p for its current term. The response, if any, is passed to Events.Term.
func (s *Prober) RequestTerm(p *roster.Peer, nonce uint64) {
	s.send(p, binary.BigEndian.AppendUint64(append(make([]byte, 0, 1+nonceLen), reqTerm), nonce))
}

func (s *Prober) send(p *roster.Peer, frame []byte) {
	conn := linkTo(p).conn.Load()
	if conn == nil || s.host.Hooks.Partitioned(p.ID) != nil {
		return
	}
	if _, err := conn.Write(frame); err != nil {
		_ = conn.Close()
	}
}

// Ping asks p for a report, which is recorded in p when it arrives.
func (s *Prober) Ping(p *roster.Peer) {
	l, now := linkTo(p), s.host.Clock.Boot()
	last, _ := p.LastReport()
	l.mu.Lock()
	l.mu.nonce++
	nonce := l.mu.nonce
	l.mu.pings[nonce%uint64(len(l.mu.pings))] = ping{nonce, now}
	l.mu.Unlock()
	frame := binary.BigEndian.AppendUint64([]byte{reqPing}, nonce)
	s.send(p, binary.BigEndian.AppendUint64(frame, last.Hash))
}

// PingIfIdle is like Ping, but does nothing while the latest ping is unanswered.
func (s *Prober) PingIfIdle(p *roster.Peer) {
	l := linkTo(p)
	l.mu.Lock()
	idle := l.mu.pings[l.mu.nonce%uint64(len(l.mu.pings))].sent == 0
	l.mu.Unlock()

	if idle {
		s.Ping(p)
	}
}

// completePing records the response to the ping with the given nonce and returns when that ping was
// sent.
func (l *link) completePing(nonce uint64) (time.Duration, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.unanswered = 0
	p := &l.mu.pings[nonce%uint64(len(l.mu.pings))]
	if p.nonce != nonce || p.sent == 0 {
		return 0, false
	}
	at := p.sent
	*p = ping{}
	return at, true
}

// Run keeps the link to p connected until ctx is done. It must be called once for each peer.
func (s *Prober) Run(ctx context.Context, p *roster.Peer, on *Events) {
	for ctx.Err() == nil {
		c, err := s.net.Dial(ctx, p, peernet.KindProbe)
		rejected, ok := errors.AsType[*peerconn.RejectedError](err)
		linkTo(p).starting.Store(ok && rejected.Authenticated && rejected.Verdict == peerconn.NotReady)
		if err != nil {
			on.DialFailed(ctx, p, err)
			t := time.NewTimer(s.host.ElectionTimeout / 2)
			select {
			case <-ctx.Done():
			case <-t.C:
			case <-p.Dialed:
				clock.Sleep(ctx, 5*time.Millisecond) // let the peer finish starting
			}
			t.Stop()
			continue
		}
		s.use(ctx, p, c, on)
	}
}

// use makes c the link to p until the connection breaks.
func (s *Prober) use(ctx context.Context, p *roster.Peer, c *peerconn.Conn, on *Events) {
	l := linkTo(p)
	stop := context.AfterFunc(ctx, func() { _ = c.Close() })
	l.mu.Lock()
	l.mu.unanswered = 0
	l.mu.Unlock()
	l.conn.Store(c)
	s.Ping(p)
	on.Connected(p)
	err := s.read(p, c, on)
	l.conn.Store(nil)
	stop()
	_ = c.Close()
	p.Disconnected(c.Remote.Instance)
	s.host.RefreshView()
	if ctx.Err() == nil {
		s.host.Log.Debug("probe connection closed", "node", p.ID, "err", err)
	}
}

func (s *Prober) read(p *roster.Peer, c *peerconn.Conn, on *Events) error {
	r := bufio.NewReader(c.Conn)
	var head [1 + nonceLen]byte
	for {
		if _, err := io.ReadFull(r, head[:]); err != nil {
			return err
		}
		nonce := binary.BigEndian.Uint64(head[1:])
		switch head[0] {
		case respTerm:
			var term [8]byte
			if _, err := io.ReadFull(r, term[:]); err != nil {
				return err
			}
			if s.host.Hooks.Partitioned(p.ID) == nil {
				on.Term(p, nonce, binary.BigEndian.Uint64(term[:]))
			}
		case respPing:
			rep, err := readReport(r)
			if err != nil {
				return err
			}
			rep.Instance = c.Remote.Instance
			s.handleReport(p, &rep, nonce, on)
		default:
			return peerconn.ErrMalformed
		}
	}
}

// closeIfSilent counts a periodic ping, and closes the connection if too many are unanswered.
func (l *link) closeIfSilent(limit int) {
	l.mu.Lock()
	l.mu.unanswered++
	silent := l.mu.unanswered > limit
	l.mu.Unlock()
	if conn := l.conn.Load(); conn != nil && silent {
		_ = conn.Close()
	}
}
