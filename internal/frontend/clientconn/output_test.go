package clientconn

import (
	"bytes"
	"errors"
	"io"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// newOutput creates an Output on an unbuffered in-memory connection. It also returns the Output's
// pool and the client end of the connection.
func newOutput(t *testing.T) (*Output, *Pool, net.Conn) {
	t.Helper()
	server, client := net.Pipe()
	t.Cleanup(func() { _, _ = server.Close(), client.Close() })
	pool := &Pool{tick: new(atomic.Int64), budget: 512 << 20}
	pool.tick.Store(1)
	o := &Output{}
	o.Init(NewSocket(server), pool)
	return o, pool, client
}

// flushBytes flushes n bytes. n should exceed maxInlineWrite.
func (o *Output) flushBytes(t *testing.T, n int) {
	t.Helper()
	o.Buf = bytes.Repeat([]byte{'x'}, n)
	if err := o.Flush(OutputLimit{}, MaxPending); err != nil {
		t.Fatal(err)
	}
}

// The soft limit timer restarts whenever the output drains, so separate slow periods do not add up.
func TestSoftLimitTimerResetsWhenDrained(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, pool, client := newOutput(t)
		limit := OutputLimit{Soft: 100 << 10, SoftFor: time.Second}
		const never = 1 << 40
		for range 2 {
			o.flushBytes(t, 200<<10)
			for range 5 { // half a second
				if pool.tick.Add(1); o.TooSlow(pool.tick.Load(), limit, never) {
					t.Fatal("TooSlow is true before the soft limit period has elapsed")
				}
			}
			if _, err := io.ReadFull(client, make([]byte, 200<<10)); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			if o.Busy() {
				t.Fatal("Busy is true after everything was read")
			}
			pool.tick.Add(1000)
		}
		o.flushBytes(t, 200<<10)
		for range Ticks(limit.SoftFor) + 1 {
			if pool.tick.Add(1); o.TooSlow(pool.tick.Load(), limit, never) {
				t.Fatal("TooSlow is true before the soft limit period has elapsed")
			}
		}
		if pool.tick.Add(1); !o.TooSlow(pool.tick.Load(), limit, never) {
			t.Error("TooSlow is false after the soft limit period has elapsed")
		}
	})
}

// A blocked Flush returns even if Drain is waiting concurrently.
func TestBlockedFlushReturnsDuringDrain(t *testing.T) {
	for _, how := range []string{"all is read", "the connection breaks", "timeout"} {
		t.Run(how, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o, _, client := newOutput(t)
				o.flushBytes(t, 300<<10)
				flushed := make(chan error, 1)
				go func() {
					o.Buf = bytes.Repeat([]byte{'y'}, 300<<10)
					flushed <- o.Flush(OutputLimit{}, 1)
				}()
				synctest.Wait()
				closed := make(chan struct{})
				go func() {
					o.Drain(time.Second)
					o.sock.Close()
					close(closed)
				}()
				synctest.Wait()
				switch how {
				case "all is read":
					if _, err := io.ReadFull(client, make([]byte, 600<<10)); err != nil {
						t.Fatal(err)
					}
				case "the connection breaks":
					_ = client.Close()
				}
				<-closed
				synctest.Wait()
				select {
				case err := <-flushed:
					if (err == nil) != (how == "all is read") {
						t.Errorf("flush: %v", err)
					}
				default:
					t.Error("Flush is still blocked")
				}
			})
		})
	}
}

// A blocked Flush still returns when it consumes the writer's last progress signal and Drain
// consumes the error signal.
func TestDrainForwardsLastSignal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, _, _ := newOutput(t)
		o.progressed = make(chan struct{}, 1)
		o.pending.Set(100)
		o.writing.Store(true) // the test acts as the writer
		flushed := make(chan error, 1)
		go func() {
			o.Buf = []byte("more")
			flushed <- o.Flush(OutputLimit{}, 1)
		}()
		synctest.Wait()
		closed := make(chan struct{})
		go func() {
			o.Drain(time.Second)
			close(closed)
		}()
		synctest.Wait()
		o.signal()
		synctest.Wait()
		o.abandon(io.ErrClosedPipe)
		synctest.Wait()
		<-closed
		select {
		case err := <-flushed:
			if err == nil {
				t.Error("Flush succeeded on a broken connection")
			}
		default:
			t.Error("Flush is still blocked")
			o.signal()
		}
	})
}

