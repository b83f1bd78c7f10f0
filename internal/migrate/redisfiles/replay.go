package redisfiles

import (
	"bufio"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/rdb"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store"
	"github.com/holdfast/holdfast/store/primacy"
)

// databases is the number of databases that an AOF may use.
const databases = 256

// replay holds the state produced by replaying an AOF. Keys that have not been modified since the
// last rewrite stay on disk.
type replay struct {
	parts   []part
	changed changes
	table   *command.Table
	store   *store.Store
	db      int
	queue   [][][]byte // commands of the current transaction
	multi   bool
	// lost is the prefix of the placeholder strings that stand in for unsupported values. The rest
	// of a placeholder is the reason that the value was lost. Placeholders can be renamed or
	// deleted like any other key.
	lost     string
	failed   map[string]int // number of commands that could not be replayed, by name
	metadata map[string]string
}

// part is an open AOF file. A running Redis server may append to it or delete it, so every pass
// reads only up to the size that the file had when it was opened.
type part struct {
	*os.File
	size int64
}

// openParts opens the given files. The caller must close them, even after an error.
func openParts(paths []string) (list []part, err error) {
	for _, path := range paths {
		f, err := os.Open(path) //nolint:gosec // the path comes from the caller
		if err != nil {
			return list, err
		}
		list = append(list, part{File: f})
		info, err := f.Stat()
		if err != nil {
			return list, err
		}
		list[len(list)-1].size = info.Size()
	}
	return list, nil
}

func closeParts(list []part) {
	for _, f := range list {
		_ = f.Close() // the file was only read
	}
}

func replayFiles(ctx context.Context, paths []string) (*Data, error) {
	parts, err := openParts(paths)
	var d *Data
	if err == nil {
		d, err = replayParts(ctx, parts)
	}
	if err != nil {
		closeParts(parts)
	}
	return d, err
}

func replayParts(ctx context.Context, parts []part) (*Data, error) {
	table, err := command.Join(command.DataSpecs())
	if err != nil {
		return nil, err
	}
	p := &replay{parts: parts, changed: newChanges(table), table: table, store: store.New(databases), lost: "lost " + rand.Text() + " ", failed: map[string]int{}}
	// All commands execute at the current time, which stream consumers and the relative TTLs of
	// Redis 6 need. As in Redis, no keys expire, because the AOF records their deletion explicitly.
	p.store.Update(clock.System{}.WallMilli(), 0, func(tx *store.Tx) {
		tx.Begin(0)
		tx.SetPrimacy(&primacy.State{Phase: primacy.Syncing})
		tx.ChangeSystem(func(s *store.System) {
			s.Settings = store.Settings{Databases: databases, MaxEntryBytes: maxValue, MaxBulkBytes: maxValue}
			s.Level = math.MaxInt // there are no peers, so every command is available
		})
	})
	for _, f := range parts {
		// The first pass only collects the modified keys. The second pass reports truncation.
		if err := p.read(ctx, f, skipRecord, p.changed.record); err != nil && !errors.Is(err, io.ErrUnexpectedEOF) {
			return nil, fmt.Errorf("%s: %w", f.Name(), err)
		}
	}
	d := &Data{replayed: p}
	for i, f := range parts {
		p.db, p.multi = 0, false
		err := p.read(ctx, f, p.load, p.run)
		if err == nil && p.multi {
			err = io.ErrUnexpectedEOF
		}
		if errors.Is(err, io.ErrUnexpectedEOF) && i == len(parts)-1 {
			d.warnings = append(d.warnings, filepath.Base(f.Name())+" is truncated. Ignoring the incomplete last command, as Redis would.")
			err = nil
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", f.Name(), err)
		}
	}
	d.metadata = p.metadata
	return d, nil
}

