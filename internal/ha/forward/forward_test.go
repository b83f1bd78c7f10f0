package forward_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/ha/forward"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/store"
)

// fakeMaster records the batches that it receives and completes them with the given outcome.
type fakeMaster struct {
	mu      sync.Mutex
	batches []*command.Batch
	held    []*command.Batch // batches that are not completed yet
	hold    bool             // hold batches instead of completing them
	outcome command.Outcome
	reply   func(r *command.Request) resp.Value
	rejects bool // fail all requests other than batches
}

var _ forward.Master = (*fakeMaster)(nil)

func (m *fakeMaster) Submit(b *command.Batch) {
	b.Start()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.batches = append(m.batches, b)
	if m.hold {
		m.held = append(m.held, b)
		return
	}
	m.endLocked(b)
}

func (m *fakeMaster) endLocked(b *command.Batch) {
	for i, n := 0, len(b.Requests); i < n; i++ {
		reply := resp.Err(resp.ErrReadOnly)
		if m.outcome == command.Replied {
			reply = m.reply(&b.Requests[i])
		}
		b.Complete(i, m.outcome, reply)
	}
}

func (m *fakeMaster) release() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.hold = false
	for _, b := range m.held {
		m.endLocked(b)
	}
	m.held = nil
}

func (m *fakeMaster) seen() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.batches)
}

var errNo = errors.New("no")

func (m *fakeMaster) err() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.rejects {
		return errNo
	}
	return nil
}

func (m *fakeMaster) Index(context.Context) (uint64, error) { return 7, m.err() }
func (m *fakeMaster) Await(context.Context) (uint64, error) { return 3, m.err() }

func (m *fakeMaster) Expire(_ context.Context, keys []store.ExpiredKey) (uint64, error) {
	return uint64(len(keys)) + 100, m.err()
}

func (m *fakeMaster) Versions(_ context.Context, db int, keys [][]byte) ([]uint64, error) {
	list := make([]uint64, len(keys))
	for i := range keys {
		list[i] = uint64(db*1000 + i)
	}
	return list, m.err()
}

// rig holds a connection to a server that is backed by a fake master.
type rig struct {
	*forward.Conn
	master    *fakeMaster
	far       net.Conn // the server's end
	timeouts  clock.Pausable
	concealed []bool
	held      []uint64
	asked     []string // arguments of HandOver and administrative requests
}

func table(tb testing.TB) *command.Table {
	tb.Helper()
	exec := &command.Spec{
		Name: "exec", Arity: 1, Group: "transactions", Since: "1.2.0", Complexity: "O(1)", Summary: "Runs.",
		Do: command.Locally(func(command.Conn, [][]byte) resp.Value { return resp.OK }),
	}
	t, err := command.Join(command.StringSpecs(), command.ListSpecs(), []*command.Spec{exec})
	if err != nil {
		tb.Fatal(err)
	}
	return t
}

// connect returns a rig whose master echoes the last argument of each command.
func connect(tb testing.TB) *rig {
	tb.Helper()
	r := &rig{master: &fakeMaster{outcome: command.Replied, reply: func(r *command.Request) resp.Value {
		if r.Exec != nil {
			return resp.Array(resp.Int(int64(len(r.Exec.Queue))), resp.Int(int64(len(r.Exec.Watch))), resp.NullArray)
		}
		return resp.Bulk(r.Args[len(r.Args)-1])
	}}}
	server := forward.NewServer(forward.Config{
		Disconnected: func(string) {},
		Master:       r.master, Table: table(tb),
		Databases:    func() int { return 16 },
		RepliedIndex: func() uint64 { return 42 },
		Acked:        func(index uint64) int64 { return int64(index) + 1 },
		HandOver: func(target string) error {
			r.asked = append(r.asked, target)
			return resp.ErrFailoverBusy
		},
		Conceal:     func(on bool) { r.concealed = append(r.concealed, on) },
		HoldAnswers: func(term uint64) { r.held = append(r.held, term) },
		Execute: func(_ context.Context, args []string) (uint64, error) {
			if r.asked = append(r.asked, args...); len(args) == 0 {
				return 0, errors.New("this node is not the master")
			}
			return 9, nil
		},
		Log: slog.New(slog.DiscardHandler),
	})
	near, far := net.Pipe()
	r.far = far
	done := make(chan struct{})
	go func() {
		defer close(done)
		server.Serve(far, "n2")
	}()
	r.Conn = forward.NewConn(near, &r.timeouts)
	tb.Cleanup(func() {
		r.master.release()
		r.Close()
		<-done
	})
	return r
}

