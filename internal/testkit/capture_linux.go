package testkit

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"os"

	"golang.org/x/sys/unix"
)

// Capture records TCP traffic between the hosts of a Network. Traffic to and from the test process
// is excluded.
type Capture struct {
	socket  *os.File
	hosts   map[netip.Addr]bool
	done    chan struct{}
	streams map[string][]byte // payload by "source to destination"; read only after done is closed
}

// Capture starts recording traffic.
func (n *Network) Capture() *Capture {
	n.tb.Helper()
	const (
		buffer    = 64 << 20            // kernel receive buffer size
		allFrames = unix.ETH_P_ALL << 8 // all protocols, in network byte order
	)
	socket, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, allFrames)
	if err == nil {
		// Capture each frame only once.
		err = unix.SetsockoptInt(socket, unix.SOL_PACKET, unix.PACKET_IGNORE_OUTGOING, 1)
	}
	if err != nil {
		n.tb.Fatalf("capture: %v", err)
	}
	// Enlarging the buffer requires real root privileges, so a failure is ignored.
	_ = unix.SetsockoptInt(socket, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, buffer)
	c := &Capture{
		socket: os.NewFile(uintptr(socket), "capture"),
		hosts:  map[netip.Addr]bool{}, done: make(chan struct{}), streams: map[string][]byte{},
	}
	for _, h := range n.hosts {
		c.hosts[netip.MustParseAddr(h.addr)] = true
	}
	go c.run()
	return c
}

func (c *Capture) run() {
	defer close(c.done)
	frame := make([]byte, 1<<17) // larger than any frame
	for {
		n, err := c.socket.Read(frame)
		if err != nil {
			return
		}
		c.add(frame[:n])
	}
}

// add appends the TCP payload of frame to its stream.
func (c *Capture) add(frame []byte) {
	const ethernet, ipv4, tcp, minIP, minTCP = 14, 4, 6, 20, 20
	if len(frame) < ethernet+minIP || binary.BigEndian.Uint16(frame[12:]) != unix.ETH_P_IP {
		return
	}
	ip := frame[ethernet:]
	// Strip the padding of short frames.
	ip = ip[:min(len(ip), int(binary.BigEndian.Uint16(ip[2:])))]
	head := int(ip[0]&15) * ipv4
	if len(ip) < head+minTCP || ip[9] != tcp {
		return
	}
	from, to := netip.AddrFrom4([4]byte(ip[12:16])), netip.AddrFrom4([4]byte(ip[16:20]))
	if !c.hosts[from] || !c.hosts[to] {
		return
	}
	segment := ip[head:]
	name := fmt.Sprintf("%v:%d to %v:%d", from, binary.BigEndian.Uint16(segment), to, binary.BigEndian.Uint16(segment[2:]))
	if start := int(segment[12]>>4) * 4; start <= len(segment) { //nolint:mnd // data offset is in 32-bit words
		c.streams[name] = append(c.streams[name], segment[start:]...)
	}
}

// Stop stops recording and returns the captured streams, keyed by a human-readable name. Each
// stream is the payload sent in one direction of a connection, in transmission order.
func (c *Capture) Stop() map[string][]byte {
	_ = c.socket.Close()
	<-c.done
	return c.streams
}
