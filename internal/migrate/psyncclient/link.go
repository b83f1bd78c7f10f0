// Package psyncclient implements the replica side of Redis replication. It receives a full sync and
// then a stream of writes with their offsets. The caller is responsible for applying them.
package psyncclient

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/rdb"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/redis/respclient"
	"github.com/holdfast/holdfast/internal/sys/wake"
)

// Position is a position in a Redis replication stream. The zero Position requests a full sync.
type Position struct {
	History string // replication ID
	Offset  int64  // replication offset
	DB      int    // selected database
	// Mark identifies a Holdfast cluster's state at this position; it is empty for a Redis server.
	// If the replica later needs a full sync, any node in that cluster can omit the keys that have
	// not changed since the mark.
	Mark string
	Keys int // number of keys the replica had at Mark; at most this many can be omitted
	// Clock is the replica's cluster time in ms. Keys that expired before then may be missing from
	// the replica.
	Clock int64
}

// ErrNoMaster is returned by End if the server is not a master.
var ErrNoMaster = errors.New("the server is not a master")

// End returns the current end of the server's replication stream. A Holdfast node that has a stream
// reports it regardless of its role, because a fenced cluster must still be drained.
func End(ctx context.Context, c *respclient.Client) (Position, error) {
	info, err := c.Info(ctx, "replication")
	if err != nil {
		return Position{}, err
	}
	end, offset := Position{History: info["master_replid"]}, info["master_repl_offset"]
	// On a Holdfast node, master_repl_offset refers to the Raft log, so use the stream fields
	// instead.
	if id, ok := info["holdfast_stream_id"]; ok {
		end.History, offset, end.Mark = id, info["holdfast_stream_offset"], info["holdfast_stream_mark"]
	} else if role := info["role"]; role != "master" {
		return Position{}, fmt.Errorf("%w: its role is %q", ErrNoMaster, role)
	}
	end.Offset, err = strconv.ParseInt(offset, 10, 64)
	return end, err
}

// Link is a replication connection to a Redis server. Only Ack and Close are safe for concurrent
// use.
type Link struct {
	// Full is set for a full sync, in which case Copy must be called before Next. Changes is set if
	// the sync omits unchanged keys; see Unchanged.
	Full, Changes bool

	unchanged struct { // complete once Copy has returned
		seed  string
		names []uint64 // sorted fingerprints of the omitted keys
	}
	known  int // number of keys the replica had; see Position.Keys
	client *respclient.Client
	in     *resp.Reader
	at     Position
	stream stream
	acked  atomic.Int64 // offset to acknowledge; -1 during the full sync
	cancel func()       // stops ackLoop
	ended  sync.WaitGroup
}

const (
	ackEvery = time.Second
	partSize = 512 << 10 // approximate bytes per part of a large collection
	// valkeyVersion is the version reported to Valkey servers. Package rdb can read the RDB format
	// of that version.
	valkeyVersion = "9.0.0"
)

// Follow starts replicating at the given position, falling back to a full sync if the server cannot
// continue from there. The stream fails with ErrStream if a command or transaction is larger than
// limit bytes. The Link acknowledges its offset every second until the caller closes it. The Link
// takes over the connection, which is closed if Follow fails.
func Follow(ctx context.Context, c *respclient.Client, from Position, limit int64) (*Link, error) {
	l := &Link{client: c, at: from, known: from.Keys}
	if err := l.handshake(ctx); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	limits := resp.DefaultLimits()
	// Redis accepts more arguments per command than Holdfast, so replace the default limits.
	limits.MaxQuery, limits.MaxArgs = int(limit), int(limit/argSize)
	l.in = resp.NewReader(c.Reader(), limits)
	l.stream.db, l.stream.limit = l.at.DB, limit
	l.acked.Store(l.at.Offset)
	if l.Full {
		l.acked.Store(-1)
	}
	ctx, l.cancel = context.WithCancel(ctx)
	context.AfterFunc(ctx, func() { _ = c.Close() })
	l.ended.Go(func() { l.ackLoop(ctx) })
	return l, nil
}

// ErrRefused is returned when the server does not support replication or does not allow this user
// to replicate.
var ErrRefused = errors.New("the server rejected the replication request")

// wrapRefusal wraps err in ErrRefused if it is an unknown-command or permission error.
func wrapRefusal(err error) error {
	if reply, ok := errors.AsType[resp.Error](err); ok && (strings.HasPrefix(string(reply), "ERR unknown command") || strings.HasPrefix(string(reply), "NOPERM")) {
		return fmt.Errorf("%w: %w", ErrRefused, err)
	}
	return err
}

