package peernet

import (
	"net"
	"slices"
	"strconv"
)

// AdvertisedAddr returns this node's configured address, falling back to the address learned from
// peer connections. It returns "" if neither is known.
func (n *Network) AdvertisedAddr() string {
	if addr := n.cfg.Advertise; addr != "" {
		return addr
	}
	if seen := n.learnedAddr.Load(); seen != nil {
		return *seen
	}
	return ""
}

// learnAddr learns this node's address from a peer connection. To avoid flapping, the first address
// is kept for as long as it is assigned to this machine. A loopback address is replaced by any
// other address, because only local nodes can reach it.
func (n *Network) learnAddr(conn net.Conn) {
	at, ok := conn.LocalAddr().(*net.TCPAddr)
	if !ok || n.Closed() || n.cfg.Advertise != "" {
		return
	}
	listens, ok := n.Endpoint.Addr().(*net.TCPAddr)
	if !ok {
		return
	}
	addr := net.JoinHostPort(at.IP.String(), strconv.Itoa(listens.Port))
	if last := n.learnedAddr.Load(); last == nil || *last != addr && !keepAddr(*last, at.IP) {
		n.learnedAddr.Store(&addr)
		if n.cfg.AddrLearned != nil {
			n.cfg.AddrLearned()
		}
	}
}

// keepAddr reports whether to keep the learned address last when a connection uses a different
// local IP, seen.
func keepAddr(last string, seen net.IP) bool {
	host, _, err := net.SplitHostPort(last)
	ip := net.ParseIP(host)
	if err != nil || ip == nil || ip.IsLoopback() && !seen.IsLoopback() {
		return false
	}
	addrs, err := net.InterfaceAddrs()
	return err != nil || slices.ContainsFunc(addrs, func(a net.Addr) bool {
		own, ok := a.(*net.IPNet)
		return ok && own.IP.Equal(ip)
	})
}
