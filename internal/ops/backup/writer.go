package backup

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"time"

	"filippo.io/age"

	"github.com/holdfast/holdfast/internal/sys/clock"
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
	Cluster string // cluster ID; Save appends a suffix if this cluster turns out to be a clone
	Release string // Holdfast version, recorded in manifests
	Every   time.Duration
	To      []age.Recipient // encryption recipients; nil for no encryption
	// Copied indicates that the log comes from the files of a single node. Its last entries may be
	// uncommitted if the node was partitioned, so such backups are kept separate from those that a
	// cluster saves itself.
	Copied bool
	Log    *slog.Logger

	known    bool   // whether the store has been listed and the backup still exists
	dir      string // directory of the current backup, or ""
	tip      file   // last log file or snapshot of the current backup
	snapshot file   // last snapshot of the current backup
	// ended is the last file of an earlier backup that the current log cannot extend. It is reset
	// when a new backup starts.
	ended file
	gap   Gap // most recent gap, or zero

	retry retryState
	clone cloneState
}

// retryState holds the state that is needed to retry a failed snapshot upload.
type retryState struct {
	notBefore int64  // cluster time of the next attempt, in ms
	again     bool   // whether the last attempt to save a snapshot failed
	parts     []part // parts of that snapshot that were saved
}

// cloneState is used to detect another cluster that saves under the same ID.
type cloneState struct {
	// resumedAt is the index of the last entry saved by the previous writer, or 0 if this writer
	// started the backup.
	resumedAt uint64
	split     uint64 // index at which the clone diverged; reset when a new backup starts
	nextCheck int64  // cluster time of the next check, in ms
	latest    int64  // files up to this time, in ms, are known not to belong to a clone
	sightings int    // consecutive checks that found a clone
}

// part is a saved chunk of an incomplete snapshot.
type part struct {
	file
	plain sum // checksum before encryption
}

