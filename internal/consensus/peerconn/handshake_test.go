package peerconn

import (
	"bytes"
	"errors"
	"io"
	"net"
	"testing"
	"time"
)

// pipe returns both ends of a loopback TCP connection, which unlike net.Pipe is buffered.
func pipe(t *testing.T) (dialer, acceptor net.Conn) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	dialer, err = net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	acceptor, err = l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = dialer.Close()
		_ = acceptor.Close()
	})
	return dialer, acceptor
}

func helloOf(from, to, kind string) Hello {
	return Hello{Kind: kind, From: from, To: to, Cluster: "c1", Addr: from + ":1", ElectionTimeout: time.Second, Instance: [16]byte{1}}
}

// handshake runs both sides of a handshake with the given secrets.
func shake(t *testing.T, dialSecret, acceptSecret string, out Hello, judge func(Hello) Verdict) (heard Hello, dialErr, acceptErr error) {
	t.Helper()
	d, a := pipe(t)
	done := make(chan error, 1)
	var said Hello
	go func() {
		var err error
		said, err = shakeIn(a, [][]byte{DeriveKey(acceptSecret)}, helloOf("n2", "", ""), judge)
		done <- err
	}()
	_, dialErr = shakeOut(d, DeriveKey(dialSecret), out)
	acceptErr = <-done
	return said, dialErr, acceptErr
}

func acceptAll(Hello) Verdict { return Accepted }

func TestHandshakeAcceptsTheSameSecret(t *testing.T) {
	out := helloOf("n1", "n2", "probe")
	heard, dialErr, acceptErr := shake(t, "s", "s", out, acceptAll)
	if dialErr != nil || acceptErr != nil {
		t.Fatal(dialErr, acceptErr)
	}
	if heard.From != "n1" || heard.Kind != "probe" || heard.Cluster != "c1" || heard.Addr != "n1:1" || heard.ElectionTimeout != time.Second || heard.Instance != out.Instance {
		t.Errorf("acceptor received %+v", heard)
	}
}

func TestHandshakeRefusesAnotherSecret(t *testing.T) {
	_, dialErr, acceptErr := shake(t, "s", "other", helloOf("n1", "n2", "probe"), func(Hello) Verdict {
		t.Error("admit was called for an unauthenticated dialer")
		return Accepted
	})
	for _, err := range []error{dialErr, acceptErr} {
		var r *RejectedError
		if !errors.As(err, &r) || r.Verdict != BadSecret {
			t.Errorf("got %v, want BadSecret", err)
		}
	}
	var r *RejectedError
	if errors.As(dialErr, &r) && r.Authenticated {
		t.Error("a rejection with the wrong secret is marked as authenticated")
	}
}

func TestHandshakeReportsTheVerdict(t *testing.T) {
	for v := range verdicts {
		if v == BadSecret {
			continue
		}
		_, dialErr, acceptErr := shake(t, "s", "s", helloOf("n1", "n2", "raft"), func(Hello) Verdict { return v })
		for _, err := range []error{dialErr, acceptErr} {
			var r *RejectedError
			if !errors.As(err, &r) || r.Verdict != v || !r.Authenticated {
				t.Errorf("verdict %d: got %v", v, err)
			}
		}
	}
}

func TestDialerRefusesAnotherNode(t *testing.T) {
	d, a := pipe(t)
	go func() { _, _ = shakeIn(a, [][]byte{DeriveKey("s")}, helloOf("n2", "", ""), acceptAll) }()
	_, err := shakeOut(d, DeriveKey("s"), helloOf("n1", "n3", "raft"))
	var r *RejectedError
	if !errors.As(err, &r) || r.Verdict != WrongNode {
		t.Errorf("got %v", err)
	}
}

// An attacker cannot authenticate by relaying another node's proof.
func TestReflectedProofIsRefused(t *testing.T) {
	d, a := pipe(t)
	done := make(chan error, 1)
	go func() {
		_, err := shakeIn(a, [][]byte{DeriveKey("s")}, helloOf("n2", "", ""), acceptAll)
		done <- err
	}()
	out := helloOf("n1", "n2", "raft")
	if err := writeFrame(d, out.encode()); err != nil {
		t.Fatal(err)
	}
	// The attacker makes a victim dial it and forwards the victim's proof, which covers different
	// nonces.
	d2, a2 := pipe(t)
	go func() { _, _ = shakeOut(d2, DeriveKey("s"), helloOf("n1", "n2", "raft")) }()
	if _, err := readFrame(a2, make([]byte, MaxFrame)); err != nil {
		t.Fatal(err)
	}
	heard, err := readFrame(d, make([]byte, MaxFrame))
	if err != nil {
		t.Fatal(err)
	}
	if err := writeFrame(a2, heard); err != nil {
		t.Fatal(err)
	}
	stolen, err := readFrame(a2, make([]byte, MaxFrame))
	if err != nil {
		t.Fatal(err)
	}
	if err := writeFrame(d, stolen); err != nil {
		t.Fatal(err)
	}
	var r *RejectedError
	if err := <-done; !errors.As(err, &r) || r.Verdict != BadSecret {
		t.Errorf("got %v", err)
	}
}

