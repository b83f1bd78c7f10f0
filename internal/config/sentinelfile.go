package config

import (
	"cmp"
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
	sentinelConfig  = "sentinel-config" // the directive that names the file
	sentinelKeyword = "sentinel"        // prefix of Sentinel-specific lines
)

// sentinelPortNames maps the sentinel.conf directives that configure the Sentinel port to the
// equivalent Holdfast directives.
var sentinelPortNames = map[string]string{
	"port":           "sentinel-port",
	"bind":           "sentinel-bind",
	"protected-mode": "sentinel-protected-mode",
	"requirepass":    "sentinel-requirepass",
	"user":           "sentinel-acl-user",
	"aclfile":        "sentinel-aclfile",
}

// onlyMain explains why process-wide directives have no effect in sentinel.conf.
var onlyMain = &redisconf.Reason{Support: redisconf.NotApplicable, Text: "in sentinel.conf: the value in the main config file applies to the whole process"}

// monitored is one master in sentinel.conf. Its options may precede its "sentinel monitor" line.
type monitored struct {
	name     string
	location string   // location of the first line that names the master
	nodes    []string // host:port of the master and its replicas
	Monitor           // Addr is empty until the "sentinel monitor" line is read
}

// IsSentinelFile reports whether text is a sentinel.conf rather than a redis.conf.
func IsSentinelFile(text []byte) bool {
	for line := range strings.Lines(string(text)) {
		if fields := strings.Fields(line); len(fields) > 0 && strings.EqualFold(fields[0], sentinelKeyword) {
			return true
		}
	}
	return false
}

// readSentinelFile reads a sentinel.conf. It applies Sentinel's defaults, which are to listen on
// all addresses and to require client certificates.
func (l *loader) readSentinelFile(path string) error {
	if !l.explicit["sentinel-bind"] {
		l.c.SentinelBind = []string{"*", "-::*"}
	}
	if !l.explicit["sentinel-tls-auth-clients"] {
		l.c.SentinelTLS.AuthClients = AuthYes
	}
	if !l.explicit["sentinel-tls-auth-clients-user"] {
		l.c.SentinelTLS.AuthClientsUser = CertUserOff
	}
	if err := l.readFile(path, l.sentinelLine); err != nil {
		return err
	}
	for _, m := range l.masters {
		if m.Addr == "" {
			l.errs = append(l.errs, fmt.Errorf("%s: no 'sentinel monitor' line defines this master", m.location))
		}
	}
	return nil
}

// sentinelLine applies a line of sentinel.conf.
func (l *loader) sentinelLine(line redisconf.Line) (status string, err error) {
	name, fields := line.Args[0], line.Args[1:]
	if name == sentinelKeyword {
		return l.subLine(line.Location(), fields)
	}
	own, mapped := sentinelPortNames[name]
	if !mapped && strings.HasPrefix(name, "tls-") {
		own = "sentinel-" + name
	}
	if d := find(own); own != "" && d != nil {
		return d.Name, l.put(d, fields)
	}
	if f, ok := redisconf.Find(name); ok {
		if len(fields) == 0 {
			return "", fmt.Errorf("%s: %w", name, errCount)
		}
		why := cmp.Or(f.Reason, onlyMain)
		l.unused = append(l.unused, unused{name, why})
		l.sentinelIgnored = append(l.sentinelIgnored, Setting{name, fields[0]})
		return label(why), nil
	}
	if strings.HasPrefix(name, "sentinel-") && find(name) != nil {
		return "", l.put(find(name), fields)
	}
	return "", unknownDirective(name)
}

// subLine applies a line that starts with "sentinel".
func (l *loader) subLine(location string, fields []string) (status string, err error) {
	if len(fields) == 0 {
		return "", errors.New("sentinel: missing setting name")
	}
	sub, ok := redisconf.FindSentinel(fields[0])
	if !ok {
		return "", errors.New("sentinel: unknown setting")
	}
	args := fields[1:]
	if len(args) < sub.Args {
		return "", fmt.Errorf("sentinel %s: %w", sub.Name, errCount)
	}
	if sub.Name == "monitor" {
		return "master-name", l.monitor(location, args)
	}
	if sub.Reason == nil { // maps to a native directive
		own := find("sentinel-" + sub.Name)
		return own.Name, l.put(own, args)
	}
	l.unused = append(l.unused, unused{"sentinel " + sub.Name, sub.Reason})
	if !sub.Master {
		return label(sub.Reason), nil
	}
	if err := l.master(location, args[0]).setOption(sub.Name, args[1:]); err != nil {
		return "", fmt.Errorf("sentinel %s: %w", sub.Name, err)
	}
	return label(sub.Reason), nil
}

