//go:build !linux || portable

package durable

import (
	"errors"
	"os"
)

// startWriteback does nothing on this platform; the final fsync writes all data.
func startWriteback(*os.File) {}

// disableReadahead and prefetch leave readahead to the kernel on this platform.
func disableReadahead(*os.File)       {}
func prefetch(*os.File, int64, int64) {}

// Allocate always returns errors.ErrUnsupported on this platform.
func Allocate(*os.File, int64) error { return errors.ErrUnsupported }

// Datasync flushes f to disk with a full sync.
func Datasync(f *os.File) error { return f.Sync() }
