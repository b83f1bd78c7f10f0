package registry

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/config"
)

// newTestAdvertiser returns an Advertiser and the buffer that it logs to. The Advertiser resolves
// host names from the names map.
func newTestAdvertiser(t *testing.T, names map[string][]string, directives ...string) (*Advertiser, *bytes.Buffer) {
	t.Helper()
	var src config.Sources
	for pair := range slices.Chunk(append([]string{"node-id", "n1", "bind", "127.0.0.1"}, directives...), 2) {
		src.Flags = append(src.Flags, config.Setting{Name: pair[0], Value: pair[1]})
	}
	cfg, err := config.Load(src)
	if err != nil {
		t.Fatal(err)
	}
	log := new(bytes.Buffer)
	a := NewAdvertiser(slog.New(slog.NewTextHandler(log, nil)), config.NewSettings(cfg))
	a.self.ID = "n1"
	a.lookup = func(_ context.Context, _, host string) ([]netip.Addr, error) {
		var list []netip.Addr
		for _, addr := range names[host] {
			list = append(list, netip.MustParseAddr(addr))
		}
		if len(list) == 0 {
			return nil, errors.New("no such host")
		}
		return list, nil
	}
	return a, log
}

func (a *Advertiser) hosts() [2]string {
	return [2]string{a.record().DataHost, a.record().SentinelHost}
}

// Depending on the directives, host names are either advertised unchanged or resolved to the
// preferred address. IP addresses are never changed.
func TestHostnamesAreAdvertisedAsConfigured(t *testing.T) {
	names := map[string][]string{
		"data.example":     {"127.0.1.1", "2001:db8::5", "::ffff:192.0.2.5", "192.0.2.6"},
		"sentinel.example": {"2001:db8::6"},
	}
	given := []string{"replica-announce-ip", "data.example", "sentinel-announce-ip", "sentinel.example"}
	for _, tt := range []struct {
		directives []string
		want       [2]string
		next       bool
	}{
		{nil, [2]string{"data.example", "sentinel.example"}, false},
		{[]string{"sentinel-resolve-hostnames", "yes"}, [2]string{"192.0.2.5", "2001:db8::6"}, true},
		{[]string{"sentinel-announce-hostnames", "yes"}, [2]string{"data.example", "sentinel.example"}, false},
		{[]string{"sentinel-resolve-hostnames", "yes", "sentinel-announce-hostnames", "yes"}, [2]string{"data.example", "sentinel.example"}, false},
		{[]string{"sentinel-resolve-hostnames", "yes", "replica-announce-ip", "fe80::1%eth0", "sentinel-announce-ip", "192.0.2.9"}, [2]string{"fe80::1%eth0", "192.0.2.9"}, false},
	} {
		a, _ := newTestAdvertiser(t, names, append(slices.Clone(given), tt.directives...)...)
		next := a.refresh(t.Context())
		if a.hosts() != tt.want || (next > 0) != tt.next {
			t.Errorf("%v: advertised %v, next refresh in %v, want %v", tt.directives, a.hosts(), next, tt.want)
		}
	}
}

// With announce-hostnames, a node advertises the host name that the monitor directive in
// sentinel.conf uses for it, as in Redis Sentinel. Other nodes with the same file keep advertising
// their IP addresses.
func TestMonitoredHostnameIsAdvertised(t *testing.T) {
	names := map[string][]string{"first.example": {"192.0.2.1"}}
	for _, tt := range []struct{ bind, hostnames, want string }{
		{"192.0.2.1", "yes", "first.example"}, {"192.0.2.1", "no", "192.0.2.1"}, {"192.0.2.2", "yes", "192.0.2.2"},
	} {
		a, _ := newTestAdvertiser(t, names, "bind", tt.bind, "sentinel-announce-hostnames", tt.hostnames)
		a.settings.Adopt(func(c *config.Config) { c.Monitor.Addr = "first.example:6379" })
		a.refresh(t.Context())
		if got := a.record().DataHost; got != tt.want {
			t.Errorf("%+v: advertised %s", tt, got)
		}
		a.lookup = func(context.Context, string, string) ([]netip.Addr, error) { return nil, errors.New("timeout") }
		a.refresh(t.Context())
		if got := a.record().DataHost; got != tt.want {
			t.Errorf("%+v: advertised %s while DNS is down", tt, got)
		}
	}
}