// call returns the request for a command line.
func call(tb testing.TB, line string) command.Request {
	tb.Helper()
	var args [][]byte
	for arg := range strings.FieldsSeq(line) {
		args = append(args, []byte(arg))
	}
	spec, err := table(tb).Lookup(args)
	if err != nil {
		tb.Fatal(err)
	}
	return command.Request{Call: command.Call{Spec: spec, DB: 3, Args: args, User: "app"}}
}

func batch(reqs ...command.Request) *command.Batch {
	b := command.NewBatch()
	b.Requests = reqs
	return b
}

// Units arrive unchanged, including the watched keys of transactions. Replies keep their RESP type
// and come with a log index that covers them.
func TestUnitsAndRepliesRoundTrip(t *testing.T) {
	r := connect(t)
	queued := call(t, "SET k w")
	b := batch(call(t, "SET a 1"), call(t, "GET b"), command.Request{Call: command.Call{Spec: queued.Spec, User: "other"}, Exec: &command.Exec{
		Watch: []command.Watched{{DB: 2, Key: []byte("w"), Version: 1 << 60}},
		Queue: []command.Call{{Spec: queued.Spec, DB: 5, Args: queued.Args}},
	}})
	p := r.Send(b, 0)
	index, list, err := p.Wait(r.Conn)
	if err != nil || index != 42 || len(list) != 3 || p.To != 3 {
		t.Fatalf("index %d, %v, %v, to %d", index, list, err, p.To)
	}
	for i, want := range []string{"$1\r\n1\r\n", "$1\r\nb\r\n", "*3\r\n:1\r\n:1\r\n*-1\r\n"} {
		if got := string(list[i].Reply.Append(nil, 2)); got != want || list[i].Outcome != command.Replied {
			t.Errorf("request %d: %d %q, want %q", i, list[i].Outcome, got, want)
		}
	}
	x := r.master.batches[0].Requests[2].Exec
	if w := x.Watch[0]; w.DB != 2 || string(w.Key) != "w" || w.Version != 1<<60 {
		t.Errorf("watched %+v", w)
	}
	if q := x.Queue[0]; q.DB != 5 || q.Spec.Name != "set" || string(q.Args[2]) != "w" || q.User != "other" {
		t.Errorf("queued %+v", q)
	}
	if first := r.master.batches[0].Requests[0]; first.DB != 3 || first.Spec.Name != "set" || first.User != "app" {
		t.Errorf("first %+v", first)
	}
}

// A batch too large for one frame is sent in parts, and a large request is sent alone.
func TestLargeBatchIsSplit(t *testing.T) {
	r := connect(t)
	big := call(t, "SET big x")
	big.Args[2] = make([]byte, 9<<20)
	b := batch(call(t, "SET a 1"), big, call(t, "SET b 1"))
	var parts []int
	for from := 0; from < len(b.Requests); {
		p := r.Send(b, from)
		_, list, err := p.Wait(r.Conn)
		if err != nil || len(list) != p.To-p.From {
			t.Fatalf("%d results, %v", len(list), err)
		}
		from = p.To
		parts = append(parts, from)
	}
	if fmt.Sprint(parts) != "[1 2 3]" {
		t.Errorf("parts end at %v", parts)
	}
}

func TestOutcomesArePreserved(t *testing.T) {
	for _, o := range []command.Outcome{command.Rejected, command.InDoubt} {
		r := connect(t)
		r.master.outcome = o
		if _, list, err := r.Send(batch(call(t, "SET a 1")), 0).Wait(r.Conn); err != nil || list[0].Outcome != o {
			t.Errorf("%v, %v, want outcome %d", list, err, o)
		}
	}
}

