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
	Network string // "tcp4" or "tcp6" for an IP address, "tcp" for a host name
	Host    string // IP address or host name, without brackets
	// Optional allows the node to start even if the address is not available on this machine.
	Optional bool
}

// Address returns the host:port string for net.Listen.
func (b BindAddress) Address(port int) string { return net.JoinHostPort(b.Host, strconv.Itoa(port)) }

// isWildcard reports whether b matches every address of its family.
func (b BindAddress) isWildcard() bool { return b.Host == "0.0.0.0" || b.Host == "::" }

func (b BindAddress) isLoopback() bool {
	return b.Host == "localhost" || net.ParseIP(b.Host).IsLoopback()
}

// BindAddresses parses the bind directive: "*" is every IPv4 address, "::*" every IPv6 address, and
// a leading "-" marks an address as optional. Callers must pass each address's Network to
// net.Listen; otherwise the IPv6 wildcard socket also claims the IPv4 port.
func (c *Config) BindAddresses() []BindAddress { return parseBinds(c.Bind) }

// SentinelBindAddresses is like BindAddresses, but for the Sentinel port.
func (c *Config) SentinelBindAddresses() []BindAddress {
	if len(c.SentinelBind) == 0 {
		return c.BindAddresses()
	}
	return parseBinds(c.SentinelBind)
}

func parseBinds(args []string) []BindAddress {
	list := make([]BindAddress, len(args))
	for i, arg := range args {
		list[i] = parseBind(arg)
	}
	return list
}

func parseBind(arg string) BindAddress {
	host, optional := strings.CutPrefix(arg, "-")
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

// maxBind is Redis's limit on the number of bind addresses.
const maxBind = 16

// bindKind accepts the addresses of bind or sentinel-bind. If optional is set, the list may be
// empty.
func bindKind(field func(c *Config) *[]string, optional bool) kind {
	get := func(c *Config) string { return strings.Join(*field(c), " ") }
	return listKind{"address …", get, func(c *Config, args []string) error {
		switch {
		case len(args) == 0 && optional:
			*field(c) = nil
			return nil
		case len(args) == 0:
			return errors.New("at least one address is required")
		case len(args) > maxBind:
			return errors.New("too many bind addresses specified")
		}
		for _, arg := range args {
			if host := parseBind(arg).Host; host == "" || checkHost(host) != nil {
				return errors.New("every address must be an IP address, a host name, * or ::*")
			}
		}
		*field(c) = slices.Clone(args)
		return nil
	}}
}

// LocalHost returns a host at which local processes can reach the node: the loopback address if the
// node listens on a wildcard address, and otherwise the first bind address that is not optional.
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

// AdvertisedData returns the data port address that is advertised to clients. By default, the host
// is the one that other nodes use, and the port is the plaintext port or, if that is disabled, the
// TLS port.
func (c *Config) AdvertisedData() (host string, port int) {
	port, _ = c.advertisedPorts(c.ReplicaAnnouncePort, c.Port, c.TLS.Port)
	return cmp.Or(c.ReplicaAnnounceIP, c.ownHost()), port
}

// AdvertisedSentinel returns the Sentinel port address that is advertised to clients. The host
// defaults to that of AdvertisedData.
func (c *Config) AdvertisedSentinel() (host string, port int) {
	data, _ := c.AdvertisedData()
	port, _ = c.advertisedPorts(c.SentinelAnnouncePort, c.SentinelPort, c.SentinelTLS.Port)
	return cmp.Or(c.SentinelAnnounceIP, data), port
}

// AdvertisedTLS returns the ports that are advertised to TLS clients. A disabled port is 0.
func (c *Config) AdvertisedTLS() (data, sentinel int) {
	_, data = c.advertisedPorts(c.ReplicaAnnouncePort, c.Port, c.TLS.Port)
	_, sentinel = c.advertisedPorts(c.SentinelAnnouncePort, c.SentinelPort, c.SentinelTLS.Port)
	return data, sentinel
}

// ClusterOnly reports whether the data port treats all clients as Redis Cluster clients.
func (c *Config) ClusterOnly() bool { return c.ClusterEnabled || c.Sharded }

// ClusterPorts returns the plaintext and TLS ports for Redis Cluster clients. A disabled port is 0.
func (c *Config) ClusterPorts() (plain, secure int) {
	if c.ClusterOnly() && c.ClusterClientPort == 0 && c.ClusterClientTLSPort == 0 {
		return c.Port, c.TLS.Port
	}
	return c.ClusterClientPort, c.ClusterClientTLSPort
}

// AdvertisedCluster returns the ports that are advertised to Redis Cluster clients.
func (c *Config) AdvertisedCluster() (plain, secure int) {
	plain, secure = c.ClusterPorts()
	if plain != 0 {
		plain = cmp.Or(c.ClusterAnnouncePort, plain)
	}
	if secure != 0 {
		secure = cmp.Or(c.ClusterAnnounceTLSPort, secure)
	}
	return plain, secure
}

// advertisedPorts returns the ports to advertise, given the value of an announce-port directive and
// the plaintext and TLS listening ports. As in Redis, a nonzero announce-port overrides the port
// that replication would use.
func (c *Config) advertisedPorts(port, plain, secure int) (either, withTLS int) {
	switch {
	case port == 0:
	case secure != 0 && (plain == 0 || c.NodesUseTLS()):
		secure = port
	default:
		plain = port
	}
	return cmp.Or(plain, secure), secure
}

// AdvertisedRaft returns the host:port at which peers reach this node.
func (c *Config) AdvertisedRaft() string {
	if c.RaftAnnounce != "" {
		return c.RaftAnnounce
	}
	if p, ok := c.self(); ok {
		return p.Addr
	}
	return net.JoinHostPort(c.ownHost(), strconv.Itoa(c.RaftPort))
}

// self returns this node's entry in c.Peers.
func (c *Config) self() (Peer, bool) {
	i := slices.IndexFunc(c.Peers, func(p Peer) bool { return p.ID == c.NodeID })
	if i < 0 {
		return Peer{}, false
	}
	return c.Peers[i], true
}

// ownHost derives this machine's host from the directives. In order of preference, it is the host
// that peers use, a non-loopback bind address, a loopback bind address, the address monitored in
// sentinel.conf, or 127.0.0.1.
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
		case b.isWildcard():
		case !b.isLoopback():
			return b.Host
		default:
			local = cmp.Or(local, b.Host)
		}
	}
	if local == "" && c.Monitor.IsLocal {
		local, _, _ = net.SplitHostPort(c.Monitor.Addr) // already validated
	}
	return cmp.Or(local, "127.0.0.1")
}
