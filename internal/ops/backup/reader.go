package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
)

// RestorePoint is a stored snapshot together with the subsequent log.
type RestorePoint struct {
	Cluster     string
	Index, Term uint64 // position of the snapshot's last entry; 0 for the empty initial state
	At          int64  // cluster time of the snapshot, in ms

	store Store
	keys  Keys
	state storedSnapshot
	log   []file
}

// Choose returns the backup to use for a restore to the given time. If that time is after the end
// of the last backup, it returns the last backup. Choose prefers backups that cover the time and do
// not have Copied set. Among those, it picks the one that ends last, because it records the most
// later changes.
func Choose(list []Backup, at int64) (*Backup, error) {
	var best *Backup
	next := int64(0) // start of the first later backup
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
		return nil, fmt.Errorf("no backup covers %s: the previous backup ends at %s, and the next starts at %s", clock.FormatMilli(at), clock.FormatMilli(best.To), clock.FormatMilli(next))
	case next != 0:
		return nil, fmt.Errorf("the backups only go back to %s, not to %s", clock.FormatMilli(next), clock.FormatMilli(at))
	}
	return nil, errors.New("there are no backups")
}

// better reports whether b is a better choice than the other backup for a restore to the given
// time. Both backups must start before that time.
func (b *Backup) better(other *Backup, at int64) bool {
	if sure := b.covers(at); sure != other.covers(at) {
		return sure
	}
	return b.To >= other.To
}

// covers reports whether the backup extends to the given time and contains only committed entries.
func (b *Backup) covers(at int64) bool { return b.To >= at && !b.Copied }

// RestorePoints returns one restore point per snapshot, oldest first. Each includes the log from
// its snapshot to the end of the backup. The given keys are used for decryption.
func (b *Backup) RestorePoints(s Store, keys Keys) []RestorePoint {
	list := make([]RestorePoint, len(b.snapshots))
	for i, st := range b.snapshots {
		log := b.log
		for len(log) > 0 && log[0].last <= st.last {
			log = log[1:]
		}
		list[i] = RestorePoint{Cluster: b.Cluster, Index: st.last, Term: st.term, At: st.at, store: s, keys: keys, state: st, log: log}
	}
	return list
}

// Before returns the last restore point at or before the given time, or the first one if all are
// later.
func (b *Backup) Before(at int64, s Store, keys Keys) *RestorePoint {
	list := b.RestorePoints(s, keys)
	for len(list) > 1 && list[len(list)-1].At > at {
		list = list[:len(list)-1]
	}
	return &list[len(list)-1]
}

// manifest is the payload of the file that marks a snapshot as complete.
type manifest struct {
	Format  int    `json:"format"`
	Release string `json:"release"` // release that wrote the snapshot
	// Streams is the number of keyspace partitions, each with its own snapshot and log. It is
	// always 1 in this release.
	Streams int `json:"streams"`
}

const format = 2

// Open validates the manifest and returns the snapshot's contents, which the caller must close.
func (p *RestorePoint) Open(ctx context.Context) (io.ReadCloser, error) {
	for payload, err := range read(ctx, p.store, []file{p.state.file}, p.keys.unpack) {
		if err != nil {
			return nil, err
		}
		var d manifest
		if err := json.Unmarshal(payload, &d); err != nil {
			return nil, fmt.Errorf("%w: %s: %w", ErrCorrupt, p.state.name(), err)
		}
		if d.Format < format {
			return nil, fmt.Errorf("the backup was written by a pre-release version of Holdfast (%s) whose format "+
				"is no longer supported; export it with that version", d.Release)
		}
		if d.Format != format || d.Streams != 1 {
			return nil, fmt.Errorf("the backup needs a newer release of Holdfast: it was written by version %s", d.Release)
		}
	}
	next, stop := iter.Pull2(read(ctx, p.store, p.state.parts, p.keys.unpack))
	return &partReader{next: next, stop: stop}, nil
}

type partReader struct {
	next func() ([]byte, error, bool)
	stop func()
	rest []byte
	err  error
}

func (c *partReader) Read(to []byte) (int, error) {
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

func (c *partReader) Close() error {
	c.stop()
	return nil
}

// BrokenError reports a corrupt or missing file. The backup before that file is usable.
type BrokenError struct {
	End int64 // latest restore point before the file, in ms of cluster time
	Err error
}

func (e *BrokenError) Error() string {
	return fmt.Sprintf("the backup chain ends at %s: %v", clock.FormatMilli(e.End), e.Err)
}

func (e *BrokenError) Unwrap() error { return e.Err }

// Each calls fn for each entry after the snapshot, in order, and returns the first error, which is
// a *BrokenError if a file is corrupt. fn may retain the entry's data.
func (p *RestorePoint) Each(ctx context.Context, fn func(e *Entry) error) error {
	i, end := 0, p.At
	for payload, err := range read(ctx, p.store, p.log, p.keys.unpack) {
		if errors.Is(err, ErrCorrupt) {
			return &BrokenError{end, err}
		}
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
		i, end = i+1, p.log[i].at
	}
	return nil
}

const (
	concurrency = 16 // concurrent requests, to hide bucket latency
	readTimeout = 5 * time.Minute
)

// read fetches files concurrently, passes each to the open function, and yields the results in
// order.
func read(ctx context.Context, s Store, files []file, open func(f *file, stored []byte) ([]byte, error)) iter.Seq2[[]byte, error] {
	type result struct {
		payload []byte
		err     error
	}
	return func(yield func([]byte, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		results := make([]chan result, len(files))
		fetch := func(i int) {
			results[i] = make(chan result, 1)
			go func() {
				stored, err := readOne(ctx, s, &files[i])
				if err == nil {
					stored, err = open(&files[i], stored)
				}
				results[i] <- result{stored, err}
			}()
		}
		for i := range min(concurrency, len(files)) {
			fetch(i)
		}
		for i := range files {
			r := <-results[i]
			results[i] = nil
			if !yield(r.payload, r.err) {
				return
			}
			if i+concurrency < len(files) {
				fetch(i + concurrency)
			}
		}
	}
}

func readOne(ctx context.Context, s Store, f *file) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	stored, err := s.Read(ctx, f.name())
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", f.name(), err)
	}
	return stored, nil
}

// Check verifies the checksums of all files in the backup, which does not require the decryption
// key. It returns the newest instant that the intact files can restore, in ms of cluster time, or 0
// if there is none. If files are corrupt, the error wraps ErrCorrupt and names all of them.
func (b *Backup) Check(ctx context.Context, s Store) (newest int64, err error) {
	files, corrupt, i := b.files(), map[sum]bool{}, 0
	var errs []error
	for _, err := range read(ctx, s, files, func(f *file, stored []byte) ([]byte, error) { return nil, check(f, stored) }) {
		if errors.Is(err, ErrCorrupt) {
			corrupt[files[i].sum], errs = true, append(errs, err)
		} else if err != nil {
			return 0, err
		}
		i++
	}
	isCorrupt := func(f file) bool { return corrupt[f.sum] }
	limit := b.To // a restore to a later time would start from a corrupt snapshot
	for _, p := range slices.Backward(b.RestorePoints(s, nil)) {
		if isCorrupt(p.state.file) || slices.ContainsFunc(p.state.parts, isCorrupt) {
			limit = p.At - 1
			continue
		}
		newest = p.At
		for i := 0; i < len(p.log) && !isCorrupt(p.log[i]); i++ {
			newest = p.log[i].at
		}
		break
	}
	return min(newest, limit), errors.Join(errs...)
}