// monitor parses a master's name, host, port and quorum.
func (l *loader) monitor(location string, args []string) error {
	addr := net.JoinHostPort(args[1], args[2])
	quorum, err := parseInteger(args[3], 1, 1<<31-1)
	err = errors.Join(checkMasterName(args[0]), checkAddr(addr), err)
	m := l.master(location, args[0])
	if err == nil && m.Addr != "" {
		err = errors.New("duplicate master name")
	}
	// Record the address even if it is invalid, to avoid a second error about an undefined master.
	m.Addr, m.Quorum = addr, int(quorum)
	m.nodes = append(m.nodes, addr)
	if err != nil {
		return fmt.Errorf("sentinel monitor: %w", err)
	}
	return nil
}

// master returns the named master, creating it on first mention.
func (l *loader) master(location, name string) *monitored {
	i := slices.IndexFunc(l.masters, func(m *monitored) bool { return m.name == name })
	if i < 0 {
		i = len(l.masters)
		l.masters = append(l.masters, &monitored{name: name, location: location})
	}
	return l.masters[i]
}

// setOption records a per-master option.
func (m *monitored) setOption(name string, args []string) error {
	const maxLen = 1 << 50 // in ns; prevents time.Duration from overflowing
	switch name {
	case "down-after-milliseconds", "failover-timeout":
		n, err := parseInteger(args[0], 1, maxLen/int64(time.Millisecond))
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

// chooseMaster selects this node's master from sentinel.conf. It picks the one named by
// master-name, if that is set. Otherwise, if there are several, it picks the one at the replicaof
// address, or else the one that lists this node as master or replica.
func (l *loader) chooseMaster() {
	if len(l.masters) == 0 {
		return
	}
	selected := l.masters
	switch named := l.explicit["master-name"]; {
	case named:
		selected = l.filterMasters(func(m *monitored) bool { return slices.Contains(l.c.MasterNames, m.name) })
	case len(selected) > 1:
		if selected = l.mastersAt(l.replicaOfAddresses()); len(selected) == 0 {
			selected = l.mastersAt(l.ownAddresses())
		}
		if len(selected) == 0 {
			l.errs = append(l.errs, fmt.Errorf("sentinel monitor: none of the %d monitored masters matches this node's address or the replicaof address; set master-name to select one", len(l.masters)))
		}
	}
	if len(selected) == 0 {
		return
	}
	l.c.Monitor = selected[0].Monitor
	// The error is ignored because an invalid address has already been reported.
	host, _, _ := net.SplitHostPort(l.c.Monitor.Addr)
	l.c.Monitor.IsLocal = net.ParseIP(host) != nil && slices.Contains(l.ownAddresses(), l.c.Monitor.Addr)
	if !l.explicit["master-name"] {
		l.c.MasterNames = nil
		for _, m := range selected {
			l.c.MasterNames = append(l.c.MasterNames, m.name)
		}
	}
}

// filterMasters returns all masters that match; several names can refer to the same server.
func (l *loader) filterMasters(match func(m *monitored) bool) []*monitored {
	return slices.DeleteFunc(slices.Clone(l.masters), func(m *monitored) bool { return !match(m) })
}

// mastersAt returns the masters whose own address, or a replica's address, is in addrs.
func (l *loader) mastersAt(addrs []string) []*monitored {
	return l.filterMasters(func(m *monitored) bool {
		return slices.ContainsFunc(m.nodes, func(addr string) bool { return slices.Contains(addrs, strings.ToLower(addr)) })
	})
}

// replicaOfAddresses returns the replicaof address in lowercase, if there is one.
func (l *loader) replicaOfAddresses() []string {
	host, port, ok := strings.Cut(l.c.ReplicaOf, " ")
	if !ok {
		return nil
	}
	return []string{strings.ToLower(net.JoinHostPort(host, port))}
}

// ownAddresses returns every lowercase host:port under which sentinel.conf might list this node.
func (l *loader) ownAddresses() (list []string) {
	c := l.c
	hosts := slices.Clone(l.src.Hosts)
	for _, b := range c.BindAddresses() {
		hosts = append(hosts, b.Host)
	}
	advertised, port := c.AdvertisedData()
	hosts = append(hosts, advertised)
	for _, host := range hosts {
		for _, p := range []int{port, c.Port, c.TLS.Port} {
			list = append(list, strings.ToLower(net.JoinHostPort(host, strconv.Itoa(p))))
		}
	}
	return list
}
