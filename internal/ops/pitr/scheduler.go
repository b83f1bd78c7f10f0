package pitr

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/ha/status"
	"github.com/holdfast/holdfast/internal/ops/backup"
	"github.com/holdfast/holdfast/internal/security/audit"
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
		master  bool
		started time.Duration      // start of the last attempt
		bytes   uint64             // log size at the start of the last attempt
		first   bool               // whether the next attempt is this master's first
		outcome outcome            // reset whenever this node becomes master
		term    context.Context    // canceled when this node stops being master
		end     context.CancelFunc // cancels term
	}
}

// outcome is the result of a master's attempts. Its int64 fields are cluster times in ms, or 0.
type outcome struct {
	backup.Progress
	complete int64         // time up to which all commits are backed up
	damaged  int64         // last time at which the backup was broken
	err      error         // error of the last attempt
	warned   time.Duration // time of the last warning about err, or 0
}

const (
	saveEvery = 10 * time.Second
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
	Audit    *audit.Trail // receives an event for each saved snapshot; may be nil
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
		s.mu.master = false
		s.mu.end()
	case !s.mu.master:
		s.mu.master, s.mu.first, s.mu.outcome = true, true, outcome{}
		wake.Notify(s.due)
	case now-s.mu.started >= saveEvery, bytes-s.mu.bytes >= backup.ChunkBytes && s.mu.outcome.err == nil:
		wake.Notify(s.due)
	}
}

// Run saves backups whenever this node is the master. It returns when ctx is canceled.
func (s *Scheduler) Run(ctx context.Context) error {
	var w backup.Writer
	from := s.cfg.Source.source()
	for wake.Wait(ctx, s.due) {
		term, first, master := s.startAttempt(ctx)
		if !master {
			continue
		}
		if first { // other masters may have written backups in the meantime
			w = s.cfg.Writer
			w.Cluster = s.cfg.Source.Raft.View().Cluster
			w.LogEvery = saveEvery
			w.Notify = func(p backup.Progress) { s.observe(term, p) }
		}
		start := s.cfg.Source.FSM.Time()
		savedSnapshot, err := w.Save(term, from)
		if savedSnapshot {
			s.cfg.Audit.Record(audit.Event{Action: audit.ActionBackup, Object: "snapshot", Outcome: audit.OK, Via: audit.ViaConfigFile})
		}

		// Also prune after a failure, because the store may be full. After a conflict, the files
		// may belong to another cluster.
		warned := s.finishAttempt(term, start, err)
		if savedSnapshot || warned && !errors.Is(err, backup.ErrConflict) {
			s.prune(term, &w)
		}
	}
	s.pruning <- struct{}{}
	return nil
}

// prune deletes backups older than backup-retention. It runs in the background, because deleting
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
	if !s.mu.master {
		return nil, false, false
	}
	if first, s.mu.first = s.mu.first, false; first {
		s.mu.end()
		s.mu.term, s.mu.end = context.WithCancel(ctx)
	}
	s.mu.started, s.mu.bytes = now, bytes
	return s.mu.term, first, true
}

// observe records the progress of the writer that belongs to the given term.
func (s *Scheduler) observe(term context.Context, p backup.Progress) {
	now := s.cfg.Source.FSM.Time()
	s.mu.Lock()
	defer s.mu.Unlock()
	if term.Err() != nil {
		return
	}
	s.mu.outcome.Progress = p
	if p.Broken {
		s.mu.outcome.complete, s.mu.outcome.damaged = 0, now
	}
}

// finishAttempt records the outcome of an attempt that started at the given cluster time. It logs
// failures at a limited rate, and reports whether it logged one.
func (s *Scheduler) finishAttempt(term context.Context, start int64, err error) (warned bool) {
	now := s.cfg.Clock.Boot()
	s.mu.Lock()
	if term.Err() != nil {
		s.mu.Unlock()
		return false // this node is no longer master, so the outcome is irrelevant
	}
	o := &s.mu.outcome
	resumed := err == nil && o.err != nil
	warn := err != nil && (o.err == nil || now-o.warned >= warnEvery)
	o.err = err
	switch {
	case err == nil:
		o.complete = start
	case warn:
		o.warned = now
	}
	s.mu.Unlock()
	switch {
	case warn:
		s.cfg.Log.Warn("cannot save backup", "err", err)
	case resumed:
		s.cfg.Log.Info("backups have resumed")
	}
	return warn
}

const (
	gapReportMilli    = 24 * 3600 * 1000 // how long a gap is reported after it ends
	damageReportMilli = 3600 * 1000      // how long lost files are reported after the repair
)

// Status returns the master's view of the cluster's backups, or nil if backups are disabled. On a
// replica the status is empty and known is false.
func (s *Scheduler) Status() (b *status.Backup, known bool) {
	if s.cfg.Writer.Store == nil {
		return nil, false
	}
	s.mu.Lock()
	o, master := s.mu.outcome, s.mu.master
	s.mu.Unlock()
	if !master {
		return &status.Backup{}, false
	}
	now := s.cfg.Source.FSM.Time()
	b = &status.Backup{
		Restorable: o.Restorable,
		Failing:    o.err != nil,
		Conflict:   errors.Is(o.err, backup.ErrConflict),
		Damaged:    o.Broken || now-o.damaged < damageReportMilli,
	}
	if o.Restorable != 0 { // in an idle cluster, the age is less than the time since Restorable
		b.AgeMillis = max(0, now-max(o.Restorable, o.complete))
	}
	if o.Gap.To != 0 && now-o.Gap.To < gapReportMilli {
		b.Gap = &status.Gap{From: o.Gap.From, To: o.Gap.To}
	}
	return b, true
}
