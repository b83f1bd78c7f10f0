package redisconf

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
)

// Line is one setting of a file: a name and its values.
type Line struct {
	File   string
	Number int      // from 1
	Words  []string // the name first, in lower case
	Err    error    // why the line cannot be read; then it may lack words
}

// Place is where the line stands, for messages.
func (l Line) Place() string { return fmt.Sprintf("%s:%d", l.File, l.Number) }

// Files reads files. Tests give their own functions.
type Files struct {
	Read func(path string) ([]byte, error)
	// Glob is like filepath.Glob, in alphabetical order. With nil an include has no wildcards.
	Glob func(pattern string) ([]string, error)
}

// Limits of a file and of those that it includes.
const (
	maxDepth = 16       // files that include each other
	maxFiles = 512      // all together, one that is included twice counted twice
	maxBytes = 16 << 20 // all together
)

// Errors about include.
var (
	errDepth   = fmt.Errorf("include: at most %d files may include each other", maxDepth)
	errFiles   = fmt.Errorf("include: at most %d files", maxFiles)
	errBytes   = fmt.Errorf("the files have more than %d bytes", maxBytes)
	errInclude = errors.New("include: a path is needed")
)

// Lines returns the settings of a file in their order, with those of included files at the place of
// the include. The error is about the file itself. No error contains a value.
func (f Files) Lines(path string) ([]Line, error) {
	r := reader{files: f}
	if err := r.file(path, 1); err != nil {
		return nil, err
	}
	return r.lines, nil
}

// Include returns the settings of the files that an include outside any file names. The pattern may
// contain wildcards, and is relative to dir unless that is empty.
func (f Files) Include(pattern, dir string) ([]Line, error) {
	r := reader{files: f, dir: dir}
	if err := r.include([]string{pattern}, 0); err != nil {
		return nil, err
	}
	return r.lines, nil
}

// reader collects lines.
type reader struct {
	files Files
	lines []Line
	count int    // files so far
	bytes int    // of all files
	dir   string // relative paths begin here: Redis goes to dir when it reads the directive
}

// file reads a file and those that it includes.
func (r *reader) file(path string, depth int) error {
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
			line = strings.TrimPrefix(line, "\ufeff") // some editors begin a file with it
		}
		if line = strings.Trim(line, blanks); line == "" || line[0] == '#' {
			continue
		}
		at := Line{File: path, Number: number}
		if at.Words, at.Err = Split(line); at.Err == nil {
			at.Words[0] = strings.ToLower(at.Words[0])
		}
		if at.Err == nil && at.Words[0] == "include" {
			at.Err = r.include(at.Words[1:], depth)
			at.Words = at.Words[:1]
		}
		r.add(at)
	}
	return nil
}

// add keeps a line. An include without an error has done its work.
func (r *reader) add(line Line) {
	if line.Err == nil && line.Words[0] == "include" {
		return
	}
	if line.Err == nil && line.Words[0] == "dir" && len(line.Words) == 2 {
		r.dir = below(r.dir, line.Words[1])
	}
	r.lines = append(r.lines, line)
}

// include reads the files that a line names.
func (r *reader) include(words []string, depth int) error {
	switch {
	case len(words) != 1 || words[0] == "":
		return errInclude
	case depth == maxDepth:
		return errDepth
	}
	pattern := below(r.dir, words[0])
	paths := []string{pattern}
	if r.files.Glob != nil && strings.ContainsAny(pattern, "*?[") {
		var err error
		if paths, err = r.files.Glob(pattern); err != nil {
			return fmt.Errorf("include: %w", err)
		}
	}
	for _, path := range paths {
		if err := r.file(path, depth+1); err != nil {
			return fmt.Errorf("include: %w", err)
		}
	}
	return nil
}

// below is a path that may be relative to a directory.
func below(dir, path string) string {
	if dir == "" || filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(dir, path)
}
