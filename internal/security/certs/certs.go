// Package certs provides the TLS configurations for a node's ports. It loads certificates and keys,
// reloads them when their files change, and reports when they expire. It also limits the CPU time
// that handshakes use. It opens no connections.
package certs

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

const (
	// pollInterval is how often the files are read. Contents are compared rather than modification
	// times, because Kubernetes updates a secret by swapping a symlink to the directory that holds
	// the files.
	pollInterval = 3 * time.Second
	// Warnings start when a certificate is within warnBefore of expiring, and repeat every
	// warnPeriod.
	warnBefore, warnPeriod = 30 * 24 * time.Hour, 24 * time.Hour
	// overlap is how long peers may still use certificates and CAs that this node has replaced.
	overlap = 24 * time.Hour
)

// Options holds the TLS settings of a port.
type Options struct {
	config.TLS
	Nodes bool // whether the certificates also secure connections between nodes
}

// Reloader holds the current certificates of one port. It is safe for concurrent use.
type Reloader struct {
	port    string // name of the port in log messages
	options func() Options
	clock   clock.Clock
	log     *slog.Logger
	current atomic.Pointer[set]

	// removedCA is set once a CA has been removed from the files. Connections that use its
	// certificates stay open, and peers may still present those certificates during the overlap
	// period. A restart ends both.
	removedCA atomic.Bool
	unusable  atomic.Bool // the last reload failed

	mu struct {
		sync.Mutex               // serializes reloads
		failed     error         // why the files on disk are unusable, or nil
		logged     bool          // whether that error has been logged
		warned     time.Duration // Boot time of the last expiry warning
		expired    bool          // whether a certificate had already expired at the last warning
		replaced   time.Duration // Boot time at which the certificates or settings last changed
	}
}

// New loads the certificates and fails if any is unusable. It calls options immediately and again
// on every reload. The port argument identifies the port in log messages.
func New(port string, options func() Options, c clock.Clock, log *slog.Logger) (*Reloader, error) {
	k := &Reloader{port: port, options: options, clock: c, log: log}
	s, err := load(options())
	if err != nil {
		return nil, err
	}
	k.current.Store(s)
	k.mu.Lock()
	defer k.mu.Unlock()
	k.warn()
	return k, nil
}

// Check returns an error if the options in u, or the files they refer to, are unusable.
func Check(u Options) error {
	_, err := load(u)
	return err
}

// Run polls the files for changes until ctx is canceled.
func (k *Reloader) Run(ctx context.Context) error {
	for clock.Sleep(ctx, pollInterval) {
		k.Reload()
	}
	return nil
}

// Reload loads the certificate files if they have changed and are valid. Otherwise it keeps the
// current certificates. Established connections are not affected.
func (k *Reloader) Reload() {
	k.mu.Lock()
	defer k.mu.Unlock()
	now := k.clock.Boot()
	last := k.current.Load()
	next, err := load(k.options())
	k.unusable.Store(err != nil)
	switch {
	case err != nil:
		k.reportFailure(err)
	case next.sum != last.sum || next.from != last.from:
		if slices.ContainsFunc(last.trusted, func(id string) bool { return !slices.Contains(next.trusted, id) }) {
			k.removedCA.Store(true)
		}
		next.previous, k.mu.replaced = last.withoutPrevious(), now
		k.current.Store(next)
		k.mu.failed, k.mu.warned = nil, 0
		what := "TLS certificates reloaded"
		if next.sum == last.sum {
			what = "TLS settings changed"
		}
		k.log.Info(what, "port", k.port, "expires", next.server.Leaf.NotAfter)
	default:
		k.mu.failed = nil
		if last.previous != nil && now-k.mu.replaced > overlap {
			k.current.Store(last.withoutPrevious())
		}
	}
	k.warn()
}

// reportFailure logs a reload error only when it occurs for the second time in a row. A single
// failure is normal, because the certificate and the key are rarely written at the same time.
func (k *Reloader) reportFailure(err error) {
	if k.mu.failed == nil || k.mu.failed.Error() != err.Error() {
		k.mu.failed, k.mu.logged = err, false
		return
	}
	if !k.mu.logged {
		k.mu.logged = true
		k.log.Warn("failed to load the new TLS certificates; keeping the current ones", "port", k.port, "err", err)
	}
}

// warn logs a warning about certificates that are about to expire. It does so once a day, and also
// as soon as a certificate expires.
func (k *Reloader) warn() {
	now, list := k.clock.Boot(), k.Expiries()
	expired := slices.ContainsFunc(list, func(e Expiry) bool { return e.Left <= 0 })
	if k.mu.warned != 0 && now-k.mu.warned < warnPeriod && expired == k.mu.expired {
		return
	}
	k.mu.expired = expired
	for _, e := range list {
		if e.Left >= warnBefore {
			continue
		}
		k.mu.warned = now
		what := "certificate expires soon; renew it"
		if e.Left <= 0 {
			what = "certificate has expired and peers will reject it; renew it"
		}
		k.log.Warn(what, "port", k.port, "certificate", e.Kind, "file", e.File, "days", int(e.Left.Hours())/24)
	}
}

// Expiry describes the remaining validity of a certificate.
type Expiry struct {
	Kind   string // "server", "client" or "ca"
	File   string // file or directory it was loaded from
	Serial string // hexadecimal
	Left   time.Duration
}

// Expiries returns the remaining validity of the server certificate, of the client certificate if
// it is a different one, and of the CA certificate that expires first.
func (k *Reloader) Expiries() (list []Expiry) {
	s, wall := k.current.Load(), time.UnixMilli(k.clock.WallMilli())
	add := func(kind, file string, c *x509.Certificate) {
		list = append(list, Expiry{kind, file, c.SerialNumber.Text(16), c.NotAfter.Sub(wall)})
	}
	add("server", s.server.file, s.server.Leaf)
	if s.client.file != s.server.file {
		add("client", s.client.file, s.client.Leaf)
	}
	if ca := s.firstToExpire(wall); ca != nil {
		add("ca", cmp.Or(s.from.CACertFile, s.from.CACertDir), ca)
	}
	return list
}

// Clients returns the TLS configuration for new client connections.
func (k *Reloader) Clients() *tls.Config { return k.current.Load().clients }

// Monitors is like Clients, but a client certificate is optional because load balancer probes do
// not present one.
func (k *Reloader) Monitors() *tls.Config { return k.current.Load().monitors }
