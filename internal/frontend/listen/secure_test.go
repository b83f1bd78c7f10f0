package listen

import (
	"bytes"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit/authority"
)

// limit bounds everything that takes milliseconds on an idle machine.
const limit = 20 * time.Second

// poolSize is the handshake limit of the listeners in these tests.
const poolSize = 128

// secured is a listener with TLS that ends with the test, and the configuration of its clients.
func secured(t *testing.T) (*Secure, *tls.Config) {
	t.Helper()
	ca := authority.New(t)
	pair, err := tls.X509KeyPair(ca.Issue(t, authority.Want{Names: []string{"127.0.0.1"}}))
	if err != nil {
		t.Fatal(err)
	}
	server := &tls.Config{Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS12}
	l := NewSecure(open(t), func() *tls.Config { return server }, NewHandshakes(poolSize), slog.New(slog.DiscardHandler))
	t.Cleanup(func() { _ = l.Close() })
	return l, ca.Client(t)
}

// open listens on loopback until the test ends.
func open(t *testing.T) net.Listener {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l
}

// dial connects until the test ends.
func dial(t *testing.T, l net.Listener) net.Conn {
	t.Helper()
	conn, err := (&net.Dialer{Timeout: limit}).DialContext(t.Context(), "tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// wirePair returns both ends of a connection.
func wirePair(t *testing.T) (net.Conn, *Wire) {
	t.Helper()
	l := open(t)
	client := dial(t, l)
	conn, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	w, err := newWire(conn)
	if err != nil {
		t.Fatal(err)
	}
	return client, w
}

// closedWithin reports whether the other side closes a connection on which it says nothing.
func closedWithin(conn net.Conn, d time.Duration) bool {
	_ = conn.SetReadDeadline(time.Now().Add(d))
	_, err := conn.Read(make([]byte, 1))
	return err != nil && !errors.Is(err, os.ErrDeadlineExceeded)
}

// P7: clients that connect and say nothing take all places for handshakes. The next client is served
// all the same, in place of a few of them.
func TestSilentClientsKeepNobodyOut(t *testing.T) {
	l, known := secured(t)
	served := make(chan net.Conn, 1)
	go func() {
		if conn, err := l.Accept(); err == nil {
			served <- conn
		}
	}()
	silent := make([]net.Conn, poolSize)
	for i := range silent {
		silent[i] = dial(t, l)
	}
	conn := tls.Client(dial(t, l), known)
	_ = conn.SetDeadline(time.Now().Add(limit))
	if err := conn.HandshakeContext(t.Context()); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = (<-served).Close() }()
	gone := 0
	for _, c := range silent {
		if closedWithin(c, time.Millisecond) {
			gone++
		}
	}
	if gone == 0 || gone > poolSize/2 {
		t.Errorf("%d of %d silent clients had to go", gone, len(silent))
	}
}

// P7: a client cannot make the server buffer a handshake message of the size that crypto/tls
// allows.
func TestOversizedHandshakeIsRejected(t *testing.T) {
	client, w := wirePair(t)
	// Two full records of a ClientHello that announces 65,535 bytes.
	record := append([]byte{22, 3, 1, 0x40, 0, 1, 0, 0xff, 0xff}, make([]byte, 16<<10-4)...)
	go func() {
		_, _ = client.Write(bytes.Repeat(record, 2))
		_ = client.Close()
	}()
	err := tls.Server(w, &tls.Config{MinVersion: tls.VersionTLS12}).HandshakeContext(t.Context())
	if !errors.Is(err, errLongHandshake) {
		t.Errorf("got %v, want %v", err, errLongHandshake)
	}
}

// Close ends Accept, and the connections whose handshake is under way.
func TestClosingEndsHandshakes(t *testing.T) {
	l, known := secured(t)
	ended := make(chan error, 1)
	go func() {
		conn, err := l.Accept()
		if err == nil {
			_, err = l.Accept()
			_ = conn.Close()
		}
		ended <- err
	}()
	waiting := dial(t, l)
	if err := tls.Client(dial(t, l), known).HandshakeContext(t.Context()); err != nil { // so waiting was accepted, too
		t.Fatal(err)
	}
	if err := l.Close(); err != nil {
		t.Error(err)
	}
	if err := <-ended; !errors.Is(err, net.ErrClosed) {
		t.Errorf("Accept ended with %v", err)
	}
	if !closedWithin(waiting, limit) {
		t.Error("a connection is still open")
	}
}

// A Wire takes every write at once, and loses and reorders nothing when the client reads late.
func TestWireKeepsWhatTheClientDoesNotRead(t *testing.T) {
	client, w := wirePair(t)
	w.hold()
	var sent []byte
	write := func(piece []byte) {
		if n, err := w.Write(piece); n != len(piece) || err != nil {
			t.Fatalf("wrote %d, %v", n, err)
		}
		sent = append(sent, piece...)
	}
	for i := 0; !w.Held(); i++ { // until the kernel takes no more
		write(bytes.Repeat([]byte{byte(i)}, 16<<10))
	}
	write([]byte("last"))
	if _, err := w.Write(make([]byte, maxLeft)); err == nil {
		t.Error("it keeps any amount")
	}
	flushed := make(chan error, 1)
	go func() { flushed <- w.Flush() }()
	got := make([]byte, len(sent))
	_ = client.SetReadDeadline(time.Now().Add(limit))
	if _, err := io.ReadFull(client, got); err != nil || !bytes.Equal(got, sent) {
		t.Errorf("the client got something else, %v", err)
	}
	if err := <-flushed; err != nil || w.Held() {
		t.Errorf("after Flush: %v, held %t", err, w.Held())
	}
}
