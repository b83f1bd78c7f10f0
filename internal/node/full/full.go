// Package full provides the features of a node that an in-memory test server does not need. They
// are the on-disk log, backups, the metrics port and the operations on a stopped node's files.
// Package node does not import them, so holdfasttest does not link their dependencies.
package full

import (
	"cmp"
	"context"
	"errors"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/logstore"
	"github.com/holdfast/holdfast/internal/node"
	"github.com/holdfast/holdfast/internal/ops/adminhttp"
	"github.com/holdfast/holdfast/internal/ops/backup"
	"github.com/holdfast/holdfast/internal/ops/metrics"
	"github.com/holdfast/holdfast/internal/ops/monitor"
	"github.com/holdfast/holdfast/internal/ops/pitr"
	"github.com/holdfast/holdfast/internal/security/audit"
)

// Open is like node.Open, but sets cfg.Extensions so that the node has all features.
func Open(cfg node.Config) (*node.Instance, error) {
	var err error
	if cfg.Extensions, err = extensions(cmp.Or(cfg.Directives, config.Default())); err != nil {
		cfg.CloseListeners()
		return nil, err
	}
	return node.Open(cfg)
}

// Check is like node.Check, but also validates the backup directives.
func Check(ctx context.Context, c *config.Config) (warnings []string, err error) {
	warnings, err = node.Check(ctx, c)
	_, backupErr := pitr.NewWriter(c)
	return warnings, errors.Join(err, backupErr)
}

func extensions(c *config.Config) (node.Extensions, error) {
	writer, err := pitr.NewWriter(c)
	timings := metrics.NewTimings()
	return node.Extensions{
		LogDriver: logstore.Driver{},
		Observe:   timings.Observe,
		Backups:   func(c *node.BackupConfig) node.Backups { return newBackups(c, writer) },
		HTTP:      func(m *monitor.Monitor, t *audit.Trail) node.HTTPServer { return newHTTPServer(m, t, timings) },
	}, err
}

type backups struct {
	*pitr.Scheduler
	*pitr.Feed
}

func newBackups(c *node.BackupConfig, w backup.Writer) backups {
	log := &pitr.Log{Raft: c.Raft, FSM: c.FSM, Table: c.Table, Skipped: c.Skipped}
	w.Release, w.Log = c.Version, c.Log
	w.Pacer = c.Raft.Pacer()
	return backups{
		pitr.NewScheduler(pitr.SchedulerConfig{
			Source: log, Writer: w, Settings: c.Settings, Clock: c.Clock, Log: c.Log, Audit: c.Audit, IsMaster: c.IsMaster,
		}),
		pitr.NewFeed(log),
	}
}

// Run runs the scheduler and then closes the feed.
func (b backups) Run(ctx context.Context) error {
	return errors.Join(b.Scheduler.Run(ctx), b.Close())
}

func newHTTPServer(m *monitor.Monitor, trail *audit.Trail, timings metrics.Timings) *adminhttp.Server {
	c := m.Config()
	cfg := adminhttp.Config{
		Metrics: metrics.Registry(m, timings), Status: m.Page, History: m.History,
		Ready: m.Ready, Readable: m.Readable, Leader: m.VerifyMaster, Log: c.Log, Audit: trail,
		Password: func() (current, old string) {
			cfg := c.Settings.Config()
			return cfg.MetricsRequirePass, cfg.MetricsRequirePassOld
		},
	}
	if c.Settings.Config().MetricsTLS {
		cfg.TLS = &adminhttp.TLS{
			Config:  c.Certs.Data.Monitors,
			Private: func() bool { return c.Settings.Config().MetricsNeedCertificate() },
		}
	}
	return adminhttp.New(cfg)
}
