package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/holdfast/holdfast/internal/redis/rdb"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// writer writes records to a cluster's master, following it across failovers.
type writer struct {
	server  server
	environ []string
	known   []string // node addresses; the master is first
	conn    *connection
	pending []byte // commands not yet sent
	count   int    // number of commands in pending
}

const (
	retryTimeout  = time.Minute // how long to keep retrying while there is no master
	retryInterval = 100 * time.Millisecond
	probeTimeout  = 3 * time.Second // for connecting to a node and asking for its role
	maxCommands   = 10_000          // maximum commands per pipeline
)

func (w *writer) close() {
	if w.conn != nil {
		_ = w.conn.Close()
		w.conn = nil
	}
}

// connect finds and connects to the master, discovering other nodes along the way.
func (w *writer) connect(ctx context.Context) error {
	w.close()
	var failed error
	for i := 0; i < len(w.known); i++ { // w.known may grow during the loop
		err := w.try(ctx, w.known[i])
		if err == nil {
			w.known[0], w.known[i] = w.known[i], w.known[0]
			return nil
		}
		failed = cmp.Or(failed, err)
	}
	return failed
}

var errNoMaster = errors.New("the cluster currently has no master")

// try connects to a node and keeps the connection if the node is the master.
func (w *writer) try(ctx context.Context, addr string) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	s := w.server
	s.addr = addr
	conn, err := s.dial(ctx, w.environ)
	if err != nil {
		return err
	}
	role, err := conn.role(ctx)
	for _, other := range role.others {
		if !slices.Contains(w.known, other) {
			w.known = append(w.known, other)
		}
	}
	switch {
	case role.phase != "":
		err = fmt.Errorf(`the cluster rejects writes because its phase is %s; run "holdfast status" for details`, role.phase)
	case role.master:
		w.conn = conn
		return nil
	}
	return errors.Join(cmp.Or(err, errNoMaster), conn.Close())
}

// write sends the records to the master. After a retryable error it starts over, which is safe
// because each record's first command replaces the key. See rdb.Record.Commands for maxBytes.
func (w *writer) write(ctx context.Context, records []rdb.Record, maxBytes int64) error {
	return w.retry(ctx, func() error { return w.attempt(ctx, records, maxBytes) })
}

// retry connects to the master if necessary, and calls fn until it succeeds or fails permanently.
func (w *writer) retry(ctx context.Context, fn func() error) error {
	for end := clock.Mono() + retryTimeout; ; clock.Sleep(ctx, retryInterval) {
		var err error
		if w.conn == nil {
			err = w.connect(ctx)
		}
		if err == nil {
			if err = fn(); err == nil {
				return nil
			}
		}
		if w.close(); ctx.Err() != nil || resp.IsPermanent(err) || clock.Mono() > end {
			return cmp.Or(ctx.Err(), err)
		}
	}
}

func (w *writer) attempt(ctx context.Context, records []rdb.Record, maxBytes int64) error {
	w.pending, w.count = w.pending[:0], 0
	db := -1
	add := func(args [][]byte) error {
		w.pending = appendCommand(w.pending, args)
		if w.count++; w.count < maxCommands && len(w.pending) < maxBatchBytes {
			return nil
		}
		return w.flush(ctx)
	}
	for i := range records {
		r := &records[i]
		if r.DB != db {
			db = r.DB
			if err := add([][]byte{[]byte("SELECT"), strconv.AppendInt(nil, int64(db), 10)}); err != nil {
				return err
			}
		}
		if err := r.Commands(maxBytes, add); err != nil {
			return err
		}
	}
	return w.flush(ctx)
}

func appendCommand(dst []byte, args [][]byte) []byte {
	return resp.ArrayOf(args, resp.Bulk).Append(dst, 2)
}

// flush sends the pending commands and returns the first error reply, if any. After an error, the
// connection is unusable.
func (w *writer) flush(ctx context.Context) error {
	err := w.conn.PipelineEncoded(ctx, w.pending, w.count, func(_ int, reply resp.Value) error {
		if reply.IsError() {
			return fmt.Errorf("the cluster rejected a key: %w", resp.Error(reply.Bytes()))
		}
		return nil
	})
	w.pending, w.count = w.pending[:0], 0
	return err
}
