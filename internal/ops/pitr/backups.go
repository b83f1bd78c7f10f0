package pitr

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/applyguard"
	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/logstore"
	"github.com/holdfast/holdfast/internal/ops/backup"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/raftfsm"
)

// SaveBackup updates a cluster's backups from the files of a stopped node. It sets w.Cluster and
// w.Copied.
func (o Offline) SaveBackup(ctx context.Context, w *backup.Writer) (err error) {
	h, err := datadir.OpenHistory(logstore.Driver{}, o.Config.Dir, o.Config.EncryptionKeyFile, o.Log)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, h.Close()) }()
	last, err := h.Last()
	if err != nil {
		return err
	}
	record, err := applyguard.Read(o.Config.Dir)
	if err != nil {
		return err
	}
	if index := record.Blocked(); index != 0 && record.Fatal() {
		last = min(last, index-1)
		o.Log.Warn("ending the backup just before a request that has crashed the node twice", "request", record.Suspect.String())
	}
	w.Cluster, w.Copied = h.Cluster, true
	_, err = w.Save(ctx, &logSource{
		last:  func() uint64 { return last },
		entry: withSkips(h.Entry, record.Skipped, o.Table),
		newest: func(context.Context, bool) (*raft.SnapshotMeta, io.ReadCloser, error) {
			return h.Snapshots().OpenNewest()
		},
		before: func(index uint64) (*raft.SnapshotMeta, io.ReadCloser, error) {
			return h.Snapshots().OpenBefore(index, h.First())
		},
		redactor: raftfsm.NewRedactor(o.Table.ByName),
	})
	return err
}

type backupHistory struct {
	point *backup.RestorePoint
	ctx   context.Context // cancels reads
	// target is the time that Each must reach. If it is nil, Each must reach the end of the log.
	target *Target
}

var _ history = backupHistory{}

// openBackup opens the backup that covers p.At. If p.At is later than the last backup, openBackup
// sets it to the end of that backup, unless later files prove that part of the backup is missing.
func openBackup(ctx context.Context, p *Target) (history, error) {
	location, err := backup.Open(p.Dir)
	if err != nil {
		return nil, err
	}
	keys, err := backup.Identities(p.Identity)
	if err != nil {
		return nil, err
	}
	catalog, err := backup.List(ctx, location)
	if err != nil {
		return nil, err
	}
	all := slices.DeleteFunc(slices.Clone(catalog.Backups), func(b backup.Backup) bool { return !p.selects(b.Cluster) })
	holes := slices.DeleteFunc(catalog.Holes, func(g backup.Gap) bool { return !p.selects(g.Cluster) })
	switch {
	case len(all) == 0 && len(holes) > 0:
		return nil, fmt.Errorf("no backup in %s can be restored, because snapshot files are missing", p.Dir)
	case len(catalog.Backups) == 0:
		return nil, fmt.Errorf("%s contains neither a node's data files nor backups", p.Dir)
	}
	if found := baseIDs(all); len(found) > 1 {
		return nil, fmt.Errorf("%s contains backups of several clusters: use --cluster to select one of %s", p.Dir, strings.Join(found, ", "))
	}
	b, err := p.choose(all)
	if err != nil {
		return nil, err
	}
	for i := range all {
		p.laterBackups = p.laterBackups || all[i].To > b.To
	}
	if slices.ContainsFunc(holes, func(g backup.Gap) bool { return g.To > b.To }) {
		if err := p.endLogAt(&backup.BrokenError{End: b.To, Err: errMissingFiles}); err != nil {
			return nil, err
		}
	}
	if end := time.UnixMilli(b.To); p.At.After(end) {
		p.At = end // the log records no expirations after this point
	}
	return backupHistory{b.Before(p.At.UnixMilli(), location, keys), ctx, p}, nil
}

var errMissingFiles = errors.New("backup files after that time are missing")

// selects reports whether p.Cluster matches the given cluster ID.
func (p *Target) selects(cluster string) bool {
	return p.Cluster == "" || p.Cluster == cluster || p.Cluster == datadir.BaseID(cluster)
}

// endLogAt handles a break in the backup chain. A break before the target time is an error, and a
// later one is recorded for the report.
func (p *Target) endLogAt(broken *backup.BrokenError) error {
	if broken.End < p.At.UnixMilli() {
		return fmt.Errorf("cannot reach the requested time: %w; to accept the loss of all later writes, specify the time %s",
			broken, clock.FormatMilli(broken.End))
	}
	p.broken = broken
	return nil
}

