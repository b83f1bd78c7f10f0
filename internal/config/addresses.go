package config

import (
	"cmp"
	"errors"
	"net"
	"slices"
	"strconv"
	"strings"
)

// BindAddress is one address to listen on.
type BindAddress struct {
	Network string // "tcp4" or "tcp6" for an IP address, "tcp" for a name
	Host    string // IP address or name, without brackets
	// Optional says that the node starts without it if the machine lacks the address.
	Optional bool
}

// Address is host:port for net.Listen.
func (b BindAddress) Address(port int) string { return net.JoinHostPort(b.Host, strconv.Itoa(port)) }

// wildcard reports whether it means every address of its family.
func (b BindAddress) wildcard() bool { return b.Host == "0.0.0.0" || b.Host == "::" }

// loopback reports whether only this machine reaches it.
func (b BindAddress) loopback() bool {
	return b.Host == "localhost" || net.ParseIP(b.Host).IsLoopback()
}

// BindAddresses are the addresses in bind: "*" is every IPv4 address, "::*" every IPv6 address,
// and a minus in front makes one optional. Listen on each with its own Network: otherwise the
// socket for every IPv6 address would take the port on IPv4, too.
func (c *Config) BindAddresses() []BindAddress { return parseBinds(c.Bind) }

// SentinelBindAddresses are those of the Sentinel port.
func (c *Config) SentinelBindAddresses() []BindAddress {
	if len(c.SentinelBind) == 0 {
		return c.BindAddresses()
	}
	return parseBinds(c.SentinelBind)
}

func parseBinds(words []string) []BindAddress {
	list := make([]BindAddress, len(words))
	for i, word := range words {
		list[i] = parseBind(word)
	}
	return list
}

func parseBind(word string) BindAddress {
	host, optional := strings.CutPrefix(word, "-")
	switch host {
	case "*":
		host = "0.0.0.0"
	case "::*":
		host = "::"
	}
	host = strings.TrimSuffix(strings.TrimPrefix(host, "["), "]")
	b := BindAddress{Network: "tcp", Host: host, Optional: optional}
	if ip := net.ParseIP(withoutZone(host)); ip != nil {
		b.Network = "tcp4"
		if strings.Contains(host, ":") {
			b.Network = "tcp6"
		}
	}
	return b
}

// bindList is the kind of bind.
type bindList struct {
	field    func(c *Config) *[]string
	optional bool // it may be empty
}

// maxBind is how many addresses Redis accepts.
const maxBind = 16

func (bindList) name() string           { return "address …" }
func (bindList) multi() bool            { return true }
func (b bindList) get(c *Config) string { return strings.Join(*b.field(c), " ") }

func (b bindList) set(c *Config, words []string) error {
	if len(words) == 0 && b.optional {
		*b.field(c) = nil
		return nil
	}
	if len(words) == 0 {
		return errors.New("at least one address is needed")
	}
	if len(words) > maxBind {
		return errors.New("too many bind addresses specified")
	}
	for _, word := range words {
		if host := parseBind(word).Host; host == "" || checkHost(host) != nil {
			return errors.New("every address must be an IP address, a host name, * or ::*")
		}
	}
	*b.field(c) = slices.Clone(words)
	return nil
}

// LocalHost is a host at which programs of this machine reach the node: loopback if it listens
// there, otherwise the first address that is not optional.
func (c *Config) LocalHost() string {
	list := c.BindAddresses()
	if slices.ContainsFunc(list, func(b BindAddress) bool { return b.Host == "0.0.0.0" }) {
		return "127.0.0.1"
	}
	if slices.ContainsFunc(list, func(b BindAddress) bool { return b.Host == "::" }) {
		return "::1"
	}
	if i := slices.IndexFunc(list, func(b BindAddress) bool { return !b.Optional }); i >= 0 {
		return list[i].Host
	}
	return list[0].Host
}

