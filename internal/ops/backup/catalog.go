package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Backup is a contiguous part of a cluster's history. It can be restored to any time between From
// and To.
type Backup struct {
	Cluster  string
	From, To int64 // cluster time in ms
	Bytes    int64 // stored size
	Copied   bool  // the last entries may be uncommitted; see Writer.Copied

	snapshots []storedSnapshot // oldest first
	log       []file           // log files after the first snapshot, in order
}

// storedSnapshot is the manifest of a complete snapshot, with its parts in order.
type storedSnapshot struct {
	file
	parts []file
}

// Snapshots returns the number of complete snapshots in the backup.
func (b *Backup) Snapshots() int { return len(b.snapshots) }

func (b *Backup) last() *file {
	if len(b.log) == 0 {
		return &b.snapshots[len(b.snapshots)-1].file
	}
	return &b.log[len(b.log)-1]
}

func (b *Backup) files() []file {
	list := slices.Clone(b.log)
	for _, s := range b.snapshots {
		list = append(append(list, s.file), s.parts...)
	}
	return list
}

// List returns the backups in a store, oldest first. It looks only at file names, not contents.
func List(ctx context.Context, s Store) ([]Backup, error) {
	files, err := appendFiles(ctx, s, "", nil)
	if err != nil {
		return nil, err
	}
	return backupsOf(files), nil
}

// Gap is a period between two consecutive backups of a cluster that neither of them covers.
type Gap struct {
	Cluster  string
	From, To int64 // cluster time in ms
}

// Gaps returns the gaps between backups, oldest first. The list must be in the order returned by
// List.
func Gaps(list []Backup) (gaps []Gap) {
	end := map[string]int64{} // end time of the latest backup so far, by cluster ID
	for i := range list {
		b := &list[i]
		if before := end[b.Cluster]; before != 0 && before < b.From {
			gaps = append(gaps, Gap{b.Cluster, before, b.From})
		}
		end[b.Cluster] = max(end[b.Cluster], b.To)
	}
	return gaps
}

// listTails returns a cluster's backups, sorted by descending end time. Each result includes only
// the last snapshot and the log after it, because listing years' worth of files would be slow.
func listTails(ctx context.Context, s Store, cluster string, copied bool) (all []*Backup, err error) {
	clusters, err := s.Dirs(ctx, "")
	for _, id := range clusters {
		if id != cluster && !strings.HasPrefix(id, cluster+cloneMark) {
			continue
		}
		dirs, bad := backupDirs(ctx, s, id, copied)
		err = errors.Join(err, bad)
		for _, dir := range dirs {
			b, bad := listTail(ctx, s, dir)
			if err = errors.Join(err, bad); b != nil {
				all = append(all, b)
			}
		}
	}
	if err != nil {
		return nil, fmt.Errorf("list backups: %w", err)
	}
	slices.SortStableFunc(all, func(a, b *Backup) int { return cmp.Compare(b.To, a.To) })
	return all, nil
}

// backupDirs returns the directories of a cluster's backups, oldest first.
func backupDirs(ctx context.Context, s Store, cluster string, copied bool) (dirs []string, err error) {
	names, err := s.Dirs(ctx, cluster)
	for _, name := range names {
		if isCopied(name) == copied {
			dirs = append(dirs, cluster+"/"+name)
		}
	}
	return dirs, err
}

// listTail is like listTails for the single backup in dir.
func listTail(ctx context.Context, s Store, dir string) (*Backup, error) {
	days, err := s.Dirs(ctx, dir)
	var files []file
	for _, day := range slices.Backward(days) {
		if err != nil {
			return nil, err
		}
		later := len(files)
		if files, err = appendFiles(ctx, s, dir+"/"+day, files); err != nil {
			return nil, err
		}
		if !slices.ContainsFunc(files[later:], func(f file) bool { return f.kind == kindManifest }) {
			continue
		}
		if all := backupsOf(files); len(all) > 0 {
			last := &all[len(all)-1]
			last.From, _ = parseBackupDir(dir)
			return last, nil
		}
	}
	return nil, err
}

// appendFiles appends the backup files under dir, or in the whole store if dir is empty.
func appendFiles(ctx context.Context, s Store, dir string, files []file) ([]file, error) {
	err := s.List(ctx, dir, func(name string, size int64) {
		if f, ok := parse(name); ok {
			f.size = size
			files = append(files, f)
		}
	})
	if err != nil {
		return nil, fmt.Errorf("list backups: %w", err)
	}
	return files, nil
}

func backupsOf(files []file) (all []Backup) {
	dirs := map[string]*chains{}
	for _, f := range files {
		if dirs[f.dir] == nil {
			dirs[f.dir] = &chains{parts: map[sum]file{}}
		}
		if !f.unfinished {
			dirs[f.dir].add(f)
		}
	}
	for _, dir := range slices.Sorted(maps.Keys(dirs)) {
		all = append(all, dirs[dir].backups()...)
	}
	slices.SortStableFunc(all, func(a, b Backup) int { return cmp.Compare(a.From, b.From) })
	return all
}

