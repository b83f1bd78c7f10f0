package raftfsm

import (
	"cmp"
	"fmt"
	"io"
	"log/slog"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store"
)

// Replay reapplies a log, from the start or from a snapshot, for point-in-time recovery. It
// captures the state at a target time, then continues to the end of the log and counts the keys
// removed after that time, grouped by user and command. It is not safe for concurrent use.
type Replay struct {
	fsm   *FSM
	state *store.Store
	opts  ReplayOptions

	target      *store.Frozen // state at opts.At; nil until a later entry is seen
	index, term uint64        // position of the last entry

	ignored  int64 // entries skipped because of opts.StopAt
	existing int64 // keys omitted because of opts.Missing

	keys    []int // key count per database before the current update
	sums    map[removalKind]*Removal
	removed map[dbKey]bool // keys to omit because of opts.Stays
}

// ReplayOptions selects the point in time and the keys to recover. The function fields may be nil.
type ReplayOptions struct {
	At  int64                 // target time: cluster time in ms
	Key func(key string) bool // reports whether to recover key
	// Stays reports whether keys should stay deleted if user removed them with cmd after the target
	// time. It does not apply to flushed databases.
	Stays func(user, cmd string) bool
	// Missing limits the recovery to keys that no longer exist at the end of the log.
	Missing bool
	// Later is the number of milliseconds to add to every expire time.
	Later int64
	// Now, if nonzero, is the current time in ms. Keys that have expired by then, even after their
	// TTLs are extended, are omitted.
	Now int64
	// StopAt, if nonzero, is the index of an entry that may crash the process. That entry and later
	// ones are executed only if the state at the target time depends on them.
	StopAt uint64
}

type removalKind struct{ user, cmd string }

type dbKey struct {
	db  int
	key string
}

// Removal counts the selected keys that one user removed with one command.
type Removal struct {
	User    string // "" if the server or an import removed the keys
	Command string // such as "DEL", even inside a transaction or script; "EVICTION" for evictions
	Keys    int64
	First   int64 // cluster time of the first removal, in ms
	Whole   bool  // entire databases were flushed
	Stays   bool  // the removal is not undone, so the keys stay deleted
}

// Imported is the Removal.Command of keys that were removed on an import source or primary cluster.
// The source does not report why a key was removed, so this covers logouts, expirations and
// evictions alike.
const Imported = "IMPORT"

// NewReplay returns a Replay with an empty state. lookup finds commands by canonical name.
func NewReplay(lookup func(name string) *command.Spec, log *slog.Logger, opts ReplayOptions) *Replay {
	if opts.Key == nil {
		opts.Key = func(string) bool { return true }
	}
	if opts.Stays == nil {
		opts.Stays = func(string, string) bool { return false }
	}
	r := &Replay{state: store.New(1), opts: opts, sums: map[removalKind]*Removal{}, removed: map[dbKey]bool{}}
	r.fsm = New(Config{Store: r.state, Lookup: lookup, Clock: clock.System{}, Log: log})
	return r
}

// SnapshotTime reads a snapshot's header and returns its cluster time in ms.
func SnapshotTime(from io.Reader) (int64, error) {
	b, err := openSnapshot(from)
	if err != nil {
		return 0, err
	}
	h, err := b.readHeader()
	return h.clock, err
}

// EntryTime returns the timestamp of a log entry, in ms of cluster time. The entry's commands ran
// at that time, unless an earlier entry had a higher timestamp.
func EntryTime(data []byte) (int64, error) {
	d := decode(data)
	if _, err := d.version(); err != nil {
		return 0, err
	}
	timestamp := d.Int64()
	if d.Bad {
		return 0, ErrBadEntry
	}
	return timestamp, nil
}

// Begin restores the base snapshot, which must not be newer than the target time, and closes the
// reader. If Begin is not called, the replay starts from an empty state. After an error, Begin may
// be called again with another snapshot.
func (r *Replay) Begin(from io.ReadCloser, index, term uint64) error {
	if err := r.fsm.Restore(from); err != nil {
		return err
	}
	r.index, r.term = index, term
	return nil
}

// Apply applies the next log entry. Raft's internal entries only advance the position.
func (r *Replay) Apply(e *raft.Log) error {
	r.index, r.term = e.Index, e.Term
	if e.Type != raft.LogCommand {
		return nil
	}
	if r.target == nil {
		timestamp, err := EntryTime(e.Data)
		if err != nil {
			return fmt.Errorf("log entry %d: %w", e.Index, err)
		}
		if timestamp > r.opts.At {
			r.freeze()
		}
	}
	if r.target != nil && r.opts.StopAt != 0 && e.Index >= r.opts.StopAt {
		r.ignored++
		return nil
	}
	if err, failed := r.fsm.Apply(e).(error); failed {
		return err
	}
	return nil
}

