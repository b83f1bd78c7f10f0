package node

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/ops/adminhttp"
	"github.com/holdfast/holdfast/internal/security/certs"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/respserver"
)

// certificates are those of this node's ports.
type certificates struct {
	data     *certs.Keeper // of the data port, the metrics port and for other nodes; nil without TLS
	sentinel *certs.Keeper // nil without sentinel-tls-port
}

// dataCertificates are what the directives say of the data port and of other nodes.
func dataCertificates(c *config.Config) certs.Use {
	return certs.Use{TLS: c.TLS, Nodes: c.NodesUseTLS()}
}

// sentinelCertificates are the same for the Sentinel port.
func sentinelCertificates(c *config.Config) certs.Use { return certs.Use{TLS: c.SentinelPortTLS()} }

// needsCertificates reports whether those of the data port are needed, for whatever port.
func needsCertificates(c *config.Config) bool {
	return c.TLS.Port != 0 || c.ClusterClientTLSPort != 0 || c.NodesUseTLS() || c.MetricsTLS
}

// openCertificates loads what the ports with TLS need.
func openCertificates(settings *config.Settings, c clock.Clock, log *slog.Logger) (list certificates, err error) {
	now := settings.Config()
	if needsCertificates(now) {
		if list.data, err = certs.New("data port", func() certs.Use { return dataCertificates(settings.Config()) }, c, log); err != nil {
			return list, fmt.Errorf("TLS: %w", err)
		}
	}
	if now.SentinelTLS.Port != 0 {
		if list.sentinel, err = certs.New("Sentinel port", func() certs.Use { return sentinelCertificates(settings.Config()) }, c, log); err != nil {
			return list, fmt.Errorf("TLS of the Sentinel port: %w", err)
		}
	}
	return list, nil
}

// keepers are those in use, by the names of their ports.
func (l *certificates) keepers() map[string]*certs.Keeper {
	list := map[string]*certs.Keeper{"data": l.data, "sentinel": l.sentinel}
	maps.DeleteFunc(list, func(_ string, k *certs.Keeper) bool { return k == nil })
	return list
}

// info are the lines of "# TLS" in INFO. Valkey has the same for its one port.
func (l *certificates) info() (lines []respserver.Pair) {
	for _, port := range []struct {
		prefix string
		keeper *certs.Keeper
	}{{"tls_", l.data}, {"tls_sentinel_", l.sentinel}} {
		if port.keeper == nil {
			continue
		}
		for _, e := range port.keeper.Expiries() {
			name := port.prefix + e.Kind + "_cert_"
			lines = append(lines,
				respserver.Pair{Name: name + "serial", Value: e.Serial},
				respserver.Pair{Name: name + "expires_in_seconds", Value: strconv.Itoa(int(e.Left.Seconds()))})
		}
	}
	return lines
}

// look takes files that have changed, or that the directives now name.
func (l *certificates) look(*config.Config) {
	for _, k := range l.keepers() {
		k.Look()
	}
}

// errCertificates is Redis's answer to a CONFIG SET with which TLS would not work.
var errCertificates = errors.New("Unable to update TLS configuration. Check server logs.") //nolint:staticcheck // Redis's wording

// checkCertificates returns an error if the ports could not use TLS as the directives say.
func checkCertificates(c *config.Config) error {
	var errs []error
	if needsCertificates(c) {
		if err := certs.Check(dataCertificates(c)); err != nil {
			errs = append(errs, fmt.Errorf("TLS: %w", err))
		}
	}
	if c.SentinelTLS.Port != 0 {
		if err := certs.Check(sentinelCertificates(c)); err != nil {
			errs = append(errs, fmt.Errorf("TLS of the Sentinel port: %w", err))
		}
	}
	return errors.Join(errs...)
}

// checkTLS refuses a CONFIG SET with which TLS would not work. The reason is in the log, because it
// names files.
func checkTLS(next *config.Config, list []config.Setting, log *slog.Logger) error {
	at := slices.IndexFunc(list, func(s config.Setting) bool { return strings.Contains(strings.ToLower(s.Name), "tls-") })
	if at < 0 {
		return nil
	}
	if err := checkCertificates(next); err != nil {
		log.Warn("CONFIG SET was refused: TLS would not work", "err", err)
		return fmt.Errorf("CONFIG SET failed (possibly related to argument '%s') - %w", list[at].Name, errCertificates)
	}
	return nil
}

// metrics is how the metrics port uses TLS, nil if it does not.
func (l *certificates) metrics(settings *config.Settings) *adminhttp.TLS {
	if !settings.Config().MetricsTLS {
		return nil
	}
	return &adminhttp.TLS{Config: l.data.Monitors, Private: func() bool { return settings.Config().TLS.AuthClients == config.AuthYes }}
}

// dialer connects to the data ports of other nodes as a replica of Redis would: with TLS if nodes
// use it.
func (l *certificates) dialer(c *config.Config) dialFunc {
	if !c.NodesUseTLS() {
		return new(net.Dialer).DialContext
	}
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		host, _, err := net.SplitHostPort(addr)
		if err != nil {
			return nil, err
		}
		return (&tls.Dialer{Config: l.data.Replica(host)}).DialContext(ctx, network, addr)
	}
}
