package forward

import (
	"bytes"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast/holdfast/internal/command"
)

// A slow transfer of a large frame does not close the connection as long as the peer keeps reading.
// Closing it would fail other clients' requests (P7).
func TestLargeFrameSurvivesSlowNetwork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		local, there := net.Pipe()
		const chunks = 4
		read := make(chan int, 1)
		go func() {
			total := 0
			for {
				<-time.After(writeTimeout / 2)
				n, err := io.ReadFull(there, make([]byte, writeChunk))
				if total += n; err != nil {
					read <- total
					return
				}
			}
		}()
		n, err := timeoutConn{local, writeTimeout}.Write(bytes.Repeat([]byte{'x'}, chunks*writeChunk))
		if n != chunks*writeChunk || err != nil {
			t.Errorf("%d bytes were written: %v", n, err)
		}
		_ = local.Close()
		if got := <-read; got != chunks*writeChunk {
			t.Errorf("%d bytes arrived", got)
		}
	})
}

func TestWriteTimesOutIfPeerDoesNotRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		local, there := net.Pipe()
		defer func() { _ = there.Close() }()
		start := time.Now()
		if _, err := (timeoutConn{local, writeTimeout}).Write(make([]byte, writeBuffer)); err == nil {
			t.Error("the write succeeded")
		}
		if took := time.Since(start); took != writeTimeout {
			t.Errorf("timed out after %v", took)
		}
	})
}

// Once a command is deferred, none of the commands after it are executed, not even those that did
// not fit into the same frame (P5).
func TestDeferredCommandsAreNotOvertaken(t *testing.T) {
	r := newRelayRig(t)
	r.SetRoute(ToMaster)
	b := r.submit(append([]string{"long"}, make([]string, maxUnits)...)...)
	r.want(b, command.Replied, command.Rejected)
	if got := r.nodes["n2"].executed(); len(got) != 1 || b.Requests[maxUnits].Outcome != command.Rejected {
		t.Errorf("%d commands were executed", len(got))
	}
}
