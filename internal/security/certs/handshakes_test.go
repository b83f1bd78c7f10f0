package certs

import (
	"errors"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

// P7: handshakes compute one at a time. New ones go newest first, but the oldest does not starve.
func TestHandshakesTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := NewHandshakeQueue(1)
		conns, computing := make([]*QueuedConn, 11), make(chan int, 11)
		for i := range conns {
			near, far := net.Pipe()
			conns[i] = q.Wrap(far)
			go func() {
				_, _ = conns[i].Read(make([]byte, 1))
				computing <- i
			}()
			_, _ = near.Write([]byte{0})
			synctest.Wait()
		}

		var order []int
		for range conns {
			if n := len(computing); n != 1 {
				t.Fatalf("%d handshakes have a turn", n)
			}
			i := <-computing
			order = append(order, i)
			conns[i].EndHandshake()
			synctest.Wait()
		}
		if want := []int{0, 10, 9, 8, 7, 6, 5, 4, 1, 3, 2}; !slices.Equal(order, want) {
			t.Errorf("got order %v, want %v", order, want)
		}
	})
}

// A handshake whose client disconnects while it is queued does no work.
func TestDisconnectedClientGetsNoTurn(t *testing.T) {
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	client := testkit.MustDial(t, l.Addr().String())
	server, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()

	q, result := NewHandshakeQueue(0), make(chan error, 1)
	go func() {
		_, err := q.Wrap(server).Read(make([]byte, 1))
		result <- err
	}()
	if err := client.SendBytes([]byte{0}); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, time.Minute, "the handshake is queued", func() error {
		return testkit.Check(q.Backlog() == 1, "the queue is empty")
	})

	_ = client.Close()
	testkit.Eventually(t, time.Minute, "the disconnect arrives", func() error {
		return testkit.Check(hungUp(server), "still connected")
	})

	q.release()
	if err := <-result; !errors.Is(err, errHungUp) {
		t.Errorf("got %v, want %v", err, errHungUp)
	}
}
