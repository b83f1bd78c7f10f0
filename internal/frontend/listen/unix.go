package listen

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/sys/durable"
)

const (
	lockTimeout = 2 * time.Second // maximum wait for the lock on the socket's directory
	lockPause   = 10 * time.Millisecond
	dialTimeout = time.Second // for checking whether an existing socket is in use
)

// Unix listens on a Unix socket with permissions perm, or the umask default if perm is 0. The
// socket is never more permissive than perm. An existing file is replaced only if it is a stale
// socket. The socket's parent directory is locked during the call so that two nodes cannot remove
// each other's socket.
func Unix(path string, perm fs.FileMode) (net.Listener, error) {
	unlock, err := lockDir(filepath.Dir(path))
	if err != nil {
		return nil, err
	}
	defer unlock()
	if err := removeStale(path); err != nil {
		return nil, err
	}
	lc := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error { return restrict(c, perm) }}
	l, err := lc.Listen(context.Background(), "unix", path)
	if err != nil {
		return nil, err
	}
	if perm != 0 {
		err = os.Chmod(path, perm) // restore bits cleared by the umask
	}
	created, statErr := os.Lstat(path)
	if err = errors.Join(err, statErr); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	l.(*net.UnixListener).SetUnlinkOnClose(false)
	return &unixListener{Listener: l, path: path, created: created}, nil
}

// CheckUnix returns the error that Unix would return, assuming that the socket is not in use and
// that dataDir exists. It has no side effects.
func CheckUnix(path, dataDir string) error {
	if len(path) >= len(syscall.RawSockaddrUnix{}.Path) {
		return fmt.Errorf("socket path %s is too long", path)
	}
	if exists, err := isSocket(path); exists || err != nil {
		return err
	}
	if filepath.Dir(path) == filepath.Clean(dataDir) {
		return nil
	}
	return durable.CheckFile(path)
}

// isSocket reports whether a socket exists at path. It returns an error if path is another type of
// file.
func isSocket(path string) (bool, error) {
	info, err := os.Lstat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return false, nil
	case err != nil:
		return false, err
	case info.Mode().Type() != fs.ModeSocket:
		return false, fmt.Errorf("%s exists and is not a socket", path)
	}
	return true, nil
}

// restrict sets the permissions of a socket before it is bound.
func restrict(c syscall.RawConn, perm fs.FileMode) error {
	if perm == 0 {
		return nil
	}
	var err error
	failed := c.Control(func(fd uintptr) { err = syscall.Fchmod(int(fd), uint32(perm)) })
	return errors.Join(failed, err)
}

// lockDir locks a directory until unlock is called or the process exits.
func lockDir(dir string) (unlock func(), err error) {
	file, err := os.Open(dir) //nolint:gosec // the path comes from the configuration
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), lockTimeout)
	defer cancel()
	for {
		err = syscall.Flock(int(file.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
		if err == nil {
			return func() { _ = file.Close() }, nil // closing releases the lock
		}
		if !errors.Is(err, syscall.EWOULDBLOCK) && !errors.Is(err, syscall.EINTR) || ctx.Err() != nil {
			return nil, errors.Join(fmt.Errorf("lock %s: %w", dir, err), file.Close())
		}
		clock.Sleep(ctx, lockPause)
	}
}

// removeStale removes a socket left behind by a process that has exited.
func removeStale(path string) error {
	if exists, err := isSocket(path); !exists {
		return err
	}
	d := net.Dialer{Timeout: dialTimeout}
	conn, err := d.DialContext(context.Background(), "unix", path)
	switch {
	case err == nil:
		return errors.Join(fmt.Errorf("another process is listening on %s", path), conn.Close())
	case errors.Is(err, syscall.ECONNREFUSED):
		return os.Remove(path)
	}
	return fmt.Errorf("failed to check whether the socket is in use: %w", err)
}

// unixListener removes its socket file on Close, unless the file has been replaced.
type unixListener struct {
	net.Listener
	path    string
	created fs.FileInfo
	once    sync.Once
}

// Close removes the file before it stops listening, because another node could otherwise mistake
// the file for a stale socket.
func (l *unixListener) Close() error {
	l.once.Do(func() {
		if now, err := os.Lstat(l.path); err == nil && os.SameFile(now, l.created) {
			_ = os.Remove(l.path) // if this fails, the next node to start removes the stale socket
		}
	})
	return l.Listener.Close()
}
