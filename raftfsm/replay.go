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
// removed after that time by user and command. It is not safe for concurrent use.
type Replay struct {
	fsm   *FSM
	state *store.Store
	want  Wanted

	then        *store.Frozen // state at opts.At; nil until a later entry is seen
	index, term uint64        // position of the last entry

	ignored int64 // entries skipped because of opts.StopAt
	present int64 // keys omitted because of opts.Missing

	keys  []int // key count per database before the current update
	sums  map[removalKind]*Removal
	ended map[dbKey]bool // keys that stay removed
}

// ReplayOptions selects the point in time and the keys that a Replay recovers. The functions may be
// nil.
type Wanted struct {
	At  int64                 // target time: cluster time in ms
	Key func(key string) bool // reports whether to recover key
	// Stays reports whether keys that user removed with cmd after At stay removed. It does not
	// apply to flushed databases.
	Stays func(user, cmd string) bool
	// Missing omits keys that still exist at the end of the log.
	Missing bool
	// Later is added to all expire times, in ms.
	Later int64
	// Now, if nonzero, omits keys that have expired by that time (ms), after adding Later.
	Now int64
	// StopAt, if nonzero, is the index of an entry that may crash the process. That entry and later
	// ones are executed only if the state at At depends on them.
	StopAt uint64
}

type removalKind struct{ user, cmd string }

type dbKey struct {
	db  int
	key string
}

// Removal counts the selected keys that one user removed with one command.
type Removal struct {
	User    string // "" for the server itself and for Imported
	Command string // such as "DEL", even inside a transaction or script; "EVICTION" for evictions
	Keys    int64
	First   int64 // cluster time of the first removal, in ms
	Whole   bool  // entire databases were flushed
	Stays   bool  // the keys are omitted from the recovered state
}

// Imported is the Command of removals replicated from an import source or primary cluster. The
// source does not report who removed a key, so these include its logouts, expirations and
// evictions.
const Imported = "IMPORT"

// NewReplay returns a Replay with an empty state. lookup is as in Config.
func NewReplay(lookup func(name string) *command.Spec, log *slog.Logger, want Wanted) *Replay {
	if want.Key == nil {
		want.Key = func(string) bool { return true }
	}
	if want.Stays == nil {
		want.Stays = func(string, string) bool { return false }
	}
	r := &Replay{state: store.New(1), want: want, sums: map[removalKind]*Removal{}, ended: map[dbKey]bool{}}
	r.fsm = New(Config{Store: r.state, Lookup: lookup, Clock: clock.System{}, Log: log})
	return r
}

// SnapshotTime reads a snapshot's header and returns its cluster time in ms.
func SnapshotTime(from io.Reader) (int64, error) {
	b, err := openStream(from)
	if err != nil {
		return 0, err
	}
	h, err := b.readHead()
	return h.clock, err
}

// EntryTime returns the timestamp of a log entry, in ms of cluster time. Its commands executed at
// that time, or at the timestamp of an earlier entry if that is later.
func EntryTime(data []byte) (int64, error) {
	d := decode(data)
	if _, err := d.release(); err != nil {
		return 0, err
	}
	stamp := d.Int64()
	if d.Bad {
		return 0, ErrBadEntry
	}
	return stamp, nil
}

// Begin restores the base snapshot, which must not be newer than the target time, and closes from.
// Without Begin, the replay starts from an empty state. After an error, Begin may be called again
// with another snapshot.
func (r *Replay) Begin(from io.ReadCloser, index, term uint64) error {
	if err := r.fsm.Restore(from); err != nil {
		return err
	}
	r.index, r.term = index, term
	return nil
}

// Apply applies the next entry, of any type.
func (r *Replay) Apply(e *raft.Log) error {
	r.index, r.term = e.Index, e.Term
	if e.Type != raft.LogCommand {
		return nil
	}
	if r.then == nil {
		stamp, err := EntryTime(e.Data)
		if err != nil {
			return fmt.Errorf("log entry %d: %w", e.Index, err)
		}
		if stamp > r.want.At {
			r.freeze()
		}
	}
	if r.then != nil && r.want.StopAt != 0 && e.Index >= r.want.StopAt {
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
	r.then = r.state.Freeze().At(r.want.At)
	r.keys = r.lengths(nil)
	r.fsm.applier.witness = &witness{saw: r.saw}
}

// Digest returns the digest of the state after the last entry.
func (r *Replay) Digest() uint64 { return r.fsm.Digest() }

// End returns the cluster time of the last entry, in ms.
func (r *Replay) End() int64 { return r.fsm.stamp }

// Ignored returns the number of trailing entries skipped because of ReplayOptions.StopAt.
func (r *Replay) Ignored() int64 { return r.ignored }

// appendKeyCounts appends the number of keys in each database to list.
func (r *Replay) lengths(list []int) []int {
	r.state.View(0, 0, func(rd *store.Reader) {
		for db := range rd.Databases() {
			rd.Use(db)
			list = append(list, rd.Len())
		}
	})
	return list
}

// countRemovals counts the keys removed by one store update. Expired keys are not counted, because
// they would be gone in any case.
func (r *Replay) saw(authors []author, events []store.Event) {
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
			r.removed(kind, int64(r.keys[e.DB]), true)
		case removes(events, i) && r.want.Key(e.Key):
			if r.removed(kind, 1, false).Stays {
				r.ended[dbKey{e.DB, e.Key}] = true
			}
		}
	}
	r.keys = r.lengths(r.keys[:0])
}

