//go:build !linux || portable

package peerconn

import "errors"

// setUserTimeout does nothing, so dead connections are detected only by deadlines and keepalives.
func setUserTimeout(uintptr) {}

// unackedBytes always fails, so read deadlines are never extended.
func unackedBytes(uintptr) (int, error) { return 0, errors.ErrUnsupported }
