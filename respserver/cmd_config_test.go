package respserver_test

import (
	"bytes"
	"context"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast/holdfast/respserver"
)

// CONFIG SET stops waiting for the cluster when its client has disconnected.
func TestConfigSetIsCanceledOnDisconnect(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const soon = 5 * time.Second // shorter than the command timeout
		waits, ended := make(chan struct{}), make(chan struct{})
		r := startInMemory(t, func(c *respserver.Config) {
			c.Settings = stubSettings{c.Settings, func(ctx context.Context) error {
				close(waits)
				<-ctx.Done()
				close(ended)
				return ctx.Err()
			}}
		})
		p := r.dial(t)
		p.send("CONFIG SET timeout 5")
		<-waits
		_ = p.conn.Close()
		select {
		case <-ended:
		case <-time.After(soon):
			t.Error("CONFIG SET was not canceled")
		}
	})
}

// halfClosedConn is a connection whose client has sent input and then closed its write side.
type halfClosedConn struct {
	net.Conn
	input io.Reader
}

func (c *halfClosedConn) Read(p []byte) (int, error) { return c.input.Read(p) }

// A client that has only closed its write side still gets the reply.
func TestConfigSetAnswersHalfClosedClients(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := newMemoryListener()
		request := encode("CONFIG SET timeout 5")
		halfClosed := func(c net.Conn) net.Conn { return &halfClosedConn{c, bytes.NewReader(request)} }
		startOn(t, wrappingListener{l, halfClosed}, func(c *respserver.Config) {
			c.Settings = stubSettings{c.Settings, func(ctx context.Context) error {
				select {
				case <-ctx.Done():
					return ctx.Err()
				case <-time.After(100 * time.Millisecond): // simulate a slow commit
					return nil
				}
			}}
		})
		l.dial(t, "127.0.0.1:1").wantAll("OK")
	})
}

// CONFIG GET accepts any number of patterns.
func TestConfigGetAcceptsManyPatterns(t *testing.T) {
	t.Parallel()
	start(t).dial(t).want("CONFIG GET"+strings.Repeat(" x*", 20_000), "[]")
}
