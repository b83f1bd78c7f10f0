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

// Backup is an unbroken part of a cluster's past. Each instant from From to To can be restored.
type Backup struct {
	Cluster  string // its id
	From, To int64  // cluster time, ms
	Bytes    int64  // as stored
	Copied   bool   // its last entries may never have been committed; see Writer

	states []state // the oldest first
	log    []file  // behind the first state, in order
}

// state is a complete state with its parts in order.
type state struct {
	file
	parts []file
}

// States is how many whole states the backup has. A restore begins with one.
func (b *Backup) States() int { return len(b.states) }

// last is the end of the backup: a log file, or the only state.
func (b *Backup) last() *file {
	if len(b.log) == 0 {
		return &b.states[len(b.states)-1].file
	}
	return &b.log[len(b.log)-1]
}

// files are all files of the backup.
func (b *Backup) files() []file {
	list := slices.Clone(b.log)
	for _, s := range b.states {
		list = append(append(list, s.file), s.parts...)
	}
	return list
}

// List returns the backups in a store, the oldest first. It reads no file.
func List(ctx context.Context, s Store) ([]Backup, error) {
	files, err := listed(ctx, s, "", nil)
	if err != nil {
		return nil, err
	}
	return backupsOf(files), nil
}

// Gap is a time of which a cluster has no backup, although it has some from before and after.
type Gap struct {
	Cluster  string
	From, To int64 // cluster time, ms
}

// Gaps returns the gaps between backups, the oldest first. The list is ordered as that of List.
func Gaps(list []Backup) (gaps []Gap) {
	end := map[string]int64{} // by cluster
	for i := range list {
		b := &list[i]
		if before := end[b.Cluster]; before != 0 && before < b.From {
			gaps = append(gaps, Gap{b.Cluster, before, b.From})
		}
		end[b.Cluster] = max(end[b.Cluster], b.To)
	}
	return gaps
}

// ends returns the backups of a cluster, the one that ends last first. It knows only the last state of each, and
// the log behind it: to read more names takes long if there are years of them.
func ends(ctx context.Context, s Store, cluster string, copied bool) (all []*Backup, err error) {
	clusters, err := s.Dirs(ctx, "")
	for _, id := range clusters {
		if id != cluster && !strings.HasPrefix(id, cluster+apartMark) {
			continue
		}
		dirs, bad := dirsOf(ctx, s, id, copied)
		err = errors.Join(err, bad)
		for _, dir := range dirs {
			b, bad := end(ctx, s, dir)
			if err = errors.Join(err, bad); b != nil {
				all = append(all, b)
			}
		}
	}
	if err != nil {
		return nil, fmt.Errorf("list the backups: %w", err)
	}
	slices.SortStableFunc(all, func(a, b *Backup) int { return cmp.Compare(b.To, a.To) })
	return all, nil
}

// dirsOf returns the directories of a cluster's backups, the oldest first.
func dirsOf(ctx context.Context, s Store, cluster string, copied bool) (dirs []string, err error) {
	names, err := s.Dirs(ctx, cluster)
	for _, name := range names {
		if isCopied(name) == copied {
			dirs = append(dirs, cluster+"/"+name)
		}
	}
	return dirs, err
}

// end is ends for one backup, of which dir is the directory.
func end(ctx context.Context, s Store, dir string) (*Backup, error) {
	days, err := s.Dirs(ctx, dir)
	var files []file
	for _, day := range slices.Backward(days) {
		if err != nil {
			return nil, err
		}
		later := len(files)
		if files, err = listed(ctx, s, dir+"/"+day, files); err != nil {
			return nil, err
		}
		if !slices.ContainsFunc(files[later:], func(f file) bool { return f.kind == kindState }) {
			continue
		}
		if all := backupsOf(files); len(all) > 0 {
			last := &all[len(all)-1]
			last.From, _ = begun(dir)
			return last, nil
		}
	}
	return nil, err
}

