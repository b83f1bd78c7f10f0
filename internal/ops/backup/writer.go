package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"time"

	"filippo.io/age"

	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/sys/durable"
)

// ChunkBytes is the uncompressed size of a snapshot part. It is also the amount of unsaved log that
// triggers an early save.
const ChunkBytes = 8 << 20

// logBytes is the target size of a log file, although a single entry may exceed it. It is larger
// than ChunkBytes so that large files are not routinely followed by tiny ones.
const logBytes = ChunkBytes + ChunkBytes/4

// Writer keeps one cluster's backups up to date. Set its exported fields before the first call to
// Save. It is not safe for concurrent use.
type Writer struct {
	Store   Store
	Cluster string // cluster ID
	Release string // Holdfast version, recorded in manifests
	Every   time.Duration
	To      []age.Recipient // encryption recipients; nil for no encryption
	// Copied indicates that the log comes from the files of a single node. Its last entries may be
	// uncommitted if the node was partitioned, so such backups are kept separate from those that a
	// cluster saves itself.
	Copied bool
	Log    *slog.Logger
	// Notify, if set, is called during Save whenever the progress may have changed.
	Notify func(Progress)
	// LogEvery, if not 0, is the interval at which Save saves the log while it waits for a
	// snapshot. Source.Snapshot then runs concurrently with the source's other methods.
	LogEvery time.Duration
	// Pacer, if set, paces the encoding of files and the writes to a directory.
	Pacer *durable.Pacer

	dir      string // directory of the current backup, or ""
	tip      file   // last log file or snapshot of the current backup
	snapshot file   // last snapshot of the current backup
	// ended is the last file of an earlier backup that this writer cannot extend. It is reset when
	// a new backup starts.
	ended file

	progress  Progress
	unaudited int // calls to Save that may still skip the audit
	retry     retryState
}

// Progress is what a Writer knows about its cluster's backups.
type Progress struct {
	// Restorable is the end of the unbroken chain from a complete snapshot that is encrypted to the
	// writer's recipients, in ms of cluster time. It is 0 if no such chain is known.
	Restorable int64
	// Broken is set from the time that files are found missing until a Save succeeds.
	Broken bool
	Gap    Gap // most recent gap, or zero
}

// retryState holds the state that is needed to retry a failed snapshot upload.
type retryState struct {
	notBefore int64  // cluster time of the next attempt, in ms
	again     bool   // whether the last attempt to save a snapshot failed
	parts     []part // parts of that snapshot that were saved
}

// part is a saved chunk of an incomplete snapshot.
type part struct {
	file
	plain sum // checksum before encryption
}

// Save saves all committed entries that are not yet in the store, and also a snapshot if the last
// one is older than w.Every. It resumes at the end of the unbroken chain in the store, so entries
// whose files were lost are saved again. It starts a new backup if the log no longer reaches back
// that far or the recipients have changed. If the store holds a different history of the cluster,
// Save writes nothing and returns ErrConflict.
//
// Save reports whether it saved a snapshot. It may be called again after an error.
func (w *Writer) Save(ctx context.Context, from Source) (saved bool, err error) {
	if w.unaudited--; w.dir == "" || w.unaudited < 0 {
		err = w.audit(ctx, from)
		w.report()
	}
	if err == nil {
		saved, err = w.extend(ctx, from)
	}
	w.progress.Broken = w.progress.Broken && err != nil
	w.report()
	return saved, err
}

// report publishes the progress.
func (w *Writer) report() {
	w.progress.Restorable = 0
	if w.dir != "" {
		w.progress.Restorable = w.tip.at
	}
	if w.Notify != nil {
		w.Notify(w.progress)
	}
}

