package cluster

import (
	"bufio"
	"context"
	"encoding/binary"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/peerconn"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// link is the outbound probe connection to a peer. It is redialed whenever it breaks.
type link struct {
	probes *probes
	peer   *peer
	redial chan struct{} // signals that the peer is up and should be redialed immediately

	conn atomic.Pointer[peerconn.Conn] // nil while disconnected

	mu struct {
		sync.Mutex
		pings      [16]ping // outstanding pings, indexed by nonce
		nonce      uint64
		unanswered int // periodic pings since the last response on this connection
	}
}

type ping struct {
	nonce uint64
	sent  time.Duration
}

func (s *probes) newLink(p *peer) *link {
	return &link{probes: s, peer: p, redial: make(chan struct{}, 1)}
}

func (l *link) up() bool { return l.conn.Load() != nil }

func (l *link) send(frame []byte) {
	conn := l.conn.Load()
	if conn == nil || l.probes.host.hooks.partitioned(l.peer.id) != nil {
		return
	}
	if _, err := conn.Write(frame); err != nil {
		closeConn(conn)
	}
}

func (l *link) ping(now time.Duration) {
	last, _ := l.peer.lastReport()
	l.mu.Lock()
	l.mu.nonce++
	nonce := l.mu.nonce
	l.mu.pings[nonce%uint64(len(l.mu.pings))] = ping{nonce, now}
	l.mu.Unlock()
	frame := binary.BigEndian.AppendUint64([]byte{reqPing}, nonce)
	l.send(binary.BigEndian.AppendUint64(frame, last.hash))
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

func (l *link) run(ctx context.Context) {
	for ctx.Err() == nil {
		c, err := l.probes.net.dial(ctx, l.peer, kindProbe)
		if err != nil {
			l.probes.dialFailed(ctx, l.peer, err)
			t := time.NewTimer(l.probes.host.cfg.ElectionTimeout / 2)
			select {
			case <-ctx.Done():
			case <-t.C:
			case <-l.redial:
				clock.Sleep(ctx, 5*time.Millisecond) // let the peer finish starting
			}
			t.Stop()
			continue
		}
		l.serve(ctx, c)
	}
}

func (l *link) serve(ctx context.Context, c *peerconn.Conn) {
	stop := context.AfterFunc(ctx, func() { closeConn(c) })
	l.mu.Lock()
	l.mu.unanswered = 0
	l.mu.Unlock()
	l.conn.Store(c)
	l.ping(l.probes.host.cfg.Clock.Boot())
	l.probes.confirm.connected(l)
	err := l.read(c)
	l.conn.Store(nil)
	stop()
	closeConn(c)
	l.peer.disconnected(c.Remote.Instance)
	l.probes.host.refreshView()
	if ctx.Err() == nil {
		l.probes.host.log.Debug("probe connection closed", "node", l.peer.id, "err", err)
	}
}

func (l *link) read(c *peerconn.Conn) error {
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
			if l.probes.host.hooks.partitioned(l.peer.id) == nil {
				l.probes.confirm.handleResponse(l, nonce, binary.BigEndian.Uint64(term[:]))
			}
		case respPing:
			rep, err := readReport(r)
			if err != nil {
				return err
			}
			l.handlePingResponse(c, nonce, &rep)
		default:
			return peerconn.ErrMalformed
		}
	}
}

func (l *link) handlePingResponse(c *peerconn.Conn, nonce uint64, r *report) {
	if sent, ok := l.completePing(nonce); ok && l.probes.host.hooks.partitioned(l.peer.id) == nil {
		l.peer.touch(c.Remote.Instance, l.probes.host.cfg.Clock.Boot())
		l.peer.recordPromise(peerPromise{c.Remote.Instance, r.election})
		l.probes.handleReport(l.peer, r, nonce, sent)
	}
}

// closeIfSilent is called with each periodic ping. It closes the connection once the number of
// unanswered pings exceeds the limit, which detects half-open connections.
func (l *link) closeIfSilent(limit int) {
	l.mu.Lock()
	l.mu.unanswered++
	silent := l.mu.unanswered > limit
	l.mu.Unlock()
	if conn := l.conn.Load(); conn != nil && silent {
		closeConn(conn)
	}
}
