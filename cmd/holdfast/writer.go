package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/holdfast/holdfast/internal/redis/rdb"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// writer writes records to the master of a cluster, also while another node becomes master.
type writer struct {
	server  server
	environ []string
	known   []string // the addresses of nodes
	conn    *connection
	pending []byte // commands that were not sent yet
	count   int    // of these
}

const (
	patience    = time.Minute            // without a master
	pause       = 100 * time.Millisecond // between two attempts
	dialLimit   = 3 * time.Second
	answerLimit = 30 * time.Second // for the commands that are sent together
	maxCommands = 10_000           // of these
)

func (w *writer) close() {
	if w.conn != nil {
		_ = w.conn.Close()
		w.conn = nil
	}
}

// connect connects to the master. It asks the known nodes who that is, and learns about others.
func (w *writer) connect(ctx context.Context) error {
	w.close()
	var failed error
	for i := 0; i < len(w.known); i++ { // grows meanwhile
		err := w.try(ctx, w.known[i])
		if err == nil {
			w.known[0], w.known[i] = w.known[i], w.known[0]
			return nil
		}
		failed = cmp.Or(failed, err)
	}
	return failed
}

// errNoMaster is the answer of a node that is not the master.
var errNoMaster = errors.New("no node is master at the moment")

// try connects to a node, and keeps the connection if that is the master.
func (w *writer) try(ctx context.Context, addr string) error {
	ctx, cancel := context.WithTimeout(ctx, dialLimit)
	defer cancel()
	s := w.server
	s.addr = addr
	conn, err := s.dial(ctx, w.environ)
	if err != nil {
		return err
	}
	role, err := conn.do(ctx, "ROLE")
	if parts := role.Elems(); err == nil && len(parts) >= 3 {
		if string(parts[0].Bytes()) == "master" {
			for _, replica := range parts[2].Elems() {
				w.learn(replica.Elems())
			}
			w.conn = conn
			return nil
		}
		w.learn(parts[1:])
	}
	return errors.Join(cmp.Or(err, errNoMaster), conn.Close())
}

// learn adds a node to the known ones. parts begin with its host and its port.
func (w *writer) learn(parts []resp.Value) {
	if len(parts) < 2 {
		return
	}
	port := string(parts[1].Bytes())
	if parts[1].Kind() == resp.KindInt {
		port = strconv.FormatInt(parts[1].Int64(), 10)
	}
	addr := net.JoinHostPort(string(parts[0].Bytes()), port)
	if !slices.Contains(w.known, addr) {
		w.known = append(w.known, addr)
	}
}

// write gives the keys their values. After an error that passes it begins again with the first record:
// the first command of each replaces what is there. most is as in rdb.Record.Commands.
func (w *writer) write(ctx context.Context, records []rdb.Record, most int64) error {
	end := clock.System{}.Boot() + patience
	for {
		err := w.attempt(ctx, records, most)
		if err == nil {
			return nil
		}
		for {
			if ctx.Err() != nil || !passes(err) || (clock.System{}).Boot() > end {
				return cmp.Or(ctx.Err(), err)
			}
			select {
			case <-ctx.Done():
			case <-time.After(pause):
			}
			if err = w.connect(ctx); err == nil {
				break
			}
		}
	}
}

func (w *writer) attempt(ctx context.Context, records []rdb.Record, most int64) error {
	w.pending, w.count = w.pending[:0], 0
	db := -1
	add := func(args [][]byte) error {
		w.pending = appendCommand(w.pending, args)
		if w.count++; w.count < maxCommands && len(w.pending) < bytesTogether {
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
		if err := r.Commands(most, add); err != nil {
			return err
		}
	}
	return w.flush(ctx)
}

func appendCommand(dst []byte, args [][]byte) []byte {
	words := make([]resp.Value, len(args))
	for i, arg := range args {
		words[i] = resp.Bulk(arg)
	}
	return resp.Array(words...).Append(dst, 2)
}

// flush sends the pending commands and returns the first error among the replies. The connection can
// then not be used any more.
func (w *writer) flush(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, answerLimit)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = w.conn.Close() })()
	if _, err := w.conn.Write(w.pending); err != nil {
		return err
	}
	for range w.count {
		reply, err := resp.ReadReply(w.conn.in, maxAnswer)
		if err != nil {
			return err
		}
		if reply.IsError() {
			return fmt.Errorf("the cluster refuses a key: %w", resp.Error(reply.Bytes()))
		}
	}
	w.pending, w.count = w.pending[:0], 0
	return nil
}