func TestProofsDifferByDirection(t *testing.T) {
	k, script := DeriveKey("s"), transcript([]byte("a"), []byte("b"))
	if bytes.Equal(proof(k, labelDialer, script), proof(k, labelAcceptor, script)) {
		t.Error("both directions produce the same proof")
	}
	if bytes.Equal(transcript([]byte("ab"), []byte("c")), transcript([]byte("a"), []byte("bc"))) {
		t.Error("the transcript does not delimit the hellos")
	}
}

func TestSilentDialerIsDropped(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for the handshake timeout")
	}
	t.Parallel()
	_, a := pipe(t)
	if _, err := shakeIn(a, [][]byte{DeriveKey("s")}, helloOf("n2", "", ""), acceptAll); err == nil {
		t.Error("a silent dialer was accepted")
	}
}

// P7: a recorded handshake cannot be replayed.
func TestRecordedHandshakeIsRefused(t *testing.T) {
	d, a := pipe(t)
	record := new(bytes.Buffer)
	done := make(chan error, 1)
	go func() {
		_, err := shakeIn(a, [][]byte{DeriveKey("s")}, helloOf("n2", "", ""), acceptAll)
		done <- err
	}()
	_, err := shakeOut(recorded{d, record}, DeriveKey("s"), helloOf("n1", "n2", "raft"))
	if err := errors.Join(err, <-done); err != nil {
		t.Fatal(err)
	}
	_, err = shakeIn(script{r: record}, [][]byte{DeriveKey("s")}, helloOf("n2", "", ""), acceptAll)
	if r := (*RejectedError)(nil); !errors.As(err, &r) || r.Verdict != BadSecret {
		t.Errorf("got %v", err)
	}
}

// recordingConn copies all writes to another writer.
type recorded struct {
	net.Conn
	to io.Writer
}

func (c recorded) Write(b []byte) (int, error) {
	_, _ = c.to.Write(b)
	return c.Conn.Write(b)
}

type guest struct {
	net.Conn
	addr   string
	closed bool
}

func (g *guest) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.ParseIP(g.addr), Port: 1} }
func (g *guest) Close() error         { g.closed = true; return nil }

// P7: excess handshakes are evicted from the busiest address first, so a flood from one host cannot
// lock out other nodes.
func TestFloodEndsItsOwnHandshakes(t *testing.T) {
	l, node := new(listener), &guest{addr: "10.0.0.1"}
	l.beginHandshake(node)
	for range 10 * maxHandshakes {
		l.beginHandshake(&guest{addr: "10.0.0.9"})
	}
	if node.closed || len(l.mu.shaking) != maxHandshakes {
		t.Errorf("node's handshake evicted: %v; %d handshakes in flight", node.closed, len(l.mu.shaking))
	}
}

// scriptedConn reads from r and discards writes.
type script struct {
	net.Conn
	r io.Reader
}

func (s script) Read(b []byte) (int, error)  { return s.r.Read(b) }
func (s script) Write(b []byte) (int, error) { return len(b), nil }
func (s script) Close() error                { return nil }

// No input authenticates without the secret or causes a panic.
func FuzzHandshake(f *testing.F) {
	h := helloOf("n1", "n2", "raft")
	var good bytes.Buffer
	_ = writeFrame(&good, h.encode())
	_ = writeFrame(&good, make([]byte, 32))
	f.Add(good.Bytes())
	f.Add([]byte{})
	f.Add([]byte{0xff, 0xff, 1})
	f.Add([]byte("GET / HTTP/1.1\r\n\r\n"))
	f.Fuzz(func(t *testing.T, b []byte) {
		if _, err := shakeIn(script{r: bytes.NewReader(b)}, [][]byte{DeriveKey("s")}, helloOf("n2", "", ""), acceptAll); err == nil {
			t.Error("dialer accepted without the secret")
		}
		if _, err := shakeOut(script{r: bytes.NewReader(b)}, DeriveKey("s"), h); err == nil {
			t.Error("acceptor trusted without the secret")
		}
	})
}

// Any hello that parses survives a round trip.
func FuzzHello(f *testing.F) {
	h := helloOf("n1", "n2", "raft")
	f.Add(h.encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		h, err := parseHello(b)
		if err != nil {
			return
		}
		if got := h.encode(); !bytes.Equal(got, b) {
			t.Errorf("%q became %q", b, got)
		}
	})
}
