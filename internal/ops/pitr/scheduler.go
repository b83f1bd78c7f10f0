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

// backups has the master save the log of the cluster every few seconds, and now and then its state. What
// is saved already, the next master reads from the names of the files: nothing about backups is
// replicated. See docs/adr/0047-backups.md.
type Scheduler struct {
	cfg  SchedulerConfig
	hint chan struct{} // it is time to save
	old  chan struct{} // full while old backups are removed

	mu struct {
		sync.Mutex
		saved  time.Duration      // clock.Boot: what was committed before is saved, as far as this master knows; 0 on other nodes
		begun  time.Duration      // when the last attempt began
		bytes  uint64             // of the log at that time
		first  bool               // the next attempt is the first one of this master
		gap    backup.Gap         // the last one that this master knows
		failed bool               // the last attempt has failed
		warned time.Duration      // when that was logged last, 0 if it was not
		term   context.Context    // of this mastership, or of the last one
		end    context.CancelFunc // ends it
	}
}

const (
	saveEvery       = 10 * time.Second
	backupPatience  = 30 * time.Second // before trouble is logged
	backupWarnEvery = 10 * time.Minute
)

// SchedulerConfig configures a Scheduler.
type SchedulerConfig struct {
	Source   *Log
	Writer   backup.Writer // template for each term's writer; backups are disabled if it has no Store
	Settings *config.Settings
	IsMaster func() bool
	Clock    clock.Clock
	Log      *slog.Logger
}

// NewScheduler returns a Scheduler. It saves nothing until Run and Refresh are called.
func NewScheduler(cfg SchedulerConfig) *Scheduler {
	if cfg.Writer.Store != nil && cfg.Writer.To == nil && cfg.Settings.Config().EncryptionKeyFile != "" {
		cfg.Log.Warn("backups are in plain text, although this node encrypts its files: set backup-recipient")
	}
	s := &Scheduler{cfg: cfg, hint: make(chan struct{}, 1), old: make(chan struct{}, 1)}
	s.mu.end = func() {}
	return s
}

// NewWriter is a writer as the configuration says, without a Store if there are no backups. Nothing is
// asked or written yet.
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

// look is called when the role of the node may have changed, and with each beat.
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
		wake.Notify(s.hint)
	case now-s.mu.begun >= saveEvery, bytes-s.mu.bytes >= backup.PieceBytes && !s.mu.failed:
		wake.Notify(s.hint)
	}
}

// run saves while this node is master, until ctx ends.
func (s *Scheduler) Run(ctx context.Context) error {
	var w backup.Writer
	from := s.cfg.Source.source()
	for {
		select {
		case <-ctx.Done():
			s.old <- struct{}{}
			return nil
		case <-s.hint:
		}
		term, first, master := s.begin(ctx)
		if !master {
			continue
		}
		if first { // others may have saved something since
			w = s.cfg.Writer
			w.Cluster = s.cfg.Source.Raft.View().Cluster
		}
		whole, err := w.Save(term, from)
		if warned := s.ended(term, err, w.Gap()); whole || warned { // it may have failed because the store is full
			s.prune(term, &w)
		}
	}
}

// prune removes what backup-keep does not ask for, in the background: these can be millions of files, and the log
// must be saved meanwhile.
func (s *Scheduler) prune(ctx context.Context, w *backup.Writer) {
	keep := s.cfg.Settings.Config().Backup.Keep
	if keep == 0 {
		return
	}
	select {
	case s.old <- struct{}{}:
	default:
		return // the last time has not ended
	}
	place, cluster := w.Store, w.Cluster
	go func() {
		defer func() { <-s.old }()
		if _, err := backup.Prune(ctx, place, cluster, keep); err != nil && ctx.Err() == nil {
			s.cfg.Log.Warn("old backups cannot be removed", "err", err)
		}
	}()
}

// begin begins an attempt if this node is master. term ends with the mastership.
func (s *Scheduler) begin(ctx context.Context) (term context.Context, first, master bool) {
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
	s.mu.begun, s.mu.bytes = now, bytes
	return s.mu.term, first, true
}

// ended notes how an attempt has ended. It logs trouble that lasts, and returns whether it has done so.
func (s *Scheduler) ended(term context.Context, err error, gap backup.Gap) (warned bool) {
	if term.Err() != nil {
		return false // another node goes on
	}
	now := s.cfg.Clock.Boot()
	s.mu.Lock()
	s.mu.failed, s.mu.gap = err != nil, gap
	again := err == nil && s.mu.warned != 0
	warn := err != nil && now-s.mu.saved >= backupPatience && (s.mu.warned == 0 || now-s.mu.warned >= backupWarnEvery)
	switch {
	case err == nil:
		s.mu.saved, s.mu.warned = s.mu.begun, 0
	case warn:
		s.mu.warned = now
	}
	s.mu.Unlock()
	switch {
	case warn:
		s.cfg.Log.Warn("no backup can be saved", "err", err)
	case again:
		s.cfg.Log.Info("backups are saved again")
	}
	return warn
}

// gapMatters is for how long after its end a gap in the backups is reported, ms.
const gapMatters = 24 * 3600 * 1000

// gap is the last time that the backups lack, if it ended within the last day. It is zero if there is none, and on
// all nodes but the master.
func (s *Scheduler) Gap() (gap backup.Gap) {
	now := s.cfg.Source.FSM.Time()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.saved != 0 && now-s.mu.gap.To < gapMatters {
		gap = s.mu.gap
	}
	return gap
}

// age is the time since the last moment of which everything is saved. Only the master of a cluster with
// backups knows it. A new master counts from its own beginning until it has saved something.
func (s *Scheduler) Age() (age time.Duration, known bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.cfg.Clock.Boot() - s.mu.saved, s.mu.saved != 0
}
