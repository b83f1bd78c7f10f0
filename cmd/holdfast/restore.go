package main

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/ops/pitr"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/raftfsm"
)

// restoreKeys restores keys into the running cluster that s belongs to.
func (p program) restoreKeys(ctx context.Context, s *server, cfg *config.Config, point pitr.Target) (report string, err error) {
	client := &restoreClient{master: &writer{server: *s, environ: p.environ, known: []string{s.addr}}}
	defer client.close()
	if err := client.master.connect(ctx); err != nil {
		return "", err
	}
	m, _ := client.master.conn.slotMap(ctx) // optional, so the user need not have SHARD INFO
	if err := checkServing(m); err != nil {
		return "", err
	}
	t, err := client.master.target(ctx)
	if err != nil {
		return "", err
	}
	client.close() // replaying the source takes a while, and the master may change in the meantime
	into := point.Into
	into.Client, into.Now, into.MaxBytes, into.Databases = client, time.UnixMilli(t.now), t.maxBytes, t.databases
	return p.restore(ctx, cfg, p.warningLogger(), point, false)
}

// poolSize is the number of parallel connections. The master does not read more from a connection
// until the previous commands are committed, so several connections are needed to keep the master
// busy.
const poolSize = 8

// restoreClient implements pitr.Client. It connects on first use and again after an error.
type restoreClient struct {
	master *writer
	pool   []*connection
}

var _ pitr.Client = (*restoreClient)(nil)

func (c *restoreClient) connect(ctx context.Context) error {
	if c.pool != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, replyTimeout)
	defer cancel()
	for err := c.master.connect(ctx); err != nil; err = c.master.connect(ctx) {
		if !clock.Sleep(ctx, retryInterval) { // wait for a failover to complete
			return err
		}
	}
	master := c.master.server
	master.addr = c.master.known[0]
	c.master.close()
	for range poolSize {
		conn, err := master.dial(ctx, c.master.environ)
		if err != nil {
			c.close()
			return err
		}
		c.pool = append(c.pool, conn)
	}
	return nil
}

func (c *restoreClient) close() {
	c.master.close()
	for _, conn := range c.pool {
		_ = conn.Close() // no more replies are needed
	}
	c.pool = nil
}

// ReadLog implements pitr.Client. It retries once on a new connection, in case of a failover.
func (c *restoreClient) ReadLog(ctx context.Context, from uint64) (part pitr.LogPart, err error) {
	for range 2 {
		if err = c.connect(ctx); err != nil {
			break
		}
		log := remoteLog{ctx: ctx, conn: c.pool[0]}
		part.Last, err = log.fetch(from)
		if err == nil {
			part.Cluster, part.Entries = log.cluster, log.batch
			return part, nil
		}
		c.close()
	}
	return part, err
}

// Send implements pitr.Client.
func (c *restoreClient) Send(ctx context.Context, commands []raftfsm.KeyCommand) ([]resp.Value, error) {
	if len(commands) == 0 {
		return nil, nil
	}
	if err := c.connect(ctx); err != nil {
		return nil, err
	}
	parts := slices.Collect(slices.Chunk(commands, (len(commands)+poolSize-1)/poolSize))
	replies, errs := make([][]resp.Value, len(parts)), make([]error, len(parts))
	var wg sync.WaitGroup
	for i, part := range parts {
		wg.Go(func() { replies[i], errs[i] = c.pool[i].pipeline(ctx, part) })
	}
	wg.Wait()
	if err := cmp.Or(errs...); err != nil {
		c.close()
		return nil, err
	}
	return slices.Concat(replies...), nil
}

// pipeline sends the commands, each in its database, and returns their replies.
func (c *connection) pipeline(ctx context.Context, commands []raftfsm.KeyCommand) ([]resp.Value, error) {
	var encoded []byte
	var isSelect []bool // for each command in encoded
	for i, command := range commands {
		if i == 0 || command.DB != commands[i-1].DB {
			encoded = resp.AppendRequest(encoded, "SELECT", strconv.Itoa(command.DB))
			isSelect = append(isSelect, true)
		}
		encoded = appendCommand(encoded, command.Args)
		isSelect = append(isSelect, false)
	}

	replies := make([]resp.Value, 0, len(commands))
	err := c.PipelineEncoded(ctx, encoded, len(isSelect), func(i int, reply resp.Value) error {
		switch {
		case !isSelect[i]:
			replies = append(replies, reply)
		case reply.IsError():
			return resp.Error(reply.Bytes())
		}
		return nil
	})
	return replies, err
}
