package node

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/ops/backup"
	"github.com/holdfast/holdfast/internal/sys/wake"
	"github.com/holdfast/holdfast/raftfsm"
)

// backups has the master save the log of the cluster every few seconds, and now and then its state. What
// is saved already, the next master reads from the names of the files: nothing about backups is
// replicated. See docs/adr/0047-backups.md.
type backups struct {
	n      *Node
	table  *command.Table
	writer backup.Writer // what all writers have in common; without a store there are no backups
	hint   chan struct{} // it is time to save
	old    chan struct{} // full while old backups are removed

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

func (b *backups) open(n *Node, table *command.Table) error {
	b.n, b.table, b.hint, b.old = n, table, make(chan struct{}, 1), make(chan struct{}, 1)
	b.mu.end = func() {}
	c := n.settings.Config()
	var err error
	if b.writer, err = backupWriter(c); err != nil {
		return err
	}
	if b.writer.Store != nil && b.writer.To == nil && c.EncryptionKeyFile != "" {
		n.log.Warn("backups are in plain text, although this node encrypts its files: set backup-recipient")
	}
	b.writer.Release, b.writer.Log = n.version, n.log
	return nil
}

// backupWriter is a writer as the configuration says, without a Store if there are no backups. Nothing is
// asked or written yet.
func backupWriter(c *config.Config) (w backup.Writer, err error) {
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

// logSource is the log of this node, as far as it has been applied. A later entry may contain a
// fatal request that is yet to be skipped.
func (n *Node) logSource(table *command.Table) *logSource {
	return &logSource{
		last: func() uint64 {
			return min(n.raft.Committed(), max(n.fsm.Applied(), n.raft.Stats().SnapshotIndex))
		},
		entry:    withSkips(n.raft.Entry, n.fatal.Skipped, table),
		state:    n.raft.State,
		past:     n.raft.Past,
		messages: raftfsm.NewBlanker(table.ByName),
	}
}

// look is called when the role of the node may have changed, and with each beat.
func (b *backups) look() {
	if b.writer.Store == nil {
		return
	}
	master, now, bytes := b.n.roles.Role().Master, b.n.clock.Boot(), b.n.raft.LogBytes()
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case !master:
		b.mu.saved = 0
		b.mu.end()
	case b.mu.saved == 0:
		b.mu.saved, b.mu.first, b.mu.failed, b.mu.warned = now, true, false, 0
		wake.Notify(b.hint)
	case now-b.mu.begun >= saveEvery, bytes-b.mu.bytes >= backup.PieceBytes && !b.mu.failed:
		wake.Notify(b.hint)
	}
}

// run saves while this node is master, until ctx ends.
func (b *backups) run(ctx context.Context) error {
	var w backup.Writer
	from := b.n.logSource(b.table)
	for {
		select {
		case <-ctx.Done():
			b.old <- struct{}{}
			return nil
		case <-b.hint:
		}
		term, first, master := b.begin(ctx)
		if !master {
			continue
		}
		if first { // others may have saved something since
			w = b.writer
			w.Cluster = b.n.raft.View().Cluster
		}
		whole, err := w.Save(term, from)
		if warned := b.ended(term, err, w.Gap()); whole || warned { // it may have failed because the store is full
			b.prune(term, &w)
		}
	}
}

// prune removes what backup-keep does not ask for, in the background: these can be millions of files, and the log
// must be saved meanwhile.
func (b *backups) prune(ctx context.Context, w *backup.Writer) {
	keep := b.n.settings.Config().Backup.Keep
	if keep == 0 {
		return
	}
	select {
	case b.old <- struct{}{}:
	default:
		return // the last time has not ended
	}
	place, cluster := w.Store, w.Cluster
	go func() {
		defer func() { <-b.old }()
		if _, err := backup.Prune(ctx, place, cluster, keep); err != nil && ctx.Err() == nil {
			b.n.log.Warn("old backups cannot be removed", "err", err)
		}
	}()
}

// begin begins an attempt if this node is master. term ends with the mastership.
func (b *backups) begin(ctx context.Context) (term context.Context, first, master bool) {
	now, bytes := b.n.clock.Boot(), b.n.raft.LogBytes()
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.mu.saved == 0 {
		return nil, false, false
	}
	if first, b.mu.first = b.mu.first, false; first {
		b.mu.end()
		b.mu.term, b.mu.end = context.WithCancel(ctx)
	}
	b.mu.begun, b.mu.bytes = now, bytes
	return b.mu.term, first, true
}

// ended notes how an attempt has ended. It logs trouble that lasts, and returns whether it has done so.
func (b *backups) ended(term context.Context, err error, gap backup.Gap) (warned bool) {
	if term.Err() != nil {
		return false // another node goes on
	}
	now := b.n.clock.Boot()
	b.mu.Lock()
	b.mu.failed, b.mu.gap = err != nil, gap
	again := err == nil && b.mu.warned != 0
	warn := err != nil && now-b.mu.saved >= backupPatience && (b.mu.warned == 0 || now-b.mu.warned >= backupWarnEvery)
	switch {
	case err == nil:
		b.mu.saved, b.mu.warned = b.mu.begun, 0
	case warn:
		b.mu.warned = now
	}
	b.mu.Unlock()
	switch {
	case warn:
		b.n.log.Warn("no backup can be saved", "err", err)
	case again:
		b.n.log.Info("backups are saved again")
	}
	return warn
}

// gapMatters is for how long after its end a gap in the backups is reported, ms.
const gapMatters = 24 * 3600 * 1000

// gap is the last time that the backups lack, if it ended within the last day. It is zero if there is none, and on
// all nodes but the master.
func (b *backups) gap() (gap backup.Gap) {
	now := b.n.fsm.Time()
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.mu.saved != 0 && now-b.mu.gap.To < gapMatters {
		gap = b.mu.gap
	}
	return gap
}

// age is the time since the last moment of which everything is saved. Only the master of a cluster with
// backups knows it. A new master counts from its own beginning until it has saved something.
func (b *backups) age() (age time.Duration, known bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.n.clock.Boot() - b.mu.saved, b.mu.saved != 0
}
