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
)

// PieceBytes is how much of a state is in a file, before it is compressed, and how much of the log makes
// a file worth its while.
const PieceBytes = 8 << 20

// logBytes is how much of the log is in a file, unless one entry is larger. It is more than PieceBytes,
// so that not every large file is followed by a tiny one.
const logBytes = PieceBytes + PieceBytes/4

// Writer brings backups of one cluster up to date. Its fields are set before the first call. It is for
// one goroutine.
type Writer struct {
	Store   Store
	Cluster string // its id; Save adds to it if a copy of the cluster saves there, too
	Release string // of this program
	Every   time.Duration
	To      []age.Recipient // who can read the backup; nil for everybody
	// Copied says that the log comes from the files of one node. Its last entries may never have been
	// committed: the node may have been cut off from the others. So such backups are kept apart from those
	// that a cluster saves itself.
	Copied bool
	Log    *slog.Logger

	known bool   // what the store has was read, and is still there
	dir   string // of the backup that grows, "" for none
	tip   file   // its last log file, or its state
	state file   // its last state
	later int64  // cluster time, ms, before which no other state is tried
	again bool   // the last state could not be saved
	parts []part // of that state, which are saved
	ended file   // the end of the backup that this log does not continue, until another one has begun
	gap   Gap    // the last one; zero if there is none

	own    uint64 // the last entry that another writer has saved before this one went on, 0 if this one has begun
	split  uint64 // the first entry that another cluster has added differently, until another backup has begun
	look   int64  // cluster time, ms, before which separate does not look again
	latest int64  // the latest time, ms, up to which all files are known not to be of another cluster
	beside int    // how often it has found another cluster, one look after the other
}

// part is a part of a state that is not complete yet.
type part struct {
	file
	plain sum // the sum before it was encrypted
}

// Save saves all committed entries that the store does not have yet, and a state if the last one is
// older than Every. It goes on where this or another writer has ended. If the log does not reach back
// so far, it reports the gap and begins a new backup. It returns whether it has saved a state. After an
// error it can be called again.
func (w *Writer) Save(ctx context.Context, from Source) (whole bool, err error) {
	if w.dir != "" {
		_, err := w.Store.Read(ctx, w.state.name())
		w.known = err == nil // otherwise somebody may have removed the backup: without a state the log is of no use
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
		if err := w.separate(ctx, from); err != nil {
			return false, err
		}
	}
	if w.dir != "" && (w.tip.at-w.state.at < w.Every.Milliseconds() || w.tip.at < w.later) {
		return false, nil
	}
	whole, err = w.saveState(ctx, from)
	if w.dir == "" || whole || err == nil || errors.Is(err, ErrGone) || ctx.Err() != nil {
		return whole, err
	}
	w.Log.Warn("the backup gets no new state for now. The log is saved", "err", err)
	w.later = w.tip.at + stateRetry.Milliseconds()
	return false, w.saveLog(ctx, from)
}

// stateRetry is the time between two attempts to save a state, which cost the node and the store much.
const stateRetry = 10 * time.Minute

// lookEvery is the time between two looks for another cluster, ms. They read the names of a day.
const lookEvery = 60_000

// separate finds out whether another cluster with the same id saves to the same place, and parts from it. That happens
// if somebody copies the disks of all nodes, and starts both. A master that was just replaced may not know the newest
// entries, so two looks must find the same. Backups that do not precede this one do not matter: the other cluster goes
// aside.
func (w *Writer) separate(ctx context.Context, from Source) error {
	if w.tip.at < w.look {
		return nil
	}
	w.look = w.tip.at + lookEvery
	latest, found := w.latest, false
	dirs, err := dirsOf(ctx, w.Store, w.Cluster, w.Copied)
	for _, dir := range dirs {
		days, bad := w.Store.Dirs(ctx, dir)
		if bad != nil || len(days) == 0 || days[len(days)-1] < dayOf(w.latest) || dir != w.dir && precedes(w.dir, dir) {
			err = errors.Join(err, bad)
			continue
		}
		files, bad := listed(ctx, w.Store, dir+"/"+days[len(days)-1], nil)
		err = errors.Join(err, bad)
		for i := range files {
			latest = max(latest, files[i].at)
			found = found || files[i].at > w.latest && foreign(from, &files[i])
		}
	}
	if err != nil {
		return fmt.Errorf("look for other writers: %w", err)
	}
	if w.beside++; !found {
		w.beside, w.latest = 0, latest
	}
	if w.beside < 2 {
		return nil
	}
	return w.part(ctx, from)
}

// foreign reports whether a file is of another log, or newer than this one.
func foreign(from Source, f *file) bool {
	if f.last > from.Last() {
		return true
	}
	same, err := has(from, f)
	return err == nil && !same
}

