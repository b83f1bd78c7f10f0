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

// Replay applies a log once more, from its beginning or from a snapshot, and keeps the state as it
// was at an instant of cluster time. It goes on to the end of the log and counts what has removed
// keys after that instant. It is for one goroutine.
type Replay struct {
	fsm   *FSM
	state *store.Store
	want  Wanted

	then        *store.Frozen // the state at want.At; nil before an entry that is later
	index, term uint64        // of the last entry

	ignored int64 // entries that Wanted.StopAt has left out
	present int64 // keys that Wanted.Missing has left out

	keys  []int // by database, before the present Update
	sums  map[removalKind]*Removal
	ended map[dbKey]bool // keys that stay removed
}

// Wanted says which keys of which past state a Replay gives. Functions may be nil.
type Wanted struct {
	At  int64                 // ms of cluster time
	Key func(key string) bool // false for keys that are not wanted
	// Stays reports whether the keys that a user has removed with a command after At stay removed. That is
	// not possible for whole databases.
	Stays func(user, cmd string) bool
	// Missing leaves out the keys that are there at the end of the log.
	Missing bool
	// Later is added to all deadlines, ms.
	Later int64
	// Now leaves out the keys whose deadlines have passed by then, ms, with Later added. 0 leaves out
	// none.
	Now int64
	// StopAt is the index of an entry that may kill the process; 0 for none. It and its successors
	// are executed only as far as the state at At needs them.
	StopAt uint64
}

type removalKind struct{ user, cmd string }

type dbKey struct {
	db  int
	key string
}

// Removal says how many of the wanted keys a user has removed with a command.
type Removal struct {
	User    string // "" for the server itself, and with Imported
	Command string // "DEL", for example, also within a transaction or a script; "EVICTION" if memory was short
	Keys    int64
	First   int64 // cluster time of the first one, ms
	Whole   bool  // whole databases were emptied
	Stays   bool  // the keys are left out of the state, so that they stay removed
}

// Imported is the Command of removals by a Redis or another cluster, while this one followed it. It passes on what has
// become of its keys, and not who has done that: these are logouts, deadlines and evictions there.
const Imported = "IMPORT"

// NewReplay returns a replay. lookup finds the commands, as in Config.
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

// SnapshotTime reads from the beginning of a snapshot at which cluster time, ms, it was made.
func SnapshotTime(from io.Reader) (int64, error) {
	b, err := openStream(from)
	if err != nil {
		return 0, err
	}
	h, err := b.readHead()
	return h.clock, err
}

// EntryTime is the cluster time, ms, that a log entry carries. Its commands were carried out then, or
// at the time of an earlier entry if that is later.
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

// Begin restores the snapshot with which the replay begins, and closes it. Its time must not be
// later than the instant of the replay. Without Begin the replay begins with an empty state. After an
// error another snapshot can be tried.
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

// freeze keeps the present state, and watches removals from now on.
func (r *Replay) freeze() {
	r.then = r.state.Freeze().At(r.want.At)
	r.keys = r.lengths(nil)
	r.fsm.applier.witness = &witness{saw: r.saw}
}

// Digest is the digest of the state after the last entry.
func (r *Replay) Digest() uint64 { return r.fsm.Digest() }

// End is the cluster time, ms, of the last entry.
func (r *Replay) End() int64 { return r.fsm.stamp }

// Ignored is the number of entries at the end of the log that Wanted.StopAt has left out.
func (r *Replay) Ignored() int64 { return r.ignored }

// lengths appends the number of keys of each database.
func (r *Replay) lengths(list []int) []int {
	r.state.View(0, 0, func(rd *store.Reader) {
		for db := range rd.Databases() {
			rd.Use(db)
			list = append(list, rd.Len())
		}
	})
	return list
}

// saw counts the keys that an Update has removed. Those that have expired do not count: they would not
// be there in any case.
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

// removes reports whether event i is that a key has gone. A hash that has lost its last field to a
// deadline has expired.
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

// removed adds to the removals of a kind.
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

// Removals are what has removed keys after the instant of the replay, the most keys first.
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

// each calls fn once for every wanted key of the state at the instant of the replay, database by
// database.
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

// remains reports whether a key is there at the end of the log.
func (r *Replay) remains(rec *store.Record) (found bool) {
	r.state.View(r.fsm.stamp, rec.DB, func(rd *store.Reader) { found = rd.Peek([]byte(rec.Key)) != nil })
	return found
}

// WriteCommands writes the wanted keys as commands that Redis loads, from 7.4 on if fields of hashes
// have deadlines, and returns their number. It can be called once, as an alternative to the other
// methods that write.
func (r *Replay) WriteCommands(to io.Writer) (keys int64, err error) {
	_, err = r.write(to, math.MaxInt, func(w *keyWriter, rec *store.Record) {
		keys++
		w.key(rec)
	})
	return keys, err
}

// Restores says how many keys WriteRestores has written and left out.
type Restores struct {
	Keys      int64
	Large     int64 // left out because their values are too large
	Elsewhere int64 // left out because there is no such database
	Present   int64 // left out because of Wanted.Missing
}

// WriteRestores is WriteCommands with one RESTORE for each key, which changes no key that is there.
// They are for a server with so many databases, and with arguments of at most so many bytes. What is
// written at a time can go to any connection.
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
	pieceBytes = 64 << 10 // what is written at a time
	keyBytes   = 4 << 20  // of a large key
)

// write calls put with every wanted key of so many databases, and returns how many others have. The databases are
// selected already. Whole commands are written at a time. The first one selects a database, unless they belong to
// a large key of which others were written.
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

// Place is where the log ends, which is also the place of the snapshot that WriteSnapshot writes.
func (r *Replay) Place() (index, term uint64) { return r.index, r.term }

// WriteSnapshot writes a snapshot with the wanted keys. Users, settings and scripts are those at the
// end of the log, or those of the same instant as the keys if withSystem is set.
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
	sys.Import, sys.Fence = nil, nil // these are about the cluster that had the log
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
