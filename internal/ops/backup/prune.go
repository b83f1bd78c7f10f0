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

// Prune removes what is not needed to restore the last keep of a cluster. It removes nothing of others: a
// cluster that was restored to try it out saves beside the real one, and both have the same past. The time
// counts back from the newest backup, so that nothing is lost when no new ones are made. It returns how
// many files it has removed. It can be interrupted and called again.
func Prune(ctx context.Context, s Store, cluster string, keep time.Duration) (removed int, err error) {
	backups, err := takeStock(ctx, s, cluster, keep)
	if err != nil {
		return 0, fmt.Errorf("list the backups: %w", err)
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

// PruneAll is Prune for each cluster that has saved there.
func PruneAll(ctx context.Context, s Store, keep time.Duration) (removed int, err error) {
	clusters, err := s.Dirs(ctx, "")
	if err != nil {
		return 0, fmt.Errorf("list the backups: %w", err)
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

// remove removes files, several at the same time: a bucket takes long to answer, and has thousands of
// them for each day. It returns how many it has removed.
func remove(ctx context.Context, s Store, files []file) (int, error) {
	var wg sync.WaitGroup
	var next, removed atomic.Int64
	errs := make([]error, together)
	for i := range errs {
		wg.Go(func() {
			for errs[i] == nil {
				at := int(next.Add(1)) - 1
				if at >= len(files) {
					return
				}
				if errs[i] = ctx.Err(); errs[i] != nil {
					return // there may be millions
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

// leftoverAfter is the age from which on the beginning of a backup is removed that was never finished. A
// younger one may still be written.
const leftoverAfter = 24 * time.Hour

// stock is what a backup has, without the files of the log: there may be millions.
type stock struct {
	dir    string
	states []file // with their parts
	last   int64  // the latest time of a file, ms
	// base is the index of the state with which the needed part begins, 0 if all is needed, and the largest
	// number if nothing is. What is not needed has no later time than until, ms.
	base  uint64
	until int64
}

// takeStock looks through the backups of a cluster, of which the last keep is needed.
func takeStock(ctx context.Context, s Store, cluster string, keep time.Duration) (all []*stock, err error) {
	var times []int64
	byDir := map[string]*stock{}
	err = s.List(ctx, cluster, func(name string, _ int64) {
		f, ok := parse(name)
		if !ok {
			return
		}
		b := byDir[f.dir]
		if b == nil {
			b = &stock{dir: f.dir}
			byDir[f.dir], all = b, append(all, b)
		}
		times, b.last = append(times, f.at), max(b.last, f.at)
		if f.kind != kindLog {
			b.states = append(b.states, f)
		}
	})
	if err != nil {
		return nil, err
	}
	slices.Sort(times)
	// since is the earliest time with a file that is not older than age.
	since := func(age time.Duration) int64 { return times[len(times)-clock.Recent(times, age.Milliseconds())] }
	for _, b := range all {
		b.decide(since(keep), since(leftoverAfter))
	}
	return all, nil
}

// decide finds out what is needed to restore every instant since a time. A part may be missing in the list for
// a moment: then a state is not complete, and everything behind the one before stays.
func (b *stock) decide(since, leftover int64) {
	whole := backupsOf(b.states) // one for each state, as there is no log between them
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

func (b *stock) needs(f file) bool { return f.last > b.base || f.last == b.base && f.kind != kindLog }

// prune removes what is not needed, the oldest days first.
func (b *stock) prune(ctx context.Context, s Store) (removed int, err error) {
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
		files, err := listed(ctx, s, b.dir+"/"+day, nil)
		if err != nil {
			return removed, err
		}
		old := slices.DeleteFunc(files, b.needs)
		// Without its own file a state does not count any more, so that nobody misses the rest.
		for _, states := range []bool{true, false} {
			some := slices.DeleteFunc(slices.Clone(old), func(f file) bool { return (f.kind == kindState) != states })
			n, err := remove(ctx, s, some)
			removed += n
			if err != nil {
				return removed, err
			}
		}
	}
	return removed, nil
}
