package durable

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// UpdateFile replaces the text of a file, unless it stays the same. The path may be a link.
func UpdateFile(path string, change func(text []byte) []byte) error {
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return err
	}
	old, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	text := change(old)
	if string(text) == string(old) {
		return nil
	}
	err = RewriteFile(path, text)
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EROFS) {
		folder := filepath.Dir(path)
		return fmt.Errorf("the node replaces the whole file, so it must be allowed to write into the directory %s: %w", folder, err)
	}
	return err
}
