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
	lockBound = 2 * time.Second // for another node that opens a socket in the same directory
	lockPause = 10 * time.Millisecond
	dialBound = time.Second // to find out whether another process listens
)

// Unix listens on a unix socket with the given permissions, 0 for those that the umask
// leaves. The socket never has more permissions than that. It replaces a socket on which
// nobody listens any more, and nothing else. The directory is locked meanwhile, so that two
// nodes cannot take the socket from each other.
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
		err = os.Chmod(path, perm) // what the umask took away
	}
	made, statErr := os.Lstat(path)
	if err = errors.Join(err, statErr); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	l.(*net.UnixListener).SetUnlinkOnClose(false) // it is the type for this network
	return &unixListener{Listener: l, path: path, made: made}, nil
}

// CheckUnix returns the error that Unix would return if no other process listened on the socket and
// the directory dataDir existed. It changes nothing.
func CheckUnix(path, dataDir string) error {
	if len(path) >= len(syscall.RawSockaddrUnix{}.Path) {
		return fmt.Errorf("%s is too long for a socket", path)
	}
	if exists, err := isSocket(path); exists || err != nil {
		return err
	}
	if filepath.Dir(path) == filepath.Clean(dataDir) {
		return nil
	}
	return durable.CheckFile(path)
}

// isSocket reports whether a socket exists at path. A file of another type is an error.
func isSocket(path string) (bool, error) {
	info, err := os.Lstat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return false, nil
	case err != nil:
		return false, err
	case info.Mode().Type() != fs.ModeSocket:
		return false, fmt.Errorf("%s is there and is no socket", path)
	}
	return true, nil
}

// restrict sets the permissions of a socket before it has a name.
func restrict(c syscall.RawConn, perm fs.FileMode) error {
	if perm == 0 {
		return nil
	}
	var err error
	failed := c.Control(func(fd uintptr) { err = syscall.Fchmod(int(fd), uint32(perm)) })
	return errors.Join(failed, err)
}

// lockDir locks a directory until unlock is called or the process ends.
func lockDir(dir string) (unlock func(), err error) {
	file, err := os.Open(dir) //nolint:gosec // the operator's own path
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), lockBound)
	defer cancel()
	for {
		err = syscall.Flock(int(file.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
		if err == nil {
			return func() { _ = file.Close() }, nil // closing unlocks it
		}
		if !errors.Is(err, syscall.EWOULDBLOCK) && !errors.Is(err, syscall.EINTR) || ctx.Err() != nil {
			return nil, errors.Join(fmt.Errorf("lock %s: %w", dir, err), file.Close())
		}
		clock.Pause(ctx, lockPause)
	}
}

// removeStale removes a socket that a process left behind when it ended.
func removeStale(path string) error {
	if exists, err := isSocket(path); !exists {
		return err
	}
	d := net.Dialer{Timeout: dialBound}
	conn, err := d.DialContext(context.Background(), "unix", path)
	switch {
	case err == nil:
		return errors.Join(fmt.Errorf("another process listens on %s", path), conn.Close())
	case errors.Is(err, syscall.ECONNREFUSED):
		return os.Remove(path)
	}
	return fmt.Errorf("find out whether another process listens: %w", err)
}

// unixListener removes its file when it is closed, unless another one has replaced it.
type unixListener struct {
	net.Listener
	path string
	made fs.FileInfo
	once sync.Once
}

// Close removes the file before it closes the socket: another node would take a file on
// which nobody listens for stale.
func (l *unixListener) Close() error {
	l.once.Do(func() {
		if now, err := os.Lstat(l.path); err == nil && os.SameFile(now, l.made) {
			_ = os.Remove(l.path) // if it stays, the next node replaces it
		}
	})
	return l.Listener.Close()
}
