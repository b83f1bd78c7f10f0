package testkit

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"os"

	"golang.org/x/sys/unix"
)

// Capture records what the hosts of a Network send to each other through TCP. It leaves out what
// they send to the test, and what the test sends to them.
type Capture struct {
	socket  *os.File
	between map[netip.Addr]bool // the hosts
	ended   chan struct{}
	streams map[string][]byte // by sender and receiver; read it when ended is closed
}

// Capture begins to record.
func (n *Network) Capture() *Capture {
	n.tb.Helper()
	const (
		buffer    = 64 << 20            // of the kernel
		allFrames = unix.ETH_P_ALL << 8 // in the byte order of the network
	)
	socket, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, allFrames)
	if err == nil {
		err = unix.SetsockoptInt(socket, unix.SOL_PACKET, unix.PACKET_IGNORE_OUTGOING, 1) // each frame once
	}
	if err != nil {
		n.tb.Fatalf("capture: %v", err)
	}
	_ = unix.SetsockoptInt(socket, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, buffer) // the real root only
	c := &Capture{
		socket:  os.NewFile(uintptr(socket), "capture"),
		between: map[netip.Addr]bool{}, ended: make(chan struct{}), streams: map[string][]byte{},
	}
	for _, h := range n.hosts {
		c.between[netip.MustParseAddr(h.addr)] = true
	}
	go c.run()
	return c
}

func (c *Capture) run() {
	defer close(c.ended)
	frame := make([]byte, 1<<17) // longer than any
	for {
		n, err := c.socket.Read(frame)
		if err != nil {
			return
		}
		c.add(frame[:n])
	}
}

// add appends the contents of a packet to its stream.
func (c *Capture) add(frame []byte) {
	const ethernet, ipv4, tcp, minIP, minTCP = 14, 4, 6, 20, 20
	if len(frame) < ethernet+minIP || binary.BigEndian.Uint16(frame[12:]) != unix.ETH_P_IP {
		return
	}
	ip := frame[ethernet:]
	ip = ip[:min(len(ip), int(binary.BigEndian.Uint16(ip[2:])))] // a short frame is padded
	head := int(ip[0]&15) * ipv4
	if len(ip) < head+minTCP || ip[9] != tcp {
		return
	}
	from, to := netip.AddrFrom4([4]byte(ip[12:16])), netip.AddrFrom4([4]byte(ip[16:20]))
	if !c.between[from] || !c.between[to] {
		return
	}
	segment := ip[head:]
	name := fmt.Sprintf("%v:%d to %v:%d", from, binary.BigEndian.Uint16(segment), to, binary.BigEndian.Uint16(segment[2:]))
	if start := int(segment[12]>>4) * 4; start <= len(segment) { //nolint:mnd // words of 4 bytes
		c.streams[name] = append(c.streams[name], segment[start:]...)
	}
}

// End ends the recording. It returns the bytes of each direction of each connection, in the order
// in which they were sent, by a name for people.
func (c *Capture) End() map[string][]byte {
	_ = c.socket.Close()
	<-c.ended
	return c.streams
}