// extend saves the new entries, and a snapshot if one is due.
func (w *Writer) extend(ctx context.Context, from Source) (saved bool, err error) {
	if w.dir != "" {
		switch err := w.saveLog(ctx, from); {
		case errors.Is(err, ErrGone):
			w.ended, w.dir = w.tip, ""
		case err != nil:
			return false, err
		}
	}
	if w.dir != "" && (w.tip.at-w.snapshot.at < w.Every.Milliseconds() || w.tip.at < w.retry.notBefore) {
		return false, nil
	}
	saved, err = w.saveSnapshot(ctx, from)
	if w.dir == "" || saved || err == nil || errors.Is(err, ErrGone) || ctx.Err() != nil {
		return saved, err
	}
	w.Log.Warn("failed to back up a snapshot; continuing to back up the log", "err", err)
	w.retry.notBefore = w.tip.at + snapshotRetry.Milliseconds()
	return false, w.saveLog(ctx, from)
}

// snapshotRetry is the delay before a failed snapshot upload is retried. Each attempt is expensive
// for both the node and the store.
const snapshotRetry = 10 * time.Minute

// filesPerSave limits the average cost of audits to about one listing request per Save. The more
// files an audit lists, the more calls to Save skip the next one.
const filesPerSave = 1000

// audit derives the writer's position from the files in the store instead of from what the writer
// remembers having saved.
func (w *Writer) audit(ctx context.Context, from Source) error {
	t, err := listTails(ctx, w.Store, w.Cluster, w.Copied)
	if err != nil {
		return err
	}
	own, err := w.findOwn(from, t.backups)
	if err != nil {
		if errors.Is(err, ErrConflict) {
			w.dir, w.tip = "", file{}
		}
		return err
	}
	var end file
	if len(t.backups) > 0 {
		end = *t.backups[0].last()
	}
	if saved := max(t.saved, w.tip.last); end.last < saved && !w.progress.Broken {
		w.progress.Broken = true
		w.Log.Warn("backup files are missing; repairing the backup", "restorable_index", end.last, "saved_index", saved)
	}
	w.dir, w.ended = "", end
	if own != nil {
		w.dir, w.ended = own.last().dir, file{}
		w.tip, w.snapshot = *own.last(), own.snapshots[len(own.snapshots)-1].file
	}
	w.progress.Gap, w.unaudited = t.lastGap(), t.listed/filesPerSave
	return nil
}

// findOwn returns the first of the backups that the writer can extend, or nil. It returns
// ErrConflict if any of them ends with an entry that differs from the log or lies beyond its end.
func (w *Writer) findOwn(from Source, backups []*Backup) (own *Backup, err error) {
	for _, b := range backups {
		tip := b.last()
		same := tip.dir == w.dir && tip.sum == w.tip.sum
		if !same && tip.last <= from.Last() {
			same, err = containsFile(from, tip)
			if errors.Is(err, ErrGone) {
				continue // too old to compare
			}
			if err != nil {
				return nil, err
			}
		}
		if !same && !w.Copied { // the files of two nodes may differ in their uncommitted entries
			return nil, conflictWith(tip)
		}
		if same && own == nil && strings.HasSuffix(tip.dir, w.dirSuffix()) {
			own = b
		}
	}
	return own, nil
}

func conflictWith(tip *file) error {
	return fmt.Errorf("%w: %s ends with entry %d, which is not in this node's log. Either a clone of the "+
		"cluster saves to the same location, the disks were rolled back, or this node is behind; "+
		"see \"Backup conflict\" in the runbook", ErrConflict, tip.dir, tip.last)
}

// dirSuffix returns the name suffix of the backups that this writer starts and extends. It includes
// the recipients, so that a key that decrypts one file of a backup decrypts all of them.
func (w *Writer) dirSuffix() string {
	if w.Copied {
		return recipientsMark(w.To) + copiedMark
	}
	return recipientsMark(w.To)
}

// startBackup records that a new backup has started with the given snapshot, and warns if the
// previous backup ends before it.
func (w *Writer) startBackup(snap *file) {
	end := w.ended
	w.dir, w.tip, w.ended = snap.dir, *snap, file{}
	if end.at != 0 && end.at < snap.at && end.last != snap.last {
		w.progress.Gap = Gap{w.Cluster, end.at, snap.at}
		w.Log.Warn("the backup has a gap because the previous backup cannot be continued; times within the gap cannot be restored",
			"from", clock.FormatMilli(end.at), "to", clock.FormatMilli(snap.at))
	}
}