// isRemoval reports whether events[i] removed a key. A hash whose last field expired counts as
// expired, not removed.
func removes(events []store.Event, i int) bool {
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

func (r *Replay) removed(kind removalKind, keys int64, whole bool) *Removal {
	sum := r.sums[kind]
	if sum == nil {
		sum = &Removal{User: kind.user, Command: kind.cmd, First: r.fsm.stamp, Whole: whole}
		sum.Stays = !whole && r.want.Stays(kind.user, kind.cmd)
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

// each calls fn for every selected key of the state at the target time, in database order.
func (r *Replay) each(fn func(rec *store.Record) error) error {
	if r.then == nil {
		r.freeze()
	}
	defer r.then.Release()
	sys := r.then.System()
	seed := sys.ValueSeed()
	for db := range r.then.Databases() {
		err := r.then.Each(db, func(rec store.Record) error {
			if !rec.Live(r.want.At) || r.ended[dbKey{db, rec.Key}] || !r.want.Key(rec.Key) {
				return nil
			}
			if r.want.Missing && r.remains(&rec) {
				r.present++
				return nil
			}
			if rec = rec.Later(r.want.At, r.want.Later, seed); !rec.Live(r.want.Now) {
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

// stillExists reports whether the key exists at the end of the log.
func (r *Replay) remains(rec *store.Record) (found bool) {
	r.state.View(r.fsm.stamp, rec.DB, func(rd *store.Reader) { found = rd.Peek([]byte(rec.Key)) != nil })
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
type Restores struct {
	Keys      int64
	Large     int64 // omitted because the value is too large
	Elsewhere int64 // omitted because the database does not exist
	Present   int64 // omitted because of ReplayOptions.Missing
}

// WriteRestores is like WriteCommands but writes one RESTORE per key, which never overwrites an
// existing key. databases and maxArgBytes are the limits of the target server. Each write to the
// writer is self-contained, so it can be sent on any connection.
func (r *Replay) WriteRestores(to io.Writer, databases int, most int64) (n Restores, err error) {
	n.Elsewhere, err = r.write(to, databases, func(w *keyWriter, rec *store.Record) {
		payload := command.Payload(rec.Value, 0)
		if int64(len(payload)) > most {
			n.Large++
			return
		}
		n.Keys++
		w.record(recordKey, 0, "RESTORE", rec.Key, strconv.AppendInt(nil, rec.Deadline, 10), payload, []byte("ABSTTL"))
	})
	n.Present = r.present
	return n, err
}

const (
	pieceBytes = 64 << 10 // flush threshold between keys
	keyBytes   = 4 << 20  // flush threshold within a large key
)

// write calls put for every selected key in the first databases and returns the number of keys in
// higher-numbered ones. Each write holds whole commands and starts with a SELECT, unless it
// continues a large key.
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
	bad := r.each(func(rec *store.Record) error {
		if rec.DB >= databases {
			elsewhere++
			return nil
		}
		if rec.DB != last {
			last = rec.DB
			w.database(last)
		}
		put(&w, rec)
		if len(out) >= pieceBytes {
			flush()
		}
		return err
	})
	if bad == nil && len(out) > 0 {
		flush()
	}
	return elsewhere, cmp.Or(bad, err)
}

// Position returns the index and term of the last entry, which WriteSnapshot also records.
func (r *Replay) Place() (index, term uint64) { return r.index, r.term }

// WriteSnapshot writes a snapshot with the selected keys. Users, settings and scripts are taken
// from the end of the log, or from the target time if withSystem is set.
func (r *Replay) WriteSnapshot(to io.Writer, withSystem bool) (keys int64, err error) {
	if r.then == nil {
		r.freeze()
	}
	last := r.state.Freeze()
	defer last.Release()
	sys := last.System()
	if then := r.then.System(); withSystem {
		sys.Settings, sys.Shared, sys.Users, sys.Scripts = then.Settings, then.Shared, then.Users, then.Scripts
	}
	sys.Import, sys.Fence = nil, nil // these apply only to the original cluster
	built := store.New(r.fsm.databases())
	built.LoadSystem(sys)
	for db := range r.fsm.databases() {
		built.LoadSide(db, last.Side(db))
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
	_, err = writeStream(to, streamHead{
		clusterID: sys.ClusterID, index: r.index, term: r.term, level: levelOf(&sys), clock: sys.Stamp, databases: r.fsm.databases(),
	}, view)
	return keys, err
}
