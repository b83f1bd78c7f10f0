package cluster

import (
	"cmp"
	"net"
	"slices"
	"strconv"
)

// announced is where the others reach this node: what the settings say, or else the address of this
// machine on connections with other nodes. It is "" until it is known.
func (h *host) announced() string {
	if addr := h.cfg.announced(); addr != "" {
		return addr
	}
	if seen := h.seenAt.Load(); seen != nil {
		return *seen
	}
	return ""
}

// Announced is where the other nodes reach this one, "" while it is not known.
func (n *Node) Announced() string { return n.announced() }

// ownPeer is this node as an entry of a configuration, which needs some address.
func (h *host) ownPeer() Peer {
	return Peer{ID: h.cfg.NodeID, Addr: cmp.Or(h.announced(), h.cfg.NodeID)}
}

// seeOwn learns this node's address from a connection with another one. The first address stays for
// as long as this machine has it, so that the nodes do not see it change all the time. Loopback
// gives way to others: only nodes on the same machine reach it.
func (n *network) seeOwn(conn net.Conn) {
	at, ok := conn.LocalAddr().(*net.TCPAddr)
	if !ok || n.closed() || n.host.cfg.announced() != "" {
		return
	}
	listens, ok := n.endpoint.Addr().(*net.TCPAddr)
	if !ok {
		return
	}
	addr := net.JoinHostPort(at.IP.String(), strconv.Itoa(listens.Port))
	if last := n.host.seenAt.Load(); last == nil || *last != addr && !keeps(*last, at.IP) {
		n.host.seenAt.Store(&addr)
		if n.host.cfg.Observe.Seen != nil {
			n.host.cfg.Observe.Seen()
		}
	}
}

// keeps reports whether an address that was learned stays although a connection shows another one.
func keeps(last string, seen net.IP) bool {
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
