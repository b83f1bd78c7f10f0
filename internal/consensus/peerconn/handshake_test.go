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

func testHello(from, to, kind string) Hello {
	return Hello{Kind: kind, From: from, To: to, Cluster: "c1", Addr: from + ":1", ElectionTimeout: time.Second, Instance: [16]byte{1}}
}

// handshake runs both sides of a handshake with the given secrets.
func handshake(t *testing.T, dialSecret, acceptSecret string, out Hello, admit func(Hello) Verdict) (received Hello, dialErr, acceptErr error) {
	t.Helper()
	d, a := pipe(t)
	done := make(chan error, 1)
	var remote Hello
	go func() {
		var err error
		remote, err = acceptHandshake(a, [][]byte{DeriveKey(acceptSecret)}, testHello("n2", "", ""), admit)
		done <- err
	}()
	_, dialErr = dialHandshake(d, DeriveKey(dialSecret), out)
	acceptErr = <-done
	return remote, dialErr, acceptErr
}

func acceptAll(Hello) Verdict { return Accepted }

func TestHandshakeAcceptsTheSameSecret(t *testing.T) {
	out := testHello("n1", "n2", "probe")
	received, dialErr, acceptErr := handshake(t, "s", "s", out, acceptAll)
	if dialErr != nil || acceptErr != nil {
		t.Fatal(dialErr, acceptErr)
	}
	if received.From != "n1" || received.Kind != "probe" || received.Cluster != "c1" || received.Addr != "n1:1" || received.ElectionTimeout != time.Second || received.Instance != out.Instance {
		t.Errorf("acceptor received %+v", received)
	}
}

func TestHandshakeRejectsWrongSecret(t *testing.T) {
	_, dialErr, acceptErr := handshake(t, "s", "other", testHello("n1", "n2", "probe"), func(Hello) Verdict {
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
	for v := range verdictMessages {
		if v == BadSecret {
			continue
		}
		_, dialErr, acceptErr := handshake(t, "s", "s", testHello("n1", "n2", "raft"), func(Hello) Verdict { return v })
		for _, err := range []error{dialErr, acceptErr} {
			var r *RejectedError
			if !errors.As(err, &r) || r.Verdict != v || !r.Authenticated {
				t.Errorf("verdict %d: got %v", v, err)
			}
		}
	}
}

func TestDialerRejectsWrongNode(t *testing.T) {
	d, a := pipe(t)
	go func() { _, _ = acceptHandshake(a, [][]byte{DeriveKey("s")}, testHello("n2", "", ""), acceptAll) }()
	_, err := dialHandshake(d, DeriveKey("s"), testHello("n1", "n3", "raft"))
	var r *RejectedError
	if !errors.As(err, &r) || r.Verdict != WrongNode {
		t.Errorf("got %v", err)
	}
}

// An attacker cannot authenticate by relaying another node's proof.
func TestRelayedProofIsRejected(t *testing.T) {
	d, a := pipe(t)
	done := make(chan error, 1)
	go func() {
		_, err := acceptHandshake(a, [][]byte{DeriveKey("s")}, testHello("n2", "", ""), acceptAll)
		done <- err
	}()
	out := testHello("n1", "n2", "raft")
	if err := writeFrame(d, out.encode()); err != nil {
		t.Fatal(err)
	}
	// The attacker gets a victim to dial it and forwards the victim's proof, but that proof was
	// computed over different nonces.
	d2, a2 := pipe(t)
	go func() { _, _ = dialHandshake(d2, DeriveKey("s"), testHello("n1", "n2", "raft")) }()
	if _, err := readFrame(a2, make([]byte, MaxFrame)); err != nil {
		t.Fatal(err)
	}
	received, err := readFrame(d, make([]byte, MaxFrame))
	if err != nil {
		t.Fatal(err)
	}
	if err := writeFrame(a2, received); err != nil {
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
	if _, err := acceptHandshake(a, [][]byte{DeriveKey("s")}, testHello("n2", "", ""), acceptAll); err == nil {
		t.Error("a silent dialer was accepted")
	}
}

// P7: a recorded handshake cannot be replayed.
func TestReplayedHandshakeIsRejected(t *testing.T) {
	d, a := pipe(t)
	record := new(bytes.Buffer)
	done := make(chan error, 1)
	go func() {
		_, err := acceptHandshake(a, [][]byte{DeriveKey("s")}, testHello("n2", "", ""), acceptAll)
		done <- err
	}()
	_, err := dialHandshake(recordingConn{d, record}, DeriveKey("s"), testHello("n1", "n2", "raft"))
	if err := errors.Join(err, <-done); err != nil {
		t.Fatal(err)
	}
	_, err = acceptHandshake(scriptedConn{r: record}, [][]byte{DeriveKey("s")}, testHello("n2", "", ""), acceptAll)
	if r := (*RejectedError)(nil); !errors.As(err, &r) || r.Verdict != BadSecret {
		t.Errorf("got %v", err)
	}
}

// recordingConn copies all writes to another writer.
type recordingConn struct {
	net.Conn
	to io.Writer
}

func (c recordingConn) Write(b []byte) (int, error) {
	_, _ = c.to.Write(b)
	return c.Conn.Write(b)
}

type remoteConn struct {
	net.Conn
	addr   string
	closed bool
}

func (g *remoteConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.ParseIP(g.addr), Port: 1} }
func (g *remoteConn) Close() error         { g.closed = true; return nil }

// P7: when there are too many handshakes, those from the busiest address are evicted first, so a
// flood from one host cannot lock out other nodes.
func TestFloodEvictsItsOwnHandshakes(t *testing.T) {
	l, node := new(listener), &remoteConn{addr: "10.0.0.1"}
	l.beginHandshake(node)
	for range 10 * maxHandshakes {
		l.beginHandshake(&remoteConn{addr: "10.0.0.9"})
	}
	if node.closed || len(l.mu.handshaking) != maxHandshakes {
		t.Errorf("node's handshake evicted: %v; %d handshakes in flight", node.closed, len(l.mu.handshaking))
	}
}

// scriptedConn reads from r and discards writes.
type scriptedConn struct {
	net.Conn
	r io.Reader
}

func (s scriptedConn) Read(b []byte) (int, error)  { return s.r.Read(b) }
func (s scriptedConn) Write(b []byte) (int, error) { return len(b), nil }
func (s scriptedConn) Close() error                { return nil }

// Without the secret, no input can authenticate. No input causes a panic.
func FuzzHandshake(f *testing.F) {
	h := testHello("n1", "n2", "raft")
	var good bytes.Buffer
	_ = writeFrame(&good, h.encode())
	_ = writeFrame(&good, make([]byte, 32))
	f.Add(good.Bytes())
	f.Add([]byte{})
	f.Add([]byte{0xff, 0xff, 1})
	f.Add([]byte("GET / HTTP/1.1\r\n\r\n"))
	f.Fuzz(func(t *testing.T, b []byte) {
		if _, err := acceptHandshake(scriptedConn{r: bytes.NewReader(b)}, [][]byte{DeriveKey("s")}, testHello("n2", "", ""), acceptAll); err == nil {
			t.Error("dialer accepted without the secret")
		}
		if _, err := dialHandshake(scriptedConn{r: bytes.NewReader(b)}, DeriveKey("s"), h); err == nil {
			t.Error("acceptor trusted without the secret")
		}
	})
}

// Any hello that parses survives a round trip.
func FuzzHello(f *testing.F) {
	h := testHello("n1", "n2", "raft")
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