// After a failed lookup, the previous address (initially the name) stays advertised and the lookup
// is retried soon. An address is kept as long as the name resolves to it.
func TestAdvertisedAddressTracksDNS(t *testing.T) {
	names := map[string][]string{}
	a, log := newTestAdvertiser(t, names, "replica-announce-ip", "h", "sentinel-resolve-hostnames", "yes")
	for _, step := range []struct {
		addrs []string
		want  string
		soon  bool
	}{
		{nil, "h", true},
		{[]string{"192.0.2.1", "192.0.2.2"}, "192.0.2.1", false},
		{[]string{"192.0.2.2", "192.0.2.1"}, "192.0.2.1", false},
		{nil, "192.0.2.1", true},
		{nil, "192.0.2.1", true},
		{[]string{"192.0.2.2"}, "192.0.2.2", false},
	} {
		names["h"] = step.addrs
		next := a.refresh(t.Context())
		if a.hosts() != [2]string{step.want, step.want} || (next == lookupRetry) != step.soon {
			t.Errorf("%v: advertised %v, next refresh in %v, want %s", step.addrs, a.hosts(), next, step.want)
		}
	}
	if got := strings.Count(log.String(), "failed to resolve"); got != 2 {
		t.Errorf("got %d warnings, want 2:\n%s", got, log)
	}
}

type fakeConn struct {
	net.Conn
	from, to string
}

func (c fakeConn) RemoteAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(c.from))
}

func (c fakeConn) LocalAddr() net.Addr { return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(c.to)) }

// A node warns once about advertising a local address, but only if it has remote peers or if a
// remote client connects.
func TestLocalAddressWarning(t *testing.T) {
	const warning = "advertising a local address"
	peers := func(addr string) []string {
		return []string{"cluster-secret", "s", "peers", "n1=127.0.0.1:7002,n2=" + addr}
	}
	near, own, far := fakeConn{nil, "127.0.0.1:9", "127.0.0.1:1"}, fakeConn{nil, "192.0.2.1:9", "192.0.2.1:1"}, fakeConn{nil, "192.0.2.8:9", "192.0.2.1:1"}
	for name, tt := range map[string]struct {
		directives []string
		client     fakeConn
		want       int
	}{
		"single node, loopback client":  {nil, near, 0},
		"single node, same-host client": {nil, own, 0},
		"single node, remote client":    {nil, far, 1},
		"local peers":                   {peers("[::1]:7002"), near, 0},
		"remote peer":                   {peers("192.0.2.2:7002"), near, 1},
		"remote peer and client":        {peers("192.0.2.2:7002"), far, 1},
		"routable address":              {append(peers("192.0.2.2:7002"), "replica-announce-ip", "192.0.2.1"), far, 0},
		"local Sentinel address":        {append(peers("192.0.2.2:7002"), "replica-announce-ip", "192.0.2.1", "sentinel-announce-ip", "localhost"), far, 1},
		"unspecified":                   {[]string{"replica-announce-ip", "::"}, far, 1},
	} {
		a, log := newTestAdvertiser(t, nil, tt.directives...)
		for range 2 {
			a.refresh(t.Context())
			a.CheckClient(tt.client)
		}
		if got := strings.Count(log.String(), warning); got != tt.want || a.Unreachable() != (tt.want > 0) {
			t.Errorf("%s: %d warnings, want %d; Unreachable() = %t\n%s", name, got, tt.want, a.Unreachable(), log)
		}
	}
}
