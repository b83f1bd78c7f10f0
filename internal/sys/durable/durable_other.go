//go:build !linux || portable

package durable

import (
	"errors"
	"os"
)

// startWriteback leaves all writing to the final fsync.
func startWriteback(*os.File) {}

// Allocate always returns errors.ErrUnsupported on this platform.
func Allocate(*os.File, int64) error { return errors.ErrUnsupported }
