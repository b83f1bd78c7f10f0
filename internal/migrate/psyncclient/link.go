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
)

// Place is a place in the stream of a Redis. The zero Place is before everything.
type Place struct {
	History string // the identity of the stream
	Offset  int64  // bytes before it
	DB      int    // selected there
	// Mark is how a Holdfast cluster names its state at this place. If another node of it has to send all keys,
	// it leaves out those that have not changed since. "" for a Redis.
	Mark string
	Keys int // that the state of Mark has; no more can be left out
	// Clock is the time of the cluster that follows, ms. What ended there before may be missing in its keys.
	Clock int64
}

// Link gets what a Redis sends to a replica. Its methods are for one goroutine, but for Ack and Close.
type Link struct {
	// Full says that the Redis sends all keys first: call Copy before Next. Changes says that it leaves out
	// those for which Unchanged is true.
	Full, Changes bool

	unchanged struct { // is complete when Copy has returned
		seed  string
		names []uint64 // in order
	}
	known  int // see Place.Keys
	client *Client
	in     *resp.Reader
	at     Place
	stream stream
	acked  atomic.Int64 // -1 while the keys are copied
	silent *time.Timer  // closes the connection
	end    func()       // ends beat
	ended  sync.WaitGroup
}

const (
	ackEvery = time.Second
	// silence is how long a Redis may send nothing. Usually it sends PING every ten seconds.
	silence = 60 * time.Second
	// valkeyVersion is a version of Valkey whose RDB package rdb reads.
	valkeyVersion = "9.0.0"
)

// Follow begins to follow the Redis from a place on, or with all its keys if it cannot go on from
// there. most bounds the memory of a command or a transaction, in bytes: a longer one is ErrStream. The caller
// closes the Link. Until then the Redis hears from it every second.
func (s *Server) Follow(ctx context.Context, from Place, most int64) (*Link, error) {
	c, err := s.Connect(ctx)
	if err != nil {
		return nil, err
	}
	l := &Link{client: c, at: from, known: from.Keys}
	if err := l.begin(ctx); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	limits := resp.DefaultLimits()
	limits.MaxQuery, limits.MaxArgs = int(most), int(most/wordSize) // a Redis takes more arguments than we do
	l.in = resp.NewReader(c.in, limits)
	l.stream.db, l.stream.most = l.at.DB, most
	l.acked.Store(l.at.Offset)
	if l.Full {
		l.acked.Store(-1)
	}
	l.silent = time.AfterFunc(silence, func() { _ = c.Close() })
	ctx, l.end = context.WithCancel(ctx)
	context.AfterFunc(ctx, func() { _ = c.Close() })
	l.ended.Go(func() { l.beat(ctx) })
	return l, nil
}

// ErrRefused is a server that has no stream for replicas, or not for this user.
var ErrRefused = errors.New("it refuses to be followed")

// refused wraps ErrRefused around the reply of such a server.
func refused(err error) error {
	if reply, ok := errors.AsType[resp.Error](err); ok && (strings.HasPrefix(string(reply), "ERR unknown command") || strings.HasPrefix(string(reply), "NOPERM")) {
		return fmt.Errorf("%w: %w", ErrRefused, err)
	}
	return err
}

// begin asks for the stream.
func (l *Link) begin(ctx context.Context) error {
	if _, err := l.client.Do(ctx, "REPLCONF", "capa", "eof", "capa", "psync2", "capa", "holdfast-lives"); err != nil {
		return refused(err)
	}
	if l.at.Mark != "" {
		if _, err := l.client.Do(ctx, "REPLCONF", "holdfast-since", l.at.Mark, "holdfast-clock", strconv.FormatInt(l.at.Clock, 10)); err != nil {
			return err
		}
	}
	// Valkey 9 sends fields with deadlines to those replicas only that say that they know them. Redis lacks this.
	if _, err := l.client.Do(ctx, "REPLCONF", "version", valkeyVersion); err != nil && !IsReply(err) {
		return err
	}
	history, next := "?", int64(-1)
	if l.at.History != "" {
		history, next = l.at.History, l.at.Offset+1
	}
	reply, err := l.client.Do(ctx, "PSYNC", history, strconv.FormatInt(next, 10))
	if err != nil {
		return refused(err)
	}
	words := strings.Fields(string(reply.Bytes()))
	switch {
	case len(words) > 2 && words[0] == "FULLRESYNC":
		l.Full, l.Changes = true, len(words) == 4 && words[3] == "CHANGES"
		l.at = Place{History: words[1]}
		l.at.Offset, err = strconv.ParseInt(words[2], 10, 64)
		return err
	case len(words) > 0 && len(words) < 3 && words[0] == "CONTINUE" && l.at.History != "":
		if len(words) == 2 { // it has become master since
			l.at.History = words[1]
		}
		return nil
	}
	return errors.New("its answer to PSYNC makes no sense")
}