// read calls the base function for each key in the file's RDB preamble, and then the run function
// for each command. It returns io.ErrUnexpectedEOF if the file ends in the middle of a command.
func (p *replay) read(ctx context.Context, f part, base func(r *rdb.Record) error, run func(args [][]byte) error) error {
	src := &source{ctx: ctx, in: io.NewSectionReader(f, 0, f.size)}
	in := bufio.NewReaderSize(src, bufferSize)
	if head, _ := in.Peek(1); len(head) > 0 && head[0] != '*' && head[0] != '#' {
		if err := p.readPreamble(in, base); err != nil {
			return err
		}
	}
	for {
		at := src.read - int64(in.Buffered())
		args, err := readCommand(in)
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case errors.Is(err, resp.ErrMalformed):
			return fmt.Errorf("the file is corrupt at byte %d; run redis-check-aof for details", at)
		case err != nil:
			return err
		}
		if len(args) > 0 {
			if err := run(args); errors.Is(err, errStop) {
				return nil
			} else if err != nil {
				return fmt.Errorf("at byte %d: %w", at, err)
			}
		}
	}
}

// readCommand reads one command. It returns nil for a timestamp annotation.
func readCommand(in *bufio.Reader) (args [][]byte, err error) {
	first, err := in.Peek(1)
	if err != nil {
		return nil, err
	}
	if first[0] == '#' {
		_, err := in.ReadSlice('\n')
		return nil, noEOF(err)
	}
	request, err := resp.ReadReply(in, maxValue)
	if err != nil {
		return nil, noEOF(err)
	}
	if request.Kind() != resp.KindArray || len(request.Elems()) == 0 {
		return nil, resp.ErrMalformed
	}
	for _, arg := range request.Elems() {
		if arg.Kind() != resp.KindBulk {
			return nil, resp.ErrMalformed
		}
		args = append(args, arg.Bytes())
	}
	return args, nil
}

func noEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

func skipRecord(*rdb.Record) error { return nil }

// errStop is returned by a callback to stop reading a file early.
var errStop = errors.New("stop reading")

func (p *replay) readPreamble(in *bufio.Reader, do func(r *rdb.Record) error) error {
	s := rdb.NewStream(in, maxValue)
	for {
		r, err := s.Next()
		p.metadata = s.Aux()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			// Redis tolerates a truncated command, but not a truncated preamble.
			return fmt.Errorf("%w: %s", rdb.ErrFormat, err.Error())
		}
		if r.DB >= databases {
			return errDatabase
		}
		if err := do(&r); err != nil {
			return err
		}
	}
}

// isUnmodified reports whether the preamble record r is a key that the commands leave untouched.
func (p *replay) isUnmodified(r *rdb.Record) bool { return r.Library == nil && !p.changed.has(r.Key) }

// load adds the preamble record r to the store if any command may modify it.
func (p *replay) load(r *rdb.Record) error {
	if p.isUnmodified(r) {
		return nil
	}
	p.db = r.DB
	defer func() { p.db = 0 }() // commands start in database 0
	if r.Unsupported != "" {
		p.markLost(r.Key, r.Unsupported)
		return nil
	}
	err := r.Commands(maxValue, func(args [][]byte) error {
		p.apply(args)
		return nil
	})
	if errors.Is(err, rdb.ErrStreamName) {
		p.markLost(r.Key, err.Error())
		return nil
	}
	return err
}

var errDatabase = fmt.Errorf("only database indexes below %d are supported", databases)

// run executes a command, or queues it until its transaction is complete.
func (p *replay) run(args [][]byte) error {
	switch strings.ToLower(string(args[0])) {
	case "multi":
		p.multi, p.queue = true, nil
		return nil
	case "exec":
		queue := p.queue
		p.multi, p.queue = false, nil
		for _, args := range queue {
			if err := p.run(args); err != nil {
				return err
			}
		}
		return nil
	}
	if p.multi {
		p.queue = append(p.queue, args)
		return nil
	}
	if len(args) == 2 && strings.EqualFold(string(args[0]), "select") {
		db, err := strconv.Atoi(string(args[1]))
		if err != nil || db < 0 || db >= databases {
			return errDatabase
		}
		p.db = db
		return nil
	}
	for _, args := range command.RewriteNewer(args) {
		p.apply(args)
	}
	return nil
}

// unlimitedWork is a work budget that no command can exceed. No limit is needed, because Redis has
// already executed the command and no client is waiting.
const unlimitedWork = math.MaxInt64 / 2

