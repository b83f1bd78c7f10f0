package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"slices"
	"syscall"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/frontend/listen"
	"github.com/holdfast/holdfast/internal/ha/registry"
	"github.com/holdfast/holdfast/internal/ops/limits"
	"github.com/holdfast/holdfast/internal/security/audit"
)

// Endpoint specifies where a node listens for one of its ports. The zero value uses the configured
// addresses and port.
type Endpoint struct {
	mode      endpointMode
	listeners []net.Listener
}

type endpointMode uint8

const (
	byDirective endpointMode = iota
	disabled
	anyPort
	supplied
)

// Disabled returns an Endpoint that does not listen.
func Disabled() Endpoint { return Endpoint{mode: disabled} }

// AnyPort returns an Endpoint that listens on the same kernel-chosen port on all bind addresses.
func AnyPort() Endpoint { return Endpoint{mode: anyPort} }

// Listeners returns an Endpoint that serves the given listeners. Open takes ownership of them even
// if it fails. The first listener determines the advertised address, unless an announce directive
// overrides it.
func Listeners(listeners ...net.Listener) Endpoint {
	return Endpoint{mode: supplied, listeners: listeners}
}

type sockets struct {
	data, sentinel, metrics []net.Listener
	// dataTLS and sentinelTLS serve TLS clients. All elements are of type *listen.Secure.
	dataTLS, sentinelTLS []net.Listener
	// cluster and clusterTLS serve Redis Cluster clients.
	cluster, clusterTLS []net.Listener
	unix                net.Listener // nil unless the unixsocket directive is set
	inProcess           *listen.InProcess
	// outage receives the local Sentinel connections that arrive while there is no quorum.
	outage   *listen.InProcess
	supplied []net.Listener // all listeners that the caller passed to Open
}

func (s *sockets) all() []net.Listener {
	list := slices.Concat(s.data, s.sentinel, s.metrics, s.dataTLS, s.sentinelTLS, s.cluster, s.clusterTLS, s.supplied)
	if s.unix != nil {
		list = append(list, s.unix)
	}
	if s.inProcess != nil {
		list = append(list, s.inProcess, s.outage)
	}
	return list
}

// clientPort describes a TCP port for clients. The open field points to the variable that receives
// the port's listeners.
type clientPort struct {
	name  string
	addrs []config.BindAddress
	port  int
	end   Endpoint
	open  *[]net.Listener
}

// ports lists all TCP ports for clients, including disabled ones.
func (s *sockets) ports(c *config.Config, cfg *Config) []clientPort {
	return []clientPort{
		{"data port", c.BindAddresses(), c.Port, cfg.Data, &s.data},
		{"sentinel port", c.SentinelBindAddresses(), c.SentinelPort, cfg.Sentinel, &s.sentinel},
		{"metrics port", c.BindAddresses(), c.MetricsPort, cfg.Metrics, &s.metrics},
		{"tls-port", c.BindAddresses(), c.TLS.Port, Endpoint{}, &s.dataTLS},
		{"sentinel-tls-port", c.SentinelBindAddresses(), c.SentinelTLS.Port, Endpoint{}, &s.sentinelTLS},
		{"cluster-client-port", c.BindAddresses(), c.ClusterClientPort, Endpoint{}, &s.cluster},
		{"cluster-client-tls-port", c.BindAddresses(), c.ClusterClientTLSPort, Endpoint{}, &s.clusterTLS},
	}
}