// Place is where the next command begins.
func (l *Link) Place() Place { return l.at }

// Copy calls each with all keys and libraries of the Redis. most bounds the size of a value, in bytes. It
// ends with the error of each, if there is one.
func (l *Link) Copy(most int64, each func(r *rdb.Record) error) error {
	if err := l.client.skipLines(l.silent); err != nil {
		return err
	}
	line, err := l.client.in.ReadSlice('\n') // no more than the buffer has
	if err != nil {
		return err
	}
	size, ok := strings.CutPrefix(strings.TrimRight(string(line), "\r\n"), "$")
	if !ok {
		return errors.New("the copy does not begin as one")
	}
	mark, marked := strings.CutPrefix(size, "EOF:")
	in := rdb.NewStream(l.client.in, most)
	for {
		l.silent.Reset(silence)
		r, err := in.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		switch {
		case err != nil:
		case r.Unchanged != nil:
			if len(l.unchanged.names) <= l.known { // otherwise it is certain that they do not fit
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
		if _, err := io.ReadFull(l.client.in, end); err != nil {
			return err
		}
		if string(end) != mark {
			return errors.New("the copy does not end as announced")
		}
	}
	l.Ack(l.at.Offset)
	return l.report() // the Redis sends nothing more before
}

// Unchanged reports whether a key is there that the copy has left out.
func (l *Link) Unchanged(db int, key string) bool {
	if len(l.unchanged.names) == 0 {
		return false
	}
	_, found := slices.BinarySearch(l.unchanged.names, rdb.ShortName(l.unchanged.seed, db, []byte(key)))
	return found
}

// LeftOut is how many keys the copy has left out.
func (l *Link) LeftOut() int { return len(l.unchanged.names) }

// Next waits for more of the stream, and returns what it has changed. That may be nothing. The
// arguments are valid until the next call. The error is ErrStream if another connection would not get further.
func (l *Link) Next() ([]Step, error) {
	commands, err := l.in.ReadPipeline()
	if IsReply(err) || errors.Is(err, resp.ErrQueryLimit) {
		return nil, fmt.Errorf("%w: %w", ErrStream, err)
	}
	if err != nil {
		return nil, err
	}
	l.silent.Reset(silence)
	steps, err := l.stream.steps(l.at.Offset, commands)
	for i := range commands {
		l.at.Offset += int64(commands[i].Size)
	}
	l.at.DB = l.stream.db
	return steps, err
}

// Ack says that everything before an offset has been kept. The Redis shows it as the state of the
// replica.
func (l *Link) Ack(offset int64) { l.acked.Store(offset) }

// beat reports to the Redis until ctx ends.
func (l *Link) beat(ctx context.Context) {
	t := time.NewTicker(ackEvery)
	defer t.Stop()
	for {
		if l.report() != nil {
			return // Next gets the error, too
		}
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
	}
}

// report tells the Redis what was acknowledged.
func (l *Link) report() error {
	text := []byte{'\n'} // a sign of life during the copy
	if offset := l.acked.Load(); offset >= 0 {
		text = resp.AppendRequest(nil, "REPLCONF", "ACK", strconv.FormatInt(offset, 10))
	}
	_, err := l.client.conn.Write(text)
	return err
}

// Close ends the connection.
func (l *Link) Close() {
	l.end()
	l.silent.Stop()
	_ = l.client.Close()
	l.ended.Wait()
}

// Step is what a Redis has done at once: a command or a transaction.
type Step struct {
	Effects []command.Effect
	Offset  int64 // behind it
	DB      int   // selected there
}
