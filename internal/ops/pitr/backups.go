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
	"github.com/holdfast/holdfast/internal/consensus/cluster"
	"github.com/holdfast/holdfast/internal/ops/backup"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/raftfsm"
)

// SaveBackup brings the backups of a cluster up to date with the files of a node that does not run.
// Cluster and Copied of the writer are set here.
func (o Offline) SaveBackup(ctx context.Context, w *backup.Writer) (err error) {
	h, err := cluster.OpenHistory(o.Config.Dir, o.Config.EncryptionKeyFile, o.Log)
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
		o.Log.Warn("backup ends before a request that has crashed the node twice", "request", record.Suspect.String())
	}
	w.Cluster, w.Copied = h.Cluster, true
	_, err = w.Save(ctx, &logSource{
		last:  func() uint64 { return last },
		entry: withSkips(h.Entry, record.Skipped, o.Table),
		state: func(context.Context, bool) (*raft.SnapshotMeta, io.ReadCloser, error) {
			return h.Snapshots().OpenNewest()
		},
		past: func(index uint64) (*raft.SnapshotMeta, io.ReadCloser, error) {
			return h.Snapshots().OpenPast(index, h.First())
		},
		messages: raftfsm.NewBlanker(o.Table.ByName),
	})
	return err
}

// pastBackup is a past state in a backup, with the log behind it.
type pastBackup struct {
	*backup.Past
	ctx context.Context // ends the reading
}

var _ history = pastBackup{}

// openBackup opens the backup that has the wanted instant. If that is later than the last backup, the
// end of that one is wanted from then on.
func openBackup(ctx context.Context, p *Target) (history, error) {
	place, err := backup.Open(p.Dir)
	if err != nil {
		return nil, err
	}
	keys, err := backup.Identities(p.Identity)
	if err != nil {
		return nil, err
	}
	all, err := backup.List(ctx, place)
	if err != nil {
		return nil, err
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("%s holds neither the files of a node nor backups", p.Dir)
	}
	all = slices.DeleteFunc(all, func(b backup.Backup) bool {
		return p.Cluster != "" && p.Cluster != b.Cluster && p.Cluster != cluster.BaseID(b.Cluster)
	})
	if found := clustersOf(all); len(found) > 1 {
		return nil, fmt.Errorf("%s has backups of several clusters: --cluster must name one of %s", p.Dir, strings.Join(found, ", "))
	}
	b, err := p.choose(all)
	if err != nil {
		return nil, err
	}
	for i := range all {
		p.unseen = p.unseen || all[i].To > b.To
	}
	if end := time.UnixMilli(b.To); p.At.After(end) {
		p.At = end // nothing has expired since: the log does not say so
	}
	return pastBackup{b.Before(p.At.UnixMilli(), place, keys), ctx}, nil
}

// choose returns the backup from which the wanted instant can be restored. A cluster that was restored to
// try it out may have saved beside the one that it comes from: then the whole id must name one of them.
func (p *Target) choose(all []backup.Backup) (*backup.Backup, error) {
	at := p.At.UnixMilli()
	b, err := backup.Choose(all, at)
	if err != nil {
		return nil, err
	}
	beside := slices.IndexFunc(all, func(other backup.Backup) bool {
		return other.Cluster != b.Cluster && other.From <= min(at, b.To) && other.To > b.From
	})
	if beside < 0 {
		return b, nil
	}
	named := slices.DeleteFunc(slices.Clone(all), func(b backup.Backup) bool { return b.Cluster != p.Cluster })
	if len(named) == 0 {
		other := &all[beside]
		if other.From > b.From {
			other, b = b, other
		}
		return nil, fmt.Errorf("two clusters with the same past have saved at the same time: --cluster must name %s, which has saved from %s to %s, "+
			"or %s, from %s to %s. One of them is a copy of the other",
			other.Cluster, clock.FormatMilli(other.From), clock.FormatMilli(other.To), b.Cluster, clock.FormatMilli(b.From), clock.FormatMilli(b.To))
	}
	return backup.Choose(named, at)
}

// clustersOf are the ids with which the clusters of some backups were formed.
func clustersOf(all []backup.Backup) (ids []string) {
	for i := range all {
		if id := cluster.BaseID(all[i].Cluster); !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}
	return ids
}

func (b pastBackup) id() string { return b.Cluster }

func (b pastBackup) begin(_ *Target, r *raftfsm.Replay) (next uint64, err error) {
	contents, err := b.State(b.ctx)
	if err != nil {
		return 0, err
	}
	if b.Index == 0 {
		return 1, contents.Close()
	}
	return b.Index + 1, r.Begin(contents, b.Index, b.Term)
}

// Each calls fn with the entries behind the state.
func (b pastBackup) Each(_ uint64, fn func(e *raft.Log) error) error {
	return b.Past.Each(b.ctx, func(e *backup.Entry) error {
		return fn(&raft.Log{Index: e.Index, Term: e.Term, Type: raft.LogType(e.Type), Data: e.Data})
	})
}

// Close does nothing: files are open only while they are read.
func (pastBackup) Close() error { return nil }

// VerifyBackup reads all files of a backup. If it can decrypt them, it also restores each state aside
// and applies the log behind it, which must lead to the next state.
func (o Offline) VerifyBackup(ctx context.Context, b *backup.Backup, place backup.Store, keys backup.Keys) error {
	var digest uint64 // to which the log before a state leads
	list := b.Pasts(place, keys)
	for i := range list {
		from, r := pastBackup{&list[i], ctx}, raftfsm.NewReplay(o.Table.ByName, o.Log, raftfsm.Wanted{At: math.MaxInt64})
		next, err := from.begin(nil, r)
		if err == nil && i > 0 && r.Digest() != digest {
			err = fmt.Errorf("%w: the state of %s is not what the log before it leads to", backup.ErrDamaged, clock.FormatMilli(from.At))
		}
		if err == nil {
			err = from.Each(next, func(e *raft.Log) error {
				if i+1 < len(list) && e.Index > list[i+1].Index {
					return errNextState
				}
				return r.Apply(e)
			})
		}
		if err != nil && !errors.Is(err, errNextState) {
			return err
		}
		digest = r.Digest()
	}
	return nil
}

// errNextState ends the way from one state to the next.
var errNextState = errors.New("the log has reached the next state")