// listed appends the files below a directory of a store, "" for all.
func listed(ctx context.Context, s Store, dir string, files []file) ([]file, error) {
	err := s.List(ctx, dir, func(name string, size int64) {
		if f, ok := parse(name); ok {
			f.size = size
			files = append(files, f)
		}
	})
	if err != nil {
		return nil, fmt.Errorf("list the backups: %w", err)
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

// chains are the files of one directory, from which its backups follow. There is more than one only if
// files are missing.
type chains struct {
	states []file
	parts  map[sum]file
	log    []file
	next   map[sum]int    // the place in log of the file behind another one
	fresh  map[uint64]int // the same for the file behind a state, by its first entry
	reach  []uint64       // by place in log: the last index to which the files behind lead
}

func (c *chains) add(f file) {
	switch f.kind {
	case kindState:
		c.states = append(c.states, f)
	case kindPart:
		c.parts[f.sum] = f
	case kindLog:
		c.log = append(c.log, f)
	}
}

// link finds out which log file comes behind which. Two nodes may have saved the same entries for a
// moment, each its own files: then the way that leads further is taken.
func (c *chains) link() {
	slices.SortFunc(c.log, func(a, b file) int { return cmp.Or(cmp.Compare(b.first, a.first), bytes.Compare(a.sum[:], b.sum[:])) })
	c.next, c.fresh, c.reach = map[sum]int{}, map[uint64]int{}, make([]uint64, len(c.log))
	for i := range c.log { // those behind come first
		f := &c.log[i]
		c.reach[i] = f.last
		if next, ok := c.after(f); ok {
			c.reach[i] = c.reach[next]
		}
		if f.before == none {
			note(c, i, c.fresh, f.first)
		} else {
			note(c, i, c.next, f.before)
		}
	}
}

// note keeps the file of those with the same key that leads furthest.
func note[K comparable](c *chains, i int, among map[K]int, key K) {
	if other, ok := among[key]; !ok || c.reach[i] > c.reach[other] {
		among[key] = i
	}
}

// after is the place of the log file behind another one. That names the file before, unless it was written by a
// master that has found a state where the log ended: then it names none, and follows the state.
func (c *chains) after(f *file) (at int, ok bool) {
	at, ok = c.next[f.sum]
	ok = ok && c.log[at].first == f.last+1
	fresh, is := c.fresh[f.last+1]
	if is && (!ok || c.reach[fresh] > c.reach[at]) &&
		slices.ContainsFunc(c.states, func(s file) bool { return s.last == f.last && s.term == f.term }) {
		return fresh, true
	}
	return at, ok
}

// behind are the log files behind a state, as far as they go.
func (c *chains) behind(s *file) (way []file) {
	at := -1
	for i := range c.log {
		f := &c.log[i]
		if f.first <= s.last+1 && s.last < f.last && !f.contradicts(s) && (at < 0 || c.reach[i] > c.reach[at]) {
			at = i
		}
	}
	for ok := at >= 0; ok; {
		f := c.log[at]
		way = append(way, f)
		at, ok = c.after(&f)
	}
	return way
}

// complete returns a state with its parts, if they are all there.
func (c *chains) complete(f file) (s state, ok bool) {
	s.file = f
	for before, n := f.before, f.first; before != none || n > 0; n-- {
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

// leadsTo reports whether a state can be one to which the log of a backup leads. It is not if a copy of the cluster
// has saved it there, see Writer.separate.
func (b *Backup) leadsTo(s *file) bool {
	at, _ := slices.BinarySearchFunc(b.log, s.last, func(f file, last uint64) int { return cmp.Compare(f.last, last) })
	return !slices.ContainsFunc(b.log[max(at-1, 0):min(at+1, len(b.log))], func(f file) bool { return f.contradicts(s) })
}

func (c *chains) backups() (all []Backup) {
	c.link()
	slices.SortFunc(c.states, func(a, b file) int { return cmp.Or(cmp.Compare(a.last, b.last), bytes.Compare(a.sum[:], b.sum[:])) })
	for _, f := range c.states {
		s, ok := c.complete(f)
		if !ok {
			continue
		}
		if len(all) == 0 || f.last > all[len(all)-1].last().last {
			b := Backup{Cluster: f.cluster(), From: f.at, Copied: isCopied(f.dir), log: c.behind(&f)}
			for i := range b.log {
				b.Bytes += b.log[i].size
			}
			all = append(all, b)
		}
		b := &all[len(all)-1]
		if !b.leadsTo(&f) {
			continue
		}
		b.states = append(b.states, s)
		b.To = max(f.at, b.last().at)
		b.Bytes += f.size
		for i := range s.parts {
			b.Bytes += s.parts[i].size
		}
	}
	return all
}
