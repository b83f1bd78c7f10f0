package registry

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast/holdfast/internal/config"
)

// FindNodeID returns the ID of the entry in c.Peers that refers to this node. stored is the ID in
// the data directory, or "" if there is none.
//
// A stored ID is returned without any DNS lookup, unless it is missing from c.Peers or this
// machine's name or address belongs to a different entry, both of which are errors. Without a
// stored ID, exactly one entry must match.
func FindNodeID(c *config.Config, stored string) (string, error) {
	m := machine{lookup: lookupHost}
	var nameErr error
	m.name, nameErr = os.Hostname()
	addrs, addrErr := net.InterfaceAddrs()
	for _, addr := range addrs {
		if prefix, err := netip.ParsePrefix(addr.String()); err == nil {
			m.addrs = append(m.addrs, prefix.Addr())
		}
	}
	id, err := m.findNodeID(c, stored)
	if err != nil {
		return "", errors.Join(err, nameErr, addrErr)
	}
	return id, nil
}

// lookupHost returns the addresses of a host name, or nil if it cannot be resolved. The names of
// nodes that have not started yet often cannot.
func lookupHost(host string) []netip.Addr {
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	addrs, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	return addrs
}

// machine is the network identity of the local machine.
type machine struct {
	name   string
	addrs  []netip.Addr // of all interfaces
	lookup func(host string) []netip.Addr
}

func (m machine) findNodeID(c *config.Config, stored string) (string, error) {
	ids := matchPeers(c, func(_, host string) bool {
		if addr, err := netip.ParseAddr(host); err == nil {
			return m.listensOn(c, addr)
		}
		return m.isNamed(host)
	})
	if stored != "" {
		return stored, checkStoredID(c, stored, ids)
	}
	if len(ids) == 0 {
		ids = matchPeers(c, func(_, host string) bool {
			return slices.ContainsFunc(m.lookup(host), func(addr netip.Addr) bool { return m.listensOn(c, addr) })
		})
	}
	if len(ids) == 0 { // behind NAT, the listed address is not on any interface
		ids = matchPeers(c, func(id, _ string) bool { return m.isNamed(id) })
	}
	switch len(ids) {
	case 1:
		return ids[0], nil
	case 0:
		return "", fmt.Errorf("peers: no entry matches this node (host name %s, addresses %v, bind %s, raft-port %d); "+
			"correct the list, or set node-id to one of %s", m.name, m.addrs, strings.Join(c.Bind, " "), c.RaftPort, c.PeerIDs())
	}
	return "", fmt.Errorf("peers: several entries match this node (%s); set node-id, or give each node on this machine "+
		"its own bind address or raft-port", strings.Join(ids, ", "))
}

// checkStoredID returns an error if the stored ID contradicts the peers directive, in which the
// entries with the given IDs match this node.
func checkStoredID(c *config.Config, stored string, matches []string) error {
	switch {
	case !slices.ContainsFunc(c.Peers, func(p config.Peer) bool { return p.ID == stored }):
		return fmt.Errorf("peers: the data directory %s belongs to node %s, but the list has only %s; "+
			"correct the list or the dir directive", c.Dir, stored, c.PeerIDs())
	case len(matches) > 0 && !slices.Contains(matches, stored):
		return fmt.Errorf("peers: this machine is listed as %s, but the data directory %s belongs to node %s; if that node "+
			"has moved here, correct the list or set node-id to %[3]s, and otherwise use an empty data directory",
			strings.Join(matches, ", "), c.Dir, stored)
	}
	return nil
}

// matchPeers returns the IDs of the entries that have this node's Raft port and satisfy isLocal. If
// raft-announce is listed, only that entry matches.
func matchPeers(c *config.Config, isLocal func(id, host string) bool) (ids []string) {
	for _, p := range c.Peers {
		if p.Addr == c.RaftAnnounce {
			return []string{p.ID}
		}
		if host, port, err := net.SplitHostPort(p.Addr); err == nil && port == strconv.Itoa(c.RaftPort) && isLocal(p.ID, host) {
			ids = append(ids, p.ID)
		}
	}
	return ids
}

// isNamed reports whether host is the machine's host name. One of the two may omit the domain.
func (m machine) isNamed(host string) bool {
	a, b := strings.TrimSuffix(strings.ToLower(m.name), ".")+".", strings.TrimSuffix(strings.ToLower(host), ".")+"."
	return strings.HasPrefix(a, b) || strings.HasPrefix(b, a)
}

// listensOn reports whether addr is a local address that the bind directive does not exclude.
func (m machine) listensOn(c *config.Config, addr netip.Addr) bool {
	addr = addr.Unmap().WithZone("")
	if !addr.IsLoopback() && !slices.Contains(m.addrs, addr) {
		return false
	}
	return slices.ContainsFunc(c.BindAddresses(), func(b config.BindAddress) bool {
		bound, err := netip.ParseAddr(b.Host) // a host name could resolve to any local address
		return err != nil || bound.IsUnspecified() || bound.WithZone("") == addr
	})
}