// maxClockLagEntries is the maximum number of entries that a new master may write before its clock
// catches up with the previous master's clock.
const maxClockLagEntries = 100

// containsFile reports whether the log contains the last entry of f. As in Raft, this implies that
// all earlier entries match. Comparing terms is not enough, because terms are reused at later times
// if all disks are rolled back. containsFile returns ErrGone if the entry is outside the log's
// range.
func containsFile(from Source, f *file) (bool, error) {
	if f.last == 0 {
		return true, nil
	}
	e, err := from.Entry(f.last)
	if err != nil || e.Term != f.term {
		return false, err
	}
	// A file's timestamp is the latest of all entry timestamps so far, and some entries have no
	// timestamp.
	for index := f.last - 1; e.At < f.at && index > 0 && f.last-index <= maxClockLagEntries; index-- {
		e, err = from.Entry(index)
		if errors.Is(err, ErrGone) {
			return true, nil // no evidence of divergence
		}
		if err != nil {
			return false, err
		}
	}
	return e.At == f.at, nil
}

func (w *Writer) saveLog(ctx context.Context, from Source) error {
	for end := from.Last(); w.tip.last < end; {
		next := file{dir: w.dir, kind: kindLog, first: w.tip.last + 1, last: w.tip.last, at: w.tip.at, before: noSum}
		if w.tip.kind == kindLog {
			next.before = w.tip.sum
		}
		var payload []byte
		for next.last < end && len(payload) < logBytes {
			e, err := from.Entry(next.last + 1)
			if err != nil {
				return err
			}
			if len(payload) > 0 && len(payload)+len(e.Data) > maxFile/2 {
				break
			}
			payload = appendEntry(payload, &e)
			next.last, next.term, next.at = next.last+1, e.Term, max(next.at, e.At)
		}
		if err := w.write(ctx, &next, payload); err != nil {
			return err
		}
		w.tip = next
		w.report()
	}
	return nil
}

// saveSnapshot saves a snapshot if there is one newer than the last, and reports whether it did. It
// writes the parts before the manifest.
func (w *Writer) saveSnapshot(ctx context.Context, from Source) (saved bool, err error) {
	s, err := w.open(ctx, from)
	if err != nil {
		return false, fmt.Errorf("open snapshot for backup: %w", err)
	}
	w.retry.again = false
	defer s.Contents.Close()
	if w.dir != "" {
		if err := w.saveLog(ctx, from); err != nil || s.Index <= w.snapshot.last {
			return false, err
		}
		if w.tip.last < s.Index { // the log has a gap before the snapshot
			w.dir = ""
		}
	}
	snap := file{dir: w.dir, kind: kindManifest, last: s.Index, term: s.Term, at: s.At, before: noSum}
	if w.dir == "" {
		snap.dir = fmt.Sprintf("%s/%s-%d%s", w.Cluster, formatTime(s.At), s.Index, w.dirSuffix())
	}
	w.retry.again = true
	if err := w.saveParts(ctx, &snap, s.Contents, from); err != nil {
		return false, err
	}
	text, err := json.Marshal(manifest{Format: format, Release: w.Release, Streams: 1})
	if err == nil {
		err = w.write(ctx, &snap, text)
	}
	if err == nil {
		err = w.verify(ctx, &snap)
	}
	if err != nil {
		return false, err
	}
	if w.dir == "" {
		w.startBackup(&snap)
	}
	w.snapshot, w.retry.again, w.retry.parts = snap, false, nil
	return true, w.saveLog(ctx, from)
}

