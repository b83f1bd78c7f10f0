package store

import (
	"encoding/binary"
	"errors"

	"github.com/holdfast/holdfast/internal/sys/codec"
	"github.com/holdfast/holdfast/store/primacy"
)

// Import records the progress of replication from the cluster's peer, which is a Redis deployment
// or a primary cluster. It is immutable: every change creates a new Import.
type Import struct {
	// Version is incremented by every change. Each change specifies the version that it expects, so
	// the change is applied at most once even if its log entry is proposed again.
	Version uint64
	// Copying is set while a full sync is incomplete, so that the stream cannot be resumed.
	Copying bool
	// ReplicationID identifies the source's replication stream. Offset is the number of stream
	// bytes applied so far, and DB is the database selected at that offset.
	ReplicationID string
	Offset        int64
	DB            int
	Keys          int64 // number of keys copied by the current or last full sync
	// CompleteUntil is the cluster time (ms) up to which this cluster has all acknowledged writes.
	// It is a lower bound, and it is 0 if the cluster has no complete copy.
	CompleteUntil int64
	// Mark identifies a position in a primary cluster's history that has been fully applied here.
	// Later writes may have been applied too.
	Mark string
	// Halted is the reason why replication cannot continue without an operator, or "".
	Halted string
	// Findings holds the problems that the last preflight check found, one per line.
	Findings string
}

// ImportVersionGap separates the versions of a new import record from those of the previous one.
// It exceeds the number of steps that can be in flight, each of which expects the next version.
const ImportVersionGap = 1 << 32

// MaxImportBytes limits the total length of the strings in an Import.
const MaxImportBytes = 16 << 10

var errImport = errors.New("malformed import record")

func (i *Import) texts() []*string {
	return []*string{&i.ReplicationID, &i.Mark, &i.Halted, &i.Findings}
}

// Encode serializes the import for ParseImport. A nil Import encodes as "".
func (i *Import) Encode() string {
	if i == nil {
		return ""
	}
	b := append(binary.AppendUvarint(nil, i.Version), flag(i.Copying))
	for _, n := range []int64{i.Offset, int64(i.DB), i.Keys, i.CompleteUntil} {
		b = binary.AppendUvarint(b, uint64(n))
	}
	for _, text := range i.texts() {
		b = codec.AppendBytes(b, *text)
	}
	return string(b)
}

// ParseImport parses the output of Import.Encode.
func ParseImport(text string) (*Import, error) {
	if text == "" {
		return nil, nil //nolint:nilnil // nil means no import
	}
	r := codec.Reader{Rest: []byte(text)}
	i := &Import{Version: r.Uvarint(), Copying: r.Byte() == 1}
	i.Offset, i.DB, i.Keys, i.CompleteUntil = r.Int64(), int(r.Uvarint()), r.Int64(), r.Int64()
	size := 0
	for _, field := range i.texts() {
		*field = r.Text()
		size += len(*field)
	}
	if !r.Done() || size > MaxImportBytes || min(i.Offset, int64(i.DB), i.Keys, i.CompleteUntil) < 0 || i.Encode() != text {
		return nil, errImport
	}
	return i, nil
}

// Import returns the import record as of the last Update, or nil if there is none. There always is
// one while the cluster is replicating. It is lock-free.
func (s *Store) Import() *Import { return s.published.imported.Load() }

// Import returns the import record, or nil if there is none.
func (r *Reader) Import() *Import { return r.store.sys.Import }

// SetImport replaces the import record. The caller must not modify next afterward.
func (tx *Tx) SetImport(next *Import) {
	tx.undo.saveSystem(tx.store.sys)
	tx.store.sys.Import = next
}

// Primacy returns the primacy record as of the last Update, or nil if the cluster has never had
// a peer. It is lock-free.
func (s *Store) Primacy() *primacy.State { return s.published.primacy.Load() }

// Primacy returns the primacy record, or nil if the cluster has never had a peer.
func (r *Reader) Primacy() *primacy.State { return r.store.sys.Primacy }

// SetPrimacy replaces the primacy record. The caller must not modify next afterward.
func (tx *Tx) SetPrimacy(next *primacy.State) {
	if !tx.store.sys.Primacy.IsPrimary() && next.IsPrimary() {
		tx.sessions.promoted()
		if m := tx.SlotMap(); m != nil { // the peer may have migrated slots
			tx.SetSlotMap(m.Suspend())
		}
	}
	tx.undo.saveSystem(tx.store.sys)
	tx.store.sys.Primacy = next
}

// HasPassed reports whether a key with the given expire time (ms) has already expired. In a write
// transaction during an import it always returns false, because the source is responsible for
// deleting expired keys and may still extend their TTLs.
func (r *Reader) HasPassed(expireTime int64) bool { return expireTime <= r.now && !r.defersExpiry() }

// defersExpiry reports whether expired keys are kept until the import source deletes them. Reads
// inside View still hide such keys, as on a Redis replica.
func (r *Reader) defersExpiry() bool { return r.tx != nil && r.tx.Replicating() }

// Replicating reports whether writes come from an import source, a primary cluster or the source of
// a slot migration, where they have already been executed.
func (tx *Tx) Replicating() bool { return tx.staging || tx.store.sys.Primacy.Replicating() }

// expired reports whether the entry or any of its fields must be treated as expired.
func (r *Reader) expired(e entry) bool {
	return e.anyExpired(r.now) && !r.defersExpiry() && !r.store.sys.pins(e.key())
}
