package durable

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// Modes of access(2).
const (
	mayWrite  = 2
	maySearch = 1
)

// CheckDir returns an error unless this process can create files in a directory, after creating the
// directory and its parents if they are missing. It changes nothing.
func CheckDir(dir string) error {
	err := syscall.Access(dir+"/", mayWrite|maySearch)
	if parent := filepath.Dir(dir); errors.Is(err, fs.ErrNotExist) && parent != dir {
		return CheckDir(parent)
	}
	return accessError(dir, err)
}

// CheckFile returns an error unless this process can write to a file, or create it in an existing
// directory. It changes nothing.
func CheckFile(path string) error {
	switch info, err := os.Stat(path); {
	case errors.Is(err, fs.ErrNotExist):
		dir := filepath.Dir(path)
		return accessError(dir, syscall.Access(dir, mayWrite|maySearch))
	case err != nil:
		return err
	case info.IsDir():
		return accessError(path, syscall.EISDIR)
	}
	return accessError(path, syscall.Access(path, mayWrite))
}

func accessError(path string, err error) error {
	if err == nil {
		return nil
	}
	return &fs.PathError{Op: "write to", Path: path, Err: err}
}
