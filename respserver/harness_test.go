package respserver_test

import (
	"context"
	"errors"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/frontend/adminapi"
	"github.com/holdfast/holdfast/internal/frontend/clusterapi"
	"github.com/holdfast/holdfast/internal/frontend/infoapi"
	"github.com/holdfast/holdfast/internal/frontend/nodeapi"
	"github.com/holdfast/holdfast/internal/frontend/topology"
	"github.com/holdfast/holdfast/internal/redis/glob"
	"github.com/holdfast/holdfast/internal/redis/pubsub"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit/decode"
	"github.com/holdfast/holdfast/respserver"
	"github.com/holdfast/holdfast/store"
)

// testTimeout is how long a test waits for an expected event.
const testTimeout = time.Minute

// fakeNode stands in for the log, the cluster and the state. It applies writes as they are
// submitted, unless setHold is in effect.
type fakeNode struct {
	store *store.Store
	clock clock.Fake

	role     atomic.Pointer[topology.Role]
	confirms atomic.Int64
	views    atomic.Int64
	batches  atomic.Int64
	expires  atomic.Int64
	ready    chan struct{} // one token per held batch
	index    atomic.Uint64
	saving   atomic.Bool // a snapshot is in progress

	mu struct {
		sync.Mutex
		lost     error // returned by Confirm
		stuck    bool  // Confirm blocks
		held     []*command.Batch
		hold     bool
		outcome  command.Outcome // forced outcome of all requests; Pending forces none
		sizes    []int           // requests per batch
		replicas []topology.ReplicaState
		settings map[string]string
		shutdown []nodeapi.ShutdownMode
		saves    int
		saveErr  error
	}
}

var errNotMaster = errors.New("not the master")

func newFakeNode() *fakeNode {
	n := &fakeNode{store: store.New(16), ready: make(chan struct{}, 100)}
	n.clock.SetWall(1_000_000)
	n.mu.settings = map[string]string{"maxclients": "10000", "timeout": "0", "databases": "16"}
	n.setRole(topology.Role{Master: true})
	return n
}

func (n *fakeNode) setRole(r topology.Role) { n.role.Store(&r) }
func (n *fakeNode) Role() topology.Role     { return *n.role.Load() }
func (n *fakeNode) Index() uint64           { return n.index.Load() }
func (n *fakeNode) History() string         { return "" }
func (n *fakeNode) Info() infoapi.Info {
	return infoapi.Info{
		Store: n.store.Stats(n.clock.WallMilli()),
		Raft:  []config.Setting{{Name: "raft_term", Value: "7"}},

		Memory: infoapi.MemoryLimits{Policy: "noeviction"},
	}
}

func (n *fakeNode) Replicas() []topology.ReplicaState {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.mu.replicas
}

func (n *fakeNode) CountAcked(index uint64) (count int64) {
	for _, replica := range topology.Reachable(n) {
		if replica.Acked >= index {
			count++
		}
	}
	return count
}

func (n *fakeNode) Rewrite() error { return errors.New("The server is running without a config file") }

func (n *fakeNode) Match(patterns []string, work *glob.Work) []config.Setting {
	n.mu.Lock()
	defer n.mu.Unlock()
	var out []config.Setting
	names := []string{"databases", "maxclients", "timeout"}
	for _, pattern := range patterns {
		names = slices.DeleteFunc(names, func(name string) bool {
			switch {
			case strings.EqualFold(pattern, name):
				out = append(out, config.Setting{Name: pattern, Value: n.mu.settings[name]})
			case glob.MatchFoldWithin(work, pattern, name):
				out = append(out, config.Setting{Name: name, Value: n.mu.settings[name]})
			default:
				return false
			}
			return true
		})
	}
	return out
}

func (n *fakeNode) Set(_ context.Context, pairs []config.Setting) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, p := range pairs {
		if _, ok := n.mu.settings[p.Name]; !ok {
			return resp.Error("ERR Unknown option or number of arguments for CONFIG SET - '" + p.Name + "'")
		}
	}
	for _, p := range pairs {
		n.mu.settings[p.Name] = p.Value
	}
	return nil
}

func (n *fakeNode) Running() bool { return n.saving.Load() }
func (n *fakeNode) Start() bool   { return n.saving.CompareAndSwap(false, true) }

func (n *fakeNode) Snapshot(context.Context) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.mu.saves++
	return n.mu.saveErr
}