// A failed connection releases its pending bytes, both in its own account and in the pool.
func TestPendingBytesAreReleasedOnFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, pool, client := newOutput(t)
		o.flushBytes(t, 300<<10)
		o.flushBytes(t, 20<<10)
		if _, err := io.ReadFull(client, make([]byte, 10)); err != nil {
			t.Fatal(err)
		}
		if n := o.pending.Load(); n != pool.pending.Load() || n < 310<<10 {
			t.Errorf("pending bytes: client %d, pool %d", n, pool.pending.Load())
		}
		_ = client.Close()
		synctest.Wait()
		if a, b := o.pending.Load(), pool.pending.Load(); a != 0 || b != 0 {
			t.Errorf("pending bytes after close: client %d, pool %d", a, b)
		}
		o.Buf = []byte("more")
		if err := o.Flush(OutputLimit{}, MaxPending); err == nil {
			t.Error("Flush succeeded after close")
		}
		if pool.pending.Load() != 0 {
			t.Error("unsent bytes are still counted as pending")
		}
	})
}

// P7: A client cannot evade memory accounting by reading all but the last byte of a large reply.
func TestPartlyWrittenBufferCountsInFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 4 << 20
		o, pool, client := newOutput(t)
		o.flushBytes(t, size)
		for _, step := range []struct{ read, pending int64 }{{size - 1, size}, {1, 0}} {
			if _, err := io.CopyN(io.Discard, client, step.read); err != nil {
				t.Fatal(err)
			}
			if synctest.Wait(); pool.Pending() != step.pending {
				t.Errorf("%d bytes are pending, want %d", pool.Pending(), step.pending)
			}
		}
	})
}

// The hard limit applies to pending bytes, not to the total sent.
func TestHardLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, _, client := newOutput(t)
		go func() { _, _ = io.Copy(io.Discard, client) }()
		limit := OutputLimit{Hard: 100 << 10}
		for range 50 { // 500 KiB in total
			o.Buf = make([]byte, 10<<10)
			if err := o.Flush(limit, MaxPending); err != nil {
				t.Fatal(err)
			}
		}
		o.Buf = make([]byte, 101<<10)
		if err := o.Flush(limit, MaxPending); !errors.Is(err, ErrOutputLimit) {
			t.Errorf("flush: %v", err)
		}
		synctest.Wait()
	})
}

// P7: Queued output is not overwritten when its buffer is borrowed again, and a short reply does
// not keep a large buffer alive.
func TestQueuedOutputOwnsItsMemory(t *testing.T) {
	o, _, client := newOutput(t)
	var want []byte
	for i, size := range []int{100 << 10, 10, 100 << 10, 10} {
		reply := bytes.Repeat([]byte{'a' + byte(i)}, size)
		want = append(want, reply...)
		o.Borrow()
		o.Buf = append(slices.Grow(o.Buf, 100<<10), reply...)
		if err := o.Flush(OutputLimit{}, MaxPending); err != nil {
			t.Fatal(err)
		}
	}
	o.mu.Lock()
	for _, q := range o.mu.queue {
		if cap(q.buf) > 2*len(q.buf) {
			t.Errorf("%d queued bytes keep %d alive", len(q.buf), cap(q.buf))
		}
	}
	o.mu.Unlock()
	got := make([]byte, len(want))
	if _, err := io.ReadFull(client, got); err != nil || !bytes.Equal(got, want) {
		t.Errorf("the output is corrupt (error: %v)", err)
	}
}