// AnnouncedData is the address of the data port that clients are given: the announced host and
// port, or else the host at which the other nodes reach this one, and the port that it listens
// on. That is the one with TLS if there is no other.
func (c *Config) AnnouncedData() (host string, port int) {
	port, _ = c.announced(c.ReplicaAnnouncePort, c.Port, c.TLS.Port)
	return cmp.Or(c.ReplicaAnnounceIP, c.ownHost()), port
}

// AnnouncedSentinel is the address of the Sentinel port that clients are given. Without directives
// of its own it has the host of the data port.
func (c *Config) AnnouncedSentinel() (host string, port int) {
	data, _ := c.AnnouncedData()
	port, _ = c.announced(c.SentinelAnnouncePort, c.SentinelPort, c.SentinelTLS.Port)
	return cmp.Or(c.SentinelAnnounceIP, data), port
}

// AnnouncedTLS are the ports that clients with TLS are given, 0 where there is none.
func (c *Config) AnnouncedTLS() (data, sentinel int) {
	_, data = c.announced(c.ReplicaAnnouncePort, c.Port, c.TLS.Port)
	_, sentinel = c.announced(c.SentinelAnnouncePort, c.SentinelPort, c.SentinelTLS.Port)
	return data, sentinel
}

// ClusterPorts are the ports for clients of Redis Cluster, without TLS and with it; 0 for none.
func (c *Config) ClusterPorts() (plain, secure int) {
	if c.ClusterEnabled && c.ClusterClientPort == 0 && c.ClusterClientTLSPort == 0 {
		return c.Port, c.TLS.Port
	}
	return c.ClusterClientPort, c.ClusterClientTLSPort
}

// AnnouncedCluster are the ports that these clients are given.
func (c *Config) AnnouncedCluster() (plain, secure int) {
	plain, secure = c.ClusterPorts()
	if plain != 0 {
		plain = cmp.Or(c.ClusterAnnouncePort, plain)
	}
	if secure != 0 {
		secure = cmp.Or(c.ClusterAnnounceTLSPort, secure)
	}
	return plain, secure
}

// announced are the ports that clients are given for one that listens without TLS, with TLS, or
// both. As in Redis, a port to announce stands for the one with which nodes would replicate.
func (c *Config) announced(port, plain, secure int) (either, withTLS int) {
	switch {
	case port == 0:
	case secure != 0 && (plain == 0 || c.NodesUseTLS()):
		secure = port
	default:
		plain = port
	}
	return cmp.Or(plain, secure), secure
}

// AnnouncedRaft is the host:port where the other nodes reach this one.
func (c *Config) AnnouncedRaft() string {
	if c.RaftAnnounce != "" {
		return c.RaftAnnounce
	}
	if p, ok := c.self(); ok {
		return p.Addr
	}
	return net.JoinHostPort(c.ownHost(), strconv.Itoa(c.RaftPort))
}

// self is this node's entry in peers.
func (c *Config) self() (Peer, bool) {
	i := slices.IndexFunc(c.Peers, func(p Peer) bool { return p.ID == c.NodeID })
	if i < 0 {
		return Peer{}, false
	}
	return c.Peers[i], true
}

// ownHost is the host of this machine as far as the directives say: the one at which the other
// nodes reach it, else an address that it listens on, preferably one that other machines reach, else the
// one under which a sentinel.conf watches it, else loopback.
func (c *Config) ownHost() string {
	addr := c.RaftAnnounce
	if p, ok := c.self(); ok && addr == "" {
		addr = p.Addr
	}
	if host, _, err := net.SplitHostPort(addr); err == nil {
		return host
	}
	local := ""
	for _, b := range c.BindAddresses() {
		switch {
		case b.wildcard():
		case !b.loopback():
			return b.Host
		default:
			local = cmp.Or(local, b.Host)
		}
	}
	if local == "" && c.Monitor.Here {
		local, _, _ = net.SplitHostPort(c.Monitor.Addr) // it has the form
	}
	return cmp.Or(local, "127.0.0.1")
}