func (n *fakeNode) Status() nodeapi.SaveStatus {
	return nodeapi.SaveStatus{LastUnix: 1000, LastOK: true, LastSeconds: -1}
}

func (n *fakeNode) Confirm(ctx context.Context) error {
	n.confirms.Add(1)
	n.mu.Lock()
	lost, stuck := n.mu.lost, n.mu.stuck
	n.mu.Unlock()
	if stuck {
		<-ctx.Done()
		return ctx.Err()
	}
	return lost
}

func (n *fakeNode) loseTerm(err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.mu.lost = err
}

func (n *fakeNode) View(db int, fn func(*store.Reader)) []store.ExpiredKey {
	n.views.Add(1)
	return n.store.View(n.clock.WallMilli(), db, fn)
}

func (n *fakeNode) ViewCommitted(db int, fn func(*store.Reader)) {
	n.views.Add(1)
	n.store.View(store.CommittedTime, db, fn)
}

func (n *fakeNode) ViewFrozen(fn func(*store.Frozen)) {
	view := n.Freeze()
	defer view.Release()
	fn(view)
}

func (n *fakeNode) Time() int64 { return n.clock.WallMilli() }

func (n *fakeNode) Freeze() *store.Frozen { return n.store.Freeze() }

func (n *fakeNode) Expire(_ context.Context, expired []store.ExpiredKey) error {
	n.expires.Add(1)
	n.store.Update(n.clock.WallMilli(), 1, func(tx *store.Tx) {
		tx.Begin(0)
		for _, v := range expired {
			tx.Expire(v)
		}
	})
	return nil
}

// Submit completes the batch immediately unless setHold is in effect.
func (n *fakeNode) Submit(b *command.Batch) {
	b.Start()
	n.batches.Add(1)
	n.mu.Lock()
	n.mu.sizes = append(n.mu.sizes, len(b.Requests))
	hold, outcome := n.mu.hold, n.mu.outcome
	if hold {
		n.mu.held = append(n.mu.held, b)
	}
	n.mu.Unlock()
	if hold {
		n.ready <- struct{}{}
		return
	}
	n.end(b, outcome)
}

func (n *fakeNode) end(b *command.Batch, outcome command.Outcome) {
	for i := range len(b.Requests) {
		switch outcome {
		case command.Rejected:
			why := resp.ErrReadOnly
			if b.Resubmitted {
				why = resp.ErrNoMaster
			}
			b.Complete(i, command.Rejected, resp.Err(why))
		case command.InDoubt:
			b.Complete(i, command.InDoubt, resp.Err(resp.ErrInDoubt))
		default:
			b.Complete(i, command.Replied, n.apply(&b.Requests[i]))
		}
	}
}

func (n *fakeNode) apply(r *command.Request) (reply resp.Value) {
	n.index.Add(1)
	n.store.Update(n.clock.WallMilli(), 1, func(tx *store.Tx) {
		if r.Exec == nil {
			reply = applyOne(tx, r.Spec, r.DB, r.Args)
			return
		}
		for _, w := range r.Exec.Watch {
			tx.Select(w.DB)
			if !tx.Unchanged(w.Key, w.Version) {
				reply = resp.NullArray
				return
			}
		}
		var list []resp.Value
		for _, q := range r.Exec.Queue {
			list = append(list, applyOne(tx, q.Spec, q.DB, q.Args))
		}
		reply = resp.Array(list...)
	})
	return reply
}

func applyOne(tx *store.Tx, s *command.Spec, db int, args [][]byte) resp.Value {
	tx.Begin(db)
	if s.Do.Route == command.RouteRead {
		return s.Do.Read(&tx.Reader, args)
	}
	return s.Do.Apply(tx, args)
}

func (n *fakeNode) setHold(hold bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.mu.hold = hold
}

// setOutcome forces the outcome of later requests. command.Pending restores normal execution.
func (n *fakeNode) setOutcome(o command.Outcome) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.mu.outcome = o
}

func (n *fakeNode) awaitHeld(tb testing.TB) {
	tb.Helper()
	select {
	case <-n.ready:
	case <-time.After(testTimeout):
		tb.Fatal("no batch was submitted")
	}
}

// release completes the held batches with outcome o.
func (n *fakeNode) release(o command.Outcome) {
	n.mu.Lock()
	held := n.mu.held
	n.mu.held = nil
	n.mu.Unlock()
	for _, b := range held {
		n.end(b, o)
	}
}

