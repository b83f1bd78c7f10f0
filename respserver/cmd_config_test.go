package respserver_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/respserver"
)

// CONFIG SET stops waiting for the cluster when its client has disconnected.
func TestConfigSetIsCanceledOnDisconnect(t *testing.T) {
	const soon = 5 * time.Second // shorter than the command timeout
	waits, ended := make(chan struct{}), make(chan struct{})
	r := start(t, func(c *respserver.Config) {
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
}

// A client that has only closed its write side still gets the reply.
func TestConfigSetAnswersHalfClosedClients(t *testing.T) {
	r := start(t, func(c *respserver.Config) {
		c.Settings = stubSettings{c.Settings, func(ctx context.Context) error {
			select {
			case <-ctx.Done():
				return ctx.Err()
			case <-time.After(100 * time.Millisecond): // simulate a slow commit
				return nil
			}
		}}
	})
	p := r.dial(t)
	p.send("CONFIG SET timeout 5")
	if err := p.conn.(interface{ CloseWrite() error }).CloseWrite(); err != nil {
		t.Fatal(err)
	}
	p.wantAll("OK")
}

// P7: CONFIG GET limits the number and length of its patterns so that matching stays fast.
func TestConfigGetLimitsPatterns(t *testing.T) {
	p := start(t).dial(t)
	rejection := "!" + string(resp.ErrConfigPatterns)
	p.want("CONFIG GET"+strings.Repeat(" x", 1024), "[]")
	p.want("CONFIG GET"+strings.Repeat(" x", 1025), rejection)
	p.want("CONFIG GET *["+strings.Repeat("x", 16<<10), rejection)
}
