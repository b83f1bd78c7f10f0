package forward

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store"
)

// Master carries out what other nodes forward, if this node is the master. It forwards nothing
// itself. It is safe for concurrent use.
type Master interface {
	// Submit takes a batch to the log, as respserver's Submitter does.
	Submit(b *command.Batch)
	// Index returns a log index that covers everything this node has answered as master before the
	// call, once a majority has confirmed that it still is the master.
	Index(ctx context.Context) (uint64, error)
	// Expire commits the removal of due keys and returns the log index after it.
	Expire(ctx context.Context, victims []store.ExpiredKey) (uint64, error)
	// Versions returns the versions of keys for WATCH, once this node is confirmed as master.
	Versions(ctx context.Context, db int, keys [][]byte) ([]uint64, error)
	// Await returns the term of this node once it is the confirmed master.
	Await(ctx context.Context) (uint64, error)
}

// Config is what a Server is built of.
type Config struct {
	Master    Master
	Table     *command.Table
	Databases func() int               // how many there are
	Answered  func() uint64            // a log index that covers what this node has answered
	Acked     func(index uint64) int64 // how many replicas have the log up to index
	// HandOver begins to hand over the leadership, to the target if that is not empty. An error of
	// type resp.Error is meant for the client.
	HandOver func(target string) error
	Conceal  func(on bool) // conceals that this node is the master, or announces it
	// HoldAnswers holds this node's answers about the master, for a moment, until it knows one of a
	// later term.
	HoldAnswers func(term uint64)
	// Order carries out an order, and returns a log index that covers it. Its errors are like those
	// of HandOver.
	Order func(ctx context.Context, words []string) (uint64, error)
	// Disconnected is called when the last connection from a node has closed, and again once the
	// requests from that connection have finished. It may block.
	Disconnected func(peer string)
	Log          *slog.Logger
	// Timeouts is the clock that limits the time to answer a question; nil for real time.
	Timeouts *clock.Pausable
}

// Server answers other nodes. It is safe for concurrent use.
type Server struct {
	cfg Config

	mu struct {
		sync.Mutex
		conns map[string]int // open connections by peer
	}
}

// NewServer returns a server.
func NewServer(cfg Config) *Server {
	s := &Server{cfg: cfg}
	s.mu.conns = map[string]int{}
	return s
}

// addConns adds delta to the number of open connections from peer and returns the result.
func (s *Server) addConns(peer string, delta int) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.conns[peer] += delta
	return s.mu.conns[peer]
}

const (
	// maxOpen and maxOpenBytes bound the questions of one connection that are not answered yet. No
	// more are read meanwhile.
	maxOpen       = 4096
	maxOpenBytes  = 256 << 20
	questionBound = 5 * time.Second // to answer a question that is neither a unit nor an order
	orderBound    = 3 * time.Minute // to carry out an order
)

// Serve answers the questions of another node until the connection ends, and waits for the answers
// that are under way. These have bounds of their own.
func (s *Server) Serve(conn net.Conn, peer string) {
	ctx, cancel := context.WithCancel(context.Background())
	p := &peerConn{srv: s, out: bounded{conn, writeBound}, ctx: ctx}
	p.mu.room.L = &p.mu
	s.addConns(peer, 1)
	err := p.read(bufio.NewReader(conn))
	if s.addConns(peer, -1) == 0 {
		s.cfg.Disconnected(peer) // first, because it races with the next push
	}
	_ = conn.Close() // the other node does not read the answers any more
	cancel()
	p.wg.Wait()
	if s.addConns(peer, 0) == 0 {
		s.cfg.Disconnected(peer) // a request in flight may have blocked since
	}
	if errors.Is(err, errFrame) || errors.Is(err, errUnit) {
		s.cfg.Log.Warn("malformed request from another node", "node", peer)
	}
}

// peerConn is one connection.
type peerConn struct {
	srv *Server
	out bounded
	ctx context.Context
	wg  sync.WaitGroup

	write sync.Mutex // held while a frame is written
	mu    struct {
		sync.Mutex
		room        sync.Cond
		open, bytes int // of questions that are not answered
	}
}

// hasRoom reports whether a question of n bytes may join the open ones, which total openBytes.
func hasRoom(open, openBytes, n int) bool {
	return open == 0 || open < maxOpen && openBytes+n <= maxOpenBytes
}

// enter waits until there is room for a question of n bytes.
func (p *peerConn) enter(n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for !hasRoom(p.mu.open, p.mu.bytes, n) {
		p.mu.room.Wait()
	}
	p.mu.open++
	p.mu.bytes += n
}

func (p *peerConn) leave(n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.open--
	p.mu.bytes -= n
	p.mu.room.Broadcast()
}

func (p *peerConn) read(r *bufio.Reader) error {
	for {
		f, err := readFrame(r, maxQuestion)
		if err != nil {
			return err
		}
		p.enter(len(f.body))
		finish, err := p.begin(&f)
		if err != nil {
			p.leave(len(f.body))
			return err
		}
		p.wg.Go(func() {
			defer p.leave(len(f.body))
			p.reply(f.id, finish())
		})
	}
}

