package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strings"
	"time"
)

// Past is a state in a store, with the log behind it.
type Past struct {
	Cluster     string
	Index, Term uint64 // of the last entry in the state; 0 for the empty state before the first entry
	At          int64  // cluster time of the state, ms

	store Store
	keys  Keys
	state state
	log   []file
}

// Choose returns the backup from which an instant can be restored. An instant after the end of the
// last one is that end. One that has the instant and is not Copied comes first, then the one that ends last:
// it knows the most about what came later. See also continues.
func Choose(list []Backup, at int64) (*Backup, error) {
	var best *Backup
	next := int64(0) // the beginning of the first backup that is later
	for i := range list {
		switch b := &list[i]; {
		case b.From > at:
			if next == 0 || b.From < next {
				next = b.From
			}
		case best == nil || b.better(best, at):
			best = b
		}
	}
	switch {
	case best != nil && (best.To >= at || next == 0):
		return best, nil
	case best != nil:
		return nil, fmt.Errorf("no backup has %s: one ends at %s, and the next begins at %s", instant(at), instant(best.To), instant(next))
	case next != 0:
		return nil, fmt.Errorf("the backups go back to %s, not to %s", instant(next), instant(at))
	}
	return nil, errors.New("there are no backups")
}

// better reports whether an instant is restored from b rather than from another backup. Both begin before.
func (b *Backup) better(other *Backup, at int64) bool {
	switch sure := b.sure(at); {
	case sure != other.sure(at):
		return sure
	case sure && b.Cluster == other.Cluster && !b.continues(other) && !other.continues(b):
		if alone := strings.HasSuffix(b.last().dir, aloneMark); alone != strings.HasSuffix(other.last().dir, aloneMark) {
			return alone
		}
		return b.From < other.From
	}
	return b.To > other.To
}

// sure reports whether the backup has an instant, and all it has was committed.
func (b *Backup) sure(at int64) bool { return b.To >= at && !b.Copied }

// continues reports whether b can be of the same log as a backup that has ended before. It is not if the disks of
// all nodes were set back to an earlier copy: then the same indexes come once more, later. The cluster goes on from
// the time of the copy, so that its new backup seems to have what has happened after that, and has not.
func (b *Backup) continues(ended *Backup) bool {
	end := ended.last()
	return b.To >= ended.To && !slices.ContainsFunc(b.files(), func(f file) bool { return f.contradicts(end) })
}

// instant writes a cluster time, ms.
func instant(ms int64) string { return time.UnixMilli(ms).UTC().Format("2006-01-02T15:04:05.000Z") }

// Pasts returns the states of a backup, the oldest first, each with the log behind it up to the end of
// the backup. keys decrypt them.
func (b *Backup) Pasts(s Store, keys Keys) []Past {
	list := make([]Past, len(b.states))
	for i, st := range b.states {
		log := b.log
		for len(log) > 0 && log[0].last <= st.last {
			log = log[1:]
		}
		list[i] = Past{Cluster: b.Cluster, Index: st.last, Term: st.term, At: st.at, store: s, keys: keys, state: st, log: log}
	}
	return list
}

// Before returns the last state of a backup that is not later than an instant. There is one if the
// backup begins before.
func (b *Backup) Before(at int64, s Store, keys Keys) *Past {
	list := b.Pasts(s, keys)
	for len(list) > 1 && list[len(list)-1].At > at {
		list = list[:len(list)-1]
	}
	return &list[len(list)-1]
}

// description is the payload of a state's own file.
type description struct {
	Format  int    `json:"format"`
	Release string `json:"release"` // that has written it
	// Streams are the parts of the keyspace, each with a state and a log of its own. This release has one.
	Streams int `json:"streams"`
}

const format = 2

// State checks the description of the state, and returns its contents. The caller closes them.
func (p *Past) State(ctx context.Context) (io.ReadCloser, error) {
	for payload, err := range read(ctx, p.store, []file{p.state.file}, p.keys.unpack) {
		if err != nil {
			return nil, err
		}
		var d description
		if err := json.Unmarshal(payload, &d); err != nil {
			return nil, fmt.Errorf("%w: %s: %w", ErrDamaged, p.state.name(), err)
		}
		if d.Format < format {
			return nil, fmt.Errorf("the backup was written by a pre-release version of Holdfast (%s) whose format "+
				"is no longer supported; export it with that version", d.Release)
		}
		if d.Format != format || d.Streams != 1 {
			return nil, fmt.Errorf("the backup needs a newer release: %s has written it", d.Release)
		}
	}
	next, stop := iter.Pull2(read(ctx, p.store, p.state.parts, p.keys.unpack))
	return &contents{next: next, stop: stop}, nil
}

// contents are those of a state, from its parts.
type contents struct {
	next func() ([]byte, error, bool)
	stop func()
	rest []byte
	err  error
}

// Read reads on.
func (c *contents) Read(to []byte) (int, error) {
	for len(c.rest) == 0 && c.err == nil {
		part, err, more := c.next()
		c.rest, c.err = part, err
		if !more {
			c.err = io.EOF
		}
	}
	n := copy(to, c.rest)
	c.rest = c.rest[n:]
	if n > 0 {
		return n, nil
	}
	return 0, c.err
}

// Close ends the reading.
func (c *contents) Close() error {
	c.stop()
	return nil
}

// Each calls fn with the entries behind the state, in order. It stops at the first error and returns
// it. The data of an entry may be kept.
func (p *Past) Each(ctx context.Context, fn func(e *Entry) error) error {
	i := 0
	for payload, err := range read(ctx, p.store, p.log, p.keys.unpack) {
		if err != nil {
			return err
		}
		err = entries(&p.log[i], payload, func(e *Entry) error {
			if e.Index <= p.Index {
				return nil
			}
			return fn(e)
		})
		if err != nil {
			return err
		}
		i++
	}
	return nil
}

const (
	together  = 16 // requests at the same time: a bucket takes long to answer
	readBound = 5 * time.Minute
)

// read returns what open makes of the stored contents of files, in order. It ends at the first error.
func read(ctx context.Context, s Store, files []file, open func(f *file, stored []byte) ([]byte, error)) iter.Seq2[[]byte, error] {
	type result struct {
		payload []byte
		err     error
	}
	return func(yield func([]byte, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		results := make([]chan result, len(files))
		begin := func(i int) {
			results[i] = make(chan result, 1)
			go func() {
				stored, err := readOne(ctx, s, &files[i])
				if err == nil {
					stored, err = open(&files[i], stored)
				}
				results[i] <- result{stored, err}
			}()
		}
		for i := range min(together, len(files)) {
			begin(i)
		}
		for i := range files {
			r := <-results[i]
			results[i] = nil
			if !yield(r.payload, r.err) || r.err != nil {
				return
			}
			if i+together < len(files) {
				begin(i + together)
			}
		}
	}
}

func readOne(ctx context.Context, s Store, f *file) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, readBound)
	defer cancel()
	stored, err := s.Read(ctx, f.name())
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", f.name(), err)
	}
	return stored, nil
}

// Check compares all files of a backup with their sums. It needs no key.
func (b *Backup) Check(ctx context.Context, s Store) error {
	for _, err := range read(ctx, s, b.files(), func(f *file, stored []byte) ([]byte, error) { return nil, check(f, stored) }) {
		if err != nil {
			return err
		}
	}
	return nil
}
