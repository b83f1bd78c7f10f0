package rawio

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

type end struct {
	*net.TCPConn
	socket *Socket
}

// pair returns both ends of a connection.
func pair(t *testing.T) (one, other end) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	dialed, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	accepted, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	return newEnd(t, dialed), newEnd(t, accepted)
}

func newEnd(t *testing.T, conn net.Conn) end {
	t.Helper()
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		t.Fatalf("%T", conn)
	}
	t.Cleanup(func() { _ = tcp.Close() }) // some tests have already closed it
	s, err := NewSocket(tcp)
	if err != nil {
		t.Fatal(err)
	}
	return end{tcp, s}
}

// Writes that are much larger than the kernel's buffers arrive intact and are followed by EOF, even
// if both ends write at the same time.
func TestSocketLargeTransfers(t *testing.T) {
	one, other := pair(t)
	sent := make([]byte, 20<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(sent) // never fails
	send := func(e end) {
		if n, err := e.socket.Write(sent); n != len(sent) || err != nil {
			t.Errorf("wrote %d bytes: %v", n, err)
		}
		if err := e.CloseWrite(); err != nil {
			t.Error(err)
		}
	}
	go send(one)
	go send(other)
	for _, e := range []end{one, other} {
		if got, err := io.ReadAll(e.socket); err != nil || !bytes.Equal(got, sent) {
			t.Errorf("received %d of %d bytes, or wrong data: %v", len(got), len(sent), err)
		}
	}
}

func TestSocketWritesDoNotInterleave(t *testing.T) {
	one, other := pair(t)
	const writers, size = 8, 300 << 10
	var wg sync.WaitGroup
	for i := range writers {
		wg.Go(func() {
			if n, err := one.socket.Write(bytes.Repeat([]byte{byte(i)}, size)); n != size || err != nil {
				t.Errorf("wrote %d bytes: %v", n, err)
			}
		})
	}
	var seen []byte
	for range writers {
		chunk := make([]byte, size)
		if _, err := io.ReadFull(other.socket, chunk); err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(chunk, bytes.Repeat(chunk[:1], size)) {
			t.Fatal("two writes are interleaved")
		}
		seen = append(seen, chunk[0])
	}
	wg.Wait()
	slices.Sort(seen)
	if want := []byte{0, 1, 2, 3, 4, 5, 6, 7}; !bytes.Equal(seen, want) {
		t.Errorf("received writes %v", seen)
	}
}

// TryWrite fills the kernel's buffer without blocking.
func TestSocketTryWrite(t *testing.T) {
	one, other := pair(t)
	large := make([]byte, 64<<20)
	n, err := one.socket.TryWrite(large)
	if n == 0 || n == len(large) || err != nil {
		t.Fatalf("wrote %d bytes: %v", n, err)
	}
	for more := -1; more != 0; n += more {
		if more, err = one.socket.TryWrite(large); err != nil {
			t.Fatal(err)
		}
	}
	if err := one.CloseWrite(); err != nil {
		t.Fatal(err)
	}
	if got, err := io.Copy(io.Discard, other.socket); got != int64(n) || err != nil {
		t.Errorf("%d bytes of %d arrived: %v", got, n, err)
	}
	if n, err := one.socket.TryWrite(nil); n != 0 || err != nil {
		t.Errorf("empty write: %d, %v", n, err)
	}
}

// Deadlines and Close interrupt blocked reads and writes. Writes fail once the peer has closed.
func TestSocketDeadlinesAndClose(t *testing.T) {
	one, _ := pair(t)
	soon := func() {
		if err := one.SetDeadline(time.Now().Add(50 * time.Millisecond)); err != nil {
			t.Fatal(err)
		}
	}
	soon()
	if n, err := one.socket.Read(make([]byte, 1)); n != 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("read %d bytes: %v", n, err)
	}
	soon()
	if n, err := one.socket.Write(make([]byte, 20<<20)); n == 20<<20 || !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("wrote %d bytes: %v", n, err)
	}
	if n, err := one.socket.Read(nil); n != 0 || err != nil {
		t.Errorf("empty read: %d, %v", n, err)
	}

	done := make(chan error)
	one, other := pair(t)
	go func() {
		_, err := one.socket.Read(make([]byte, 1))
		done <- err
	}()
	if err := one.Close(); err != nil {
		t.Fatal(err)
	}
	if err := <-done; !errors.Is(err, net.ErrClosed) {
		t.Errorf("read on a closed connection: %v", err)
	}
	if _, err := other.socket.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("read after the peer closed: %v", err)
	}
	var err error
	for err == nil { // the first write may still succeed
		_, err = other.socket.Write([]byte("x"))
	}
	if !errors.Is(err, unix.EPIPE) && !errors.Is(err, unix.ECONNRESET) {
		t.Errorf("write after the peer closed: %v", err)
	}
}

func TestSocketDoesNotAllocate(t *testing.T) {
	one, other := pair(t)
	b := make([]byte, 100)
	if n := testing.AllocsPerRun(100, func() {
		if _, err := one.socket.Write(b); err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadFull(other.socket, b); err != nil {
			t.Fatal(err)
		}
	}); n > 0 {
		t.Errorf("%v allocations", n)
	}
}