// freeze captures the current state and starts tracking removals.
func (r *Replay) freeze() {
	r.target = r.state.Freeze().AdvanceTo(r.opts.At)
	r.keys = r.appendKeyCounts(nil)
	r.fsm.applier.tracker = &changeTracker{report: r.countRemovals}
}

// Digest returns the digest of the state after the last entry.
func (r *Replay) Digest() uint64 { return r.fsm.Digest() }

// End returns the cluster time of the last entry, in ms.
func (r *Replay) End() int64 { return r.fsm.timestamp }

// Ignored returns the number of trailing entries skipped because of ReplayOptions.StopAt.
func (r *Replay) Ignored() int64 { return r.ignored }

func (r *Replay) appendKeyCounts(list []int) []int {
	r.state.View(0, 0, func(rd *store.Reader) {
		for db := range rd.Databases() {
			rd.Select(db)
			list = append(list, rd.Len())
		}
	})
	return list
}

// countRemovals counts the keys removed by one store update. Expired keys are not counted, because
// they would be gone in any case.
func (r *Replay) countRemovals(authors []author, events []store.Event) {
	for i := range events {
		for len(authors) > 0 && authors[0].to <= i {
			authors = authors[1:]
		}
		kind := removalKind{cmd: "EVICTION"}
		if len(authors) > 0 {
			kind = removalKind{authors[0].user, strings.ToUpper(authors[0].cmd)}
		}
		switch e := &events[i]; {
		case e.Class == store.ClassFlushed && e.Name == "flush" && e.DB < len(r.keys) && r.keys[e.DB] > 0:
			r.addRemoval(kind, int64(r.keys[e.DB]), true)
		case isRemoval(events, i) && r.opts.Key(e.Key):
			if r.addRemoval(kind, 1, false).Stays {
				r.removed[dbKey{e.DB, e.Key}] = true
			}
		}
	}
	r.keys = r.appendKeyCounts(r.keys[:0])
}

// isRemoval reports whether events[i] removed a key. A hash whose last field expired counts as
// expired, not removed.
func isRemoval(events []store.Event, i int) bool {
	e := &events[i]
	switch e.Name {
	case "del":
		expired := i > 0 && events[i-1].Name == "hexpired" && events[i-1].Key == e.Key
		return e.Class == store.ClassGeneric && !expired
	case "rename_from", "move_from":
		return e.Class == store.ClassGeneric
	}
	return e.Class == store.ClassEvicted
}

func (r *Replay) addRemoval(kind removalKind, keys int64, flush bool) *Removal {
	sum := r.sums[kind]
	if sum == nil {
		sum = &Removal{User: kind.user, Command: kind.cmd, First: r.fsm.timestamp, Whole: flush}
		sum.Stays = !flush && r.opts.Stays(kind.user, kind.cmd)
		r.sums[kind] = sum
	}
	sum.Keys += keys
	return sum
}

// Removals returns the removals after the target time, largest first.
func (r *Replay) Removals() []Removal {
	list := make([]Removal, 0, len(r.sums))
	for _, sum := range r.sums {
		list = append(list, *sum)
	}
	slices.SortFunc(list, func(a, b Removal) int {
		return cmp.Or(cmp.Compare(b.Keys, a.Keys), cmp.Compare(a.Command, b.Command), cmp.Compare(a.User, b.User))
	})
	return list
}

