package cluster

import (
	"bufio"
	"context"
	"encoding/binary"
	"hash/maphash"
	"io"
	"log/slog"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/peerconn"
)

// probes handles term probes and pings. All methods except syncLinks are safe for concurrent use.
type probes struct {
	host    *host
	net     *network
	confirm *confirmer
	views   *views
	promise *leasePromise
	seed    maphash.Seed

	dialFailed func(ctx context.Context, p *peer, err error)
	// sendCommits sends commit indexes to a peer until the context is canceled.
	sendCommits func(context.Context, *peer)

	linked *peerSet // the peers that have running links
	stops  map[*peer]context.CancelFunc
}

// syncLinks starts a link to every peer in the roster and stops the links to removed peers. Only
// the watch goroutine may call it.
func (s *probes) syncLinks(ctx context.Context) {
	now := s.net.roster.peers.Load()
	if now == s.linked || s.net.leader.raftNode() == nil {
		return
	}
	s.linked = now
	for p, stop := range s.stops {
		if now.byID[p.id] != p {
			stop()
			delete(s.stops, p)
		}
	}
	for _, p := range now.list {
		if s.stops[p] != nil {
			continue
		}
		alive, stop := context.WithCancel(ctx)
		s.stops[p] = stop
		s.host.wg.Go(func() {
			defer stop()
			p.link.run(alive)
		})
		s.host.wg.Go(func() { s.sendCommits(alive, p) })
	}
}

func (s *probes) ping() {
	if s.net.leader.raftNode() == nil {
		return
	}
	for _, p := range s.net.roster.others() {
		p.link.ping(s.host.cfg.Clock.Boot()) // read the clock each time, because a send may block
	}
}

func (s *probes) handleReport(p *peer, r *report, nonce uint64, sent time.Duration) {
	now := s.host.cfg.Clock.Boot()
	known, lastSent := p.lastReport()
	p.recordReport(*r, nonce, sent)
	s.net.leader.observeTerm(r.term)
	s.recordTime(p, r, sent, now)
	if lastSent == 0 || r.info != nil || r.term != known.term || r.master != known.master || r.spaceLevel() != known.spaceLevel() || !s.views.stable() {
		s.host.refreshView()
	}
}

func (s *probes) serve(c *peerconn.Conn) {
	defer closeConn(c)
	p := s.net.roster.peer(c.Remote.From)
	if p == nil {
		return // the peer was removed after the handshake
	}
	defer p.disconnected(c.Remote.Instance)
	r := bufio.NewReader(c.Conn)
	var head [1 + nonceLen]byte
	out := make([]byte, 0, pingResponseLen+MaxInfo)
	for {
		if _, err := io.ReadFull(r, head[:]); err != nil {
			return
		}
		if s.net.roster.peer(p.id) != p {
			return // the peer was removed and will find out in its next handshake
		}
		out = out[:0]
		switch head[0] {
		case reqTerm:
			out = append(append(out, respTerm), head[1:]...)
			out = binary.BigEndian.AppendUint64(out, s.net.leader.raftNode().CurrentTerm())
		case reqPing:
			var hash [8]byte
			if _, err := io.ReadFull(r, hash[:]); err != nil {
				return
			}
			p.touch(c.Remote.Instance, s.host.cfg.Clock.Boot())
			rep := s.report(binary.BigEndian.Uint64(hash[:]))
			out = rep.append(append(append(out, respPing), head[1:]...))
		default:
			s.host.limited.Log("probe", slog.LevelInfo, "malformed probe from peer", "node", p.id)
			return
		}
		if s.host.hooks.partitioned(p.id) != nil {
			continue
		}
		if _, err := c.Write(out); err != nil {
			return
		}
	}
}

// report builds a ping response. has is the hash of the info record that the requester has cached.
func (s *probes) report(has uint64) report {
	level := s.views.space.Level()
	r := report{
		term:     s.net.leader.raftNode().CurrentTerm(),
		election: s.host.cfg.ElectionTimeout,
		applied:  s.host.cfg.Source.Applied(),
		low:      level >= datadir.SpaceLow,
	}
	r.full, r.lowMemory = level >= datadir.SpaceFull, s.host.cfg.Source.LowMemory()
	r.clusterTime, r.timeKnown = s.host.cfg.Source.Time()
	r.wall, r.script = s.host.cfg.Clock.WallMilli(), s.host.cfg.ScriptRunning()
	now := s.host.cfg.Clock.Boot()
	if term := s.views.visibleTerm(now); term != 0 {
		if age, confirmed := s.confirm.age(term, now); confirmed {
			r.term, r.master, r.age = term, true, age
			r.low = false // the master handles its own low disk space
		}
	}
	info := s.host.cfg.Source.Info()
	if len(info) > MaxInfo {
		return r
	}
	if r.hash = maphash.Bytes(s.seed, info) | 1; r.hash != has { // 0 means no record
		r.info = info
	}
	return r
}
