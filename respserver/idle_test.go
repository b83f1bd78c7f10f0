package respserver_test

import (
	"context"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

// retainedMemory returns the size of the live heap and of the goroutine stacks, in bytes.
func retainedMemory() int64 {
	runtime.GC()
	runtime.GC() // empties the sync.Pools
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc + m.StackInuse)
}

// What an idle connection retains does not depend on what it has done before. The limits include
// about 2 KiB for the client's end of the connection and the test's own state.
func TestIdleConnectionsReleaseTheirMemory(t *testing.T) {
	// Not parallel, because the test measures the whole process.
	if testkit.RaceEnabled {
		t.Skip("the race detector enlarges stacks")
	}
	const n = 200
	value := strings.Repeat("v", 20<<10)
	for name, tc := range map[string]struct {
		limit int64
		use   func(p, other *peer)
	}{
		"small commands": {10 << 10, func(p, _ *peer) {
			p.want("SET a 1", "OK")
			p.want("GET a", "1")
		}},
		"large commands": {10 << 10, func(p, _ *peer) {
			p.want("SET a "+value, "OK")
			p.want("GET a", value)
		}},
		"pipelines": {10 << 10, func(p, _ *peer) {
			p.send(slices.Repeat([]string{"SET a 1", "GET a"}, 50)...)
			p.wantAll(slices.Repeat([]string{"OK", "1"}, 50)...)
		}},
		"subscriber": {14 << 10, func(p, other *peer) {
			channel := p.conn.LocalAddr().String()
			p.want("SUBSCRIBE "+channel, "[subscribe "+channel+" :1]")
			other.send(slices.Repeat([]string{"PUBLISH " + channel + " " + value[:500]}, 30)...)
			other.wantAll(slices.Repeat([]string{":1"}, 30)...)
			p.wantAll(slices.Repeat([]string{"[message " + channel + " " + value[:500] + "]"}, 30)...)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			w := startFullStack(t)
			other, before := w.dial(t), retainedMemory()
			for range n {
				tc.use(w.dial(t), other)
			}
			parked := w.ParkIdle
			if name == "subscriber" { // one case waits for housekeeping to park the connections
				parked = w.Parked
			}
			eventually(t, "the connections park", func() bool { return parked() == n+1 })
			var each int64
			defer func() { t.Logf("%d bytes per connection", each) }()
			eventually(t, "the connections release their memory", func() bool {
				each = (retainedMemory() - before) / n
				return each <= tc.limit
			})
		})
	}
}

// Parking loses no input, message or connection state, whenever it happens.
func TestParkingIsInvisible(t *testing.T) {
	t.Parallel()
	w := startFullStack(t)
	p, subscriber := w.dial(t), w.dial(t)
	subscriber.want("SUBSCRIBE c", "[subscribe c :1]")
	p.want("MULTI", "OK")
	p.want("SET a 1", "QUEUED")
	for _, piece := range []string{"*1\r", "\n$4\r\nEX", "EC\r\n"} {
		eventually(t, "both connections park", func() bool { return w.ParkIdle() == 2 })
		p.sendBytes([]byte(piece))
	}
	p.wantAll("[OK]")

	ctx, cancel := context.WithCancel(t.Context())
	var parking sync.WaitGroup
	defer parking.Wait()
	defer cancel()
	parking.Go(func() {
		for ctx.Err() == nil {
			w.ParkIdle()
			runtime.Gosched()
		}
	})
	for i := range 300 {
		text := strconv.Itoa(i)
		p.want("PUBLISH c "+text, ":1")
		subscriber.wantAll("[message c " + text + "]")
	}
}

// P8: A drain closes parked connections, and the server notices when their clients disconnect.
func TestParkedConnectionsClose(t *testing.T) {
	t.Parallel()
	r := start(t)
	leaving, drained := r.dial(t), r.dial(t)
	eventually(t, "both connections park", func() bool { return r.ParkIdle() == 2 })
	_ = leaving.conn.Close()
	eventually(t, "the client is unregistered", func() bool { return r.Stats().Connected == 1 })
	r.startDrain()
	if !r.drained(t.Context()) {
		t.Error("the drain did not finish")
	}
	drained.wantClosed()
}