// listen opens all client listeners and records the bound ports in the settings.
func (s *sockets) listen(b *base, cfg *Config) error {
	c := b.settings.Config()
	for _, p := range s.ports(c, cfg) {
		var err error
		*p.open, err = p.end.listen(p.addrs, p.port)
		if p.open == &s.metrics && p.port == config.Default().MetricsPort && errors.Is(err, syscall.EADDRINUSE) {
			// Hosts that used to run Redis often have an exporter on this port, and their config
			// files do not set metrics-port.
			b.log.Warn("metrics are disabled because the default metrics port is in use; set metrics-port to another port", "err", err)
			continue
		}
		if errors.Is(err, syscall.EADDRINUSE) {
			err = fmt.Errorf("%w: stop the process that is using this port (possibly Redis, Sentinel or another node)", err)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", p.name, err)
		}
	}
	handshakes := listen.NewHandshakes(limits.MaxHandshakes())
	for _, list := range [][]net.Listener{s.dataTLS, s.clusterTLS} {
		for i, l := range list {
			secure := listen.NewTLS(l, b.certs.Data.Clients, handshakes, b.log)
			secure.OnInvalidCertificate = b.auditCertificates(audit.ViaData)
			list[i] = secure
		}
	}
	for i, l := range s.sentinelTLS {
		secure := listen.NewTLS(quorumListener{l, b.roles.HasQuorum, b.advertiser.CheckClient, nil}, b.certs.Sentinel.Clients, handshakes, b.log)
		secure.OnInvalidCertificate = b.auditCertificates(audit.ViaSentinel)
		s.sentinelTLS[i] = secure
	}
	if c.UnixSocket != "" {
		var err error
		// The configuration limits the mode to 0777.
		if s.unix, err = listen.Unix(c.UnixSocket, fs.FileMode(c.UnixSocketPerm)); err != nil {
			return fmt.Errorf("unixsocket: %w", err)
		}
	}
	s.inProcess, s.outage = listen.NewInProcess(), listen.NewInProcess()
	b.settings.Adopt(func(c *config.Config) {
		c.Port, c.SentinelPort, c.MetricsPort = listen.PortOf(s.data), listen.PortOf(s.sentinel), listen.PortOf(s.metrics)
		if c.ReplicaAnnounceIP != "" {
			return // replica-announce-ip applies to both the data and the Sentinel port
		}
		c.ReplicaAnnounceIP = hostOf(&cfg.Data)
		c.SentinelAnnounceIP = cmp.Or(c.SentinelAnnounceIP, hostOf(&cfg.Sentinel))
	})
	return nil
}

// listen opens the endpoint's listeners, given the configured addresses and port.
func (e *Endpoint) listen(addrs []config.BindAddress, port int) ([]net.Listener, error) {
	switch e.mode {
	case disabled:
		return nil, nil
	case supplied:
		return e.listeners, nil
	case anyPort:
		return listen.AnyPort(context.Background(), addrs)
	case byDirective:
		if port == 0 {
			return nil, nil
		}
	}
	return listen.Port(context.Background(), addrs, port)
}

// hostOf returns the IP address of the first caller-supplied listener, or "" if there is none or
// the address is a wildcard.
func hostOf(e *Endpoint) string {
	if e.mode == supplied && len(e.listeners) > 0 {
		if addr, ok := e.listeners[0].Addr().(*net.TCPAddr); ok && len(addr.IP) > 0 && !addr.IP.IsUnspecified() {
			ip := net.IPAddr{IP: addr.IP, Zone: addr.Zone}
			return ip.String()
		}
	}
	return ""
}

func (s *sockets) failedHandshakes() (n int64) {
	for _, l := range slices.Concat(s.dataTLS, s.sentinelTLS, s.clusterTLS) {
		n += l.(*listen.TLS).Failed.Load()
	}
	return n
}

type listener struct {
	net.Listener
	name  string
	serve func(ctx context.Context, l net.Listener) error
}

func (n *Node) servedListeners() []listener {
	var list []listener
	add := func(name string, serve func(ctx context.Context, l net.Listener) error, socks ...net.Listener) {
		for _, l := range socks {
			list = append(list, listener{l, name, serve})
		}
	}
	data := n.data.Serve
	if n.settings.Config().ClusterOnly() {
		data = n.data.ServeCluster
	}
	add("data port", data, n.sockets.data...)
	add("tls-port", data, n.sockets.dataTLS...)
	if n.sockets.unix != nil {
		add("unixsocket", data, n.sockets.unix)
	}
	add("in-process clients", n.data.Serve, n.sockets.inProcess)
	add("cluster-client-port", n.data.ServeCluster, n.sockets.cluster...)
	add("cluster-client-tls-port", n.data.ServeCluster, n.sockets.clusterTLS...)
	for _, l := range n.sockets.sentinel {
		add("sentinel port", n.sentinel.Serve, quorumListener{l, n.roles.HasQuorum, n.advertiser.CheckClient, n.sockets.outage.Pass})
	}
	add("sentinel port without quorum", n.outage.Serve, n.sockets.outage)
	add("sentinel-tls-port", n.sentinel.Serve, n.sockets.sentinelTLS...)
	if n.http != nil {
		add("metrics port", n.http.Run, n.sockets.metrics...)
	}
	return list
}

// quorumListener closes new connections immediately while this node has no quorum, so that Sentinel
// clients try another node.
type quorumListener struct {
	net.Listener
	quorum   func() bool
	accepted func(conn net.Conn) // called for each connection that will be served
	// outage receives local connections while there is no quorum. If outage is nil, they are
	// closed.
	outage func(conn net.Conn)
}

func (l quorumListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if l.quorum() {
			l.accepted(conn)
			return conn, nil
		}
		if l.outage != nil && registry.IsLocalConn(conn) {
			l.outage(conn)
			continue
		}
		_ = conn.Close()
	}
}