// part parts this cluster from another one with the same id. Each begins a backup that has all it has saved since
// they have gone different ways, so that neither hides anything of the other. The cluster that has saved the last
// thing that both have keeps its id: the other one was started from a copy. Neither may have done so, if both were
// started then. Nobody can tell which is the copy, and both get another id.
func (w *Writer) part(ctx context.Context, from Source) error {
	days, err := w.Store.Dirs(ctx, w.dir)
	var files []file
	for _, day := range days[max(0, len(days)-2):] {
		if err == nil {
			files, err = listed(ctx, w.Store, w.dir+"/"+day, files)
		}
	}
	if err != nil {
		return fmt.Errorf("look for other writers: %w", err)
	}
	_, first := begun(w.dir)
	w.split = first + 1
	shared := false
	for i := range files {
		if f := &files[i]; f.kind == kindLog && foreign(from, f) && (!shared || f.first < w.split) {
			w.split, shared = f.first, true
		}
	}
	w.dir, w.beside = "", 0
	const both = "another cluster with the same id and the same past saves backups to the same place: one of them is a copy of the other's disks. "
	if shared && w.split-1 > w.own {
		w.Log.Warn(both + "This one has saved there first. It begins a new backup, and the other one goes aside")
		return nil
	}
	w.Cluster += apartMark + nameOf(w.tip.at)
	w.Log.Warn(both+"This one goes on apart. To restore what it has saved since they differ, name it with --cluster", "cluster", w.Cluster)
	return nil
}

// resume finds the backup that can go on. It need not be the last one: if the disks of the cluster were set back,
// the backup from before ends later for a while.
func (w *Writer) resume(ctx context.Context, from Source) error {
	all, err := ends(ctx, w.Store, w.Cluster, w.Copied)
	if err != nil {
		return err
	}
	had := w.dir != ""
	w.dir = ""
	if len(all) > 0 {
		w.latest = max(w.latest, all[0].To)
	}
	for _, b := range all {
		tip := b.last()
		same, err := has(from, tip)
		if err != nil && !errors.Is(err, ErrGone) {
			return err
		}
		if same {
			if !had || tip.sum != w.tip.sum {
				w.own = tip.last
			}
			w.Cluster, w.dir, w.tip, w.state = b.Cluster, tip.dir, *tip, b.states[len(b.states)-1].file
			w.split, w.ended = 0, file{}
			w.gap = lastGap(all, w.Cluster)
			return nil
		}
	}
	switch {
	case len(all) > 0:
		w.ended = *all[0].last()
	case had:
		w.Log.Warn("the backup is gone: somebody has removed its files. A new backup begins")
	}
	return nil
}

// lastGap is the last gap between the backups of a cluster, zero if there is none.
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

// Gap is the last time that the backups of the cluster lack, as far as the last Save knows. It is zero if there is none.
func (w *Writer) Gap() Gap { return w.gap }

// began notes that a new backup has begun with a state, and says what lies between it and the one from before.
func (w *Writer) began(made *file) {
	end := w.ended
	w.dir, w.tip, w.latest = made.dir, *made, max(w.latest, made.at)
	w.ended, w.own, w.split = file{}, 0, 0
	switch {
	case end.at == 0, end.last == made.last && end.term == made.term:
	case end.at < made.at:
		w.gap = Gap{w.Cluster, end.at, made.at}
		w.Log.Warn("the backup has a gap: the log does not have the entries of that time any more. No second of it can be restored",
			"from", instant(end.at), "to", instant(made.at))
	default:
		w.Log.Warn("a new backup begins: the log does not continue the one from before, as if the disks of all nodes were set back",
			"ended", instant(end.at), "from", instant(made.at))
	}
}

// maxBehind is how many entries a new master may have written before its clock reaches that of the last one.
const maxBehind = 100

// has reports whether a log has the last entry of a file. As in raft, both then have the same entries up to there. The
// term alone does not say so: if the disks of all nodes were set back to an earlier copy, the same terms come once
// more, at another time. If the log does not have the entry any more, or not yet, the error is ErrGone.
func has(from Source, f *file) (bool, error) {
	if f.last == 0 {
		return true, nil
	}
	e, err := from.Entry(f.last)
	if err != nil || e.Term != f.term {
		return false, err
	}
	// The time of a file is the latest one up to there, and some entries have none.
	for index := f.last - 1; e.At < f.at && index > 0 && f.last-index <= maxBehind; index-- {
		e, err = from.Entry(index)
		if errors.Is(err, ErrGone) {
			return true, nil // nothing says otherwise
		}
		if err != nil {
			return false, err
		}
	}
	return e.At == f.at, nil
}

