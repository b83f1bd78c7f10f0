package dnscache_test

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast/holdfast/internal/sys/dnscache"
)

const (
	peer        = "peer.test:1"
	dialTimeout = 500 * time.Millisecond
)

// network has one name, and one address that accepts connections. All others drop packets.
type network struct {
	*dnscache.Cache

	mu      sync.Mutex
	delay   time.Duration
	records []string // nil while DNS is down
	up      string
}

func start(t *testing.T) *network {
	t.Helper()
	n := new(network)
	n.Cache = dnscache.New(dnscache.Config{
		Lookup: n.lookup, Dial: n.dial, Log: slog.New(slog.DiscardHandler),
		Watched: func() []string { return []string{peer, "192.0.2.9:1"} },
	})
	var wg sync.WaitGroup
	wg.Go(func() { _ = n.Run(t.Context()) })
	t.Cleanup(wg.Wait)
	return n
}

func (n *network) set(up string, delay time.Duration, records ...string) {
	synctest.Wait()
	n.mu.Lock()
	defer n.mu.Unlock()
	n.up, n.delay, n.records = up, delay, records
}

func (n *network) lookup(ctx context.Context, _, _ string) (addrs []netip.Addr, err error) {
	n.mu.Lock()
	delay, records := n.delay, n.records
	n.mu.Unlock()
	select {
	case <-time.After(delay):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	for _, r := range records {
		addrs = append(addrs, netip.MustParseAddr(r))
	}
	if addrs == nil {
		return nil, errors.New("server failure")
	}
	return addrs, nil
}

func (n *network) dial(ctx context.Context, _, addr string) (net.Conn, error) {
	n.mu.Lock()
	up := n.up
	n.mu.Unlock()
	if addr == up+":1" {
		return new(net.TCPConn), nil
	}
	<-ctx.Done()
	return nil, ctx.Err()
}

// wantDials checks how many attempts it takes to connect to the peer.
func (n *network) wantDials(t *testing.T, when string, want int) {
	t.Helper()
	for got := 1; got <= want; got++ {
		ctx, cancel := context.WithTimeout(t.Context(), dialTimeout)
		_, err := n.Dial(ctx, "tcp", peer)
		cancel()
		if (err == nil) != (got == want) {
			t.Fatalf("%s: attempt %d = %v, want success at attempt %d", when, got, err, want)
		}
		synctest.Wait()
	}
}

// P8: only the first dial depends on DNS, and its lookup may take longer than the dial.
func TestDialsSurviveSlowAndFailingLookups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := start(t)
		n.set("192.0.2.1", 5*time.Second+dialTimeout/2, "192.0.2.1")
		n.wantDials(t, "first lookup", 11)
		n.wantDials(t, "slow DNS", 1)

		n.set("192.0.2.1", time.Hour)
		<-time.After(time.Minute)
		if got := n.Failing(); !slices.Equal(got, []string{"peer.test"}) {
			t.Errorf("failing names are %q while DNS is down", got)
		}
		n.wantDials(t, "DNS down", 1)

		n.set("192.0.2.1", 0, "192.0.2.1")
		<-time.After(time.Minute)
		if got := n.Failing(); len(got) > 0 {
			t.Errorf("failing names are %q after DNS has recovered", got)
		}
	})
}

func TestDialsFindTheWorkingAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := start(t)
		n.set("192.0.2.2", 0, "2001:db8::1", "::ffff:192.0.2.2")
		n.wantDials(t, "first address unreachable", 2)
		n.wantDials(t, "working address known", 1)
		n.wantDials(t, "after another lookup", 1)
		n.set("192.0.2.3", 0, "192.0.2.3")
		n.wantDials(t, "host moved", 2)
	})
}

func TestLearnedAddressNeverOverridesDNS(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, from := start(t), &net.TCPAddr{IP: net.ParseIP("192.0.2.1"), Port: 9}
		n.set("192.0.2.1", 0)
		n.Learn(peer, from)
		n.wantDials(t, "DNS down", 1)
		n.set("192.0.2.2", 0, "192.0.2.2")
		n.wantDials(t, "DNS back", 2)
		n.Learn(peer, from)
		n.wantDials(t, "connection through NAT", 1)
	})
}
