package clientconn

import (
	"bytes"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// newOutput is the output of one side of a connection in memory, which has no
// buffer at all, and the other side.
func newOutput(t *testing.T) (*Output, *Pool, net.Conn) {
	t.Helper()
	here, there := net.Pipe()
	t.Cleanup(func() { _, _ = here.Close(), there.Close() })
	all := &Pool{tick: new(atomic.Int64), budget: 512 << 20}
	all.tick.Store(1)
	o := &Output{}
	o.Init(NewSocket(here), all)
	return o, all, there
}

// hand gives n bytes to the output, more than it sends by itself at once.
func (o *Output) hand(t *testing.T, n int) {
	t.Helper()
	o.Buf = bytes.Repeat([]byte{'x'}, n)
	if err := o.Flush(OutputLimit{}, MaxPending); err != nil {
		t.Fatal(err)
	}
}

// The soft limit counts the time for which too much has been waiting without a
// break: a client that was slow once is not closed for being slow again later.
func TestSoftLimitForgetsAfterABreak(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, all, there := newOutput(t)
		limit := OutputLimit{Soft: 100 << 10, SoftFor: time.Second}
		const never = 1 << 40
		for range 2 {
			o.hand(t, 200<<10)
			for range 5 { // half a second
				if all.tick.Add(1); o.TooSlow(all.tick.Load(), limit, never) {
					t.Fatal("closed before the time was over")
				}
			}
			if _, err := io.ReadFull(there, make([]byte, 200<<10)); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			if o.Busy() {
				t.Fatal("something waits although all was read")
			}
			all.tick.Add(1000)
		}
		o.hand(t, 200<<10)
		for range Ticks(limit.SoftFor) + 1 {
			if all.tick.Add(1); o.TooSlow(all.tick.Load(), limit, never) {
				t.Fatal("closed before the time was over")
			}
		}
		if all.tick.Add(1); !o.TooSlow(all.tick.Load(), limit, never) {
			t.Error("not closed although too much has waited too long")
		}
	})
}

// A flush that waits for room is woken when there is some, also while the end of the connection
// waits for the last bytes to leave.
func TestEndingWakesWhoWaitsForRoom(t *testing.T) {
	for _, how := range []string{"all is read", "the connection breaks", "the time is up"} {
		t.Run(how, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o, _, there := newOutput(t)
				o.hand(t, 300<<10)
				flushed := make(chan error, 1)
				go func() {
					o.Buf = bytes.Repeat([]byte{'y'}, 300<<10)
					flushed <- o.Flush(OutputLimit{}, 1)
				}()
				synctest.Wait()
				ended := make(chan struct{})
				go func() {
					o.Drain(time.Second)
					o.sock.Close()
					close(ended)
				}()
				synctest.Wait()
				switch how {
				case "all is read":
					if _, err := io.ReadFull(there, make([]byte, 600<<10)); err != nil {
						t.Fatal(err)
					}
				case "the connection breaks":
					_ = there.Close()
				}
				<-ended
				synctest.Wait()
				select {
				case err := <-flushed:
					if (err == nil) != (how == "all is read") {
						t.Errorf("flush: %v", err)
					}
				default:
					t.Error("flush is still waiting")
				}
			})
		})
	}
}

// The same if the writer's last two signals come as one goroutine each would
// have it: the piece before the error wakes one of the two, the error the other.
func TestEndingPassesTheLastSignalOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, _, _ := newOutput(t)
		o.room = make(chan struct{}, 1)
		o.pending.Set(100)
		o.writing.Store(true) // by a writer that is this test
		flushed := make(chan error, 1)
		go func() {
			o.Buf = []byte("more")
			flushed <- o.Flush(OutputLimit{}, 1)
		}()
		synctest.Wait()
		ended := make(chan struct{})
		go func() {
			o.Drain(time.Second)
			close(ended)
		}()
		synctest.Wait()
		o.signal()
		synctest.Wait()
		o.abandon(io.ErrClosedPipe)
		synctest.Wait()
		<-ended
		select {
		case err := <-flushed:
			if err == nil {
				t.Error("flush succeeds on a broken connection")
			}
		default:
			t.Error("flush is still waiting")
			o.signal()
		}
	})
}

// What is pending is accounted for whatever way the connection ends, for one
// client and for all of them.
func TestPendingIsGivenBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, all, there := newOutput(t)
		o.hand(t, 300<<10)
		o.hand(t, 20<<10)
		if _, err := io.ReadFull(there, make([]byte, 10)); err != nil {
			t.Fatal(err)
		}
		if n := o.pending.Load(); n != all.pending.Load() || n < 310<<10 {
			t.Errorf("%d and %d bytes are pending", n, all.pending.Load())
		}
		_ = there.Close()
		synctest.Wait()
		if a, b := o.pending.Load(), all.pending.Load(); a != 0 || b != 0 {
			t.Errorf("%d and %d bytes are pending after the end", a, b)
		}
		o.Buf = []byte("more")
		if err := o.Flush(OutputLimit{}, MaxPending); err == nil {
			t.Error("flush after the end succeeds")
		}
		if all.pending.Load() != 0 {
			t.Error("what could not be sent is pending")
		}
	})
}

// The hard limit is one of what waits, not of what is sent.
func TestHardLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, _, there := newOutput(t)
		go func() { _, _ = io.Copy(io.Discard, there) }()
		limit := OutputLimit{Hard: 100 << 10}
		for range 50 { // half a MiB in all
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