// When the connection breaks, sent requests are in doubt and unsent ones are rejected.
func TestBrokenConnectionLeavesWhatWasSentInDoubt(t *testing.T) {
	r := connect(t)
	r.master.hold = true
	p := r.Send(batch(call(t, "SET a 1")), 0)
	testkit.Eventually(t, 10*time.Second, "the batch arrives", func() error {
		return testkit.Check(r.master.seen() == 1, "%d batches", r.master.seen())
	})
	_ = r.far.Close()
	if _, _, err := p.Wait(r.Conn); !errors.Is(err, forward.ErrUnknown) {
		t.Errorf("sent: %v", err)
	}
	if !r.Broken() {
		t.Error("the connection is not marked as broken")
	}
	if _, _, err := r.Send(batch(call(t, "SET a 1")), 0).Wait(r.Conn); !errors.Is(err, forward.ErrRefused) {
		t.Errorf("not sent: %v", err)
	}
	if _, err := r.Index(t.Context()); !errors.Is(err, forward.ErrRefused) {
		t.Errorf("index: %v", err)
	}
}

// If one request, such as a very large read, times out, only that request is in doubt. Other
// requests on the connection still succeed (P5, P7).
func TestSlowResponseDoesNotAffectOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := connect(t)
		r.master.hold = true
		slow := r.Send(batch(call(t, "SET a 1")), 0)
		synctest.Wait()
		if n, err := r.Acked(t.Context(), 1); n != 2 || err != nil {
			t.Errorf("concurrent request: %d, %v", n, err)
		}
		if _, _, err := slow.Wait(r.Conn); !errors.Is(err, forward.ErrUnknown) {
			t.Errorf("slow request: %v", err)
		}
		if r.Broken() {
			t.Error("the connection was closed")
		}
		r.master.release() // the late response is discarded
		if _, list, err := r.Send(batch(call(t, "SET b 1")), 0).Wait(r.Conn); err != nil || list[0].Outcome != command.Replied {
			t.Errorf("next request: %v, %v", list, err)
		}
	})
}

func TestUnresponsiveConnectionIsClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := connect(t)
		r.master.hold = true
		if _, _, err := r.Send(batch(call(t, "SET a 1")), 0).Wait(r.Conn); !errors.Is(err, forward.ErrUnknown) || !r.Broken() {
			t.Errorf("%v, broken: %v", err, r.Broken())
		}
	})
}

// Requests other than commands succeed on the master and are rejected by other nodes.
func TestControlRequests(t *testing.T) {
	r := connect(t)
	ctx := t.Context()
	ask := func() []string {
		var out []string
		note := func(n any, err error) { out = append(out, fmt.Sprint(n, errors.Is(err, forward.ErrRefused))) }
		note(r.Index(ctx))
		note(r.AwaitMaster(ctx))
		note(r.Expire(ctx, []store.ExpiredKey{{DB: 1, Key: "k", ExpireTime: -5}, {Key: ""}}))
		note(r.Versions(ctx, 2, [][]byte{[]byte("a"), []byte("b")}))
		return out
	}
	if got := fmt.Sprint(ask()); got != "[7 false 3 false 102 false [2000 2001] false]" {
		t.Errorf("got %s", got)
	}
	r.master.rejects = true
	if got := fmt.Sprint(ask()); got != "[0 true 0 true 0 true [] true]" {
		t.Errorf("not the master: got %s", got)
	}
	if n, err := r.Acked(ctx, 9); n != 10 || err != nil {
		t.Errorf("acked %d, %v", n, err)
	}
	if err := errors.Join(r.Conceal(ctx), r.Announce(ctx)); err != nil || fmt.Sprint(r.concealed) != "[true false]" {
		t.Errorf("Conceal: %v, %v", r.concealed, err)
	}
	if err := r.HoldAnswers(ctx, 1<<40); err != nil || fmt.Sprint(r.held) != "[1099511627776]" {
		t.Errorf("HoldAnswers: %v, %v", r.held, err)
	}
	if err := r.HandOver(ctx, "n3"); !errors.Is(err, resp.ErrFailoverBusy) || fmt.Sprint(r.asked) != "[n3]" {
		t.Errorf("HandOver: %v, arguments %v", err, r.asked)
	}
	if index, err := r.CallMaster(ctx, "remove", "n1", ""); index != 9 || err != nil || fmt.Sprintf("%q", r.asked) != `["n3" "remove" "n1" ""]` {
		t.Errorf("administrative request: %d, %v, arguments %q", index, err, r.asked)
	}
	if _, err := r.CallMaster(ctx); !errors.Is(err, forward.ErrRefused) {
		t.Errorf("rejected administrative request: %v", err)
	}
}

