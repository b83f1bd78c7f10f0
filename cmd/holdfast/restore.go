package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/ops/pitr"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// answered counts the replies to the commands of Export.
type answered struct {
	there  int64 // keys that are there already
	failed int64
	first  error // why a key was not written
	cut    error // why a connection has ended before the last reply
}

// bringBack sends the keys to the master, and counts its replies meanwhile.
func (p program) bringBack(ctx context.Context, s *server, cfg *config.Config, past pitr.Target) (report string, err error) {
	w := &writer{server: *s, environ: p.environ, known: []string{s.addr}}
	if err := w.connect(ctx); err != nil {
		return "", err
	}
	defer w.close()
	t, err := w.target(ctx)
	if err != nil {
		return "", err
	}
	past.Into.Now, past.Into.MaxBytes, past.Into.Databases = time.UnixMilli(t.now), t.maxBytes, t.databases
	l := &lanes{ctx: ctx, to: w, pieces: make(chan []byte), broken: make(chan error, laneCount), ended: make(chan answered, laneCount)}
	keys, report, err := p.export(ctx, cfg, p.warnings(), past, l)
	got := l.end(err)
	if err == nil || !errors.Is(got.cut, net.ErrClosed) {
		err = errors.Join(err, got.cut)
	}
	switch {
	case err != nil && l.conns == nil: // nothing was sent
		return report, err
	case err != nil:
		return report, fmt.Errorf("only a part of the keys may have been written; run the command again, soon: it writes the others: %w", err)
	}
	report += fmt.Sprintf("%d keys were written. %d were there already, and were left as they are.\n", keys-got.there-got.failed, got.there)
	if got.first != nil {
		return report, fmt.Errorf("%d keys were not written: %w; run the command again, soon", got.failed, got.first)
	}
	return report, nil
}

// laneCount is how many connections carry the keys. The master writes what it has read from one of them to the
// log before it reads on, so others must keep it busy.
const laneCount = 8

// lanes spread the commands of Export over several connections. These are opened for the first command: it
// takes long to make, and meanwhile another node may have become master. They end with ctx.
type lanes struct {
	ctx    context.Context
	to     *writer
	conns  []*connection
	pieces chan []byte
	broken chan error    // takes why a connection does not take any more
	ended  chan answered // takes the sum of each connection
}

func (l *lanes) open() error {
	if err := l.to.connect(l.ctx); err != nil {
		return err
	}
	master := l.to.server
	master.addr = l.to.known[0]
	for range laneCount {
		c, err := master.dial(l.ctx, l.to.environ)
		if err != nil {
			return err
		}
		l.conns = append(l.conns, c)
		go func() { l.ended <- c.count() }()
		go func() {
			if err := l.carry(c); err != nil {
				l.broken <- errors.Join(err, c.Close())
			}
		}()
	}
	context.AfterFunc(l.ctx, l.close)
	return nil
}

// carry sends pieces until there are no more.
func (l *lanes) carry(c *connection) error {
	for piece := range l.pieces {
		if _, err := c.Write(piece); err != nil {
			return err
		}
	}
	_, err := c.Write(resp.AppendRequest(nil, "PING", lastReply))
	return err
}

// Write has one of the connections send whole commands.
func (l *lanes) Write(commands []byte) (int, error) {
	if l.conns == nil {
		if err := l.open(); err != nil {
			return 0, err
		}
	}
	select {
	case l.pieces <- bytes.Clone(commands):
		return len(commands), nil
	case err := <-l.broken:
		return 0, err
	}
}

// end waits for all replies, unless nothing more matters because of an error, and closes the connections.
func (l *lanes) end(err error) (sum answered) {
	if err != nil {
		l.close()
	}
	close(l.pieces)
	for range l.conns {
		got := <-l.ended
		sum.there, sum.failed = sum.there+got.there, sum.failed+got.failed
		sum.first = cmp.Or(sum.first, got.first)
		if sum.cut == nil || errors.Is(sum.cut, net.ErrClosed) {
			sum.cut = cmp.Or(got.cut, sum.cut)
		}
	}
	l.close()
	return sum
}

func (l *lanes) close() {
	for _, c := range l.conns {
		_ = c.Close() // what matters was answered
	}
}

// lastReply is what the server answers to the last command.
const lastReply = "end"

// count reads the replies up to the last one.
func (c *connection) count() (got answered) {
	for {
		reply, err := resp.ReadReply(c.in, maxAnswer)
		switch {
		case err != nil:
			got.cut = err
			return got
		case !reply.IsError():
			if string(reply.Bytes()) == lastReply {
				return got
			}
		case strings.HasPrefix(string(reply.Bytes()), "BUSYKEY"):
			got.there++
		default:
			got.failed++
			got.first = cmp.Or(got.first, error(resp.Error(reply.Bytes())))
		}
	}
}
