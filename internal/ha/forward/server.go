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

// Master executes forwarded requests if this node is the master; it never forwards them again.
// Implementations must be safe for concurrent use.
type Master interface {
	// Submit proposes a batch, like respserver's Submitter.
	Submit(b *command.Batch)
	// Index confirms leadership and returns a log index that covers all earlier replies.
	Index(ctx context.Context) (uint64, error)
	// Expire commits the removal of expired keys and returns the resulting log index.
	Expire(ctx context.Context, keys []store.ExpiredKey) (uint64, error)
	// Versions confirms leadership and returns the versions of keys, for WATCH.
	Versions(ctx context.Context, db int, keys [][]byte) ([]uint64, error)
	// Await waits until this node is the confirmed master and returns its term.
	Await(ctx context.Context) (uint64, error)
}

// Config configures a Server.
type Config struct {
	Master       Master
	Table        *command.Table
	Databases    func() int               // returns the number of databases
	RepliedIndex func() uint64            // returns a log index that covers this node's replies
	Acked        func(index uint64) int64 // counts the replicas that have the log up to index
	// HandOver starts a handover. target is the successor, or "" to choose one. An error of type
	// resp.Error is meant for the client.
	HandOver func(target string) error
	Conceal  func(on bool) // hides or reveals that this node is the master
	// HoldAnswers briefly delays client queries for the master's address, until the master of a
	// later term is known.
	HoldAnswers func(term uint64)
	// Execute runs an administrative request and returns its log index. An error of type resp.Error
	// is meant for the client.
	Execute func(ctx context.Context, args []string) (uint64, error)
	// Disconnected is called when the last connection from a node has closed, and again once the
	// requests from that connection have finished. It may block.
	Disconnected func(peer string)
	Log          *slog.Logger
	// Timeouts is the clock for request timeouts; nil means real time.
	Timeouts *clock.Pausable
}

// Server handles requests from peers. It is safe for concurrent use.
type Server struct {
	cfg Config

	mu struct {
		sync.Mutex
		conns map[string]int // open connections by peer
	}
}

// NewServer returns a Server.
func NewServer(cfg Config) *Server {
	s := &Server{cfg: cfg}
	s.mu.conns = map[string]int{}
	return s
}

func (s *Server) addConns(peer string, delta int) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.conns[peer] += delta
	return s.mu.conns[peer]
}

const (
	// The server stops reading from a connection while its outstanding requests are at either
	// limit.
	maxOpen        = 4096
	maxOpenBytes   = 256 << 20
	requestTimeout = 5 * time.Second // for requests other than units and administrative requests
	adminTimeout   = 3 * time.Minute // for administrative requests
)

// Serve handles a peer's requests until the connection closes. It then waits for the requests that
// are still in progress; each has its own timeout.
func (s *Server) Serve(conn net.Conn, peer string) {
	ctx, cancel := context.WithCancel(context.Background())
	p := &peerConn{srv: s, out: timeoutConn{conn, writeTimeout}, ctx: ctx, name: []byte("node " + peer)}
	p.mu.capacity.L = &p.mu
	s.addConns(peer, 1)
	err := p.read(bufio.NewReader(conn))
	if s.addConns(peer, -1) == 0 {
		s.cfg.Disconnected(peer) // must run before a push can serve one of the peer's waiters
	}
	_ = conn.Close() // the peer no longer reads responses
	cancel()
	p.wg.Wait()
	if s.addConns(peer, 0) == 0 {
		s.cfg.Disconnected(peer) // a command that was in flight may have become a waiter
	}
	if errors.Is(err, errFrame) || errors.Is(err, errUnit) {
		s.cfg.Log.Warn("malformed request from another node", "node", peer)
	}
}

// peerConn is the server side of one connection.
type peerConn struct {
	srv *Server
	out timeoutConn
	ctx context.Context
	wg  sync.WaitGroup
	// name takes the place of a client's address that the peer has not sent.
	name []byte

	write sync.Mutex // held while a frame is written
	mu    struct {
		sync.Mutex
		capacity    sync.Cond
		open, bytes int // count and size of outstanding requests
	}
}

func hasCapacity(open, openBytes, n int) bool {
	return open == 0 || open < maxOpen && openBytes+n <= maxOpenBytes
}

func (p *peerConn) acquire(n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for !hasCapacity(p.mu.open, p.mu.bytes, n) {
		p.mu.capacity.Wait()
	}
	p.mu.open++
	p.mu.bytes += n
}

func (p *peerConn) release(n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.open--
	p.mu.bytes -= n
	p.mu.capacity.Broadcast()
}

