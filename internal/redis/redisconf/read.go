package redisconf

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
)

// Line is a directive and its arguments, as read from a configuration file.
type Line struct {
	File   string
	Number int      // 1-based line number
	Args   []string // the lowercase directive name, followed by its arguments
	Err    error    // parse or include error; if set, Args may be incomplete
}

// Location returns "file:line" for use in messages.
func (l Line) Location() string { return fmt.Sprintf("%s:%d", l.File, l.Number) }

// Files provides the file system access needed to read configuration files.
type Files struct {
	Read func(path string) ([]byte, error)
	// Glob is like filepath.Glob and returns sorted paths. If it is nil, wildcards in "include"
	// directives are not expanded.
	Glob func(pattern string) ([]string, error)
}

// Limits on a configuration file and its includes.
const (
	maxDepth = 16       // include nesting depth
	maxFiles = 512      // total files read; a file included twice counts twice
	maxBytes = 16 << 20 // total size of all files
)

var (
	errDepth   = fmt.Errorf("include: nested more than %d levels deep", maxDepth)
	errFiles   = fmt.Errorf("include: exceeded the limit of %d files", maxFiles)
	errBytes   = fmt.Errorf("config files exceed %d bytes in total", maxBytes)
	errInclude = errors.New("include: expected exactly one path")
)

// Lines returns a file's directives in order, with "include" directives expanded in place. It
// returns an error only if the file itself cannot be read. Errors in individual lines are stored in
// Line.Err. Errors never contain directive values.
func (f Files) Lines(path string) ([]Line, error) {
	r := reader{files: f}
	if err := r.readFile(path, 1); err != nil {
		return nil, err
	}
	return r.lines, nil
}

// Include expands an "include" directive that does not come from a file. The pattern may contain
// wildcards. If dir is not empty, a relative pattern is resolved against it.
func (f Files) Include(pattern, dir string) ([]Line, error) {
	r := reader{files: f, dir: dir}
	if err := r.include([]string{pattern}, 0); err != nil {
		return nil, err
	}
	return r.lines, nil
}

// reader accumulates the lines of a file and its includes.
type reader struct {
	files Files
	lines []Line
	count int    // files read so far
	bytes int    // bytes read so far
	dir   string // base for relative paths; as in Redis, a "dir" directive changes it immediately
}

func (r *reader) readFile(path string, depth int) error {
	if r.count++; r.count > maxFiles {
		return errFiles
	}
	text, err := r.files.Read(path)
	if err != nil {
		return err
	}
	if r.bytes += len(text); r.bytes > maxBytes {
		return errBytes
	}
	number := 0
	for line := range strings.Lines(string(text)) {
		number++
		if number == 1 {
			line = strings.TrimPrefix(line, "\ufeff") // some editors write a byte order mark
		}
		if line = strings.Trim(line, whitespace); line == "" || line[0] == '#' {
			continue
		}
		at := Line{File: path, Number: number}
		if at.Args, at.Err = Split(line); at.Err == nil {
			at.Args[0] = strings.ToLower(at.Args[0])
		}
		if at.Err == nil && at.Args[0] == "include" {
			at.Err = r.include(at.Args[1:], depth)
			at.Args = at.Args[:1]
		}
		r.add(at)
	}
	return nil
}

// add records a line. It omits "include" directives that were expanded successfully.
func (r *reader) add(line Line) {
	if line.Err == nil && line.Args[0] == "include" {
		return
	}
	if line.Err == nil && line.Args[0] == "dir" && len(line.Args) == 2 {
		r.dir = resolvePath(r.dir, line.Args[1])
	}
	r.lines = append(r.lines, line)
}

func (r *reader) include(args []string, depth int) error {
	switch {
	case len(args) != 1 || args[0] == "":
		return errInclude
	case depth == maxDepth:
		return errDepth
	}
	pattern := resolvePath(r.dir, args[0])
	paths := []string{pattern}
	if r.files.Glob != nil && strings.ContainsAny(pattern, "*?[") {
		var err error
		if paths, err = r.files.Glob(pattern); err != nil {
			return fmt.Errorf("include: %w", err)
		}
	}
	for _, path := range paths {
		if err := r.readFile(path, depth+1); err != nil {
			return fmt.Errorf("include: %w", err)
		}
	}
	return nil
}

func resolvePath(dir, path string) string {
	if dir == "" || filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(dir, path)
}