func (n *fakeNode) batchSizes() []int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.mu.sizes
}

// testServer is a server on a loopback port or in memory, backed by a fake node.
type testServer struct {
	*respserver.Server
	node   *fakeNode
	ln     net.Listener
	addr   string
	cancel context.CancelFunc
	done   chan struct{}
}

func baseConfig(n *fakeNode) respserver.Config {
	return respserver.Config{
		Identity: infoapi.Identity{Version: "0.1.0", RedisVersion: "7.2.4", RunID: strings.Repeat("a", 40), NodeID: "n1", Port: 6379},
		Runtime:  respserver.RuntimeConfig{Requests: resp.DefaultLimits(), Databases: 16, ACLLogMaxLen: 128},
		Submit:   n, Confirm: n, Data: n, Roles: n, Replication: n, Info: n, Persist: nodeapi.Persistence{Snapshotter: n, Status: n.Status}, Settings: n,
		Hub: pubsub.NewHub(pubsub.Limits{}),
		Shutdown: func(m nodeapi.ShutdownMode) error {
			n.mu.Lock()
			defer n.mu.Unlock()
			n.mu.shutdown = append(n.mu.shutdown, m)
			if m.Abort {
				return resp.Error("ERR No shutdown in progress.")
			}
			return nil
		},
	}
}

func dataTable(tb testing.TB) *command.Table {
	tb.Helper()
	return adminTable(tb, &adminapi.Config{})
}

// withAdmin backs the operator commands with the components in admin.
func withAdmin(tb testing.TB, admin adminapi.Config) func(*respserver.Config) {
	tb.Helper()
	return func(c *respserver.Config) { c.Table = adminTable(tb, &admin) }
}

func adminTable(tb testing.TB, admin *adminapi.Config) *command.Table {
	tb.Helper()
	var t *command.Table
	t, err := command.Join(dataSpecs(), respserver.ConnectionSpecs(), respserver.TransactionSpecs(), respserver.ServerSpecs(),
		respserver.SubscribeSpecs(), clusterapi.Commands(nil), adminapi.Commands(admin), command.TableSpecs(func() *command.Table { return t }))
	if err != nil {
		tb.Fatal(err)
	}
	return t
}

// start starts a data port server, using the default configuration with the given changes applied.
func start(tb testing.TB, changes ...func(*respserver.Config)) *testServer {
	tb.Helper()
	return startOn(tb, listenTCP(tb), changes...)
}

// startInMemory is like start but uses no sockets, so it works under testing/synctest.
func startInMemory(tb testing.TB, changes ...func(*respserver.Config)) *testServer {
	tb.Helper()
	return startOn(tb, newMemoryListener(), changes...)
}

func startOn(tb testing.TB, ln net.Listener, changes ...func(*respserver.Config)) *testServer {
	tb.Helper()
	n := newFakeNode()
	cfg := baseConfig(n)
	cfg.Table = dataTable(tb)
	for _, change := range changes {
		change(&cfg)
	}
	return serve(tb, ln, n, cfg)
}

// listenTCP listens on a loopback port. Its connections have small send buffers, so a client that
// does not read makes the server queue output after less than 1 MiB.
func listenTCP(tb testing.TB) net.Listener {
	tb.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		tb.Fatal(err)
	}
	return wrappingListener{ln, func(c net.Conn) net.Conn {
		_ = c.(*net.TCPConn).SetWriteBuffer(192 << 10)
		return c
	}}
}

func serve(tb testing.TB, ln net.Listener, n *fakeNode, cfg respserver.Config) *testServer {
	tb.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	r := &testServer{Server: respserver.New(cfg), node: n, ln: ln, addr: ln.Addr().String(), cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(r.done)
		if err := r.Serve(ctx, withTransport(tb, ln)); err != nil {
			tb.Errorf("Serve: %v", err)
		}
	}()
	tb.Cleanup(func() { r.stop(tb) })
	return r
}

func (r *testServer) stop(tb testing.TB) {
	tb.Helper()
	r.cancel()
	select {
	case <-r.done:
	case <-time.After(testTimeout):
		tb.Error("the server did not stop")
	}
}

// peer is a minimal test client.
type peer struct {
	tb   testing.TB
	conn net.Conn
	buf  []byte // received but not yet decoded
}

func (r *testServer) dial(tb testing.TB) *peer {
	tb.Helper()
	if l, ok := r.ln.(*memoryListener); ok {
		return l.dial(tb, "127.0.0.1:1")
	}
	if usesTLS(tb) {
		return r.dialTLS(tb)
	}
	return dialPeer(tb, r.addr)
}

