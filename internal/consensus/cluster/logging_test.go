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

// What a node without a majority repeats is logged at growing intervals, and what is new at once.
func TestWaitingIsLoggedRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		f := newFormation(&network{host: newHost(Config{Logger: slog.New(slog.NewTextHandler(&out, nil))})})
		for range 600 {
			f.setWaiting("waiting for n2, n3")
			f.host.limited.Log("dial n2", slog.LevelWarn, "another node refuses this one")
			<-time.After(100 * time.Millisecond)
		}
		f.setWaiting("waiting for n3")
		for text, most := range map[string]int{"n2, n3": 5, "refuses": 5, "for n3": 1} {
			if got := strings.Count(out.String(), text); got < 1 || got > most {
				t.Errorf("%q is logged %d times in a minute", text, got)
			}
		}
	})
}

// What a node waits for is the same with each attempt: it names no port of a connection that was
// closed meanwhile.
func TestWaitingNamesNoPassingPort(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	ctx, stop := context.WithCancel(t.Context())
	go func() {
		if c, err := l.Accept(); err == nil {
			defer c.Close()
			io.ReadFull(c, make([]byte, 1)) // the handshake has begun
		}
		stop()
	}()
	h := newHost(Config{Dial: new(net.Dialer).DialContext})
	n := newNetwork(&roster{host: h, store: testStore(t, datadir.Identity{})})
	_, _, err = n.askLeader(ctx, []string{l.Addr().String()}, []byte{askMember})
	if err == nil || strings.Count(err.Error(), "127.0.0.1:") != 1 {
		t.Errorf("%v", err)
	}
}
