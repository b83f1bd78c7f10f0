// Package certs gives the TLS configurations of a port: it loads certificates and keys, takes them
// anew when their files change, and says when they expire. It opens no connection.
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
	// lookPeriod is how often the files are read. Their contents are compared: Kubernetes replaces
	// a link above them, and the files keep their times.
	lookPeriod = 3 * time.Second
	// warnBefore is how long before its end a certificate is warned of, and warnPeriod how often.
	warnBefore, warnPeriod = 30 * 24 * time.Hour, 24 * time.Hour
	// overlap is for how long other nodes may still use the certificates and authorities that were
	// replaced on this one.
	overlap = 24 * time.Hour
)

// Use is what certificates are for.
type Use struct {
	config.TLS
	Nodes bool // connections between nodes, too
}

// Keeper keeps the certificates of one port. It is safe for concurrent use.
type Keeper struct {
	port  string // as the log names it
	use   func() Use
	clock clock.Clock
	log   *slog.Logger
	now   atomic.Pointer[set]

	mu struct {
		sync.Mutex               // held while files are read and sets are replaced
		failed     error         // why the present files cannot be used; nil if they can
		logged     bool          // failed was logged
		warned     time.Duration // when expiring certificates were logged last, clock.Boot
		ended      bool          // one of them had expired then
		replaced   time.Duration // when now last replaced another set, clock.Boot
	}
}

// New loads the certificates that use names, and fails if one of them cannot be used. use is called
// again for each look at the files. port names the port in the log.
func New(port string, use func() Use, c clock.Clock, log *slog.Logger) (*Keeper, error) {
	k := &Keeper{port: port, use: use, clock: c, log: log}
	s, err := load(use())
	if err != nil {
		return nil, err
	}
	k.now.Store(s)
	k.mu.Lock()
	defer k.mu.Unlock()
	k.warn()
	return k, nil
}

// Check returns why a port could not use these settings, nil if it could.
func Check(u Use) error {
	_, err := load(u)
	return err
}

// Run takes changed files until ctx ends.
func (k *Keeper) Run(ctx context.Context) error {
	for clock.Pause(ctx, lookPeriod) {
		k.Look()
	}
	return nil
}

// Look reads the files, and uses them if they have changed and belong together. Otherwise the
// present certificates stay in use. Connections are not affected.
func (k *Keeper) Look() {
	k.mu.Lock()
	defer k.mu.Unlock()
	now := k.clock.Boot()
	last := k.now.Load()
	next, err := load(k.use())
	switch {
	case err != nil:
		k.complain(err)
	case next.sum != last.sum || next.from != last.from:
		next.before, k.mu.replaced = last.alone(), now
		k.now.Store(next)
		k.mu.failed, k.mu.warned = nil, 0
		what := "certificates were replaced"
		if next.sum == last.sum {
			what = "settings of TLS have changed"
		}
		k.log.Info(what, "port", k.port, "expires", next.server.Leaf.NotAfter)
	default:
		k.mu.failed = nil
		if last.before != nil && now-k.mu.replaced > overlap {
			k.now.Store(last.alone())
		}
	}
	k.warn()
}

// complain logs why new files are not used, once, and only if that lasts: certificate and key are
// seldom written at the same instant.
func (k *Keeper) complain(err error) {
	if k.mu.failed == nil || k.mu.failed.Error() != err.Error() {
		k.mu.failed, k.mu.logged = err, false
		return
	}
	if !k.mu.logged {
		k.mu.logged = true
		k.log.Warn("the new certificates cannot be used; the present ones stay in use", "port", k.port, "err", err)
	}
}

// warn logs the certificates that expire soon, once a day, and when the first one has expired.
func (k *Keeper) warn() {
	now, list := k.clock.Boot(), k.Expiries()
	ended := slices.ContainsFunc(list, func(e Expiry) bool { return e.Left <= 0 })
	if k.mu.warned != 0 && now-k.mu.warned < warnPeriod && ended == k.mu.ended {
		return
	}
	k.mu.ended = ended
	for _, e := range list {
		if e.Left >= warnBefore {
			continue
		}
		k.mu.warned = now
		what := "a certificate expires soon: renew it"
		if e.Left <= 0 {
			what = "a certificate has expired, and others refuse it: renew it"
		}
		k.log.Warn(what, "port", k.port, "certificate", e.Kind, "file", e.File, "days", int(e.Left.Hours())/24)
	}
}

// Expiry is when a certificate ends.
type Expiry struct {
	Kind   string // "server", "client" or "ca"
	File   string // or the directory
	Serial string // hexadecimal
	Left   time.Duration
}

// Expiries are those of the certificates in use: the one for clients of this port, the one with
// which this node connects to others, and of the authorities the one that ends first.
func (k *Keeper) Expiries() (list []Expiry) {
	s, wall := k.now.Load(), time.UnixMilli(k.clock.WallMilli())
	add := func(kind, file string, c *x509.Certificate) {
		list = append(list, Expiry{kind, file, c.SerialNumber.Text(16), c.NotAfter.Sub(wall)})
	}
	add("server", s.server.file, s.server.Leaf)
	if s.client.file != s.server.file {
		add("client", s.client.file, s.client.Leaf)
	}
	if ca := s.nextToEnd(wall); ca != nil {
		add("ca", cmp.Or(s.from.CACertFile, s.from.CACertDir), ca)
	}
	return list
}

// Clients is the configuration for connections of clients that begin now.
func (k *Keeper) Clients() *tls.Config { return k.now.Load().clients }

// Monitors is the same, but clients may come without a certificate: probes of load balancers have
// none.
func (k *Keeper) Monitors() *tls.Config { return k.now.Load().monitors }
