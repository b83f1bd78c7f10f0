package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/holdfast/holdfast/internal/redis/rdb"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sharding/mesh"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store/slotmap"
)

// slotMap returns the node's slot map, or nil if its cluster is not sharded.
func (c *connection) slotMap(ctx context.Context) (*slotmap.State, error) {
	info, err := c.shardInfo(ctx)
	if info == nil {
		return nil, err
	}
	return info.State, nil
}

// shardInfo returns the reply to SHARD INFO, or nil if the node cannot be part of a shard.
func (c *connection) shardInfo(ctx context.Context) (info *mesh.Info, err error) {
	// Check INFO first, so that the SHARD INFO permission is needed only in cluster mode.
	reply, err := c.Do(ctx, "INFO", "cluster")
	if err != nil || !bytes.Contains(reply.Bytes(), []byte("cluster_enabled:1")) {
		return nil, err
	}
	switch reply, err = c.Do(ctx, "SHARD", "INFO"); {
	case errors.Is(err, resp.ErrEphemeral):
		return nil, nil
	case err != nil:
		return nil, err
	}
	return mesh.ParseInfo(reply.Bytes())
}

// checkServing returns an error if m is the slot map of a cluster that cannot serve any keys.
func checkServing(m *slotmap.State) error {
	if m.Offline() || m != nil && m.Removed {
		return errors.New(`the cluster is sharded but serves no slots; run "holdfast status" on it for the next step`)
	}
	return nil
}

// router holds a writer for each shard. An unsharded cluster counts as one shard with an empty ID.
type router struct {
	writers []*writer
	ids     []string // of the writers' shards
	table   slotmap.Table
}

// newRouter connects to the masters of all shards, given a writer for one of them. The
// caller must close the router, which also closes that writer.
func newRouter(ctx context.Context, first *writer) (*router, error) {
	r := &router{writers: []*writer{first}, ids: []string{""}}
	for i := 0; i < len(r.writers); i++ { // the list grows during the loop
		if err := r.open(ctx, i); err != nil {
			r.close()
			return nil, r.wrap(i, err)
		}
	}
	return r, nil
}

func (r *router) open(ctx context.Context, shard int) error {
	if w := r.writers[shard]; w.conn == nil {
		if err := w.connect(ctx); err != nil {
			return err
		}
	}
	m, err := r.refresh(ctx, shard)
	return cmp.Or(err, checkServing(m))
}

// refresh reads a shard's slot map, and adds its assignments and peers to the router.
func (r *router) refresh(ctx context.Context, shard int) (m *slotmap.State, err error) {
	w := r.writers[shard]
	err = w.retry(ctx, func() error {
		m, err = w.conn.slotMap(ctx)
		return err
	})
	if id := r.ids[shard]; err == nil && id != "" && (m == nil || m.ID != id) {
		err = fmt.Errorf("%s belongs to another cluster", w.known[0])
	}
	if err != nil || m == nil {
		return nil, err
	}
	r.ids[shard], r.table = m.ID, r.table.Merge(m.Table)
	for _, p := range m.Peers {
		if slices.Contains(r.ids, p.ID) {
			continue
		}
		peer := &writer{server: w.server, environ: w.environ}
		for i := range p.Nodes {
			peer.known = append(peer.known, mesh.Addr(&p.Nodes[i], w.server.tls))
		}
		r.writers, r.ids = append(r.writers, peer), append(r.ids, p.ID)
	}
	return m, nil
}

func (r *router) close() {
	for _, w := range r.writers {
		w.close()
	}
}

func (r *router) sharded() bool { return r.ids[0] != "" }

// wrap names the shard on which an error occurred.
func (r *router) wrap(shard int, err error) error {
	if !r.sharded() {
		return err
	}
	return fmt.Errorf("shard %s: %w", r.ids[shard], err)
}

// shardOf returns the index of the shard that serves a key, or 0 if that is unknown.
func (r *router) shardOf(key string) int {
	return max(0, slices.Index(r.ids, r.table.At(slotmap.SlotOf(key)).Shard))
}

// target combines the limits and states of all shards.
func (r *router) target(ctx context.Context) (all target, err error) {
	for i, w := range r.writers {
		t, err := w.target(ctx)
		if err != nil {
			return t, r.wrap(i, err)
		}
		t.maxBytes, t.hasKeys = min(t.maxBytes, cmp.Or(all.maxBytes, t.maxBytes)), t.hasKeys || all.hasKeys
		all = t
	}
	all.sharded = r.sharded()
	return all, nil
}

// write is like writer.write, but sends each key to its shard and each function library to all
// shards. It follows slots that migrate in the meantime.
func (r *router) write(ctx context.Context, records []rdb.Record, maxBytes int64) error {
	for end := clock.Mono() + retryTimeout; ; clock.Sleep(ctx, retryInterval) {
		var redirected []rdb.Record
		for i, part := range r.split(records) {
			if len(part) == 0 {
				continue
			}
			err := r.writers[i].write(ctx, part, maxBytes)
			if resp.Code(err) == "MOVED" && clock.Mono() < end { // either the slot or the master has moved
				redirected = append(redirected, part...)
				_, err = r.refresh(ctx, i)
			}
			if err != nil {
				return r.wrap(i, err)
			}
		}
		if records = redirected; len(records) == 0 {
			return nil
		}
	}
}

// split returns the records for each shard.
func (r *router) split(records []rdb.Record) [][]rdb.Record {
	parts := make([][]rdb.Record, len(r.writers))
	for i := range records {
		owner := r.shardOf(string(records[i].Key))
		for shard := range parts {
			if shard == owner || records[i].Library != nil {
				parts[shard] = append(parts[shard], records[i])
			}
		}
	}
	return parts
}
