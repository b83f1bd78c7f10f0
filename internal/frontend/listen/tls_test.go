package listen

import (
	"bytes"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast/holdfast/internal/security/certs"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit/authority"
)

// timeout is a generous limit for operations that take milliseconds on an idle machine.
const timeout = 20 * time.Second

// poolSize is the handshake limit of the listeners in these tests.
const poolSize = 128

// listenTLS returns a TLS listener that is closed at cleanup, and a matching client configuration.
func listenTLS(t *testing.T) (*TLS, *tls.Config) {
	t.Helper()
	ca := authority.New(t)
	pair, err := tls.X509KeyPair(ca.Issue(t, authority.CertSpec{Names: []string{"127.0.0.1"}}))
	if err != nil {
		t.Fatal(err)
	}
	server := &tls.Config{Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS12}
	l := NewTLS(open(t), func() *tls.Config { return server }, NewHandshakes(poolSize), slog.New(slog.DiscardHandler))
	t.Cleanup(func() { _ = l.Close() })
	return l, ca.Client(t)
}

func open(t *testing.T) net.Listener {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l
}

func dial(t *testing.T, l net.Listener) net.Conn {
	t.Helper()
	conn, err := (&net.Dialer{Timeout: timeout}).DialContext(t.Context(), "tcp", l.Addr().String())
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

// closedWithin reports whether the peer closes conn within d without sending data.
func closedWithin(conn net.Conn, d time.Duration) bool {
	_ = conn.SetReadDeadline(time.Now().Add(d))
	_, err := conn.Read(make([]byte, 1))
	return err != nil && !errors.Is(err, os.ErrDeadlineExceeded)
}

// P7: When silent clients fill the handshake pool, a new client is still served, and only the
// oldest silent one is evicted.
func TestSilentClientsDoNotBlockHandshakes(t *testing.T) {
	l, clientConfig := listenTLS(t)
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
	conn := tls.Client(dial(t, l), clientConfig)
	_ = conn.SetDeadline(time.Now().Add(timeout))
	if err := conn.HandshakeContext(t.Context()); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = (<-served).Close() }()
	if !closedWithin(silent[0], handshakeTimeout/2) { // a later close would be the timeout
		t.Error("the oldest silent client was not evicted")
	}
	for i := 1; i < len(silent); i++ {
		if closedWithin(silent[i], time.Millisecond) {
			t.Fatalf("silent client %d was also evicted", i)
		}
	}
}

// P7: The server rejects an oversized handshake message long before crypto/tls would.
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

// Close unblocks Accept and aborts pending handshakes.
func TestCloseAbortsHandshakes(t *testing.T) {
	l, clientConfig := listenTLS(t)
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
	// Once this second connection is accepted, the first must have been accepted too.
	if err := tls.Client(dial(t, l), clientConfig).HandshakeContext(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := l.Close(); err != nil {
		t.Error(err)
	}
	if err := <-ended; !errors.Is(err, net.ErrClosed) {
		t.Errorf("Accept returned %v", err)
	}
	if !closedWithin(waiting, timeout) {
		t.Error("a connection is still open")
	}
}

// Writes to a Wire never block, and no data is lost or reordered when the client reads late.
func TestWireBuffersForASlowClient(t *testing.T) {
	client, w := wirePair(t)
	w.setEstablished()
	var sent []byte
	write := func(chunk []byte) {
		if n, err := w.Write(chunk); n != len(chunk) || err != nil {
			t.Fatalf("wrote %d, %v", n, err)
		}
		sent = append(sent, chunk...)
	}
	for i := 0; !w.Held(); i++ { // fill the kernel buffer
		write(bytes.Repeat([]byte{byte(i)}, 16<<10))
	}
	write([]byte("last"))
	if _, err := w.Write(make([]byte, maxBuffered)); err == nil {
		t.Error("a write beyond the buffer limit succeeded")
	}
	flushed := make(chan error, 1)
	go func() { flushed <- w.Flush() }()
	got := make([]byte, len(sent))
	_ = client.SetReadDeadline(time.Now().Add(timeout))
	if _, err := io.ReadFull(client, got); err != nil || !bytes.Equal(got, sent) {
		t.Errorf("the client received different data: %v", err)
	}
	if err := <-flushed; err != nil || w.Held() {
		t.Errorf("after Flush: %v, held %t", err, w.Held())
	}
}

// P8: the server's own delay neither times out nor evicts a handshake, even if the pool is full.
func TestSlowServerServesEveryWaitingClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca := authority.New(t)
		pair, err := tls.X509KeyPair(ca.Issue(t, authority.CertSpec{Names: []string{"127.0.0.1"}}))
		if err != nil {
			t.Fatal(err)
		}
		slow := &tls.Config{MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true}
		slow.GetCertificate = func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			clock.Sleep(t.Context(), 2*handshakeTimeout)
			return &pair, nil
		}

		pool := NewHandshakes(4)
		pool.queue = certs.NewHandshakeQueue(1)
		inner := NewInProcess()
		l := NewTLS(inner, func() *tls.Config { return slow }, pool, slog.New(slog.DiscardHandler))
		defer l.Close()
		go func() {
			for {
				if _, err := l.Accept(); err != nil {
					return
				}
			}
		}()

		var clients sync.WaitGroup
		config := ca.Client(t)
		for i := range 3 * pool.limit {
			clients.Go(func() {
				near, far := net.Pipe()
				inner.Pass(far)
				if err := tls.Client(near, config).HandshakeContext(t.Context()); err != nil {
					t.Errorf("client %d: %v", i, err)
				}
			})
		}
		clients.Wait()
	})
}

// P7: a client cannot extend its time limit by sending its handshake a byte at a time.
func TestSlowClientTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		inner := NewInProcess()
		config := func() *tls.Config { return &tls.Config{MinVersion: tls.VersionTLS13} }
		l := NewTLS(inner, config, NewHandshakes(1), slog.New(slog.DiscardHandler))
		defer l.Close()
		go func() { _, _ = l.Accept() }()

		near, far := net.Pipe()
		inner.Pass(far)
		started := time.Now()
		_, err := near.Write([]byte{22, 3, 1, 1, 0}) // the header of a 256-byte record
		for err == nil && time.Since(started) < 2*handshakeTimeout {
			clock.Sleep(t.Context(), time.Second)
			_, err = near.Write([]byte{0})
		}
		if took := time.Since(started); took < handshakeTimeout || took > handshakeTimeout+time.Second {
			t.Errorf("got %v after %v, want a closed connection after %v", err, took, handshakeTimeout)
		}
	})
}
