//go:build !linux || portable

package rawio

import "errors"

// Disk is a stub for platforms without Linux asynchronous I/O.
type Disk struct{}

// NewDisk always fails with errors.ErrUnsupported.
func NewDisk() (*Disk, error) { return nil, errors.ErrUnsupported }

// Close does nothing.
func (*Disk) Close() error { return nil }

// Write always returns ErrNotStarted.
func (*Disk) Write(uintptr, []byte, int64) (int, error) { return 0, ErrNotStarted }

// Sync always returns ErrNotStarted.
func (*Disk) Sync(uintptr) error { return ErrNotStarted }