func (p *peerConn) read(r *bufio.Reader) error {
	for {
		f, err := readFrame(r, maxRequest)
		if err != nil {
			return err
		}
		p.acquire(len(f.body))
		finish, err := p.begin(&f)
		if err != nil {
			p.release(len(f.body))
			return err
		}
		p.wg.Go(func() {
			defer p.release(len(f.body))
			p.reply(f.id, finish())
		})
	}
}

type response struct {
	kind  byte
	body  []byte
	large *results // set instead of body for large results
}

// begin starts executing a request and returns a function that waits for its response. Requests
// start in arrival order.
func (p *peerConn) begin(f *frame) (finish func() response, err error) {
	m := p.srv.cfg.Master
	d := decode(f.body)
	d.table, d.databases = p.srv.cfg.Table, p.srv.cfg.Databases()
	switch f.kind {
	case reqUnits:
		return p.units(&d)
	case reqIndex:
		return p.number(requestTimeout, m.Index), nil
	case reqMaster:
		return p.number(requestTimeout, m.Await), nil
	case reqExpire:
		keys, err := d.expiredKeys()
		return p.number(requestTimeout, func(ctx context.Context) (uint64, error) { return m.Expire(ctx, keys) }), err
	case reqAcked:
		index := d.Uvarint()
		return p.number(requestTimeout, func(context.Context) (uint64, error) { return uint64(p.srv.cfg.Acked(index)), nil }), d.err()
	case reqConceal, reqAnnounce:
		p.srv.cfg.Conceal(f.kind == reqConceal)
		return p.number(requestTimeout, func(context.Context) (uint64, error) { return 0, nil }), nil
	case reqHold:
		if term := d.Uvarint(); !d.Bad {
			p.srv.cfg.HoldAnswers(term)
		}
		return p.number(requestTimeout, func(context.Context) (uint64, error) { return 0, nil }), d.err()
	case reqHandover:
		return p.number(requestTimeout, func(context.Context) (uint64, error) { return 0, p.srv.cfg.HandOver(string(f.body)) }), nil
	case reqAdmin:
		args := d.args()
		return p.number(adminTimeout, func(ctx context.Context) (uint64, error) { return p.srv.cfg.Execute(ctx, args) }), d.err()
	case reqVersions:
		return p.versions(&d)
	}
	return nil, errFrame
}

// units decodes and submits a batch. If any unit fails validation, the whole batch is rejected
// permanently, because the sender must be running a different release or have a bug.
func (p *peerConn) units(d *decoder) (finish func() response, err error) {
	b, err := d.units()
	if coded, ok := errors.AsType[resp.Error](err); ok {
		return func() response { return response{kind: respError, body: []byte(coded)} }, nil
	}
	if err != nil {
		return nil, err
	}

	if len(b.Client) == 0 {
		b.Client = p.name
	}
	timeouts := p.srv.cfg.Timeouts
	senderGivesUp := timeouts.Now() + responseTimeout
	b.Abandoned = func() bool { return p.ctx.Err() != nil || timeouts.Now() > senderGivesUp }

	p.srv.cfg.Master.Submit(b)
	return func() response {
		<-b.Done() // proposals time out on their own
		e := resultsOf(p.srv.cfg.RepliedIndex(), b)
		if e.size > writeBuffer {
			return response{kind: respResults, large: &e}
		}
		return response{kind: respResults, body: e.encode()}
	}, nil
}

func (p *peerConn) versions(d *decoder) (finish func() response, err error) {
	db, keys, err := d.keys()
	if err != nil {
		return nil, err
	}
	return func() response {
		ctx, cancel := p.srv.cfg.Timeouts.WithTimeout(p.ctx, requestTimeout)
		defer cancel()
		list, err := p.srv.cfg.Master.Versions(ctx, db, keys)
		if err != nil {
			return response{kind: respRejected}
		}
		var body []byte
		for _, v := range list {
			body = binary.AppendUvarint(body, v)
		}
		return response{kind: respNumbers, body: body}
	}, nil
}

// number returns a function that calls get and responds with the resulting number.
func (p *peerConn) number(timeout time.Duration, get func(ctx context.Context) (uint64, error)) func() response {
	return func() response {
		ctx, cancel := p.srv.cfg.Timeouts.WithTimeout(p.ctx, timeout)
		defer cancel()
		n, err := get(ctx)
		if coded, ok := errors.AsType[resp.Error](err); ok {
			return response{kind: respError, body: []byte(coded)}
		}
		if err != nil {
			return response{kind: respRejected}
		}
		return response{kind: respNumber, body: binary.AppendUvarint(nil, n)}
	}
}

func (p *peerConn) reply(id uint64, a response) {
	p.write.Lock()
	defer p.write.Unlock()
	if err := p.send(id, &a); err != nil {
		_ = p.out.Close() // also ends the read loop
	}
}

// send writes a response. The caller holds p.write, so large responses are encoded one at a time.
func (p *peerConn) send(id uint64, a *response) error {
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
