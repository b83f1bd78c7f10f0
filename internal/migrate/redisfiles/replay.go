package redisfiles

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/rdb"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store"
)

// databases is how many there are at most.
const databases = 256

// beginning is the instant at which all commands are carried out, ms. Redis expires no key while it
// reads its files: they say when a key was removed.
const beginning = 1

// replay is the state that the commands of append-only files make. Keys that no command has changed since the
// files were written anew stay there.
type replay struct {
	parts   []part
	changed changes
	table   *command.Table
	store   *store.Store
	db      int
	queue   [][][]byte // of the present transaction
	multi   bool
	// lost stands at the beginning of strings that replace values which cannot be taken. The reason is
	// behind it. So such a key can be renamed or removed as any other.
	lost    string
	refused map[string]int // commands that could not be repeated, by name
	notes   map[string]string
}

// part is an open file. A Redis that runs may append to it, or remove it. Only what it had at first is read, each
// time again.
type part struct {
	*os.File
	size int64
}

// openParts opens files. The caller closes them, also after an error.
func openParts(paths []string) (list []part, err error) {
	for _, path := range paths {
		f, err := os.Open(path) //nolint:gosec // the caller's file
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
		_ = f.Close() // it was only read
	}
}

// replayed reads the files of one append-only file, in order.
func replayed(ctx context.Context, paths []string) (*Data, error) {
	parts, err := openParts(paths)
	var d *Data
	if err == nil {
		d, err = replayedParts(ctx, parts)
	}
	if err != nil {
		closeParts(parts)
		return nil, err
	}
	return d, nil
}

func replayedParts(ctx context.Context, parts []part) (*Data, error) {
	table, err := command.Join(command.DataSpecs())
	if err != nil {
		return nil, err
	}
	p := &replay{parts: parts, changed: newChanges(table), table: table, store: store.New(databases), lost: "lost " + rand.Text() + " ", refused: map[string]int{}}
	p.store.Update(beginning, 0, func(tx *store.Tx) {
		tx.Begin(0)
		tx.ChangeSystem(func(s *store.System) {
			s.Settings = store.Settings{Databases: databases, MaxEntryBytes: maxValue, MaxBulkBytes: maxValue}
			s.Level = math.MaxInt // no other node takes part, so every command is available
		})
	})
	for _, f := range parts {
		// The next loop reports a missing end.
		if err := p.read(ctx, f, nobody, p.changed.note); err != nil && !errors.Is(err, io.ErrUnexpectedEOF) {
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
			d.remarks = append(d.remarks, "The end of "+filepath.Base(f.Name())+" is missing. Redis would start without its last command, too.")
			err = nil
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", f.Name(), err)
		}
	}
	d.notes = p.notes
	return d, nil
}

// read calls base with the keys at the beginning of a file, and then run with each command. The error is
// io.ErrUnexpectedEOF if the file ends within a command.
func (p *replay) read(ctx context.Context, f part, base func(r *rdb.Record) error, run func(args [][]byte) error) error {
	src := &source{ctx: ctx, in: io.NewSectionReader(f, 0, f.size)}
	in := bufio.NewReaderSize(src, bufferSize)
	if head, _ := in.Peek(1); len(head) > 0 && head[0] != '*' && head[0] != '#' {
		if err := p.base(in, base); err != nil {
			return err
		}
	}
	for {
		at := src.read - int64(in.Buffered())
		args, err := next(in)
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case errors.Is(err, resp.ErrMalformed):
			return fmt.Errorf("damaged at byte %d; redis-check-aof says more", at)
		case err != nil:
			return err
		}
		if len(args) > 0 {
			if err := run(args); errors.Is(err, errEnough) {
				return nil
			} else if err != nil {
				return fmt.Errorf("at byte %d: %w", at, err)
			}
		}
	}
}

// next reads a command. It returns none for a line that only says when the next one was written.
func next(in *bufio.Reader) (args [][]byte, err error) {
	first, err := in.Peek(1)
	if err != nil {
		return nil, err
	}
	if first[0] == '#' {
		_, err := in.ReadSlice('\n')
		return nil, ended(err)
	}
	request, err := resp.ReadReply(in, maxValue)
	if err != nil {
		return nil, ended(err)
	}
	if request.Kind() != resp.KindArray || len(request.Elems()) == 0 {
		return nil, resp.ErrMalformed
	}
	for _, word := range request.Elems() {
		if word.Kind() != resp.KindBulk {
			return nil, resp.ErrMalformed
		}
		args = append(args, word.Bytes())
	}
	return args, nil
}