// saveLog saves the entries behind the tip.
func (w *Writer) saveLog(ctx context.Context, from Source) error {
	for end := from.Last(); w.tip.last < end; {
		next := file{dir: w.dir, kind: kindLog, first: w.tip.last + 1, last: w.tip.last, at: w.tip.at, before: none}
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

// saveState saves a state that is newer than the last one: its parts, and then the file that makes it
// complete. It returns whether there is one.
func (w *Writer) saveState(ctx context.Context, from Source) (whole bool, err error) {
	s, err := w.open(ctx, from)
	if err != nil {
		return false, fmt.Errorf("no state for the backup: %w", err)
	}
	w.again = false
	defer s.Contents.Close()
	if w.dir != "" {
		if err := w.saveLog(ctx, from); err != nil || s.Index <= w.state.last {
			return false, err
		}
		if w.tip.last < s.Index { // the log has a gap before the state
			w.dir = ""
		}
	}
	made := file{dir: w.dir, kind: kindState, last: s.Index, term: s.Term, at: s.At, before: none}
	if w.dir == "" {
		made.dir = fmt.Sprintf("%s/%s-%d", w.Cluster, nameOf(s.At), s.Index)
		switch {
		case w.Copied:
			made.dir += copiedMark
		case w.split > 0:
			made.dir += fmt.Sprintf("-%d%s", w.split, aloneMark)
		}
	}
	w.again = true
	if err := w.saveParts(ctx, &made, s.Contents, from); err != nil {
		return false, err
	}
	text, err := json.Marshal(description{Format: format, Release: w.Release, Streams: 1})
	if err == nil {
		err = w.write(ctx, &made, text)
	}
	if err == nil {
		err = w.verify(ctx, &made)
	}
	if err != nil {
		return false, err
	}
	if w.dir == "" {
		w.began(&made)
	}
	w.state, w.again, w.parts = made, false, nil
	return true, w.saveLog(ctx, from)
}

// open opens the state that is to be saved. If a new backup has to begin where another one has ended, that is not a
// new state, but one from before, if the log leads on from there: so the gap is as short as possible.
func (w *Writer) open(ctx context.Context, from Source) (*State, error) {
	if w.dir != "" || w.split == 0 && w.ended.at == 0 {
		return from.State(ctx, w.again)
	}
	s, err := from.Past(max(w.split, w.ended.last+1))
	if err != nil {
		return from.State(ctx, w.again)
	}
	at := file{last: s.Index, term: s.Term, at: s.At}
	if w.split > 0 || s.Index >= w.ended.last && !at.contradicts(&w.ended) {
		return s, nil
	}
	if err := s.Contents.Close(); err != nil {
		return nil, err
	}
	return from.State(ctx, w.again)
}

// verify checks that the store lists the whole state. Parts from an earlier attempt may have been removed
// since.
func (w *Writer) verify(ctx context.Context, made *file) error {
	files, err := listed(ctx, w.Store, made.day(), nil)
	if err != nil {
		return fmt.Errorf("list the backups: %w", err)
	}
	for _, b := range backupsOf(files) {
		if slices.ContainsFunc(b.states, func(s state) bool { return s.sum == made.sum }) {
			return nil
		}
	}
	w.parts = nil
	return errors.New("the store does not list the state that was written")
}

// saveParts saves the parts of a state, and notes them in its own file. It leaves out those that the last
// attempt has saved. Meanwhile it saves the log, which must not wait for a large state.
func (w *Writer) saveParts(ctx context.Context, made *file, contents io.Reader, from Source) error {
	for piece := new(bytes.Buffer); ; piece.Reset() {
		n, err := io.CopyN(piece, contents, PieceBytes)
		last := errors.Is(err, io.EOF)
		if err != nil && !last {
			return fmt.Errorf("read the state for the backup: %w", err)
		}
		if n > 0 {
			if err := w.savePart(ctx, made, piece.Bytes()); err != nil {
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

// savePart saves the next part of a state, unless the last attempt has saved it.
func (w *Writer) savePart(ctx context.Context, made *file, piece []byte) error {
	next, at := part{*made, sumOf(piece)}, int(made.first)
	next.kind, next.first = kindPart, made.first+1
	if at >= len(w.parts) || next.plain != w.parts[at].plain || next.head() != w.parts[at].head() {
		if err := w.write(ctx, &next.file, piece); err != nil {
			return err
		}
		w.parts = append(w.parts[:at], next)
	}
	made.first, made.before = next.first, w.parts[at].sum
	return nil
}

// write writes a file, and sets its sum.
func (w *Writer) write(ctx context.Context, f *file, payload []byte) error {
	stored, err := pack(f, payload, w.To)
	if err != nil {
		return fmt.Errorf("file for the backup: %w", err)
	}
	f.sum, f.size = sumOf(stored), int64(len(stored))
	if err := w.Store.Write(ctx, f.name(), stored); err != nil {
		return fmt.Errorf("write to the backup: %w", err)
	}
	return nil
}
