// Package listen opens a node's client-facing listeners: TCP ports on several addresses, a Unix
// socket, and in-process connections. It is independent of the protocol served on them.
package listen

import (
	"context"
	"errors"
	"net"
	"syscall"

	"github.com/holdfast/holdfast/internal/config"
)

// Port listens on the given port at each address. On error, it closes any listeners it opened.
// Optional addresses that are unavailable on this host are skipped, but at least one address must
// be available. If the port is 0, the kernel picks one for the first address, and the other
// addresses use the same port.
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
		case a.Optional && isUnavailable(err):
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

// CheckPort returns the error that Port would return, ignoring "address in use". It binds the
// requested port only if that port is privileged.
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

// AnyPort picks a port that is free on all of the addresses and listens on it.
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

// isUnavailable reports whether err means that this host lacks the address or its family.
func isUnavailable(err error) bool {
	return errors.Is(err, syscall.EADDRNOTAVAIL) || errors.Is(err, syscall.EAFNOSUPPORT) || errors.Is(err, syscall.EPROTONOSUPPORT)
}

// PortOf returns the TCP port of the first listener, or 0 if there is none.
func PortOf(list []net.Listener) int {
	if len(list) > 0 {
		if addr, ok := list[0].Addr().(*net.TCPAddr); ok {
			return addr.Port
		}
	}
	return 0
}

// Close closes all listeners and ignores errors, since a listener stops accepting either way.
func Close(list []net.Listener) {
	for _, l := range list {
		_ = l.Close()
	}
}
