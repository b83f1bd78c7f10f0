package cluster

import (
	"cmp"
	"net"
	"slices"
	"strconv"
)

// advertisedAddr returns this node's configured address, falling back to the address learned from
// peer connections. It returns "" if neither is known.
func (h *host) advertisedAddr() string {
	if addr := h.cfg.advertisedAddr(); addr != "" {
		return addr
	}
	if seen := h.learnedAddr.Load(); seen != nil {
		return *seen
	}
	return ""
}

// AdvertisedAddr returns the address at which peers reach this node, or "" if it is not known yet.
func (n *Node) AdvertisedAddr() string { return n.advertisedAddr() }

// ownPeer returns this node's entry for a Raft configuration. Raft requires a non-empty address, so
// the node ID is used as a fallback.
func (h *host) ownPeer() Peer {
	return Peer{ID: h.cfg.NodeID, Addr: cmp.Or(h.advertisedAddr(), h.cfg.NodeID)}
}

// learnAddr learns this node's address from a peer connection. To avoid flapping, the first address
// is kept for as long as it is assigned to this machine. A loopback address is replaced by any
// other address, because only local nodes can reach it.
func (n *network) learnAddr(conn net.Conn) {
	at, ok := conn.LocalAddr().(*net.TCPAddr)
	if !ok || n.closed() || n.host.cfg.advertisedAddr() != "" {
		return
	}
	listens, ok := n.endpoint.Addr().(*net.TCPAddr)
	if !ok {
		return
	}
	addr := net.JoinHostPort(at.IP.String(), strconv.Itoa(listens.Port))
	if last := n.host.learnedAddr.Load(); last == nil || *last != addr && !keepAddr(*last, at.IP) {
		n.host.learnedAddr.Store(&addr)
		if n.host.cfg.Observe.AddrLearned != nil {
			n.host.cfg.Observe.AddrLearned()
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