// chains assembles the files in one directory into backups. A directory yields more than one backup
// only if files are missing.
type chains struct {
	snapshots []file
	parts     map[sum]file
	log       []file
	next      map[sum]int // maps a file's checksum to the position of its successor in log
	// fresh indexes the log files that have no predecessor. It maps a file's first entry index to
	// its position in log.
	fresh map[uint64]int
	reach []uint64 // reach[i] is the last entry index of the chain that starts at log[i]
}

func (c *chains) add(f file) {
	switch f.kind {
	case kindManifest:
		c.snapshots = append(c.snapshots, f)
	case kindPart:
		c.parts[f.sum] = f
	case kindLog:
		c.log = append(c.log, f)
	}
}

// link determines the successor of each log file. If two nodes briefly saved the same entries in
// separate files, it picks the chain that extends further.
func (c *chains) link() {
	slices.SortFunc(c.log, func(a, b file) int { return cmp.Or(cmp.Compare(b.first, a.first), bytes.Compare(a.sum[:], b.sum[:])) })
	c.next, c.fresh, c.reach = map[sum]int{}, map[uint64]int{}, make([]uint64, len(c.log))
	for i := range c.log { // the sort order puts each successor before its predecessor
		f := &c.log[i]
		c.reach[i] = f.last
		if next, ok := c.successor(f); ok {
			c.reach[i] = c.reach[next]
		}
		if f.before == noSum {
			keepLongest(c, i, c.fresh, f.first)
		} else {
			keepLongest(c, i, c.next, f.before)
		}
	}
}

// keepLongest sets among[key] to file i, unless the existing entry starts a chain that is at least
// as long.
func keepLongest[K comparable](c *chains, i int, among map[K]int, key K) {
	if other, ok := among[key]; !ok || c.reach[i] > c.reach[other] {
		among[key] = i
	}
}

// successor returns the position of the log file after f. A successor normally names f as its
// predecessor. However, if a writer resumed from a snapshot at the end of the log, its first log
// file names no predecessor and follows that snapshot instead.
func (c *chains) successor(f *file) (at int, ok bool) {
	at, ok = c.next[f.sum]
	ok = ok && c.log[at].first == f.last+1
	fresh, is := c.fresh[f.last+1]
	if is && (!ok || c.reach[fresh] > c.reach[at]) &&
		slices.ContainsFunc(c.snapshots, func(s file) bool { return s.last == f.last && s.term == f.term }) {
		return fresh, true
	}
	return at, ok
}

// logAfter returns the longest chain of log files after snapshot s.
func (c *chains) logAfter(s *file) (chain []file) {
	at := -1
	for i := range c.log {
		f := &c.log[i]
		if f.first <= s.last+1 && s.last < f.last && !f.contradicts(s) && (at < 0 || c.reach[i] > c.reach[at]) {
			at = i
		}
	}
	for ok := at >= 0; ok; {
		f := c.log[at]
		chain = append(chain, f)
		at, ok = c.successor(&f)
	}
	return chain
}

// complete returns the snapshot whose manifest is f and reports whether all of its parts exist.
func (c *chains) complete(f file) (s storedSnapshot, ok bool) {
	s.file = f
	for before, n := f.before, f.first; before != noSum || n > 0; n-- {
		part, ok := c.parts[before]
		if !ok || part.first != n || part.last != f.last {
			return s, false
		}
		s.parts = append(s.parts, part)
		before = part.before
	}
	slices.Reverse(s.parts)
	return s, true
}

// isConsistent reports whether snapshot s is consistent with the backup's log. It returns false for
// a snapshot that was saved by a clone of the cluster; see Writer.detectClone.
func (b *Backup) isConsistent(s *file) bool {
	at, _ := slices.BinarySearchFunc(b.log, s.last, func(f file, last uint64) int { return cmp.Compare(f.last, last) })
	return !slices.ContainsFunc(b.log[max(at-1, 0):min(at+1, len(b.log))], func(f file) bool { return f.contradicts(s) })
}

func (c *chains) backups() (all []Backup) {
	c.link()
	slices.SortFunc(c.snapshots, func(a, b file) int { return cmp.Or(cmp.Compare(a.last, b.last), bytes.Compare(a.sum[:], b.sum[:])) })
	for _, f := range c.snapshots {
		s, ok := c.complete(f)
		if !ok {
			continue
		}
		if len(all) == 0 || f.last > all[len(all)-1].last().last {
			b := Backup{Cluster: f.cluster(), From: f.at, Copied: isCopied(f.dir), log: c.logAfter(&f)}
			for i := range b.log {
				b.Bytes += b.log[i].size
			}
			all = append(all, b)
		}
		b := &all[len(all)-1]
		if !b.isConsistent(&f) {
			continue
		}
		b.snapshots = append(b.snapshots, s)
		b.To = max(f.at, b.last().at)
		b.Bytes += f.size
		for i := range s.parts {
			b.Bytes += s.parts[i].size
		}
	}
	return all
}