// open opens the snapshot to save. When a new backup follows one that has ended, open prefers an
// older retained snapshot, provided that the log after it is still available. This minimizes the
// gap between the two backups.
func (w *Writer) open(ctx context.Context, from Source) (*Snapshot, error) {
	if w.dir != "" && w.LogEvery > 0 {
		return w.awaitSnapshot(ctx, from)
	}
	if w.dir != "" || w.ended.at == 0 {
		return from.Snapshot(ctx, w.retry.again)
	}
	s, err := from.SnapshotBefore(w.ended.last + 1)
	if err != nil {
		return from.Snapshot(ctx, w.retry.again)
	}
	at := file{last: s.Index, term: s.Term, at: s.At}
	diverged := at.contradicts(&w.ended)
	if !diverged && (!w.Copied || s.Index >= w.ended.last) {
		return s, nil
	}
	if err := s.Contents.Close(); err != nil {
		return nil, err
	}
	if !w.Copied {
		return nil, conflictWith(&w.ended)
	}
	return from.Snapshot(ctx, w.retry.again)
}

// awaitSnapshot opens a snapshot, which can take minutes on a busy node, and keeps saving the log
// in the meantime.
func (w *Writer) awaitSnapshot(ctx context.Context, from Source) (s *Snapshot, err error) {
	opened := make(chan struct{})
	go func() {
		defer close(opened)
		s, err = from.Snapshot(ctx, w.retry.again)
	}()

	tick := time.NewTicker(w.LogEvery)
	defer tick.Stop()
	for {
		select {
		case <-opened:
			return s, err
		case <-tick.C:
			_ = w.saveLog(ctx, from) // the caller saves the log again and reports a lasting error
		}
	}
}

// verify checks that the store lists the complete snapshot, since parts from an earlier attempt may
// have been deleted.
func (w *Writer) verify(ctx context.Context, snap *file) error {
	files, err := appendFiles(ctx, w.Store, snap.day(), nil)
	if err != nil {
		return err
	}
	for _, b := range backupsOf(files) {
		if slices.ContainsFunc(b.snapshots, func(s storedSnapshot) bool { return s.sum == snap.sum }) {
			return nil
		}
	}
	w.retry.parts = nil
	return errors.New("the snapshot that was just written is missing from the backup location's file listing")
}

// saveParts saves a snapshot's parts and records them in its manifest. It skips any parts that the
// previous attempt already saved. Between parts, it saves the log, so that a large snapshot does
// not delay log backups.
func (w *Writer) saveParts(ctx context.Context, snap *file, contents io.Reader, from Source) error {
	for chunk := new(bytes.Buffer); ; chunk.Reset() {
		hash := sha256.New() // computed while reading, because the reads are paced
		n, err := io.CopyN(io.MultiWriter(chunk, hash), contents, ChunkBytes)
		last := errors.Is(err, io.EOF)
		if err != nil && !last {
			return fmt.Errorf("read snapshot for backup: %w", err)
		}
		if n > 0 {
			if err := w.savePart(ctx, snap, chunk.Bytes(), sum(hash.Sum(nil))); err != nil {
				return err
			}
		}
		if last {
			return nil
		}
		if w.dir != "" {
			if err := w.saveLog(ctx, from); err != nil {
				return err
			}
		}
	}
}

func (w *Writer) savePart(ctx context.Context, snap *file, chunk []byte, plain sum) error {
	next, at := part{*snap, plain}, int(snap.first)
	next.kind, next.first = kindPart, snap.first+1
	if at >= len(w.retry.parts) || next.plain != w.retry.parts[at].plain || next.head() != w.retry.parts[at].head() {
		if err := w.write(ctx, &next.file, chunk); err != nil {
			return err
		}
		w.retry.parts = append(w.retry.parts[:at], next)
	}
	snap.first, snap.before = next.first, w.retry.parts[at].sum
	return nil
}

// write stores a file and sets its checksum and size.
func (w *Writer) write(ctx context.Context, f *file, payload []byte) error {
	stored, checksum, err := pack(f, payload, w.To, w.Pacer)
	if err != nil {
		return fmt.Errorf("encode backup file: %w", err)
	}
	f.sum, f.size = checksum, int64(len(stored))
	if err := paced(w.Store, w.Pacer).Write(ctx, f.name(), stored); err != nil {
		return fmt.Errorf("write backup file: %w", err)
	}
	return nil
}
