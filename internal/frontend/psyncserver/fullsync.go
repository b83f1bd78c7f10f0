package psyncserver

import (
	"fmt"
	"io"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/collection"
	"github.com/holdfast/holdfast/internal/redis/rdb"
	"github.com/holdfast/holdfast/store"
	"github.com/holdfast/holdfast/store/slotmap"
)

// sendAll sends the view as an RDB file delimited by EOF marks. It reports whether field TTLs were
// omitted because the replica does not support them.
func (u *Server) sendAll(to io.Writer, view *store.Frozen, r *Request) (lost bool, err error) {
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

// maxNames is the number of key hashes per batch of unchanged keys.
const maxNames = 4096

// expiryMargin is a safety margin in milliseconds. An unchanged key that expires within this margin
// is resent, because the standby may already have expired it; see Request.Clock.
const expiryMargin = 10_000

// firstExpiry returns the earliest expire time of a key and its fields, or 0 if none is set.
func firstExpiry(rec *store.Record) int64 {
	body := rec.Value.Body()
	return collection.Earlier(rec.ExpireTime, body.NextExpiry())
}

// writeFile writes the view as an RDB file. Unchanged keys are identified by seeded hashes.
func (u *Server) writeFile(to io.Writer, view *store.Frozen, r *Request, seed string) (lost bool, err error) {
	sys := view.System()
	horizon := max(view.Now(), r.Clock) + expiryMargin
	f := rdb.NewFile(to, sys.Scripts.Len(store.ScriptLibrary) > 0, r.FieldTTLs)
	f.Aux("redis-ver", u.cfg.Version)
	f.Aux("redis-bits", "64")
	f.Aux("ctime", fmt.Sprint(view.Now()/1000))
	for _, code := range sys.Scripts.All(store.ScriptLibrary) {
		f.Library(code)
	}
	if r.FieldTTLs { // the replica is a standby cluster
		writeTombstones(f, view.Sessions())
	}
	for db := 0; db < view.Databases() && !r.Functions; db++ {
		if view.Len(db) == 0 {
			continue
		}
		f.Database(db, view.Len(db))
		var unchanged []uint64
		epoch := view.DBMeta(db).Epoch
		err := view.Each(db, func(rec store.Record) error {
			if end := firstExpiry(&rec); r.Since == 0 || epoch > r.Since || rec.ChangedSince(r.Since) || end != 0 && end < horizon {
				lost = writeKey(f, &rec, r.FieldTTLs) || lost
				return f.Err()
			}
			if unchanged = append(unchanged, rdb.Fingerprint(seed, db, []byte(rec.Key))); len(unchanged) == maxNames {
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
	return lost, f.Finish()
}

// tombstoneBatchBytes limits a batch of tombstones to what a standby applies in a few milliseconds.
const tombstoneBatchBytes = 16 << 10

// writeTombstones writes all tombstones and blocks. It writes a batch even if there are none, so
// that a standby can tell this from a release that does not send them.
func writeTombstones(f *rdb.File, view store.SessionView) {
	var batch []byte
	for record := range view.TombstoneRecords(slotmap.All()) {
		if len(batch)+len(record) > tombstoneBatchBytes {
			f.Tombstones(batch)
			batch = batch[:0]
		}
		if f.Err() != nil {
			return
		}
		batch = append(batch, record...)
	}
	f.Tombstones(batch)
}

// writeKey writes one key and reports whether its field TTLs were omitted.
func writeKey(f *rdb.File, rec *store.Record, fieldTTLs bool) (lost bool) {
	body := rec.Value.Body()
	if rec.Value.Type() == store.TypeStream {
		s := collection.StreamOf(body, 0)
		f.Stream([]byte(rec.Key), rec.ExpireTime, &s)
		return false
	}
	first := body.NextExpiry()
	if !fieldTTLs {
		lost, first = first != 0, 0
	}
	f.Key([]byte(rec.Key), rec.ExpireTime, command.DumpKind(rec.Value.Type()), rec.Value.Len(), first)
	command.DumpElements(rec.Value, func(e rdb.Element) { f.Add(&e) })
	return lost
}
