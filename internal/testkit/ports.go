package testkit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"syscall"
	"testing"
)

// Port blocks lie below the kernel's ephemeral port range, so an outgoing connection cannot occupy
// the port of a stopped node.
const (
	firstPort = 20000
	lastPort  = 32000
	blockSize = 16
)

// Ports reserves a block of 16 consecutive loopback TCP ports for the duration of the test and
// returns the first. Reservations are exclusive across processes, so packages can be tested in
// parallel.
func Ports(tb testing.TB) int {
	tb.Helper()
	blocks := (lastPort - firstPort) / blockSize
	start := rand.IntN(blocks) //nolint:gosec // need not be secure
	var reason error
	for i := range blocks {
		first := firstPort + (start+i)%blocks*blockSize
		release, err := reserve(first)
		if err != nil {
			reason = cmp.Or(reason, err)
			continue
		}
		tb.Cleanup(release)
		return first
	}
	tb.Fatalf("no block of %d free ports between %d and %d: %v", blockSize, firstPort, lastPort, reason)
	return 0
}

// reserve locks the port block starting at first and checks that its ports are free. The lock is an
// abstract Unix socket, held until release is called or the process exits. Like ports, abstract
// socket names are scoped to the network namespace rather than to a user.
func reserve(first int) (release func(), err error) {
	var cfg net.ListenConfig
	lock, err := cfg.Listen(context.Background(), "unix", fmt.Sprintf("@holdfast-ports-%d", first))
	if err != nil {
		return nil, err
	}
	release = func() { _ = lock.Close() }
	for port := first; port < first+blockSize; port++ {
		if err := canListen(port); err != nil {
			release()
			return nil, err
		}
	}
	return release, nil
}

// canListen binds to the port without listening. A child process that is being started briefly
// inherits the socket, and a listening one would keep the caller from using the port.
func canListen(port int) error {
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err != nil {
		return err
	}
	syscall.CloseOnExec(fd)
	return errors.Join(
		syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1),
		syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}, Port: port}),
		syscall.Close(fd),
	)
}

// Loopback returns the address of a port on 127.0.0.1.
func Loopback(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }
