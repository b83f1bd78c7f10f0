package backup

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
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

// Catalog describes the contents of a backup location.
type Catalog struct {
	Backups []Backup // oldest first
	// Holes are the periods that were backed up but cannot be restored, because files are missing.
	// Each starts at the end of a backup, or at 0 if its cluster has no backup left.
	Holes []Gap
	// Incomplete lists the manifests of the snapshots that lack a part.
	Incomplete []string
}

// List returns the catalog of a store. It looks only at file names, not contents.
func List(ctx context.Context, s Store) (Catalog, error) {
	files, err := appendFiles(ctx, s, "", nil)
	if err != nil {
		return Catalog{}, err
	}
	c := Catalog{Backups: backupsOf(files)}
	snapshots := &chains{parts: map[sum]file{}}
	for _, f := range files {
		if f.isSaved() {
			c.addHole(f.cluster(), f.at)
		}
		if !f.unfinished && f.kind != kindLog {
			snapshots.add(f)
		}
	}
	for _, f := range snapshots.snapshots {
		if _, ok := snapshots.complete(f); !ok {
			c.Incomplete = append(c.Incomplete, f.name())
		}
	}
	seen := map[string]bool{}
	for i := range c.Backups {
		b := &c.Backups[i]
		if seen[b.last().dir] { // the log in this directory does not reach the snapshot
			c.addHole(b.Cluster, b.From-1)
		}
		seen[b.last().dir] = true
	}
	return c, nil
}

// addHole records that a cluster saved its state as of the given time, unless a backup covers that
// time. Times before the cluster's oldest backup are ignored, because Prune deletes a snapshot
// before the log that follows it.
func (c *Catalog) addHole(cluster string, at int64) {
	hole, later := Gap{Cluster: cluster, To: at}, false
	for i := range c.Backups {
		switch b := &c.Backups[i]; {
		case b.Cluster != cluster:
		case b.From > at:
			later = true
		case b.To >= at:
			return
		default:
			hole.From = max(hole.From, b.To)
		}
	}
	i := slices.IndexFunc(c.Holes, func(g Gap) bool { return g.Cluster == cluster && g.From == hole.From })
	switch {
	case i >= 0:
		c.Holes[i].To = max(c.Holes[i].To, at)
	case hole.From != 0 || !later:
		c.Holes = append(c.Holes, hole)
	}
}

// Gap is a period that none of a cluster's backups covers.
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

// tails describes the ends of a cluster's backups.
type tails struct {
	// backups is sorted by descending end time. Each includes only its last snapshot and the log
	// after it, because listing years' worth of files would be slow.
	backups []*Backup
	saved   uint64 // highest log index in any file, even one that no backup reaches
	listed  int    // number of files listed
}

func listTails(ctx context.Context, s Store, cluster string, copied bool) (*tails, error) {
	names, err := s.Dirs(ctx, cluster)
	if err != nil {
		return nil, fmt.Errorf("list backups: %w", err)
	}
	t := &tails{}
	for _, name := range names {
		if isCopied(name) != copied {
			continue
		}
		if err := t.add(ctx, s, cluster+"/"+name); err != nil {
			return nil, err
		}
	}
	slices.SortStableFunc(t.backups, func(a, b *Backup) int {
		return cmp.Or(cmp.Compare(b.To, a.To), cmp.Compare(b.last().last, a.last().last))
	})
	return t, nil
}

// add lists the days of the backup in dir, newest first, until it finds a complete snapshot.
func (t *tails) add(ctx context.Context, s Store, dir string) error {
	days, err := s.Dirs(ctx, dir)
	if err != nil {
		return fmt.Errorf("list backups: %w", err)
	}
	var files []file
	for _, day := range slices.Backward(days) {
		later, hasManifest := len(files), false
		if files, err = appendFiles(ctx, s, dir+"/"+day, files); err != nil {
			return err
		}
		for _, f := range files[later:] {
			t.listed++
			if f.isSaved() {
				t.saved, hasManifest = max(t.saved, f.last), hasManifest || f.kind == kindManifest
			}
		}
		if !hasManifest {
			continue
		}
		if all := backupsOf(files); len(all) > 0 {
			last := &all[len(all)-1]
			last.From = startOf(dir)
			t.backups = append(t.backups, last)
			break
		}
	}
	return nil
}

// lastGap returns the most recent gap between the backups, or zero.
func (t *tails) lastGap() (last Gap) {
	var list []Backup
	for _, b := range t.backups {
		list = append(list, *b)
	}
	slices.SortFunc(list, func(a, b Backup) int { return cmp.Compare(a.From, b.From) })
	for _, g := range Gaps(list) {
		last = g
	}
	return last
}

// appendFiles appends the backup files under dir, or in the whole store if dir is empty.
func appendFiles(ctx context.Context, s Store, dir string, files []file) ([]file, error) {
	err := s.List(ctx, dir, func(name string, size int64) {
		if f, ok := parse(name); ok {
			if n := len(files); n > 0 && files[n-1].dir == f.dir {
				f.dir = files[n-1].dir // share the string, since there may be millions of files
			}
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
// a snapshot that was saved by a clone of the cluster before it noticed the conflict.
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
