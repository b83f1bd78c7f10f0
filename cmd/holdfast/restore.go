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

// replyCounts summarizes the replies to the exported commands.
type replyCounts struct {
	existing int64 // number of keys that already existed
	failed   int64
	firstErr error // first error reply
	connErr  error // set if a connection failed before its last reply
}

// restoreKeys streams the exported keys to the master and counts the replies.
func (p program) restoreKeys(ctx context.Context, s *server, cfg *config.Config, point pitr.Target) (report string, err error) {
	w := &writer{server: *s, environ: p.environ, known: []string{s.addr}}
	if err := w.connect(ctx); err != nil {
		return "", err
	}
	defer w.close()
	t, err := w.target(ctx)
	if err != nil {
		return "", err
	}
	point.Into.Now, point.Into.MaxBytes, point.Into.Databases = time.UnixMilli(t.now), t.maxBytes, t.databases
	pool := &connPool{ctx: ctx, to: w, chunks: make(chan []byte), broken: make(chan error, poolSize), done: make(chan replyCounts, poolSize)}
	keys, report, err := p.export(ctx, cfg, p.warningLogger(), point, pool)
	got := pool.finish(err)
	if err == nil || !errors.Is(got.connErr, net.ErrClosed) {
		err = errors.Join(err, got.connErr)
	}
	switch {
	case err != nil && pool.conns == nil: // nothing was sent
		return report, err
	case err != nil:
		return report, fmt.Errorf("the restore may be incomplete; rerun the command as soon as possible to write the remaining keys: %w", err)
	}
	report += fmt.Sprintf("%d keys were written. %d already existed and were left unchanged.\n", keys-got.existing-got.failed, got.existing)
	if got.firstErr != nil {
		return report, fmt.Errorf("%d keys were not written: %w; rerun the command as soon as possible to retry them", got.failed, got.firstErr)
	}
	return report, nil
}

// poolSize is the number of parallel connections. The master does not read more from a connection
// until the previous commands are committed, so several connections are needed to keep the master
// busy.
const poolSize = 8

// connPool spreads exported commands over several connections, which are closed when ctx is done.
// It does not connect until the first write, because the export takes a while to start and the
// master may change in the meantime.
type connPool struct {
	ctx    context.Context
	to     *writer
	conns  []*connection
	chunks chan []byte
	broken chan error       // receives write errors
	done   chan replyCounts // receives each connection's counts
}

func (p *connPool) open() error {
	if err := p.to.connect(p.ctx); err != nil {
		return err
	}
	master := p.to.server
	master.addr = p.to.known[0]
	for range poolSize {
		c, err := master.dial(p.ctx, p.to.environ)
		if err != nil {
			return err
		}
		p.conns = append(p.conns, c)
		go func() { p.done <- c.countReplies() }()
		go func() {
			if err := p.send(c); err != nil {
				p.broken <- errors.Join(err, c.Close())
			}
		}()
	}
	context.AfterFunc(p.ctx, p.close)
	return nil
}

// send writes chunks to c until p.chunks is closed, and then sends a final PING.
func (p *connPool) send(c *connection) error {
	for chunk := range p.chunks {
		if _, err := c.Write(chunk); err != nil {
			return err
		}
	}
	_, err := c.Write(resp.AppendRequest(nil, "PING", lastReply))
	return err
}

// Write sends a chunk of complete commands on the next free connection.
func (p *connPool) Write(commands []byte) (int, error) {
	if p.conns == nil {
		if err := p.open(); err != nil {
			return 0, err
		}
	}
	select {
	case p.chunks <- bytes.Clone(commands):
		return len(commands), nil
	case err := <-p.broken:
		return 0, err
	}
}

// finish waits for all replies and then closes the connections. If err is not nil, it closes them
// immediately.
func (p *connPool) finish(err error) (sum replyCounts) {
	if err != nil {
		p.close()
	}
	close(p.chunks)
	for range p.conns {
		got := <-p.done
		sum.existing, sum.failed = sum.existing+got.existing, sum.failed+got.failed
		sum.firstErr = cmp.Or(sum.firstErr, got.firstErr)
		if sum.connErr == nil || errors.Is(sum.connErr, net.ErrClosed) {
			sum.connErr = cmp.Or(got.connErr, sum.connErr)
		}
	}
	p.close()
	return sum
}

func (p *connPool) close() {
	for _, c := range p.conns {
		_ = c.Close() // no more replies are needed
	}
}

// lastReply is the argument of the final PING. Its echo marks the end of the replies.
const lastReply = "end"

// countReplies reads replies up to and including lastReply.
func (c *connection) countReplies() (got replyCounts) {
	for {
		reply, err := resp.ReadReply(c.in, maxReplyBytes)
		switch {
		case err != nil:
			got.connErr = err
			return got
		case !reply.IsError():
			if string(reply.Bytes()) == lastReply {
				return got
			}
		case strings.HasPrefix(string(reply.Bytes()), "BUSYKEY"):
			got.existing++
		default:
			got.failed++
			got.firstErr = cmp.Or(got.firstErr, error(resp.Error(reply.Bytes())))
		}
	}
}
