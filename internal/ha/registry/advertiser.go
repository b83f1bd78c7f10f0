package registry

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/sys/wake"
	"github.com/holdfast/holdfast/raftfsm"
	"github.com/holdfast/holdfast/store"
)

// announcer keeps the record of this node: who it is, and where clients reach it. The
// addresses change when CONFIG SET or SENTINEL CONFIG SET change a directive, and when an
// announced name gets another address.
type Advertiser struct {
	log      *slog.Logger
	settings *config.Settings
	self     store.Member                 // without the addresses
	current  atomic.Pointer[store.Member] // nil before the first look
	changed  chan struct{}                // a directive may have changed
	raftAddr func() string                // where connections show that the other nodes reach this one, "" if that is not known
	// lookup finds the addresses of a name.
	lookup func(ctx context.Context, network, host string) ([]netip.Addr, error)

	unreachable atomic.Bool                  // a client of another machine was given a local address
	warned      atomic.Pointer[store.Member] // the last record that was warned of

	// The rest belongs to the goroutine that calls look.
	resolved map[string]string // the address last found for a name
	failing  map[string]bool   // names whose last lookup failed
}

const (
	lookupTimeout  = 2 * time.Second  // for the answer of the resolver
	lookupInterval = 30 * time.Second // between two lookups
	lookupRetry    = time.Second      // after a failure
)

func NewAdvertiser(log *slog.Logger, settings *config.Settings) *Advertiser {
	return &Advertiser{
		log: log, settings: settings, changed: make(chan struct{}, 1), lookup: net.DefaultResolver.LookupNetIP,
		raftAddr: func() string { return "" }, resolved: map[string]string{}, failing: map[string]bool{},
	}
}

// open reads who this node is, and looks for the addresses once.
func (a *Advertiser) Open(version string, raftAddr func() string) error {
	a.raftAddr = raftAddr
	c := a.settings.Config()
	id, err := RunID(c.Dir)
	if err != nil {
		return err
	}
	a.self = store.Member{ID: c.NodeID, RunID: id, Version: version, Level: raftfsm.Level}
	a.refresh(context.Background())
	return nil
}

// Notify tells Run that a directive or the node's Raft address may have changed.
func (a *Advertiser) Notify() { wake.Notify(a.changed) }

// record is this node's record.
func (a *Advertiser) record() store.Member {
	if m := a.current.Load(); m != nil {
		return *m
	}
	return a.self
}

// look brings the record up to date. It returns when to look again, 0 if only a change of
// directives can make a difference.
func (a *Advertiser) refresh(ctx context.Context) (next time.Duration) {
	c := a.settings.Config()
	m := a.self
	m.DataHost, m.DataPort = c.AnnouncedData()
	m.SentinelHost, m.SentinelPort = c.AnnouncedSentinel()
	a.replaceLocal(c, &m)
	if name := a.monitoredName(ctx, c, &m); name != "" {
		m.DataHost, next = name, lookupInterval
	}
	if c.SentinelResolveHostnames && !c.SentinelAnnounceHostnames {
		for _, host := range []*string{&m.DataHost, &m.SentinelHost} {
			if isHostname(*host) {
				next = max(next, lookupInterval)
				*host = a.resolve(ctx, *host)
			}
		}
		if len(a.failing) > 0 {
			next = lookupRetry
		}
	}
	if last := a.current.Load(); last != nil && *last != m {
		a.log.Info("announced addresses have changed", "data", m.DataHost, "port", m.DataPort, "sentinel", m.SentinelHost, "sentinel_port", m.SentinelPort)
	}
	a.current.Store(&m)
	if hasRemotePeers(c) {
		a.warnLocal(&m, "the other nodes are on other machines")
	}
	return next
}

// replaceLocal uses the address at which the other nodes reach this one, if the directives give only
// an address of this machine or none.
func (a *Advertiser) replaceLocal(c *config.Config, m *store.Member) {
	host, _, err := net.SplitHostPort(a.raftAddr())
	if err != nil || c.ReplicaAnnounceIP != "" {
		return
	}
	if IsLocalHost(m.DataHost) {
		m.DataHost = host
	}
	if IsLocalHost(m.SentinelHost) && c.SentinelAnnounceIP == "" {
		m.SentinelHost = host
	}
}