// Save saves all committed entries that are not yet in the store, and also a snapshot if the last
// one is older than w.Every. It resumes where this or another writer left off. If the log no longer
// reaches back that far, Save warns about the gap and starts a new backup. Save reports whether it
// saved a snapshot. It may be called again after an error.
func (w *Writer) Save(ctx context.Context, from Source) (saved bool, err error) {
	if w.dir != "" {
		_, err := w.Store.Read(ctx, w.snapshot.name())
		// Check that the snapshot still exists, because the log is useless without it.
		w.known = err == nil
	}
	if !w.known {
		if err := w.resume(ctx, from); err != nil {
			return false, err
		}
		w.known = true
	}
	if w.dir != "" {
		err := w.saveLog(ctx, from)
		if err != nil && !errors.Is(err, ErrGone) {
			return false, err
		}
		if err != nil {
			w.ended, w.dir = w.tip, ""
		}
	}
	if w.dir != "" {
		if err := w.detectClone(ctx, from); err != nil {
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

// cloneCheckMilli is the interval between checks for a clone. Each check lists a day's files.
const cloneCheckMilli = 60_000

// detectClone checks whether another cluster with the same ID is saving to the same location and,
// if so, calls w.separate. This happens when a cluster's disks are all copied and both clusters
// keep running. A master that was just deposed may lack the newest entries, so two consecutive
// checks must agree. Backups with lower precedence are ignored, because their writer is the one
// that must switch to a new ID.
func (w *Writer) detectClone(ctx context.Context, from Source) error {
	if w.tip.at < w.clone.nextCheck {
		return nil
	}
	w.clone.nextCheck = w.tip.at + cloneCheckMilli
	latest, found := w.clone.latest, false
	dirs, err := backupDirs(ctx, w.Store, w.Cluster, w.Copied)
	for _, dir := range dirs {
		days, bad := w.Store.Dirs(ctx, dir)
		if bad != nil || len(days) == 0 || days[len(days)-1] < dayOf(w.clone.latest) || dir != w.dir && precedes(w.dir, dir) {
			err = errors.Join(err, bad)
			continue
		}
		files, bad := appendFiles(ctx, w.Store, dir+"/"+days[len(days)-1], nil)
		err = errors.Join(err, bad)
		for i := range files {
			latest = max(latest, files[i].at)
			found = found || files[i].at > w.clone.latest && isForeign(from, &files[i])
		}
	}
	if err != nil {
		return fmt.Errorf("check for other writers: %w", err)
	}
	if w.clone.sightings++; !found {
		w.clone.sightings, w.clone.latest = 0, latest
	}
	if w.clone.sightings < 2 {
		return nil
	}
	return w.separate(ctx, from)
}

// isForeign reports whether f belongs to a different log or extends past the end of the source's
// log.
func isForeign(from Source, f *file) bool {
	if f.last > from.Last() {
		return true
	}
	same, err := containsFile(from, f)
	return err == nil && !same
}

// separate ends the backup that this cluster shares with a clone. Each cluster starts a new backup
// from the point of divergence, so that neither hides the other's data. The cluster that saved the
// last common entry is considered the original and keeps its ID. If both were restarted at that
// point, there is no way to tell which is the original, so both get new IDs.
func (w *Writer) separate(ctx context.Context, from Source) error {
	days, err := w.Store.Dirs(ctx, w.dir)
	var files []file
	for _, day := range days[max(0, len(days)-2):] {
		if err == nil {
			files, err = appendFiles(ctx, w.Store, w.dir+"/"+day, files)
		}
	}
	if err != nil {
		return fmt.Errorf("check for other writers: %w", err)
	}
	_, first := parseBackupDir(w.dir)
	w.clone.split = first + 1
	shared := false
	for i := range files {
		if f := &files[i]; f.kind == kindLog && isForeign(from, f) && (!shared || f.first < w.clone.split) {
			w.clone.split, shared = f.first, true
		}
	}
	w.dir, w.clone.sightings = "", 0
	const both = "another cluster with the same ID and history is writing to this backup location, so one is a clone of the other. "
	if shared && w.clone.split-1 > w.clone.resumedAt {
		w.Log.Warn(both + "Starting a new backup; the other cluster will change its backup ID")
		return nil
	}
	w.Cluster += cloneMark + formatTime(w.tip.at)
	w.Log.Warn(both+"This cluster is continuing under a new backup ID; pass it as --cluster when restoring", "cluster", w.Cluster)
	return nil
}

// resume finds the backup that the current log extends. This is not necessarily the one that ends
// last: after a disk rollback, the old backup temporarily reaches further than the new one.
func (w *Writer) resume(ctx context.Context, from Source) error {
	all, err := listTails(ctx, w.Store, w.Cluster, w.Copied)
	if err != nil {
		return err
	}
	had := w.dir != ""
	w.dir = ""
	if len(all) > 0 {
		w.clone.latest = max(w.clone.latest, all[0].To)
	}
	for _, b := range all {
		tip := b.last()
		same, err := containsFile(from, tip)
		if err != nil && !errors.Is(err, ErrGone) {
			return err
		}
		if same {
			if !had || tip.sum != w.tip.sum {
				w.clone.resumedAt = tip.last
			}
			w.Cluster, w.dir, w.tip, w.snapshot = b.Cluster, tip.dir, *tip, b.snapshots[len(b.snapshots)-1].file
			w.clone.split, w.ended = 0, file{}
			w.gap = lastGap(all, w.Cluster)
			return nil
		}
	}
	switch {
	case len(all) > 0:
		w.ended = *all[0].last()
	case had:
		w.Log.Warn("backup files were deleted externally; starting a new backup")
	}
	return nil
}

func lastGap(all []*Backup, cluster string) (last Gap) {
	var own []Backup
	for _, b := range all {
		if b.Cluster == cluster {
			own = append(own, *b)
		}
	}
	slices.SortFunc(own, func(a, b Backup) int { return cmp.Compare(a.From, b.From) })
	for _, g := range Gaps(own) {
		last = g
	}
	return last
}

// Gap returns the most recent gap in the cluster's backups as of the last Save, or zero.
func (w *Writer) Gap() Gap { return w.gap }

// startBackup records that a new backup has started with the given snapshot. It logs any
// discontinuity between the previous backup and the new one.
func (w *Writer) startBackup(snap *file) {
	end := w.ended
	w.dir, w.tip, w.clone.latest = snap.dir, *snap, max(w.clone.latest, snap.at)
	w.ended, w.clone.resumedAt, w.clone.split = file{}, 0, 0
	switch {
	case end.at == 0, end.last == snap.last && end.term == snap.term:
	case end.at < snap.at:
		w.gap = Gap{w.Cluster, end.at, snap.at}
		w.Log.Warn("the backup has a gap because entries were removed from the log before they were saved; times within the gap cannot be restored",
			"from", clock.FormatMilli(end.at), "to", clock.FormatMilli(snap.at))
	default:
		w.Log.Warn("starting a new backup because the log is not a continuation of the previous backup; the disks may have been rolled back",
			"ended", clock.FormatMilli(end.at), "from", clock.FormatMilli(snap.at))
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
		snap.dir = fmt.Sprintf("%s/%s-%d", w.Cluster, formatTime(s.At), s.Index)
		switch {
		case w.Copied:
			snap.dir += copiedMark
		case w.clone.split > 0:
			snap.dir += fmt.Sprintf("-%d%s", w.clone.split, aloneMark)
		}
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
	if w.dir != "" || w.clone.split == 0 && w.ended.at == 0 {
		return from.Snapshot(ctx, w.retry.again)
	}
	s, err := from.SnapshotBefore(max(w.clone.split, w.ended.last+1))
	if err != nil {
		return from.Snapshot(ctx, w.retry.again)
	}
	at := file{last: s.Index, term: s.Term, at: s.At}
	if w.clone.split > 0 || s.Index >= w.ended.last && !at.contradicts(&w.ended) {
		return s, nil
	}
	if err := s.Contents.Close(); err != nil {
		return nil, err
	}
	return from.Snapshot(ctx, w.retry.again)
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
		n, err := io.CopyN(chunk, contents, ChunkBytes)
		last := errors.Is(err, io.EOF)
		if err != nil && !last {
			return fmt.Errorf("read snapshot for backup: %w", err)
		}
		if n > 0 {
			if err := w.savePart(ctx, snap, chunk.Bytes()); err != nil {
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

func (w *Writer) savePart(ctx context.Context, snap *file, chunk []byte) error {
	next, at := part{*snap, sumOf(chunk)}, int(snap.first)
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
	stored, err := pack(f, payload, w.To)
	if err != nil {
		return fmt.Errorf("encode backup file: %w", err)
	}
	f.sum, f.size = sumOf(stored), int64(len(stored))
	if err := w.Store.Write(ctx, f.name(), stored); err != nil {
		return fmt.Errorf("write backup file: %w", err)
	}
	return nil
}
