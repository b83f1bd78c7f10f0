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

	"github.com/holdfast/holdfast/internal/redis/rdb"
	"github.com/holdfast/holdfast/internal/redis/redisconf"
)

// maxValue bounds what a key may have, in bytes, and also a command of an append-only file. It is the
// longest string in Redis.
const maxValue = 512 << 20

// bufferSize is for reading files.
const bufferSize = 1 << 20

// Data is what the files have. It is for one goroutine at a time.
type Data struct {
	rdb      *os.File // nil if the keys are in replayed
	replayed *replay
	notes    map[string]string
	remarks  []string
}

// Open opens an RDB file, an append-only file, the directory of one, or its manifest. It reads an
// append-only file as a whole. That takes as much memory as the keys that its commands have changed.
func Open(ctx context.Context, path string) (*Data, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if info.IsDir() {
		if path, err = manifestIn(path); err != nil {
			return nil, err
		}
	}
	if strings.HasSuffix(path, manifestEnd) {
		parts, err := readManifest(path)
		if err != nil {
			return nil, err
		}
		return replayed(ctx, parts)
	}
	f, err := os.Open(path) //nolint:gosec // the caller's file
	if err != nil {
		return nil, err
	}
	d := &Data{rdb: f}
	isLog, err := d.isLog(ctx)
	if err == nil && !isLog {
		return d, nil
	}
	_ = f.Close() // it was only read
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return replayed(ctx, []string{path})
}

// Close closes the files.
func (d *Data) Close() error {
	if d.rdb == nil {
		closeParts(d.replayed.parts)
		return nil
	}
	return d.rdb.Close()
}

// Notes are what the server has written about itself, such as redis-ver; see rdb.Stream.
func (d *Data) Notes() map[string]string { return d.notes }

// Remarks are sentences about the files that an operator should know.
func (d *Data) Remarks() []string { return d.remarks }

// Records calls do with all records and returns the first error, of reading or of do. It can be
// called again.
func (d *Data) Records(ctx context.Context, do func(r *rdb.Record) error) error {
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

// stream reads the RDB file from its beginning.
func (d *Data) stream(ctx context.Context) (*rdb.Stream, error) {
	if _, err := d.rdb.Seek(0, io.SeekStart); err != nil {
		return nil, err
	}
	return rdb.NewStream(bufio.NewReaderSize(&source{ctx: ctx, in: d.rdb}, bufferSize), maxValue), nil
}

// isLog reports whether the file is an append-only one. Those of Redis 4 and later begin as an RDB
// file, which says so.
func (d *Data) isLog(ctx context.Context) (bool, error) {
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
	d.notes = s.Notes()
	return d.notes["aof-preamble"] == "1" || d.notes["aof-base"] == "1", nil
}

// manifestEnd is how the names of manifests end.
const manifestEnd = ".manifest"

// manifestIn is the path of the only manifest in a directory.
func manifestIn(dir string) (string, error) {
	found, err := fs.Glob(os.DirFS(dir), "*"+manifestEnd)
	if err != nil {
		return "", err
	}
	if len(found) != 1 {
		return "", fmt.Errorf("%s: there are %d files *%s, and not one: name the file to import", dir, len(found), manifestEnd)
	}
	return filepath.Join(dir, found[0]), nil
}

// readManifest returns the paths of the files that make up an append-only file, in order. Each line
// has pairs of a name and a value: file NAME seq NUMBER type b|i|h.
func readManifest(path string) (parts []string, err error) {
	text, err := os.ReadFile(path) //nolint:gosec // the caller's file
	if err != nil {
		return nil, err
	}
	type part struct {
		path string
		seq  int
	}
	var base, later []part
	for line := range strings.Lines(string(text)) {
		words, err := redisconf.Split(line)
		if err != nil || len(words)%2 != 0 {
			return nil, fmt.Errorf("%s: a line cannot be read", path)
		}
		if strings.HasPrefix(line, "#") || len(words) == 0 {
			continue
		}
		about := map[string]string{}
		for pair := range slices.Chunk(words, 2) {
			about[pair[0]] = pair[1]
		}
		seq, err := strconv.Atoi(about["seq"])
		name := about["file"]
		if err != nil || name == "" || name != filepath.Base(name) {
			return nil, fmt.Errorf("%s: a line cannot be read", path)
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
		return nil, fmt.Errorf("%s: it names %d base files and %d others", path, len(base), len(later))
	}
	slices.SortStableFunc(later, func(a, b part) int { return cmp.Compare(a.seq, b.seq) })
	for _, p := range slices.Concat(base, later) {
		parts = append(parts, p.path)
	}
	return parts, nil
}

// source reads until ctx ends, and counts.
type source struct {
	ctx  context.Context //nolint:containedctx // reading has no other way to end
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
