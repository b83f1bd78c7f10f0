package pitr

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/ops/backup"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/sys/wake"
)

// Scheduler runs continuous backups on the master: it saves the log every few seconds and a
// snapshot periodically. No backup state is replicated; a new master derives the progress from the
// file names. See docs/adr/0047-backups.md.
type Scheduler struct {
	cfg     SchedulerConfig
	due     chan struct{} // signals that a save is due
	pruning chan struct{} // semaphore, held while pruning

	mu struct {
		sync.Mutex
		// saved is the clock.Boot time up to which all commits are backed up, or 0 on a replica.
		saved   time.Duration
		started time.Duration      // start of the last attempt
		bytes   uint64             // log size at the start of the last attempt
		first   bool               // whether the next attempt is this master's first
		gap     backup.Gap         // most recent gap known to this master
		failed  bool               // whether the last attempt failed
		warned  time.Duration      // time of the last warning, or 0
		term    context.Context    // canceled when this node stops being master
		end     context.CancelFunc // cancels term
	}
}

const (
	saveEvery = 10 * time.Second
	warnAfter = 30 * time.Second // how long failures must persist before they are logged
	warnEvery = 10 * time.Minute
)

// SchedulerConfig configures a Scheduler.
type SchedulerConfig struct {
	Source *Log
	// Writer is the template for each term's writer. Backups are disabled if its Store is nil.
	Writer   backup.Writer
	Settings *config.Settings
	IsMaster func() bool
	Clock    clock.Clock
	Log      *slog.Logger
}

// NewScheduler returns a Scheduler. It saves nothing until Run and Refresh are called.
func NewScheduler(cfg SchedulerConfig) *Scheduler {
	if cfg.Writer.Store != nil && cfg.Writer.To == nil && cfg.Settings.Config().EncryptionKeyFile != "" {
		cfg.Log.Warn("backups are unencrypted although this node encrypts its files: set backup-recipient")
	}
	s := &Scheduler{cfg: cfg, due: make(chan struct{}, 1), pruning: make(chan struct{}, 1)}
	s.mu.end = func() {}
	return s
}

// NewWriter returns a writer configured from the backup directives in c. It performs no I/O. The
// writer's Store is nil if backups are disabled.
func NewWriter(c *config.Config) (w backup.Writer, err error) {
	if c.Backup.To == "" {
		return w, nil
	}
	if w.Store, err = backup.Open(c.Backup.To); err != nil {
		return w, fmt.Errorf("backup-to: %w", err)
	}
	if w.To, err = backup.Recipients(c.Backup.Recipients); err != nil {
		return w, fmt.Errorf("backup-recipient: %w", err)
	}
	w.Every = c.Backup.Every
	return w, nil
}

// Refresh must be called on every heartbeat and whenever the node's role may have changed.
func (s *Scheduler) Refresh() {
	if s.cfg.Writer.Store == nil {
		return
	}
	master, now, bytes := s.cfg.IsMaster(), s.cfg.Clock.Boot(), s.cfg.Source.Raft.LogBytes()
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case !master:
		s.mu.saved = 0
		s.mu.end()
	case s.mu.saved == 0:
		s.mu.saved, s.mu.first, s.mu.failed, s.mu.warned = now, true, false, 0
		wake.Notify(s.due)
	case now-s.mu.started >= saveEvery, bytes-s.mu.bytes >= backup.ChunkBytes && !s.mu.failed:
		wake.Notify(s.due)
	}
}

// Run saves backups whenever this node is the master. It returns when ctx is canceled.
func (s *Scheduler) Run(ctx context.Context) error {
	var w backup.Writer
	from := s.cfg.Source.source()
	for {
		select {
		case <-ctx.Done():
			s.pruning <- struct{}{}
			return nil
		case <-s.due:
		}
		term, first, master := s.startAttempt(ctx)
		if !master {
			continue
		}
		if first { // other masters may have written backups in the meantime
			w = s.cfg.Writer
			w.Cluster = s.cfg.Source.Raft.View().Cluster
		}
		savedSnapshot, err := w.Save(term, from)
		// Also prune after a persistent failure, because the store may be full.
		if warned := s.finishAttempt(term, err, w.Gap()); savedSnapshot || warned {
			s.prune(term, &w)
		}
	}
}

// prune deletes backups older than backup-keep. It runs in the background, because deleting
// millions of files must not hold up saving the log.
func (s *Scheduler) prune(ctx context.Context, w *backup.Writer) {
	keep := s.cfg.Settings.Config().Backup.Retention
	if keep == 0 {
		return
	}
	select {
	case s.pruning <- struct{}{}:
	default:
		return // the previous run is still in progress
	}
	location, cluster := w.Store, w.Cluster
	go func() {
		defer func() { <-s.pruning }()
		if _, err := backup.Prune(ctx, location, cluster, keep); err != nil && ctx.Err() == nil {
			s.cfg.Log.Warn("failed to delete old backups", "err", err)
		}
	}()
}

// startAttempt starts a backup attempt if this node is the master. The returned context is canceled
// when the node loses that role.
func (s *Scheduler) startAttempt(ctx context.Context) (term context.Context, first, master bool) {
	now, bytes := s.cfg.Clock.Boot(), s.cfg.Source.Raft.LogBytes()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.saved == 0 {
		return nil, false, false
	}
	if first, s.mu.first = s.mu.first, false; first {
		s.mu.end()
		s.mu.term, s.mu.end = context.WithCancel(ctx)
	}
	s.mu.started, s.mu.bytes = now, bytes
	return s.mu.term, first, true
}

// finishAttempt records the outcome of an attempt. It logs a warning if failures persist, and
// reports whether it logged one.
func (s *Scheduler) finishAttempt(term context.Context, err error, gap backup.Gap) (warned bool) {
	if term.Err() != nil {
		return false // this node is no longer master, so the outcome is irrelevant
	}
	now := s.cfg.Clock.Boot()
	s.mu.Lock()
	s.mu.failed, s.mu.gap = err != nil, gap
	again := err == nil && s.mu.warned != 0
	warn := err != nil && now-s.mu.saved >= warnAfter && (s.mu.warned == 0 || now-s.mu.warned >= warnEvery)
	switch {
	case err == nil:
		s.mu.saved, s.mu.warned = s.mu.started, 0
	case warn:
		s.mu.warned = now
	}
	s.mu.Unlock()
	switch {
	case warn:
		s.cfg.Log.Warn("cannot save backup", "err", err)
	case again:
		s.cfg.Log.Info("backups have resumed")
	}
	return warn
}

// gapReportMilli is how long a gap is reported after it ends.
const gapReportMilli = 24 * 3600 * 1000

// Gap returns the most recent gap in the backups if it ended within the last day. It returns zero
// if there is none or this node is not the master.
func (s *Scheduler) Gap() (gap backup.Gap) {
	now := s.cfg.Source.FSM.Time()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.saved != 0 && now-s.mu.gap.To < gapReportMilli {
		gap = s.mu.gap
	}
	return gap
}

// Age returns the time since the backup was last fully up to date. The age is known only on the
// master, and only if backups are enabled. Until a new master's first save, the age is measured
// from its promotion.
func (s *Scheduler) Age() (age time.Duration, known bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.cfg.Clock.Boot() - s.mu.saved, s.mu.saved != 0
}