// choose returns the backup to use for a restore to p.At. A cluster created by a trial restore may
// have saved its backups alongside those of the original cluster. In that case, p.Cluster must be
// the full ID of one of the two.
func (p *Target) choose(all []backup.Backup) (*backup.Backup, error) {
	at := p.At.UnixMilli()
	b, err := backup.Choose(all, at)
	if err != nil {
		return nil, err
	}
	overlap := slices.IndexFunc(all, func(other backup.Backup) bool {
		return other.Cluster != b.Cluster && other.From <= min(at, b.To) && other.To > b.From
	})
	if overlap < 0 {
		return b, nil
	}
	named := slices.DeleteFunc(slices.Clone(all), func(b backup.Backup) bool { return b.Cluster != p.Cluster })
	if len(named) == 0 {
		other := &all[overlap]
		if other.From > b.From {
			other, b = b, other
		}
		return nil, fmt.Errorf("the backups come from two clusters, one cloned from the other, that were running at the same time. Use --cluster to select %s (%s to %s) "+
			"or %s (%s to %s)",
			other.Cluster, clock.FormatMilli(other.From), clock.FormatMilli(other.To), b.Cluster, clock.FormatMilli(b.From), clock.FormatMilli(b.To))
	}
	return backup.Choose(named, at)
}

// baseIDs returns the distinct bootstrap IDs of the clusters that made the backups.
func baseIDs(all []backup.Backup) (ids []string) {
	for i := range all {
		if id := datadir.BaseID(all[i].Cluster); !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}
	return ids
}

func (b backupHistory) id() string { return b.point.Cluster }

func (b backupHistory) restore(_ *Target, r *raftfsm.Replay) (next uint64, err error) {
	contents, err := b.point.Open(b.ctx)
	switch {
	case err != nil:
	case b.point.Index == 0:
		err = contents.Close()
	default:
		err = r.Begin(contents, b.point.Index, b.point.Term)
	}
	if errors.Is(err, backup.ErrCorrupt) && b.target != nil {
		err = fmt.Errorf("%w; move that file out of the backup location to restore from an earlier snapshot, if there is one", err)
	}
	return b.point.Index + 1, err
}

func (b backupHistory) Each(_ uint64, fn func(e *raft.Log) error) error {
	err := b.point.Each(b.ctx, func(e *backup.Entry) error {
		return fn(&raft.Log{Index: e.Index, Term: e.Term, Type: raft.LogType(e.Type), Data: e.Data})
	})
	if broken, ok := errors.AsType[*backup.BrokenError](err); ok && b.target != nil {
		return b.target.endLogAt(broken)
	}
	return err
}

func (backupHistory) Close() error { return nil }

// VerifyBackup restores each snapshot in a backup into a scratch store and applies the log that
// follows it. The result must match the next snapshot. Decryption keys are required if the backup
// is encrypted.
func (o Offline) VerifyBackup(ctx context.Context, b *backup.Backup, location backup.Store, keys backup.Keys) error {
	var digest uint64 // result of applying the log up to the next snapshot
	list := b.RestorePoints(location, keys)
	for i := range list {
		from, r := backupHistory{point: &list[i], ctx: ctx}, raftfsm.NewReplay(o.Table.ByName, o.Log, raftfsm.ReplayOptions{At: math.MaxInt64})
		next, err := from.restore(nil, r)
		if err == nil && i > 0 && r.Digest() != digest {
			err = fmt.Errorf("%w: the snapshot taken at %s does not match the preceding log", backup.ErrCorrupt, clock.FormatMilli(list[i].At))
		}
		if err == nil {
			err = from.Each(next, func(e *raft.Log) error {
				if i+1 < len(list) && e.Index > list[i+1].Index {
					return errNextSnapshot
				}
				return r.Apply(e)
			})
		}
		digest = r.Digest()
		r.Close()
		if err != nil && !errors.Is(err, errNextSnapshot) {
			return err
		}
	}
	return nil
}

// errNextSnapshot is returned to stop the replay when it reaches the next snapshot.
var errNextSnapshot = errors.New("the log has reached the next snapshot")
