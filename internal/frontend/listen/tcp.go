// Package listen opens the listeners on which clients reach a node: TCP ports on several
// addresses, a unix socket, and connections from within the process. It does not know what is
// served on them.
package listen

import (
	"context"
	"errors"
	"net"
	"syscall"

	"github.com/holdfast/holdfast/internal/config"
)

// Port listens on a port of every address, or on none if it fails. Optional addresses may be
// missing on this machine, but not all of them. If port is 0 the kernel chooses one on the
// first address.
func Port(ctx context.Context, addrs []config.BindAddress, port int) ([]net.Listener, error) {
	var open []net.Listener
	var missing error
	for _, a := range addrs {
		var lc net.ListenConfig
		l, err := lc.Listen(ctx, a.Network, a.Address(port))
		switch {
		case err == nil:
			open = append(open, l)
			port = PortOf(open)
		case a.Optional && absent(err):
			missing = err
		default:
			Close(open)
			return nil, err
		}
	}
	if len(open) == 0 {
		return nil, missing
	}
	return open, nil
}

// CheckPort returns the error that Port would return if the port were not in use. It binds the port
// itself only if that needs a privilege.
func CheckPort(ctx context.Context, addrs []config.BindAddress, port int) error {
	const firstUnprivileged = 1024
	open, err := AnyPort(ctx, addrs)
	Close(open)
	if err != nil || port >= firstUnprivileged {
		return err
	}
	open, err = Port(ctx, addrs, port)
	Close(open)
	if errors.Is(err, syscall.EADDRINUSE) {
		return nil
	}
	return err
}

// AnyPort listens on one port that is free on every address.
func AnyPort(ctx context.Context, addrs []config.BindAddress) (open []net.Listener, err error) {
	const tries = 16 // a port that is free on one address may be taken on another
	for range tries {
		open, err = Port(ctx, addrs, 0)
		if !errors.Is(err, syscall.EADDRINUSE) {
			break
		}
	}
	return open, err
}

// absent reports whether this machine lacks the address.
func absent(err error) bool {
	return errors.Is(err, syscall.EADDRNOTAVAIL) || errors.Is(err, syscall.EAFNOSUPPORT) || errors.Is(err, syscall.EPROTONOSUPPORT)
}

// PortOf is the port of the first listener, 0 if it has none.
func PortOf(list []net.Listener) int {
	if len(list) > 0 {
		if addr, ok := list[0].Addr().(*net.TCPAddr); ok {
			return addr.Port
		}
	}
	return 0
}

// Close closes listeners. An error would change nothing: no client is accepted any more.
func Close(list []net.Listener) {
	for _, l := range list {
		_ = l.Close() // see above
	}
}
