package config

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/redis/redisconf"
)

const (
	sentinelConfig = "sentinel-config" // the directive that names the file
	sentinelWord   = "sentinel"        // begins lines of it
)

// ownPort are the directives of a sentinel.conf that hold for the Sentinel port, and ours for the
// same.
var ownPort = map[string]string{
	"port":           "sentinel-port",
	"bind":           "sentinel-bind",
	"protected-mode": "sentinel-protected-mode",
	"requirepass":    "sentinel-requirepass",
	"user":           "sentinel-acl-user",
	"aclfile":        "sentinel-aclfile",
}

// onlyMain is why other directives of a sentinel.conf have no effect.
var onlyMain = &redisconf.Reason{Fate: redisconf.Meaningless, Text: "in sentinel.conf: the process has one value, that of the main file"}

// monitored is one master of a sentinel.conf. Lines about it may come before the one that monitors it.
type monitored struct {
	name    string
	place   string   // of the first line that names it
	nodes   []string // host:port of the master and of its replicas
	Monitor          // without Addr until the line has come that monitors it
}

// IsSentinelFile reports whether the text is that of a sentinel.conf, and not of a redis.conf.
func IsSentinelFile(text []byte) bool {
	for line := range strings.Lines(string(text)) {
		if words := strings.Fields(line); len(words) > 0 && strings.EqualFold(words[0], sentinelWord) {
			return true
		}
	}
	return false
}

// readSentinelFile reads a sentinel.conf. Without a bind line a Sentinel listens everywhere, and
// without tls-auth-clients it wants certificates.
func (l *loader) readSentinelFile(path string) error {
	if !l.given["sentinel-bind"] {
		l.c.SentinelBind = []string{"*", "-::*"}
	}
	if !l.given["sentinel-tls-auth-clients"] {
		l.c.SentinelTLS.AuthClients = AuthYes
	}
	if err := l.readFile(path, l.sentinelLine); err != nil {
		return err
	}
	for _, m := range l.masters {
		if m.Addr == "" {
			l.errs = append(l.errs, fmt.Errorf("%s: no line monitors a master of this name", m.place))
		}
	}
	return nil
}

// sentinelLine reads a line of a sentinel.conf.
func (l *loader) sentinelLine(line redisconf.Line) (becomes string, err error) {
	name, words := line.Words[0], line.Words[1:]
	if name == sentinelWord {
		return l.subLine(line.Place(), words)
	}
	own, mapped := ownPort[name]
	if !mapped && strings.HasPrefix(name, "tls-") {
		own = "sentinel-" + name
	}
	if d := find(own); own != "" && d != nil {
		return d.Name, l.put(d, words)
	}
	if f, ok := redisconf.Find(name); ok {
		if len(words) == 0 {
			return "", fmt.Errorf("%s: %w", name, errCount)
		}
		if f.Why == nil {
			l.unused = append(l.unused, unused{name, onlyMain})
			return label(onlyMain), nil
		}
		l.unused = append(l.unused, unused{name, f.Why})
		return label(f.Why), nil
	}
	if strings.HasPrefix(name, "sentinel-") && find(name) != nil {
		return "", l.put(find(name), words)
	}
	return "", Unknown(name)
}

// subLine reads a line that begins with "sentinel". place is where it is.
func (l *loader) subLine(place string, words []string) (becomes string, err error) {
	if len(words) == 0 {
		return "", errors.New("sentinel: a setting is needed")
	}
	sub, ok := redisconf.FindSub(words[0])
	if !ok {
		return "", errors.New("sentinel: unknown setting")
	}
	args := words[1:]
	if len(args) < sub.Args {
		return "", fmt.Errorf("sentinel %s: %w", sub.Name, errCount)
	}
	if sub.Name == "monitor" {
		return "master-name", l.monitor(place, args)
	}
	if sub.Why == nil { // the node has a directive of the same name
		own := find("sentinel-" + sub.Name)
		return own.Name, l.put(own, args)
	}
	l.unused = append(l.unused, unused{"sentinel " + sub.Name, sub.Why})
	if !sub.Master {
		return label(sub.Why), nil
	}
	if err := l.master(place, args[0]).note(sub.Name, args[1:]); err != nil {
		return "", fmt.Errorf("sentinel %s: %w", sub.Name, err)
	}
	return label(sub.Why), nil
}

