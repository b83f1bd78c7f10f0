package backup

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
)

// Prune deletes a cluster's files that are no longer needed to restore to any point within the
// given retention period, and returns the number deleted. The period is measured back from the
// newest backup, so nothing is lost if backups stop. Other clusters are never affected, even those
// created by a trial restore from this cluster's history. It is safe to interrupt Prune and call it
// again.
func Prune(ctx context.Context, s Store, cluster string, keep time.Duration) (removed int, err error) {
	backups, err := takeInventory(ctx, s, cluster, keep)
	if err != nil {
		return 0, fmt.Errorf("list backups: %w", err)
	}
	for _, b := range backups {
		n, err := b.prune(ctx, s)
		removed += n
		if err != nil {
			return removed, fmt.Errorf("remove old backups: %w", err)
		}
	}
	return removed, nil
}

// PruneAll calls Prune for each cluster in the store.
func PruneAll(ctx context.Context, s Store, keep time.Duration) (removed int, err error) {
	clusters, err := s.Dirs(ctx, "")
	if err != nil {
		return 0, fmt.Errorf("list backups: %w", err)
	}
	for _, cluster := range clusters {
		n, err := Prune(ctx, s, cluster, keep)
		removed += n
		if err != nil {
			return removed, err
		}
	}
	return removed, nil
}

// remove deletes files and returns the number deleted. It deletes them concurrently, because
// buckets have high latency and gain thousands of files per day.
func remove(ctx context.Context, s Store, files []file) (int, error) {
	var wg sync.WaitGroup
	var next, removed atomic.Int64
	errs := make([]error, concurrency)
	for i := range errs {
		wg.Go(func() {
			for errs[i] == nil {
				at := int(next.Add(1)) - 1
				if at >= len(files) {
					return
				}
				if errs[i] = ctx.Err(); errs[i] != nil {
					return // stop early: there may be millions of files
				}
				if errs[i] = s.Remove(ctx, files[at].name()); errs[i] == nil {
					removed.Add(1)
				}
			}
		})
	}
	wg.Wait()
	return int(removed.Load()), errors.Join(errs...)
}

// leftoverAfter is the age at which a backup without a complete snapshot is deleted. Until then,
// the snapshot may still be in progress.
const leftoverAfter = 24 * time.Hour

// inventory describes a backup. It omits the log files, since there may be millions of them.
type inventory struct {
	dir       string
	snapshots []file // manifests and parts
	last      int64  // time of the latest file, in ms
	// base is the log index of the oldest snapshot to retain; 0 retains everything and
	// math.MaxUint64 retains nothing. No obsolete file has a timestamp later than until, in ms.
	base  uint64
	until int64
}

func takeInventory(ctx context.Context, s Store, cluster string, keep time.Duration) (all []*inventory, err error) {
	var times []int64
	byDir := map[string]*inventory{}
	err = s.List(ctx, cluster, func(name string, _ int64) {
		f, ok := parse(name)
		if !ok {
			return
		}
		b := byDir[f.dir]
		if b == nil {
			b = &inventory{dir: f.dir}
			byDir[f.dir], all = b, append(all, b)
		}
		times, b.last = append(times, f.at), max(b.last, f.at)
		if f.kind != kindLog {
			b.snapshots = append(b.snapshots, f)
		}
	})
	if err != nil {
		return nil, err
	}
	slices.Sort(times)
	// since returns the timestamp of the earliest file that is no older than the given age.
	since := func(age time.Duration) int64 { return times[len(times)-clock.CountRecent(times, age.Milliseconds())] }
	for _, b := range all {
		b.plan(since(keep), since(leftoverAfter))
	}
	return all, nil
}

// plan determines which files are needed to restore to any point in the retention period, which
// starts at the time given by since. If a part is temporarily missing from the listing, its
// snapshot counts as incomplete, so the previous snapshot and all later files are retained.
func (b *inventory) plan(since, leftover int64) {
	// This yields one backup per snapshot, since no log files connect the snapshots.
	whole := backupsOf(b.snapshots)
	if len(whole) == 0 {
		since = min(since, leftover)
	}
	if b.last < since {
		b.base, b.until = math.MaxUint64, b.last
		return
	}
	for i := range whole {
		if whole[i].From <= since {
			b.base, b.until = whole[i].last().last, whole[i].From
		}
	}
}

func (b *inventory) needs(f file) bool {
	return f.last > b.base || f.last == b.base && f.kind != kindLog
}

// prune deletes obsolete files, oldest day first.
func (b *inventory) prune(ctx context.Context, s Store) (removed int, err error) {
	if b.base == 0 {
		return 0, nil
	}
	days, err := s.Dirs(ctx, b.dir)
	if err != nil {
		return 0, err
	}
	for _, day := range days {
		if day > dayOf(b.until) {
			break
		}
		files, err := appendFiles(ctx, s, b.dir+"/"+day, nil)
		if err != nil {
			return removed, err
		}
		old := slices.DeleteFunc(files, b.needs)
		// Delete manifests first, so that readers never see a snapshot with missing parts.
		for _, manifests := range []bool{true, false} {
			some := slices.DeleteFunc(slices.Clone(old), func(f file) bool { return (f.kind == kindManifest) != manifests })
			n, err := remove(ctx, s, some)
			removed += n
			if err != nil {
				return removed, err
			}
		}
	}
	return removed, nil
}
