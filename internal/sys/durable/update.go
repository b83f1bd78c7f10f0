package durable

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// UpdateFile rewrites a file by applying the change function to its contents. It follows symbolic
// links and skips the write if nothing changed.
func UpdateFile(path string, change func(contents []byte) []byte) error {
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return err
	}
	old, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	contents := change(old)
	if string(contents) == string(old) {
		return nil
	}
	err = RewriteFile(path, contents)
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EROFS) {
		dir := filepath.Dir(path)
		return fmt.Errorf("replacing the file requires write access to directory %s: %w", dir, err)
	}
	return err
}
