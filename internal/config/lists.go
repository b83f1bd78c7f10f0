package config

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"
)

// OutputLimit limits the size of a client's output buffer. Sizes are in bytes.
type OutputLimit struct {
	Hard    int64         // size at which the client is disconnected immediately, 0 for no limit
	Soft    int64         // size at which the client is disconnected after SoftFor, 0 for no limit
	SoftFor time.Duration // how long Soft may be exceeded
}

// OutputLimits holds the output buffer limits per client class.
type OutputLimits struct {
	Normal, Replica, PubSub OutputLimit
}

// class returns the limit of the named class, or nil if the name is unknown.
func (l *OutputLimits) class(name string) *OutputLimit {
	switch strings.ToLower(name) {
	case "normal":
		return &l.Normal
	case "slave", "replica":
		return &l.Replica
	case "pubsub":
		return &l.PubSub
	}
	return nil
}

// Redis's errors for client-output-buffer-limit.
var (
	errLimitCount = errors.New("Wrong number of arguments in buffer limit configuration.")                   //nolint:staticcheck // Redis's wording
	errLimitClass = errors.New("Invalid client class specified in buffer limit configuration.")              //nolint:staticcheck // Redis's wording
	errLimitValue = errors.New("Error in hard, soft or soft_seconds setting in buffer limit configuration.") //nolint:staticcheck // Redis's wording
)

func getOutputLimits(c *Config) string {
	l := c.ClientOutputBufferLimit
	return "normal " + l.Normal.text() + " slave " + l.Replica.text() + " pubsub " + l.PubSub.text()
}

func (l OutputLimit) text() string {
	return fmt.Sprintf("%d %d %d", l.Hard, l.Soft, int64(l.SoftFor/time.Second))
}

// setOutputLimits parses client-output-buffer-limit. Each value changes only the classes that it
// names, so each class can be configured on a separate line.
func setOutputLimits(c *Config, args []string) error {
	const group = 4 // class, hard, soft, seconds
	if len(args)%group != 0 {
		return errLimitCount
	}
	next := c.ClientOutputBufferLimit
	for four := range slices.Chunk(args, group) {
		limit := next.class(four[0])
		if limit == nil {
			return errLimitClass
		}
		hard, err1 := parseMemory(four[1])
		soft, err2 := parseMemory(four[2])
		secs, err3 := parseInteger(four[3], 0, maxSoftSeconds)
		if err1 != nil || err2 != nil || err3 != nil {
			return errLimitValue
		}
		*limit = OutputLimit{Hard: hard, Soft: soft, SoftFor: time.Duration(secs) * time.Second}
	}
	c.ClientOutputBufferLimit = next
	return nil
}

// maxSoftSeconds is the largest number of seconds that Redis accepts (68 years).
const maxSoftSeconds = 1<<31 - 1

// splitList splits a comma- or space-separated list, ignoring empty items.
func splitList(args []string) []string {
	return strings.FieldsFunc(strings.Join(args, ","), func(r rune) bool { return r == ',' })
}

// joinEach joins the formatted items with sep.
func joinEach[T any](items []T, sep string, format func(item T) string) string {
	list := make([]string, len(items))
	for i, item := range items {
		list[i] = format(item)
	}
	return strings.Join(list, sep)
}

// Peer is one entry of the "peers" directive.
type Peer struct {
	ID   string
	Addr string // host:port of the Raft port
}

// maxPeers limits the cluster size, because more voters make every write slower.
const maxPeers = 9

func getPeers(c *Config) string {
	return joinEach(c.Peers, ",", func(p Peer) string { return p.ID + "=" + p.Addr })
}

// setPeers parses the "peers" directive: a comma- or space-separated list of id=host:port.
func setPeers(c *Config, args []string) error {
	var peers []Peer
	for _, item := range splitList(args) {
		p, err := parsePeer(item)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(peers, func(q Peer) bool { return q.ID == p.ID || q.Addr == p.Addr }) {
			return fmt.Errorf("the ID or address in '%s' is listed twice", item)
		}
		peers = append(peers, p)
	}
	if len(peers) > maxPeers {
		return fmt.Errorf("at most %d nodes are allowed", maxPeers)
	}
	c.Peers = peers
	return nil
}

func parsePeer(item string) (Peer, error) {
	id, addr, ok := strings.Cut(item, "=")
	if !ok {
		return Peer{}, fmt.Errorf("'%s' must have the form id=host:port", item)
	}
	if err := checkID(id); err != nil {
		return Peer{}, err
	}
	if err := checkAddr(addr); err != nil {
		return Peer{}, fmt.Errorf("node '%s': %w", id, err)
	}
	return Peer{ID: id, Addr: addr}, nil
}

// maxNames limits the number of master names, because replies and events are repeated for each
// name.
const maxNames = 16

// setMasterNames parses the master-name directive: a comma- or space-separated list of names.
func setMasterNames(c *Config, args []string) error {
	var names []string
	for _, name := range splitList(args) {
		if err := checkMasterName(name); err != nil {
			return err
		}
		if slices.Contains(names, name) {
			return fmt.Errorf("the name '%s' is listed twice", name)
		}
		names = append(names, name)
	}
	if len(names) == 0 || len(names) > maxNames {
		return fmt.Errorf("between 1 and %d names are required", maxNames)
	}
	c.MasterNames = names
	return nil
}

func checkMasterName(name string) error {
	const maxLen = 128
	if len(name) > maxLen || strings.ContainsFunc(name, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return fmt.Errorf("a name must be at most %d printable characters, without spaces", maxLen)
	}
	return nil
}

// addressesKind accepts a comma- or space-separated list of host:port.
func addressesKind(field func(c *Config) *[]string) kind {
	get := func(c *Config) string { return strings.Join(*field(c), ",") }
	return listKind{"host:port,…", get, func(c *Config, args []string) error {
		var list []string
		for _, addr := range splitList(args) {
			if err := checkAddr(addr); err != nil {
				return fmt.Errorf("'%s': %w", addr, err)
			}
			list = append(list, addr)
		}
		if len(list) > maxPeers {
			return fmt.Errorf("at most %d nodes are allowed", maxPeers)
		}
		*field(c) = list
		return nil
	}}
}

const letters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"

func checkID(id string) error {
	const maxLen = 64
	if id == "" || len(id) > maxLen || strings.Trim(id, letters+"0123456789_.-") != "" {
		return fmt.Errorf("a node ID must be 1 to %d letters, digits, '_', '.' or '-'", maxLen)
	}
	return nil
}

// checkAddr accepts host:port, with IPv6 hosts in brackets.
func checkAddr(addr string) error {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return errors.New("must have the form host:port, with IPv6 addresses in brackets")
	}
	if host == "" {
		return errors.New("the host is missing")
	}
	if err := checkHost(host); err != nil {
		return err
	}
	n, err := strconv.ParseUint(port, 10, 16)
	if err != nil || n == 0 {
		return errors.New("the port must be between 1 and 65535 inclusive")
	}
	return nil
}

// checkHost accepts "", an IP address or a host name.
func checkHost(host string) error {
	const maxLen = 253 // maximum length of a DNS name
	badIPv6 := strings.Contains(host, ":") && net.ParseIP(withoutZone(host)) == nil
	if badIPv6 || len(host) > maxLen || strings.ContainsAny(host, " \t\r\n,=[]/\"'\x00") {
		return errors.New("must be an IP address or a host name")
	}
	return nil
}

func withoutZone(host string) string {
	ip, _, _ := strings.Cut(host, "%")
	return ip
}
