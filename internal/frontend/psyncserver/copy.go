package psyncserver

import (
	"fmt"
	"io"

	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/rdb"
	"github.com/holdfast/holdfast/store"
)

// sendAll sends a view as an RDB file between marks. lost says that fields have deadlines that the server
// does not know.
func (u *Upstream) sendAll(to io.Writer, view *store.Frozen, r *Request) (lost bool, err error) {
	mark := randomHex()
	if _, err := fmt.Fprintf(to, "$EOF:%s\r\n", mark); err != nil {
		return false, err
	}
	if lost, err = u.writeFile(to, view, r, mark); err != nil {
		return lost, err
	}
	_, err = io.WriteString(to, mark)
	return lost, err
}

// maxNames is how many short names are written at once.
const maxNames = 4096

// soon is for keys of which a part ends now, ms. A cluster that begins to follow may have removed that already, by
// its own clock, which Request.Clock shows.
const soon = 10_000

// ends is when the first part of a key ends, ms of cluster time; 0 for never.
func ends(rec *store.Record) int64 {
	end := rec.Deadline
	if rec.Value.Type() == store.TypeHash {
		hash := collection.HashOf(rec.Value.Body(), 0)
		if first := hash.Deadline(); first != 0 && (end == 0 || first < end) {
			end = first
		}
	}
	return end
}

// writeFile writes a view as an RDB file. seed is that of short names.
func (u *Upstream) writeFile(to io.Writer, view *store.Frozen, r *Request, seed string) (lost bool, err error) {
	sys := view.System()
	ending := max(view.Now(), r.Clock) + soon
	f := rdb.NewFile(to, sys.Scripts.Len(store.ScriptLibrary) > 0, r.Lives)
	f.Note("redis-ver", u.cfg.Version)
	f.Note("redis-bits", "64")
	f.Note("ctime", fmt.Sprint(view.Now()/1000))
	for _, code := range sys.Scripts.All(store.ScriptLibrary) {
		f.Library(code)
	}
	for db := 0; db < view.Databases() && !r.Functions; db++ {
		if view.Len(db) == 0 {
			continue
		}
		f.Database(db, view.Len(db))
		var unchanged []uint64
		epoch := view.Side(db).Epoch
		err := view.Each(db, func(rec store.Record) error {
			if end := ends(&rec); r.Since == 0 || max(epoch, rec.Version) > r.Since || end != 0 && end < ending {
				lost = writeKey(f, &rec, r.Lives) || lost
				return f.Err()
			}
			if unchanged = append(unchanged, rdb.ShortName(seed, db, []byte(rec.Key))); len(unchanged) == maxNames {
				f.Unchanged(unchanged)
				unchanged = unchanged[:0]
			}
			return f.Err()
		})
		if err != nil {
			return lost, err
		}
		if len(unchanged) > 0 {
			f.Unchanged(unchanged)
		}
	}
	return lost, f.End()
}

var kinds = [...]rdb.Kind{
	store.TypeString: rdb.String, store.TypeHash: rdb.Hash, store.TypeList: rdb.List, store.TypeSet: rdb.Set, store.TypeSortedSet: rdb.SortedSet,
}

// writeKey writes a key. lost says that its fields have deadlines which are left out.
func writeKey(f *rdb.File, rec *store.Record, lives bool) (lost bool) {
	body, kind := rec.Value.Body(), kinds[rec.Value.Type()]
	var hash collection.Hash
	first := int64(0)
	if kind == rdb.Hash {
		hash = collection.HashOf(body, 0)
		if first = hash.Deadline(); !lives {
			lost, first = first != 0, 0
		}
	}
	f.Key([]byte(rec.Key), rec.Deadline, kind, rec.Value.Len(), first)
	switch kind {
	case rdb.String:
		f.Add(&rdb.Element{Name: rec.Value.Bytes()})
	case rdb.Hash:
		for e := range hash.All() {
			f.Add(&rdb.Element{Name: e.Name, Value: e.Value, Deadline: e.Deadline})
		}
	case rdb.List:
		list := collection.ListOf(body, 0)
		for item := range list.From(0) {
			f.Add(&rdb.Element{Name: item})
		}
	case rdb.Set:
		set := collection.SetOf(body, 0)
		for name := range set.All() {
			f.Add(&rdb.Element{Name: name})
		}
	case rdb.SortedSet:
		set := collection.SortedSetOf(body, 0)
		for m := range set.From(0) {
			f.Add(&rdb.Element{Name: m.Name, Score: m.Score})
		}
	}
	return lost
}