// encode returns the RESP encoding of a space-separated command.
func encode(line string) []byte {
	args := strings.Fields(line)
	out := []byte("*" + strconv.Itoa(len(args)) + "\r\n")
	for _, w := range args {
		out = append(out, "$"+strconv.Itoa(len(w))+"\r\n"+w+"\r\n"...)
	}
	return out
}

// send sends the lines as one pipeline.
func (p *peer) send(lines ...string) {
	p.tb.Helper()
	var out []byte
	for _, l := range lines {
		out = append(out, encode(l)...)
	}
	p.sendBytes(out)
}

func (p *peer) sendBytes(b []byte) {
	p.tb.Helper()
	_ = p.conn.SetWriteDeadline(time.Now().Add(testTimeout))
	if _, err := p.conn.Write(b); err != nil {
		p.tb.Fatalf("send: %v", err)
	}
}

func (p *peer) read() resp.Value {
	p.tb.Helper()
	v, err := p.tryRead(testTimeout)
	if err != nil {
		p.tb.Fatalf("read: %v", err)
	}
	return v
}

func (p *peer) tryRead(timeout time.Duration) (resp.Value, error) {
	_ = p.conn.SetReadDeadline(time.Now().Add(timeout))
	for {
		if v, n, err := decode.Reply(p.buf); err == nil {
			if p.buf = p.buf[n:]; len(p.buf) == 0 {
				p.buf = nil // an idle peer retains no memory
			}
			return v, nil
		}
		p.buf = slices.Grow(p.buf, max(len(p.buf), 512))
		n, err := p.conn.Read(p.buf[len(p.buf):cap(p.buf)])
		if err != nil {
			return resp.None, err
		}
		p.buf = p.buf[:len(p.buf)+n]
	}
}

// do sends one command and returns its formatted reply.
func (p *peer) do(line string) string {
	p.tb.Helper()
	p.send(line)
	return formatReply(p.read())
}

// want sends one command and checks its reply.
func (p *peer) want(line, reply string) {
	p.tb.Helper()
	if got := p.do(line); got != reply {
		p.tb.Errorf("%s\n got %s\nwant %s", line, got, reply)
	}
}

// wantAll checks the replies to commands sent earlier.
func (p *peer) wantAll(replies ...string) {
	p.tb.Helper()
	for i, want := range replies {
		if got := formatReply(p.read()); got != want {
			p.tb.Errorf("reply %d\n got %s\nwant %s", i, got, want)
		}
	}
}

// wantClosed checks that the server closes the connection without sending anything more.
func (p *peer) wantClosed() {
	p.tb.Helper()
	v, err := p.tryRead(testTimeout)
	var timeout net.Error
	switch {
	case err == nil:
		p.tb.Errorf("got %s, want the connection closed", formatReply(v))
	case errors.As(err, &timeout) && timeout.Timeout():
		p.tb.Error("the connection is still open")
	}
}

// formatReply renders a reply on one line: errors as !text, strings verbatim, arrays in [], maps in
// {} and pushes in <>.
func formatReply(v resp.Value) string {
	list := func(open, shut string) string {
		var parts []string
		for _, e := range v.Elems() {
			parts = append(parts, formatReply(e))
		}
		return open + strings.Join(parts, " ") + shut
	}
	switch v.Kind() {
	case resp.KindError:
		return "!" + string(v.Bytes())
	case resp.KindInt:
		return ":" + strconv.FormatInt(v.Int64(), 10)
	case resp.KindNull:
		return "null"
	case resp.KindNullArray:
		return "null[]"
	case resp.KindArray:
		return list("[", "]")
	case resp.KindMap:
		return list("{", "}")
	case resp.KindPush:
		return list("<", ">")
	case resp.KindSet:
		return list("~", "~")
	default:
		return string(v.Bytes())
	}
}

// eventually polls until ok returns true, and fails the test on timeout.
func eventually(tb testing.TB, what string, ok func() bool) {
	tb.Helper()
	t := time.NewTicker(time.Millisecond)
	defer t.Stop()
	limit := time.After(testTimeout)
	for !ok() {
		select {
		case <-t.C:
		case <-limit:
			if !ok() { // check again in case the process was suspended
				tb.Fatalf("timed out waiting until %s", what)
			}
			return
		}
	}
}
