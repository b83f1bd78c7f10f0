// Package redisfiles reads the persistence files of Redis and Valkey: an RDB file, an append-only
// file (AOF), or an AOF directory. It yields the keys as rdb records and never modifies the files.
//
// Many AOF commands, such as INCR, depend on a key's previous value. The commands are therefore
// replayed against an in-memory store first, so that the records hold final values and the caller
// can safely retry writing them.
package redisfiles

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast/holdfast/internal/migrate/replicator"
	"github.com/holdfast/holdfast/internal/redis/rdb"
	"github.com/holdfast/holdfast/internal/redis/redisconf"
)

// maxValue is the maximum size of a value or an AOF command. It equals the Redis string limit.
const maxValue = 512 << 20

const bufferSize = 1 << 20

// Data is an open set of Redis files. It is not safe for concurrent use.
type Data struct {
	rdb      *os.File // nil for an AOF
	replayed *replay
	metadata map[string]string
	warnings []string
}

// Open opens an RDB file, an AOF, an AOF directory, or an AOF manifest. An AOF is replayed
// immediately, which needs enough memory for all keys that its commands modify.
func Open(ctx context.Context, path string) (*Data, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if info.IsDir() {
		if path, err = findManifest(path); err != nil {
			return nil, err
		}
	}
	if strings.HasSuffix(path, manifestSuffix) {
		parts, err := readManifest(path)
		if err != nil {
			return nil, err
		}
		return replayFiles(ctx, parts)
	}
	f, err := os.Open(path) //nolint:gosec // the path comes from the caller
	if err != nil {
		return nil, err
	}
	d := &Data{rdb: f}
	isAOF, err := d.isAOF(ctx)
	if err == nil && !isAOF {
		return d, nil
	}
	_ = f.Close() // the file was only read
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return replayFiles(ctx, []string{path})
}

// Close closes the files.
func (d *Data) Close() error {
	if d.rdb == nil {
		closeParts(d.replayed.parts)
		d.replayed.store.Close()
		return nil
	}
	return d.rdb.Close()
}

// Metadata returns the server's auxiliary fields, such as redis-ver; see rdb.Stream.
func (d *Data) Metadata() map[string]string { return d.metadata }

// Warnings returns any warnings about the files that should be shown to the operator.
func (d *Data) Warnings() []string { return d.warnings }

// Records passes each record to the callback and stops at the first read or callback error. It may
// be called repeatedly. It skips the libraries in which a live import has recorded its epoch.
func (d *Data) Records(ctx context.Context, do func(r *rdb.Record) error) error {
	return d.records(ctx, func(r *rdb.Record) error {
		if replicator.IsEpochLibrary(r.Library) {
			return nil
		}
		return do(r)
	})
}

func (d *Data) records(ctx context.Context, do func(r *rdb.Record) error) error {
	if d.rdb == nil {
		return d.replayed.records(ctx, do)
	}
	s, err := d.stream(ctx)
	if err != nil {
		return err
	}
	for {
		r, err := s.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil {
			err = do(&r)
		}
		if err != nil {
			return err
		}
	}
}

// stream reads the RDB file from the start.
func (d *Data) stream(ctx context.Context) (*rdb.Stream, error) {
	if _, err := d.rdb.Seek(0, io.SeekStart); err != nil {
		return nil, err
	}
	return rdb.NewStream(bufio.NewReaderSize(&source{ctx: ctx, in: d.rdb}, bufferSize), maxValue), nil
}

// isAOF reports whether the file is an AOF. Since Redis 4, an AOF may start with an RDB preamble,
// which identifies itself in an auxiliary field.
func (d *Data) isAOF(ctx context.Context) (bool, error) {
	var head [1]byte
	if _, err := d.rdb.ReadAt(head[:], 0); err != nil && !errors.Is(err, io.EOF) {
		return false, err
	}
	if head[0] == '*' || head[0] == '#' {
		return true, nil
	}
	s, err := d.stream(ctx)
	if err != nil {
		return false, err
	}
	if _, err := s.Next(); err != nil && !errors.Is(err, io.EOF) {
		return false, err
	}
	d.metadata = s.Aux()
	return d.metadata["aof-preamble"] == "1" || d.metadata["aof-base"] == "1", nil
}

const manifestSuffix = ".manifest"

// findManifest returns the path of the only manifest in dir.
func findManifest(dir string) (string, error) {
	found, err := fs.Glob(os.DirFS(dir), "*"+manifestSuffix)
	if err != nil {
		return "", err
	}
	if len(found) != 1 {
		return "", fmt.Errorf("%s: found %d files matching *%s, expected exactly one; specify the file to import", dir, len(found), manifestSuffix)
	}
	return filepath.Join(dir, found[0]), nil
}

// readManifest returns the paths of the files that make up an AOF, in order. Each line consists of
// name-value pairs: file NAME seq NUMBER type b|i|h.
func readManifest(path string) (parts []string, err error) {
	text, err := os.ReadFile(path) //nolint:gosec // the path comes from the caller
	if err != nil {
		return nil, err
	}
	type part struct {
		path string
		seq  int
	}
	var base, later []part
	for line := range strings.Lines(string(text)) {
		args, err := redisconf.Split(line)
		if err != nil || len(args)%2 != 0 {
			return nil, fmt.Errorf("%s: invalid manifest line", path)
		}
		if strings.HasPrefix(line, "#") || len(args) == 0 {
			continue
		}
		about := map[string]string{}
		for pair := range slices.Chunk(args, 2) {
			about[pair[0]] = pair[1]
		}
		seq, err := strconv.Atoi(about["seq"])
		name := about["file"]
		if err != nil || name == "" || name != filepath.Base(name) {
			return nil, fmt.Errorf("%s: invalid manifest line", path)
		}
		p := part{filepath.Join(filepath.Dir(path), name), seq}
		switch about["type"] {
		case "b":
			base = append(base, p)
		case "i":
			later = append(later, p)
		}
	}
	if len(base) > 1 || len(base)+len(later) == 0 {
		return nil, fmt.Errorf("%s: invalid manifest with %d base files and %d incremental files", path, len(base), len(later))
	}
	slices.SortStableFunc(later, func(a, b part) int { return cmp.Compare(a.seq, b.seq) })
	for _, p := range slices.Concat(base, later) {
		parts = append(parts, p.path)
	}
	return parts, nil
}

// source is a reader that counts bytes and fails once ctx is canceled.
type source struct {
	ctx  context.Context //nolint:containedctx // Read takes no context
	in   io.Reader
	read int64
}

func (s *source) Read(b []byte) (int, error) {
	if err := s.ctx.Err(); err != nil {
		return 0, err
	}
	n, err := s.in.Read(b)
	s.read += int64(n)
	return n, err
}