// watchedName is the name under which a sentinel.conf watches this node, if clients are to be given
// names and the node announces none of its own: certificates often hold only that.
func (a *Advertiser) monitoredName(ctx context.Context, c *config.Config, m *store.Member) string {
	name, _, err := net.SplitHostPort(c.Monitor.Addr)
	own, notIP := netip.ParseAddr(m.DataHost)
	if err != nil || notIP != nil || !c.SentinelAnnounceHostnames || c.ReplicaAnnounceIP != "" || !isHostname(name) {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	addrs, _ := a.lookup(ctx, "ip", name) // without an answer the address is announced
	if !slices.ContainsFunc(addrs, func(ip netip.Addr) bool { return ip.Unmap() == own.Unmap() }) {
		return ""
	}
	return name
}

// resolve returns the address of a name. It keeps the last address as long as the name has
// it, and while the lookup fails. A name that never had an address is returned itself.
func (a *Advertiser) resolve(ctx context.Context, name string) string {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	addrs, err := a.lookup(ctx, "ip", name)
	if err != nil || len(addrs) == 0 {
		if !a.failing[name] {
			a.log.Warn("cannot look up the announced name", "name", name, "err", err)
		}
		a.failing[name] = true
		if last, ok := a.resolved[name]; ok {
			return last
		}
		return name
	}
	delete(a.failing, name)
	if last, err := netip.ParseAddr(a.resolved[name]); err != nil || !slices.ContainsFunc(addrs, func(ip netip.Addr) bool { return ip.Unmap() == last }) {
		a.resolved[name] = preferredAddr(addrs).String()
	}
	return a.resolved[name]
}

// best is the address that most clients reach: one of more than this machine, and of IPv4.
func preferredAddr(addrs []netip.Addr) netip.Addr {
	score := func(ip netip.Addr) (s int) {
		if !ip.IsLoopback() && !ip.IsLinkLocalUnicast() {
			s += 2
		}
		if ip.Is4() {
			s++
		}
		return s
	}
	top := addrs[0].Unmap()
	for _, ip := range addrs[1:] {
		if ip = ip.Unmap(); score(ip) > score(top) {
			top = ip
		}
	}
	return top
}

// run keeps the record up to date until ctx ends.
func (a *Advertiser) Run(ctx context.Context) error {
	next := a.refresh(ctx) // a name may have been unknown when the node was opened
	for {
		var timer <-chan time.Time
		if next > 0 {
			timer = time.After(next)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-a.changed:
		case <-timer:
		}
		next = a.refresh(ctx)
	}
}

// isName reports whether host is a name and not an IP address.
func isHostname(host string) bool {
	_, err := netip.ParseAddr(host)
	return err != nil
}

// isLocal reports whether a host means the machine on which it is used.
func IsLocalHost(host string) bool {
	if ip, err := netip.ParseAddr(host); err == nil {
		ip = ip.Unmap()
		return ip.IsLoopback() || ip.IsUnspecified()
	}
	host = strings.TrimSuffix(strings.ToLower(host), ".")
	return host == "localhost" || strings.HasSuffix(host, ".localhost")
}

// elsewhere reports whether the directives name nodes on other machines.
func hasRemotePeers(c *config.Config) bool {
	addrs := slices.Clone(c.Join)
	for _, p := range c.Peers {
		if p.ID != c.NodeID {
			addrs = append(addrs, p.Addr)
		}
	}
	return slices.ContainsFunc(addrs, func(addr string) bool {
		host, _, err := net.SplitHostPort(addr)
		return err == nil && !IsLocalHost(host)
	})
}

// warnLocal warns, once for each record, of an address with which clients of other machines
// would connect to their own machine. It is safe for concurrent use.
func (a *Advertiser) warnLocal(m *store.Member, why string) {
	if !IsLocalHost(m.DataHost) && !IsLocalHost(m.SentinelHost) {
		return
	}
	a.unreachable.Store(true)
	if last := a.warned.Swap(m); last != nil && *last == *m {
		return
	}
	a.log.Warn("a local address is announced: clients on other machines cannot reach it; set replica-announce-ip and sentinel-announce-ip",
		"node", m.ID, "data", m.DataHost, "sentinel", m.SentinelHost, "why", why)
}

// misleads reports whether this node announces a local address that clients of other machines
// were given.
func (a *Advertiser) Unreachable() bool {
	m := a.record()
	return a.unreachable.Load() && (IsLocalHost(m.DataHost) || IsLocalHost(m.SentinelHost))
}

// watch warns of a local address if a client of the Sentinel port, which is about to be given
// it, comes from another machine.
func (a *Advertiser) CheckClient(conn net.Conn) {
	if IsLocalConn(conn) {
		return
	}
	m := a.record()
	a.warnLocal(&m, "a client of another machine asks for the master")
}

// fromHere reports whether the other end of a connection is on this machine.
func IsLocalConn(conn net.Conn) bool {
	from, ok1 := conn.RemoteAddr().(*net.TCPAddr)
	to, ok2 := conn.LocalAddr().(*net.TCPAddr)
	return !ok1 || !ok2 || from.IP.IsLoopback() || from.IP.Equal(to.IP)
}
