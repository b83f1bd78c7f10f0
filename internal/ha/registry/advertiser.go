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

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/sys/wake"
	"github.com/holdfast/holdfast/store"
)

// Advertiser maintains the local node's identity and advertised addresses. The addresses change
// when CONFIG SET or SENTINEL CONFIG SET changes a directive, or when an advertised host name
// resolves to a new address.
type Advertiser struct {
	log      *slog.Logger
	settings *config.Settings
	self     store.Member                 // identity, without addresses
	current  atomic.Pointer[store.Member] // nil before the first refresh
	changed  chan struct{}                // signals that a directive may have changed
	raftAddr func() string                // address at which peers reach this node, or ""
	lookup   func(ctx context.Context, network, host string) ([]netip.Addr, error)

	// unreachable is set if a remote client may have been given a local address.
	unreachable atomic.Bool
	warned      atomic.Pointer[store.Member] // the member record that the last warning was about

	// Owned by the goroutine that calls refresh.
	resolved map[string]string // most recently resolved address for each host name
	failing  map[string]bool   // host names whose last lookup failed
}

const (
	lookupTimeout  = 12 * time.Second // a dead name server costs 5 s by default
	openTimeout    = 2 * time.Second  // limits how long lookups delay startup
	lookupInterval = 30 * time.Second
	lookupRetry    = time.Second // interval after a failed lookup
)

// NewAdvertiser returns an Advertiser. The caller must call Open before Run.
func NewAdvertiser(log *slog.Logger, settings *config.Settings) *Advertiser {
	return &Advertiser{
		log: log, settings: settings, changed: make(chan struct{}, 1), lookup: net.DefaultResolver.LookupNetIP,
		raftAddr: func() string { return "" }, resolved: map[string]string{}, failing: map[string]bool{},
	}
}

// Open loads the node's identity and determines its initial addresses.
func (a *Advertiser) Open(version string, raftAddr func() string) error {
	a.raftAddr = raftAddr
	c := a.settings.Config()
	id, err := RunID(c.DataDir())
	if err != nil {
		return err
	}
	a.self = store.Member{ID: c.NodeID, RunID: id, Version: version, Level: command.SupportedLevel()}
	ctx, cancel := context.WithTimeout(context.Background(), openTimeout)
	defer cancel()
	a.refresh(ctx)
	return nil
}

// Notify tells Run that a directive or the node's Raft address may have changed.
func (a *Advertiser) Notify() { wake.Notify(a.changed) }

func (a *Advertiser) record() store.Member {
	if m := a.current.Load(); m != nil {
		return *m
	}
	return a.self
}

// refresh recomputes the advertised addresses. It returns the delay until the next refresh, or 0 if
// only a configuration change can affect them.
func (a *Advertiser) refresh(ctx context.Context) (next time.Duration) {
	c := a.settings.Config()
	m := a.self
	m.DataHost, m.DataPort = c.AdvertisedData()
	m.SentinelHost, m.SentinelPort = c.AdvertisedSentinel()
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
		a.log.Info("advertised addresses changed", "data", m.DataHost, "port", m.DataPort, "sentinel", m.SentinelHost, "sentinel_port", m.SentinelPort)
	}
	a.current.Store(&m)
	if hasRemotePeers(c) {
		a.warnLocal(&m, "peers are on other machines")
	}
	return next
}

// replaceLocal replaces loopback and unspecified hosts with the address at which peers reach this
// node. Explicitly configured hosts are left alone.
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

// monitoredName returns this node's host name from the "sentinel monitor" directive. That name is
// often the only one that the node's certificate is valid for. It returns "" if clients should not
// receive host names or if replica-announce-ip is set.
func (a *Advertiser) monitoredName(ctx context.Context, c *config.Config, m *store.Member) string {
	name, _, err := net.SplitHostPort(c.Monitor.Addr)
	own, notIP := netip.ParseAddr(m.DataHost)
	if err != nil || notIP != nil || !c.SentinelAnnounceHostnames || c.ReplicaAnnounceIP != "" || !isHostname(name) {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	addrs, err := a.lookup(ctx, "ip", name)
	if err != nil && a.record().DataHost == name { // a DNS outage must not change the address
		return name
	}
	if !slices.ContainsFunc(addrs, func(ip netip.Addr) bool { return ip.Unmap() == own.Unmap() }) {
		return ""
	}
	return name
}

// resolve returns an IP address for name. It keeps the previous address if the name still resolves
// to it or if the lookup fails. If the name has never been resolved, it returns the name itself.
func (a *Advertiser) resolve(ctx context.Context, name string) string {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	addrs, err := a.lookup(ctx, "ip", name)
	if err != nil || len(addrs) == 0 {
		if !a.failing[name] {
			a.log.Warn("failed to resolve the advertised host name", "name", name, "err", err)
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

// preferredAddr picks the address that clients are most likely to be able to reach. It prefers
// routable addresses first, and then IPv4 over IPv6.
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
	return slices.MaxFunc(addrs, func(a, b netip.Addr) int { return score(a.Unmap()) - score(b.Unmap()) }).Unmap()
}

// Run keeps the addresses up to date until ctx is canceled.
func (a *Advertiser) Run(ctx context.Context) error {
	next := a.refresh(ctx) // a lookup may have failed during Open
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

func isHostname(host string) bool {
	_, err := netip.ParseAddr(host)
	return err != nil
}

// IsLocalHost reports whether host is a loopback or unspecified address, or a localhost name.
func IsLocalHost(host string) bool {
	if ip, err := netip.ParseAddr(host); err == nil {
		ip = ip.Unmap()
		return ip.IsLoopback() || ip.IsUnspecified()
	}
	host = strings.TrimSuffix(strings.ToLower(host), ".")
	return host == "localhost" || strings.HasSuffix(host, ".localhost")
}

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

// warnLocal logs a warning if m has a local address, which would make remote clients connect to
// their own machine. It does not repeat the warning for an unchanged record. It is safe for
// concurrent use.
func (a *Advertiser) warnLocal(m *store.Member, why string) {
	if !IsLocalHost(m.DataHost) && !IsLocalHost(m.SentinelHost) {
		return
	}
	a.unreachable.Store(true)
	if last := a.warned.Swap(m); last != nil && *last == *m {
		return
	}
	a.log.Warn("advertising a local address that remote clients cannot reach; set replica-announce-ip and sentinel-announce-ip",
		"node", m.ID, "data", m.DataHost, "sentinel", m.SentinelHost, "why", why)
}

// Unreachable reports whether this node advertises a local address to remote clients.
func (a *Advertiser) Unreachable() bool {
	m := a.record()
	return a.unreachable.Load() && (IsLocalHost(m.DataHost) || IsLocalHost(m.SentinelHost))
}

// CheckClient logs a warning if conn is a remote Sentinel client that would receive a local
// address.
func (a *Advertiser) CheckClient(conn net.Conn) {
	if IsLocalConn(conn) {
		return
	}
	m := a.record()
	a.warnLocal(&m, "a remote client connected to the Sentinel port")
}

// IsLocalConn reports whether the other end of conn is on this machine.
func IsLocalConn(conn net.Conn) bool {
	from, ok1 := conn.RemoteAddr().(*net.TCPAddr)
	to, ok2 := conn.LocalAddr().(*net.TCPAddr)
	return !ok1 || !ok2 || from.IP.IsLoopback() || from.IP.Equal(to.IP)
}