func (p *replay) apply(args [][]byte) {
	spec, err := p.table.Lookup(args)
	if err != nil {
		p.handleUnsupported(args)
		return
	}
	failed := spec.Do.Check(args) != nil
	if !failed {
		c := command.Call{Spec: spec, DB: p.db, Args: args}
		p.store.Update(0, 0, func(tx *store.Tx) {
			tx.Extend(unlimitedWork)
			failed = c.Write(tx, command.NopObserver{}).IsError()
		})
	}
	if failed {
		p.failed[strings.ToUpper(spec.Name)]++
	}
}

// handleUnsupported marks the key of an unsupported command as lost. It assumes that the key is the
// first argument.
func (p *replay) handleUnsupported(args [][]byte) {
	const maxName = 32 // maximum length of a reported command name
	name := strings.ToUpper(string(args[0][:min(len(args[0]), maxName)]))
	switch {
	case name == "PUBLISH", name == "SPUBLISH":
	case len(args) < 2:
		p.failed[name]++
	default:
		p.markLost(args[1], fmt.Sprintf("value written by unsupported command %q", name))
	}
}

// markLost replaces a key's value with a placeholder that records the reason. The TTL is preserved.
func (p *replay) markLost(key []byte, reason string) {
	p.apply([][]byte{[]byte("SET"), key, []byte(p.lost + reason), []byte("KEEPTTL")})
}

// records yields all libraries and keys.
func (p *replay) records(ctx context.Context, do func(r *rdb.Record) error) error {
	if err := p.failureRecords(do); err != nil {
		return err
	}
	if err := p.unmodifiedRecords(ctx, do); err != nil {
		return err
	}
	return p.replayedRecords(ctx, do)
}

// unmodifiedRecords rereads the keys that were not modified since the last rewrite.
func (p *replay) unmodifiedRecords(ctx context.Context, do func(r *rdb.Record) error) error {
	for _, f := range p.parts {
		err := p.read(ctx, f, func(r *rdb.Record) error {
			if p.isUnmodified(r) {
				return do(r)
			}
			return nil
		}, func([][]byte) error { return errStop })
		// The first command may be truncated.
		if err != nil && !errors.Is(err, io.ErrUnexpectedEOF) {
			return err
		}
	}
	return nil
}

// replayedRecords yields the libraries and keys in the in-memory store.
func (p *replay) replayedRecords(ctx context.Context, do func(r *rdb.Record) error) error {
	const batchSize = 100
	var batch []rdb.Record
	p.store.View(0, 0, func(r *store.Reader) {
		for _, code := range r.Scripts().All(store.ScriptLibrary) {
			batch = append(batch, rdb.Record{Library: []byte(code)})
		}
	})
	for db := range databases {
		for cursor := uint64(0); ; {
			p.store.Update(0, 0, func(tx *store.Tx) { // a View would hide the expired keys
				tx.Begin(db)
				cursor = tx.Scan(cursor, batchSize, func(e *store.Entry) { batch = append(batch, p.record(&tx.Reader, e)) })
			})
			for i := range batch {
				if err := errors.Join(ctx.Err(), do(&batch[i])); err != nil {
					return err
				}
			}
			batch = batch[:0]
			if cursor == 0 {
				break
			}
		}
	}
	return nil
}

// failureRecords yields a record for each command that could not be replayed.
func (p *replay) failureRecords(do func(r *rdb.Record) error) error {
	for name, n := range p.failed {
		r := rdb.Record{Unsupported: fmt.Sprintf("command %q that cannot be replayed", name)}
		for range n {
			if err := do(&r); err != nil {
				return err
			}
		}
	}
	return nil
}

func (p *replay) record(r *store.Reader, e *store.Entry) rdb.Record {
	out := rdb.Record{DB: r.DB(), Key: []byte(e.Key()), ExpireTime: e.ExpireTime()}
	if v := e.Value(); v.Type() == store.TypeString {
		if reason, lost := strings.CutPrefix(string(v.Bytes()), p.lost); lost {
			out.Unsupported = reason
			return out
		}
	}
	out.Payload = command.DumpPayload(e.Value(), int(e.Size()))
	return out
}