// answer is the answer to a question.
type answer struct {
	kind  byte
	body  []byte
	large *endings // instead of a long body
}

// begin begins to carry out a question; finish waits for the answer. Questions are begun in the
// order in which they arrive.
func (p *peerConn) begin(f *frame) (finish func() answer, err error) {
	m := p.srv.cfg.Master
	d := decode(f.body)
	d.table, d.databases = p.srv.cfg.Table, p.srv.cfg.Databases()
	switch f.kind {
	case askUnits:
		return p.units(&d)
	case askIndex:
		return p.number(questionBound, m.Index), nil
	case askMaster:
		return p.number(questionBound, m.Await), nil
	case askExpire:
		victims, err := d.victims()
		return p.number(questionBound, func(ctx context.Context) (uint64, error) { return m.Expire(ctx, victims) }), err
	case askAcked:
		index := d.Uvarint()
		return p.number(questionBound, func(context.Context) (uint64, error) { return uint64(p.srv.cfg.Acked(index)), nil }), d.err()
	case askConceal, askAnnounce:
		p.srv.cfg.Conceal(f.kind == askConceal)
		return p.number(questionBound, func(context.Context) (uint64, error) { return 0, nil }), nil
	case askHold:
		if term := d.Uvarint(); !d.Bad {
			p.srv.cfg.HoldAnswers(term)
		}
		return p.number(questionBound, func(context.Context) (uint64, error) { return 0, nil }), d.err()
	case askHandover:
		return p.number(questionBound, func(context.Context) (uint64, error) { return 0, p.srv.cfg.HandOver(string(f.body)) }), nil
	case askOrder:
		words := d.words()
		return p.number(orderBound, func(ctx context.Context) (uint64, error) { return p.srv.cfg.Order(ctx, words) }), d.err()
	case askVersions:
		return p.versions(&d)
	}
	return nil, errFrame
}

// units submits a batch. If this node would refuse one of the units from a client, it refuses all
// for good: the sender has another release, or a defect.
func (p *peerConn) units(d *decoder) (finish func() answer, err error) {
	b, err := d.units()
	if known, ok := errors.AsType[resp.Error](err); ok {
		return func() answer { return answer{kind: answerError, body: []byte(known)} }, nil
	}
	if err != nil {
		return nil, err
	}
	p.srv.cfg.Master.Submit(b)
	return func() answer {
		<-b.Done() // a proposal has a bound
		e := endingsOf(p.srv.cfg.Answered(), b)
		if e.size > writeBuffer {
			return answer{kind: answerEndings, large: &e}
		}
		return answer{kind: answerEndings, body: e.encode()}
	}, nil
}

// versions answers with the versions of keys.
func (p *peerConn) versions(d *decoder) (finish func() answer, err error) {
	db, keys, err := d.keys()
	if err != nil {
		return nil, err
	}
	return func() answer {
		ctx, cancel := p.srv.cfg.Timeouts.WithTimeout(p.ctx, questionBound)
		defer cancel()
		list, err := p.srv.cfg.Master.Versions(ctx, db, keys)
		if err != nil {
			return answer{kind: answerRefused}
		}
		var body []byte
		for _, v := range list {
			body = binary.AppendUvarint(body, v)
		}
		return answer{kind: answerNumbers, body: body}
	}, nil
}

// number answers with the result of get.
func (p *peerConn) number(bound time.Duration, get func(ctx context.Context) (uint64, error)) func() answer {
	return func() answer {
		ctx, cancel := p.srv.cfg.Timeouts.WithTimeout(p.ctx, bound)
		defer cancel()
		n, err := get(ctx)
		if known, ok := errors.AsType[resp.Error](err); ok {
			return answer{kind: answerError, body: []byte(known)}
		}
		if err != nil {
			return answer{kind: answerRefused}
		}
		return answer{kind: answerNumber, body: binary.AppendUvarint(nil, n)}
	}
}

// reply writes an answer. If that fails the connection ends.
func (p *peerConn) reply(id uint64, a answer) {
	p.write.Lock()
	defer p.write.Unlock()
	if err := p.send(id, &a); err != nil {
		_ = p.out.Close() // read ends
	}
}

// send writes an answer. The caller holds the lock write, so that only one long answer is encoded
// at a time.
func (p *peerConn) send(id uint64, a *answer) error {
	if a.large != nil {
		w := bufio.NewWriterSize(p.out, writeBuffer)
		if _, err := w.Write(appendHead(nil, a.kind, id, a.large.size)); err != nil {
			return err
		}
		return a.large.write(w)
	}
	_, err := p.out.Write(append(appendHead(make([]byte, 0, headLen+len(a.body)), a.kind, id, len(a.body)), a.body...))
	return err
}