// each calls fn, in database order, for every selected key that existed at the target time.
func (r *Replay) each(fn func(rec *store.Record) error) error {
	if r.target == nil {
		r.freeze()
	}
	defer r.target.Release()
	sys := r.target.System()
	seed := sys.ValueSeed()
	for db := range r.target.Databases() {
		err := r.target.Each(db, func(rec store.Record) error {
			if !rec.Live(r.opts.At) || r.removed[dbKey{db, rec.Key}] || !r.opts.Key(rec.Key) {
				return nil
			}
			if r.opts.Missing && r.stillExists(&rec) {
				r.existing++
				return nil
			}
			if rec = rec.ExtendTTLs(r.opts.At, r.opts.Later, seed); !rec.Live(r.opts.Now) {
				return nil
			}
			return fn(&rec)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *Replay) stillExists(rec *store.Record) (found bool) {
	r.state.View(r.fsm.timestamp, rec.DB, func(rd *store.Reader) { found = rd.Peek([]byte(rec.Key)) != nil })
	return found
}

// WriteCommands writes the selected keys as Redis commands and returns the number of keys. Hash
// field TTLs require Redis 7.4. Only one of the Write methods may be called, and only once.
func (r *Replay) WriteCommands(to io.Writer) (keys int64, err error) {
	_, err = r.write(to, math.MaxInt, func(w *keyWriter, rec *store.Record) {
		keys++
		w.key(rec)
	})
	return keys, err
}

// RestoreStats counts the keys that WriteRestores wrote and omitted.
type RestoreStats struct {
	Keys      int64
	Large     int64 // omitted because the value is too large
	Elsewhere int64 // omitted because the database does not exist
	Existing  int64 // omitted because of ReplayOptions.Missing
}

// WriteRestores is like WriteCommands but writes one RESTORE per key, so existing keys are never
// overwritten. databases and maxArgBytes are the target server's limits. Each Write call
// receives a self-contained chunk, which can be sent on any connection.
func (r *Replay) WriteRestores(to io.Writer, databases int, maxArgBytes int64) (n RestoreStats, err error) {
	n.Elsewhere, err = r.write(to, databases, func(w *keyWriter, rec *store.Record) {
		payload := command.DumpPayload(rec.Value, 0)
		if int64(len(payload)) > maxArgBytes {
			n.Large++
			return
		}
		n.Keys++
		w.record(recordKey, 0, "RESTORE", rec.Key, strconv.AppendInt(nil, rec.ExpireTime, 10), payload, []byte("ABSTTL"))
	})
	n.Existing = r.existing
	return n, err
}

const (
	chunkBytes = 64 << 10 // flush threshold between keys
	keyBytes   = 4 << 20  // flush threshold within a large key
)

// write calls put for every selected key whose database number is less than databases. It returns
// the number of selected keys in the other databases. Each chunk that it writes holds whole
// commands and starts with a SELECT, unless it is the continuation of a large key.
func (r *Replay) write(to io.Writer, databases int, put func(w *keyWriter, rec *store.Record)) (elsewhere int64, err error) {
	var out []byte
	last := -1 // the selected database
	flush := func() {
		if err == nil {
			_, err = to.Write(out)
		}
		out, last = out[:0], -1
	}
	w := keyWriter{put: func(_ byte, _ uint64, cmd []byte) {
		if out = append(out, cmd...); len(out) >= keyBytes {
			flush()
		}
	}}
	eachErr := r.each(func(rec *store.Record) error {
		if rec.DB >= databases {
			elsewhere++
			return nil
		}
		if rec.DB != last {
			last = rec.DB
			w.database(last)
		}
		put(&w, rec)
		if len(out) >= chunkBytes {
			flush()
		}
		return err
	})
	if eachErr == nil && len(out) > 0 {
		flush()
	}
	return elsewhere, cmp.Or(eachErr, err)
}

// Position returns the last entry's index and term, which WriteSnapshot also records.
func (r *Replay) Position() (index, term uint64) { return r.index, r.term }

// WriteSnapshot writes a snapshot with the selected keys. Users, settings and scripts are taken
// from the end of the log, or from the target time if withSystem is set.
func (r *Replay) WriteSnapshot(to io.Writer, withSystem bool) (keys int64, err error) {
	if r.target == nil {
		r.freeze()
	}
	last := r.state.Freeze()
	defer last.Release()
	sys := last.System()
	if target := r.target.System(); withSystem {
		sys.Settings, sys.Shared, sys.Users, sys.Scripts = target.Settings, target.Shared, target.Users, target.Scripts
	}
	sys.Import, sys.Fence = nil, nil // the import and fence belong to the original cluster
	built := store.New(r.fsm.databases())
	built.LoadSystem(sys)
	for db := range r.fsm.databases() {
		built.LoadDBMeta(db, last.DBMeta(db))
	}
	err = r.each(func(rec *store.Record) error {
		keys++
		built.LoadRecord(*rec)
		return nil
	})
	if err != nil {
		return 0, err
	}
	view := built.Freeze()
	defer view.Release()
	_, err = writeSnapshot(to, snapshotHeader{
		clusterID: sys.ClusterID, index: r.index, term: r.term, level: levelOf(&sys), clock: sys.Timestamp, databases: r.fsm.databases(),
	}, view)
	return keys, err
}

// author is a command that produced events within a store update.
type author struct {
	user, cmd string
	to        int // index just past the command's last event
}

// changeTracker attributes the events of each store update to commands. Only Replay uses it.
type changeTracker struct {
	tx      *store.Tx // the current update
	authors []author
	report  func(authors []author, events []store.Event)
}

func (w *changeTracker) begin(tx *store.Tx) { w.tx, w.authors = tx, w.authors[:0] }

// ran is called after each command. Commands run by a script are reported before the script itself.
func (w *changeTracker) ran(c *command.Call) {
	n := w.tx.EventCount()
	for len(w.authors) > 0 && w.authors[len(w.authors)-1].to > n {
		w.authors = w.authors[:len(w.authors)-1] // the script was rolled back
	}
	if len(w.authors) == 0 && n > 0 || len(w.authors) > 0 && w.authors[len(w.authors)-1].to < n {
		name := c.Spec.FullName()
		if c.Spec.Has(command.FlagInternal) {
			name = Imported
		}
		w.authors = append(w.authors, author{c.User, name, n})
	}
}

func (w *changeTracker) end(events []store.Event) {
	if len(events) > 0 {
		w.report(w.authors, events)
	}
}
