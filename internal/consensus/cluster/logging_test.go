package cluster

import (
	"context"
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
)

// A node without a quorum logs repeated messages at increasing intervals, and new ones immediately.
func TestWaitReasonIsRateLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		f := newBootstrapper(&network{host: newHost(Config{Logger: slog.New(slog.NewTextHandler(&out, nil))})})
		for range 600 {
			f.setWaiting("waiting for n2, n3")
			f.host.limited.Log("dial n2", slog.LevelWarn, "connection rejected by peer")
			<-time.After(100 * time.Millisecond)
		}
		f.setWaiting("waiting for n3")
		for text, limit := range map[string]int{"n2, n3": 5, "rejected": 5, "for n3": 1} {
			if got := strings.Count(out.String(), text); got < 1 || got > limit {
				t.Errorf("%q is logged %d times in a minute", text, got)
			}
		}
	})
}

// The reason for waiting is the same on each attempt, because it omits the ephemeral local port.
func TestWaitReasonOmitsEphemeralPort(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	ctx, stop := context.WithCancel(t.Context())
	go func() {
		if c, err := l.Accept(); err == nil {
			defer c.Close()
			io.ReadFull(c, make([]byte, 1)) // the handshake has started
		}
		stop()
	}()
	h := newHost(Config{Dial: new(net.Dialer).DialContext})
	n := newNetwork(&roster{host: h, store: testStore(t, datadir.Identity{})})
	_, _, err = n.requestLeader(ctx, []string{l.Addr().String()}, []byte{reqCheckMember})
	if err == nil || strings.Count(err.Error(), "127.0.0.1:") != 1 {
		t.Errorf("%v", err)
	}
}
