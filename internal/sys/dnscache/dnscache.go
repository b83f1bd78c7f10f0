// Package dnscache dials host names without waiting for DNS. It resolves names in the background
// and keeps their last known addresses. An address can therefore be stale, so callers must
// authenticate the other end.
package dnscache

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/sys/wake"
)

const (
	refreshInterval = 5 * time.Second
	// lookupTimeout allows for several dead name servers, which cost 5 s each by default.
	lookupTimeout = 30 * time.Second
)

// Config holds the dependencies of a Cache. All fields are required.
type Config struct {
	Lookup func(ctx context.Context, network, host string) ([]netip.Addr, error)
	Dial   func(ctx context.Context, network, addr string) (net.Conn, error)
	// Watched returns the host:port addresses whose names are resolved periodically.
	Watched func() []string
	Log     *slog.Logger
}

// Cache holds the addresses of host names. It is safe for concurrent use.
type Cache struct {
	cfg Config
	due chan struct{} // tells Run that a name is due for a lookup

	mu    sync.Mutex
	names map[string]*name // guarded by mu, as are the names' fields
}

type name struct {
	addrs   []netip.Addr  // from the last successful lookup, in dial order; never modified in place
	err     error         // result of the last lookup
	done    chan struct{} // closed when the pending lookup ends; nil if there is none
	started bool          // Run has started the pending lookup
}

// New returns an empty Cache. Names are resolved only while Run is running.
func New(cfg Config) *Cache {
	return &Cache{cfg: cfg, due: make(chan struct{}, 1), names: map[string]*name{}}
}

// Run performs lookups until ctx is canceled.
func (c *Cache) Run(ctx context.Context) error {
	var lookups sync.WaitGroup
	defer lookups.Wait()
	tick := time.NewTicker(refreshInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
			for _, host := range c.watched() {
				c.refresh(host)
			}
		case <-c.due:
			c.mu.Lock()
			for host, n := range c.names {
				if n.done != nil && !n.started {
					n.started = true
					lookups.Go(func() { c.lookup(ctx, host, n) })
				}
			}
			c.mu.Unlock()
		}
	}
}

func (c *Cache) watched() (hosts []string) {
	for _, addr := range c.cfg.Watched() {
		if host, _, ok := splitName(addr); ok {
			hosts = append(hosts, host)
		}
	}
	return hosts
}

// splitName splits host:port and reports whether the host is a name rather than an IP address.
func splitName(addr string) (host, port string, ok bool) {
	host, port, _ = net.SplitHostPort(addr) // host is "" after an error
	_, err := netip.ParseAddr(host)
	return host, port, host != "" && err != nil
}

func (c *Cache) nameLocked(host string) *name {
	if c.names[host] == nil {
		c.names[host] = new(name)
	}
	return c.names[host]
}

// refresh requests a lookup unless one is pending, and returns a channel that is closed when the
// lookup ends.
func (c *Cache) refresh(host string) <-chan struct{} {
	defer wake.Notify(c.due)
	c.mu.Lock()
	defer c.mu.Unlock()
	n := c.nameLocked(host)
	if n.done == nil {
		n.done = make(chan struct{})
	}
	return n.done
}

func (c *Cache) lookup(ctx context.Context, host string, n *name) {
	limited, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	addrs, err := c.cfg.Lookup(limited, "ip", host)
	for i := range addrs {
		addrs[i] = addrs[i].Unmap()
	}
	c.mu.Lock()
	firstFailure := err != nil && n.err == nil
	if n.err = err; err == nil {
		if len(n.addrs) > 0 { // keep dialing the same address first
			addrs = rotate(addrs, max(0, slices.Index(addrs, n.addrs[0])))
		}
		n.addrs = addrs
	}
	close(n.done)
	n.done, n.started = nil, false
	c.mu.Unlock()
	if firstFailure && ctx.Err() == nil {
		c.cfg.Log.Warn("failed to resolve a peer's host name", "name", host, "err", err)
	}
}

func rotate(addrs []netip.Addr, first int) []netip.Addr {
	return slices.Concat(addrs[first:], addrs[:first])
}

func (c *Cache) get(host string) ([]netip.Addr, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := c.nameLocked(host)
	return n.addrs, n.err
}

// Dial connects to addr, like net.Dialer.DialContext. It waits for a lookup only if it has no
// address for the name. The lookup continues after ctx is done, so a later call can succeed.
func (c *Cache) Dial(ctx context.Context, network, addr string) (net.Conn, error) {
	host, port, ok := splitName(addr)
	if !ok {
		return c.cfg.Dial(ctx, network, addr)
	}
	addrs, err := c.get(host)
	if len(addrs) > 0 {
		defer c.refresh(host) // the host may have moved, even if its old address answers
	} else {
		select {
		case <-c.refresh(host):
			addrs, err = c.get(host)
		case <-ctx.Done():
			return nil, &net.DNSError{Name: host, Err: "lookup still in progress", IsTimeout: true}
		}
	}
	for _, ip := range addrs {
		var conn net.Conn
		if conn, err = c.cfg.Dial(ctx, network, net.JoinHostPort(ip.String(), port)); err == nil {
			return conn, nil
		}
		if c.demote(host, ip); ctx.Err() != nil {
			break
		}
	}
	return nil, err
}

// demote moves an unreachable address to the end, so that it cannot use up every dial's timeout.
func (c *Cache) demote(host string, ip netip.Addr) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if n := c.nameLocked(host); n.addrs[0] == ip {
		n.addrs = rotate(n.addrs, 1)
	}
}

// Learn records that the host named in addr has connected from the given address. Dial uses that
// address only until the name is first resolved, which lets a node restart while DNS is down.
func (c *Cache) Learn(addr string, from net.Addr) {
	host, _, isName := splitName(addr)
	tcp, isTCP := from.(*net.TCPAddr)
	if !isName || !isTCP {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if n := c.nameLocked(host); len(n.addrs) == 0 {
		n.addrs = []netip.Addr{tcp.AddrPort().Addr().Unmap()}
	}
}

// Failing returns the watched host names whose last lookup failed.
func (c *Cache) Failing() []string {
	return slices.DeleteFunc(c.watched(), func(host string) bool {
		_, err := c.get(host)
		return err == nil
	})
}