// A unit that the master would not accept from a client is rejected permanently, and nothing in its
// frame is executed.
func TestMasterRevalidatesUnits(t *testing.T) {
	for name, corrupt := range map[string]func(r *command.Request){
		"nonexistent database": func(r *command.Request) { r.DB = 16 },
		"an unknown command":   func(r *command.Request) { r.Args[0] = []byte("nosuch") },
		"too few arguments":    func(r *command.Request) { r.Args = r.Args[:2] },
		"a malformed argument": func(r *command.Request) { r.Args = append(r.Args, []byte("PX"), []byte("zero")) },
	} {
		t.Run(name, func(t *testing.T) {
			r := connect(t)
			b := batch(call(t, "SET a 1"), call(t, "SET a 1"))
			corrupt(&b.Requests[1])
			var coded resp.Error
			if _, _, err := r.Send(b, 0).Wait(r.Conn); !errors.As(err, &coded) {
				t.Errorf("got %v", err)
			}
			if r.master.seen() != 0 {
				t.Error("a command was executed")
			}
			if _, _, err := r.Send(batch(call(t, "SET a 1")), 0).Wait(r.Conn); err != nil {
				t.Errorf("the connection is no longer usable: %v", err)
			}
		})
	}
}

// A unit with an empty user name is not executed, because that name denotes the server itself (P7).
func TestUnitWithoutUserIsRejected(t *testing.T) {
	r := connect(t)
	anonymous := call(t, "SET a 1")
	anonymous.User = ""
	if _, _, err := r.Send(batch(anonymous), 0).Wait(r.Conn); !errors.Is(err, forward.ErrUnknown) || !r.Broken() {
		t.Errorf("empty user name: %v", err)
	}
	if r.master.seen() != 0 {
		t.Error("a command was executed")
	}
}

// If a reply does not fit into a frame, a read is rejected and a write is in doubt.
func TestOversizedRepliesAreDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // copying takes no virtual time
		r := connect(t)
		huge := make([]byte, 70<<20)
		r.master.reply = func(*command.Request) resp.Value { return resp.Bulk(huge) }
		_, list, err := r.Send(batch(call(t, "SET a 1"), call(t, "GET a"), call(t, "SET b 1")), 0).Wait(r.Conn)
		if err != nil {
			t.Fatal(err)
		}
		for i, want := range []command.Outcome{command.Replied, command.Rejected, command.InDoubt} {
			if list[i].Outcome != want {
				t.Errorf("request %d has outcome %d, want %d", i, list[i].Outcome, want)
			}
		}
		if string(list[1].Reply.Bytes()) != string(resp.ErrReplyTooBig) {
			t.Errorf("the read returned %q", list[1].Reply.Bytes())
		}
	})
}

// serve starts a server backed by m and returns the client end of a connection to it. The done
// channel is closed when Serve returns.
func serve(t *testing.T, m *fakeMaster) (near net.Conn, done <-chan struct{}) {
	t.Helper()
	server := forward.NewServer(forward.Config{
		Disconnected: func(string) {},
		Master:       m, Table: table(t), Databases: func() int { return 16 },
		RepliedIndex: func() uint64 { return 0 }, Log: slog.New(slog.DiscardHandler),
	})
	near, far := net.Pipe()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		server.Serve(far, "n2")
	}()
	return near, ended
}

// When many clients read the same large value, the master encodes one reply at a time, because it
// may not have enough memory for all the copies (P7).
func TestLargeResponsesAreEncodedIncrementally(t *testing.T) {
	const requests, units = 10, 6
	value := make([]byte, 8<<20)
	m := &fakeMaster{outcome: command.Replied, reply: func(*command.Request) resp.Value { return resp.Bulk(value) }}
	near, done := serve(t, m)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	body := string(rune(units)) + strings.Repeat("\x00\x03app\x00\x02\x03get\x01k", units)
	req := append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), 'U', 0, 0, 0, 0, 0, 0, 0, 1)
	for range requests {
		if _, err := near.Write(append(req, body...)); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := io.CopyN(io.Discard, near, 2*units*int64(len(value))); err != nil {
		t.Fatal(err)
	}
	runtime.ReadMemStats(&after)
	if limit := uint64(requests * len(value)); after.TotalAlloc-before.TotalAlloc > limit {
		t.Errorf("allocated %d MiB for two responses, want at most %d", (after.TotalAlloc-before.TotalAlloc)>>20, limit>>20)
	}
	_ = near.Close()
	<-done
}

