package certs

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// Ports holds the certificates of a node's ports.
type Ports struct {
	Data     *Reloader // for the data, metrics and Raft ports; nil if none of them uses TLS
	Sentinel *Reloader // nil unless sentinel-tls-port is set
}

func dataOptions(c *config.Config) Options { return Options{TLS: c.TLS, Nodes: c.NodesUseTLS()} }

func sentinelOptions(c *config.Config) Options { return Options{TLS: c.SentinelPortTLS()} }

// needsData reports whether any port uses the data port's certificates.
func needsData(c *config.Config) bool {
	return c.TLS.Port != 0 || c.ClusterClientTLSPort != 0 || c.NodesUseTLS() || c.MetricsTLS
}

// OpenPorts loads the certificates of all ports that use TLS.
func OpenPorts(s *config.Settings, c clock.Clock, log *slog.Logger) (p Ports, err error) {
	if needsData(s.Config()) {
		p.Data, err = New("data port", func() Options { return dataOptions(s.Config()) }, c, log)
		if err != nil {
			return p, fmt.Errorf("TLS: %w", err)
		}
	}
	if s.Config().SentinelTLS.Port != 0 {
		p.Sentinel, err = New("Sentinel port", func() Options { return sentinelOptions(s.Config()) }, c, log)
		if err != nil {
			return p, fmt.Errorf("TLS on the Sentinel port: %w", err)
		}
	}
	return p, nil
}

// All returns the Reloaders that are in use, keyed by port name.
func (p *Ports) All() map[string]*Reloader {
	all := map[string]*Reloader{"data": p.Data, "sentinel": p.Sentinel}
	maps.DeleteFunc(all, func(_ string, k *Reloader) bool { return k == nil })
	return all
}

// Reload reloads the certificates if their files or directives have changed.
func (p *Ports) Reload(*config.Config) {
	for _, k := range p.All() {
		k.Reload()
	}
}

// Authorities returns a string that is equal on nodes whose ports trust the same CAs.
func (p *Ports) Authorities() string {
	var ports [2]string
	for i, k := range []*Reloader{p.Data, p.Sentinel} {
		if k != nil {
			ports[i] = strings.Join(k.current.Load().trusted, ",")
		}
	}
	return ports[0] + ";" + ports[1]
}

// Unapplied describes the changes to the certificate files that are not fully in effect.
func (p *Ports) Unapplied() (changes []string) {
	for _, k := range p.All() {
		if k.removedCA.Load() {
			changes = append(changes, "the removal of a CA")
		}
		if k.unusable.Load() {
			changes = append(changes, "unusable certificates (see the log)")
		}
	}

	slices.Sort(changes)
	return slices.Compact(changes)
}

// Dialer returns a function that connects to another server's data port as a Redis replica would.
// It uses TLS if TLS is enabled between nodes.
func (p *Ports) Dialer(c *config.Config) func(ctx context.Context, network, addr string) (net.Conn, error) {
	if !c.NodesUseTLS() {
		return new(net.Dialer).DialContext
	}
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		host, _, err := net.SplitHostPort(addr)
		if err != nil {
			return nil, err
		}
		return (&tls.Dialer{Config: p.Data.Replica(host)}).DialContext(ctx, network, addr)
	}
}

// CheckPorts returns an error if the TLS directives in c are unusable for any port.
func CheckPorts(c *config.Config) error {
	var errs []error
	if needsData(c) {
		if err := Check(dataOptions(c)); err != nil {
			errs = append(errs, fmt.Errorf("TLS: %w", err))
		}
	}
	if c.SentinelTLS.Port != 0 {
		if err := Check(sentinelOptions(c)); err != nil {
			errs = append(errs, fmt.Errorf("TLS on the Sentinel port: %w", err))
		}
	}
	return errors.Join(errs...)
}

var errUpdate = errors.New("Unable to update TLS configuration. Check server logs.") //nolint:staticcheck // Redis's wording

// CheckChange returns an error if a CONFIG SET would break TLS. The underlying error contains file
// names, so it is logged instead of being returned to the client.
func CheckChange(next *config.Config, changes []config.Setting, log *slog.Logger) error {
	i := slices.IndexFunc(changes, func(s config.Setting) bool {
		return strings.Contains(strings.ToLower(s.Name), "tls-")
	})
	if i < 0 {
		return nil
	}
	if err := CheckPorts(next); err != nil {
		log.Warn("CONFIG SET rejected: invalid TLS configuration", "err", err)
		return fmt.Errorf("CONFIG SET failed (possibly related to argument '%s') - %w", changes[i].Name, errUpdate)
	}
	return nil
}
