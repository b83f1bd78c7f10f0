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

// CheckDir verifies that this process could create files in dir or, if dir is missing, that it
// could create dir. It does not modify the file system.
func CheckDir(dir string) error {
	err := syscall.Access(dir+"/", mayWrite|maySearch)
	if parent := filepath.Dir(dir); errors.Is(err, fs.ErrNotExist) && parent != dir {
		return CheckDir(parent)
	}
	return accessError(dir, err)
}

// CheckFile verifies that this process could write to path, or create it in an existing directory.
// It does not modify the file system.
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