// A read command can be too large for a frame. It is rejected before it is sent, so other requests
// on the connection are unaffected (P7).
func TestOversizedCommandIsRejectedLocally(t *testing.T) {
	r := connect(t)
	r.master.hold = true
	first := r.Send(batch(call(t, "SET a 1")), 0)
	testkit.Eventually(t, 10*time.Second, "the batch arrives", func() error {
		return testkit.Check(r.master.seen() == 1, "%d batches", r.master.seen())
	})
	huge := call(t, "MGET a")
	key := make([]byte, 1<<20)
	for range 65 {
		huge.Args = append(huge.Args, key)
	}
	if _, _, err := r.Send(batch(huge), 0).Wait(r.Conn); !errors.Is(err, resp.ErrRequestTooBig) {
		t.Errorf("oversized command: %v", err)
	}
	r.master.release()
	if _, list, err := first.Wait(r.Conn); err != nil || list[0].Outcome != command.Replied {
		t.Errorf("earlier command: %v, %v", list, err)
	}
	if r.Broken() {
		t.Error("the connection was closed")
	}
}

// The server closes the connection immediately on malformed input, without allocating the length
// declared in a header (P7).
func TestMalformedFrameClosesConnection(t *testing.T) {
	frame := func(kind byte, body string) []byte {
		b := binary.BigEndian.AppendUint32(nil, uint32(len(body)))
		return append(binary.BigEndian.AppendUint64(append(b, kind), 1), body...)
	}
	const unit = "\x01\x00\x03app" // one unit: a call by user app
	for name, bytes := range map[string][]byte{
		"a huge frame":           append(binary.BigEndian.AppendUint32(nil, 1<<31), make([]byte, 9)...),
		"an unknown kind":        frame('?', ""),
		"no units":               frame('U', "\x00"),
		"too many units":         frame('U', "\xff\xff\xff\x7f"),
		"invalid unit kind":      frame('U', "\x01\x12\x03app"),
		"call without arguments": frame('U', unit+"\x00\x00"),
		"a local command":        frame('U', unit+"\x00\x01\x04exec"),
		"trailing data":          frame('U', unit+"\x00\x02\x03get\x01k!"),
		"huge watch count":       frame('U', "\x01\x01\x03app\xff\xff\xff\xff\x0f"),
		"truncated expired keys": frame('X', "\x05\x00\x01k\x02"),
		"truncated index":        frame('A', "\x80"),
		"truncated keys":         frame('K', "\x00\x09"),
	} {
		t.Run(name, func(t *testing.T) {
			m := &fakeMaster{outcome: command.Replied}
			near, done := serve(t, m)
			if err := near.SetDeadline(time.Now().Add(20 * time.Second)); err != nil {
				t.Fatal(err)
			}
			_, _ = near.Write(bytes) // the server may close first
			res := make([]byte, 1024)
			n, err := near.Read(res)
			if !errors.Is(err, io.EOF) {
				t.Errorf("the connection is still open: %q, %v", res[:n], err)
			}
			if m.seen() != 0 {
				t.Error("a command was executed")
			}
			_ = near.Close()
			<-done
		})
	}
}

// An unsolicited or malformed response closes the connection and leaves pending requests in doubt.
func TestMalformedResponseClosesConnection(t *testing.T) {
	for name, res := range map[string]string{
		"unknown request ID":  "\x00\x00\x00\x00u\x00\x00\x00\x00\x00\x00\x00\x09",
		"too few results":     "\x00\x00\x00\x02u\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00",
		"invalid outcome":     "\x00\x00\x00\x04u\x00\x00\x00\x00\x00\x00\x00\x01\x00\x01\x09\x05",
		"wrong response kind": "\x00\x00\x00\x01n\x00\x00\x00\x00\x00\x00\x00\x01\x05",
	} {
		t.Run(name, func(t *testing.T) {
			near, far := net.Pipe()
			c := forward.NewConn(near, nil)
			p := c.Send(batch(call(t, "SET a 1")), 0)
			buf := make([]byte, 1024)
			if _, err := far.Read(buf); err != nil {
				t.Fatal(err)
			}
			_, _ = far.Write([]byte(res))
			if _, _, err := p.Wait(c); !errors.Is(err, forward.ErrUnknown) {
				t.Errorf("got %v", err)
			}
			c.Close()
			_ = far.Close()
		})
	}
}