// handshake requests the replication stream.
func (l *Link) handshake(ctx context.Context) error {
	if _, err := l.client.Do(ctx, "REPLCONF", "capa", "eof", "capa", "psync2", "capa", "holdfast-lives"); err != nil {
		return wrapRefusal(err)
	}
	if l.at.Mark != "" {
		if _, err := l.client.Do(ctx, "REPLCONF", "holdfast-since", l.at.Mark, "holdfast-clock", strconv.FormatInt(l.at.Clock, 10)); err != nil {
			return err
		}
	}
	// Valkey 9 sends hash field TTLs only to replicas that declare a recent version. Redis rejects
	// this option.
	if _, err := l.client.Do(ctx, "REPLCONF", "version", valkeyVersion); err != nil && !respclient.IsReply(err) {
		return err
	}
	history, next := "?", int64(-1)
	if l.at.History != "" {
		history, next = l.at.History, l.at.Offset+1
	}
	reply, err := l.client.Do(ctx, "PSYNC", history, strconv.FormatInt(next, 10))
	if err != nil {
		return wrapRefusal(err)
	}
	fields := strings.Fields(string(reply.Bytes()))
	switch {
	case len(fields) > 2 && fields[0] == "FULLRESYNC":
		l.Full, l.Changes = true, len(fields) == 4 && fields[3] == "CHANGES"
		l.at = Position{History: fields[1]}
		l.at.Offset, err = strconv.ParseInt(fields[2], 10, 64)
		return err
	case len(fields) > 0 && len(fields) < 3 && fields[0] == "CONTINUE" && l.at.History != "":
		if len(fields) == 2 { // the server was promoted and has a new replication ID
			l.at.History = fields[1]
		}
		return nil
	}
	return errors.New("invalid reply to PSYNC")
}

// Position returns the position of the next command.
func (l *Link) Position() Position { return l.at }

// Copy reads the full sync and passes every key, function library and batch of tombstones to the
// callback, stopping at the first error. A large collection is passed in several parts; see
// rdb.Stream.Split. A string or a part may be at most limit bytes long.
func (l *Link) Copy(limit int64, each func(r *rdb.Record) error) error {
	if err := l.client.SkipKeepalives(); err != nil {
		return err
	}
	line, err := l.client.Reader().ReadSlice('\n') // limited to the buffer size
	if err != nil {
		return err
	}
	size, ok := strings.CutPrefix(strings.TrimRight(string(line), "\r\n"), "$")
	if !ok {
		return errors.New("the full sync has an invalid header")
	}
	mark, marked := strings.CutPrefix(size, "EOF:")
	in := rdb.NewStream(l.client.Reader(), limit)
	in.Split(partSize)
	in.KeepTombstones()
	for {
		r, err := in.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		switch {
		case err != nil:
		case r.Unchanged != nil:
			// Stop recording once the server has omitted more keys than the replica had. That
			// already proves a mismatch, and stopping limits memory use.
			if len(l.unchanged.names) <= l.known {
				l.unchanged.names = append(l.unchanged.names, r.Unchanged...)
			}
		default:
			err = each(&r)
		}
		if err != nil {
			return err
		}
	}
	l.unchanged.seed = mark
	slices.Sort(l.unchanged.names)
	if marked {
		end := make([]byte, len(mark))
		if _, err := io.ReadFull(l.client.Reader(), end); err != nil {
			return err
		}
		if string(end) != mark {
			return errors.New("invalid EOF marker after the full sync")
		}
	}
	l.Ack(l.at.Offset)
	return l.sendAck() // Redis waits for this acknowledgment before it streams commands
}

// Unchanged reports whether the full sync omitted the key because it has not changed.
func (l *Link) Unchanged(db int, key string) bool {
	if len(l.unchanged.names) == 0 {
		return false
	}
	_, found := slices.BinarySearch(l.unchanged.names, rdb.Fingerprint(l.unchanged.seed, db, []byte(key)))
	return found
}

// Omitted returns the number of keys that the full sync omitted.
func (l *Link) Omitted() int { return len(l.unchanged.names) }

// Next blocks until more data arrives and returns any steps that are now complete. Their arguments
// are valid until the next call. Next returns ErrStream if reconnecting would not help.
func (l *Link) Next() ([]Step, error) {
	commands, err := l.in.ReadPipeline()
	if respclient.IsReply(err) || errors.Is(err, resp.ErrQueryLimit) {
		return nil, fmt.Errorf("%w: %w", ErrStream, err)
	}
	if err != nil {
		return nil, err
	}
	steps, err := l.stream.steps(l.at.Offset, commands)
	for i := range commands {
		l.at.Offset += int64(commands[i].Size)
	}
	l.at.DB = l.stream.db
	return steps, err
}

// Ack records that everything before offset has been stored. The server reports this value as the
// replica's offset.
func (l *Link) Ack(offset int64) { l.acked.Store(offset) }

func (l *Link) ackLoop(ctx context.Context) {
	t := time.NewTicker(ackEvery)
	defer t.Stop()
	for l.sendAck() == nil { // Next sees the error as well
		if !wake.Wait(ctx, t.C) {
			return
		}
	}
}

func (l *Link) sendAck() error {
	text := []byte{'\n'} // keepalive during the full sync
	if offset := l.acked.Load(); offset >= 0 {
		text = resp.AppendRequest(nil, "REPLCONF", "ACK", strconv.FormatInt(offset, 10))
	}
	_, err := l.client.Write(text)
	return err
}

// Close closes the connection.
func (l *Link) Close() {
	l.cancel()
	_ = l.client.Close()
	l.ended.Wait()
}

// Step is an atomic change on the source: one command or one transaction.
type Step struct {
	Effects []command.Effect
	Offset  int64 // stream offset after the step
	DB      int   // selected database after the step
}