// ended is an error of reading within a command.
func ended(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// nobody wants the keys at the beginning of a file.
func nobody(*rdb.Record) error { return nil }

// errEnough ends the reading of a file.
var errEnough = errors.New("enough")

// base calls do with the keys at the beginning of an append-only file.
func (p *replay) base(in *bufio.Reader, do func(r *rdb.Record) error) error {
	s := rdb.NewStream(in, maxValue)
	for {
		r, err := s.Next()
		p.notes = s.Notes()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			// Unlike a missing command, a missing key is no end that Redis would accept.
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

// stays reports whether a record of the beginning of a file is still as it is there.
func (p *replay) stays(r *rdb.Record) bool { return r.Library == nil && !p.changed.has(r.Key) }

// load takes over a record that commands may have changed.
func (p *replay) load(r *rdb.Record) error {
	if p.stays(r) {
		return nil
	}
	p.db = r.DB
	defer func() { p.db = 0 }() // where the first command finds itself
	if r.Lost != "" {
		p.lose(r.Key, r.Lost)
		return nil
	}
	return r.Commands(maxValue, func(args [][]byte) error {
		p.apply(args)
		return nil
	})
}

var errDatabase = fmt.Errorf("only databases below %d can be read", databases)

// run carries out a command, or keeps it until its transaction is complete.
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
	for _, args := range command.Settled(args) {
		p.apply(untilWhen(args))
	}
	return nil
}

// untilWhen gives RESTORE an instant in place of a life, which Redis writes before 7.0. That begins when the
// file is read.
func untilWhen(args [][]byte) [][]byte {
	if len(args) < 4 || !strings.EqualFold(string(args[0]), "restore") {
		return args
	}
	life, err := strconv.ParseInt(string(args[2]), 10, 64)
	until := []byte("ABSTTL")
	if err != nil || life <= 0 || slices.ContainsFunc(args[4:], func(o []byte) bool { return bytes.EqualFold(o, until) }) {
		return args
	}
	end := strconv.AppendInt(nil, clock.System{}.WallMilli()+life, 10)
	return slices.Concat(args[:2], [][]byte{end}, args[3:], [][]byte{until})
}

// anyWork is more than any command costs. A Redis has carried it out, and here nobody waits.
const anyWork = math.MaxInt64 / 2

// apply carries out a command.
func (p *replay) apply(args [][]byte) {
	spec, err := p.table.Lookup(args)
	if err != nil {
		p.unknown(args)
		return
	}
	failed := spec.Do.Check(args) != nil
	if !failed {
		c := command.Call{Spec: spec, DB: p.db, Args: args}
		p.store.Update(beginning, 0, func(tx *store.Tx) {
			tx.Spend(-anyWork)
			failed = c.Write(tx, command.Unobserved{}).IsError()
		})
	}
	if failed {
		p.refused[strings.ToUpper(spec.Name)]++
	}
}

// unknown notes that a key has what Holdfast does not know.
func (p *replay) unknown(args [][]byte) {
	const enough = 32 // letters of a name
	name := strings.ToUpper(string(args[0][:min(len(args[0]), enough)]))
	reason := fmt.Sprintf("value of the command %q", name)
	if strings.HasPrefix(name, "X") {
		reason = "stream"
	}
	switch at := keyOfUnknown(args); {
	case name == "PUBLISH", name == "SPUBLISH":
	case at == 0:
		p.refused[name]++
	default:
		p.lose(args[at], reason)
	}
}

// lose gives a key a string that says why its value cannot be taken. Its deadline stays.
func (p *replay) lose(key []byte, reason string) {
	p.apply([][]byte{[]byte("SET"), key, []byte(p.lost + reason), []byte("KEEPTTL")})
}

// records calls do with all libraries and keys.
func (p *replay) records(ctx context.Context, do func(r *rdb.Record) error) error {
	if err := p.refusals(do); err != nil {
		return err
	}
	if err := p.recordsThere(ctx, do); err != nil {
		return err
	}
	return p.recordsMade(ctx, do)
}

// recordsThere reads the keys again that no command has changed since the last rewrite.
func (p *replay) recordsThere(ctx context.Context, do func(r *rdb.Record) error) error {
	for _, f := range p.parts {
		err := p.read(ctx, f, func(r *rdb.Record) error {
			if p.stays(r) {
				return do(r)
			}
			return nil
		}, func([][]byte) error { return errEnough })
		if err != nil && !errors.Is(err, io.ErrUnexpectedEOF) { // the first command may be the one that is not whole
			return err
		}
	}
	return nil
}

// recordsMade calls do with the libraries and keys that commands have left.
func (p *replay) recordsMade(ctx context.Context, do func(r *rdb.Record) error) error {
	const together = 100
	var batch []rdb.Record
	p.store.View(beginning, 0, func(r *store.Reader) {
		for _, code := range r.Scripts().All(store.ScriptLibrary) {
			batch = append(batch, rdb.Record{Library: []byte(code)})
		}
	})
	for db := range databases {
		for cursor := uint64(0); ; {
			p.store.View(beginning, db, func(r *store.Reader) {
				cursor = r.Scan(cursor, together, func(e *store.Entry) { batch = append(batch, p.record(r, e)) })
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

// refusals calls do for each command that could not be repeated.
func (p *replay) refusals(do func(r *rdb.Record) error) error {
	for name, n := range p.refused {
		r := rdb.Record{Lost: fmt.Sprintf("command %q that cannot be repeated", name)}
		for range n {
			if err := do(&r); err != nil {
				return err
			}
		}
	}
	return nil
}

func (p *replay) record(r *store.Reader, e *store.Entry) rdb.Record {
	out := rdb.Record{DB: r.DB(), Key: []byte(e.Key()), Deadline: e.Deadline()}
	if v := e.Value(); v.Type() == store.TypeString {
		if reason, lost := strings.CutPrefix(string(v.Bytes()), p.lost); lost {
			out.Lost = reason
			return out
		}
	}
	out.Payload = command.Payload(e.Value(), int(e.Size()))
	return out
}