// monitor reads the name, host, port and quorum of a master.
func (l *loader) monitor(place string, args []string) error {
	addr := net.JoinHostPort(args[1], args[2])
	quorum, err := parseInteger(args[3], 1, 1<<31-1)
	err = errors.Join(checkMasterName(args[0]), checkAddr(addr), err)
	m := l.master(place, args[0])
	if err == nil && m.Addr != "" {
		err = errors.New("two masters have the same name")
	}
	m.Addr, m.Quorum = addr, int(quorum) // also a wrong one, which is reported once
	m.nodes = append(m.nodes, addr)
	if err != nil {
		return fmt.Errorf("sentinel monitor: %w", err)
	}
	return nil
}

// master is the one of this name, which the line at the place may be the first to have.
func (l *loader) master(place, name string) *monitored {
	i := slices.IndexFunc(l.masters, func(m *monitored) bool { return m.name == name })
	if i < 0 {
		i = len(l.masters)
		l.masters = append(l.masters, &monitored{name: name, place: place})
	}
	return l.masters[i]
}

// note keeps what the file says of a master.
func (m *monitored) note(name string, args []string) error {
	const longest = 1 << 50 // ms, so that it fits a time.Duration
	switch name {
	case "down-after-milliseconds", "failover-timeout":
		n, err := parseInteger(args[0], 1, longest/int64(time.Millisecond))
		d := time.Duration(n) * time.Millisecond
		if err == nil && name == "failover-timeout" {
			m.FailoverTimeout = d
		} else if err == nil {
			m.DownAfter = d
		}
		return err
	case "parallel-syncs":
		n, err := parseInteger(args[0], 0, 1<<31-1)
		if err == nil {
			m.ParallelSyncs = int(n)
		}
		return err
	case "known-replica", "known-slave":
		m.nodes = append(m.nodes, net.JoinHostPort(args[0], args[1]))
	}
	return nil
}

// chooseMaster finds this node's master among those of the sentinel.conf: the only one, or those
// that master-name names, or the one of replicaof, or the one whose address, or that of a replica, is
// this node's.
func (l *loader) chooseMaster() {
	if len(l.masters) == 0 {
		return
	}
	mine := l.masters
	switch named := l.given["master-name"]; {
	case named:
		mine = l.masterWith(func(m *monitored) bool { return slices.Contains(l.c.MasterNames, m.name) })
	case len(mine) > 1:
		if mine = l.masterAt(l.followed()); len(mine) == 0 {
			mine = l.masterAt(l.ownAddresses())
		}
		if len(mine) == 0 {
			l.errs = append(l.errs, fmt.Errorf("sentinel monitor: none of the %d masters has an address of this node or of its replicaof; name its master with master-name", len(l.masters)))
		}
	}
	if len(mine) == 0 {
		return
	}
	l.c.Monitor = mine[0].Monitor
	host, _, _ := net.SplitHostPort(l.c.Monitor.Addr) // a wrong one was reported
	l.c.Monitor.Here = net.ParseIP(host) != nil && slices.Contains(l.ownAddresses(), l.c.Monitor.Addr)
	if !l.given["master-name"] {
		l.c.MasterNames = nil
		for _, m := range mine {
			l.c.MasterNames = append(l.c.MasterNames, m.name)
		}
	}
}

// masterWith are the masters for which is returns true: several names can mean one.
func (l *loader) masterWith(is func(m *monitored) bool) []*monitored {
	return slices.DeleteFunc(slices.Clone(l.masters), func(m *monitored) bool { return !is(m) })
}

// masterAt are those with one of the addresses, or with a replica there.
func (l *loader) masterAt(addrs []string) []*monitored {
	return l.masterWith(func(m *monitored) bool {
		return slices.ContainsFunc(m.nodes, func(addr string) bool { return slices.Contains(addrs, strings.ToLower(addr)) })
	})
}

// followed is the address in replicaof, in lower case.
func (l *loader) followed() []string {
	host, port, ok := strings.Cut(l.c.ReplicaOf, " ")
	if !ok {
		return nil
	}
	return []string{strings.ToLower(net.JoinHostPort(host, port))}
}

// ownAddresses are the host:port in lower case at which a sentinel.conf can know this node.
func (l *loader) ownAddresses() (list []string) {
	c := l.c
	hosts := slices.Clone(l.src.Hosts)
	for _, b := range c.BindAddresses() {
		hosts = append(hosts, b.Host)
	}
	announced, port := c.AnnouncedData()
	hosts = append(hosts, announced)
	for _, host := range hosts {
		for _, p := range []int{port, c.Port, c.TLS.Port} {
			list = append(list, strings.ToLower(net.JoinHostPort(host, strconv.Itoa(p))))
		}
	}
	return list
}
