package store

import (
	"cmp"
	"encoding/binary"
	"errors"
	"iter"
	"maps"
	"slices"

	"github.com/zeebo/xxh3"
)

// SharedKind is the kind of a shared record.
type SharedKind uint8

// Shared record kinds. The values are part of the snapshot format.
const (
	SharedUser   SharedKind = 1 // a user's ACL rules; see UserRecord
	SharedPolicy SharedKind = 2 // a session policy; see PolicyRecord
	SharedConfig SharedKind = 3 // what the members' config files specify; see ConfigID
)

// SharedID identifies a shared record.
type SharedID struct {
	Kind SharedKind
	Name string
}

// ConfigID identifies the only record of kind SharedConfig. The store does not interpret it.
var ConfigID = SharedID{Kind: SharedConfig}

// Shared is a replicated record stored outside the keyspace, such as a user.
type Shared struct {
	Version  uint64 // number of the operation that wrote the record
	Contents string // the format depends on the kind
}

// Limits on shared records. A change that exceeds them is rejected.
const (
	MaxShared         = 10_000   // maximum number of records
	MaxSharedBytes    = 64 << 20 // maximum total size of names and contents
	MaxSharedName     = 1 << 10
	MaxSharedContents = 4 << 20
)

// Errors returned when a change exceeds the limits on shared records.
var (
	ErrSharedFull = errors.New("too many shared records")
	ErrSharedSize = errors.New("shared record is too large")
)

// SharedRecords holds a cluster's shared records. It is immutable and safe for concurrent use. A
// nil *SharedRecords is empty.
type SharedRecords struct {
	byID   map[SharedID]Shared
	digest uint64 // sum of the record hashes
	bytes  int
}

// Get returns the record with the given ID.
func (s *SharedRecords) Get(id SharedID) (rec Shared, known bool) {
	if s == nil {
		return rec, false
	}
	rec, known = s.byID[id]
	return rec, known
}

// Len returns the number of records.
func (s *SharedRecords) Len() int {
	if s == nil {
		return 0
	}
	return len(s.byID)
}

// All iterates over the records, sorted by kind and name.
func (s *SharedRecords) All() iter.Seq2[SharedID, Shared] {
	return func(yield func(SharedID, Shared) bool) {
		if s == nil {
			return
		}
		ids := slices.SortedFunc(maps.Keys(s.byID), func(a, b SharedID) int {
			return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name))
		})
		for _, id := range ids {
			if !yield(id, s.byID[id]) {
				return
			}
		}
	}
}

// clone returns a copy that may be modified until it is published.
func (s *SharedRecords) clone() *SharedRecords {
	if s == nil {
		return &SharedRecords{byID: map[SharedID]Shared{}}
	}
	next := *s
	next.byID = make(map[SharedID]Shared, len(s.byID)+1)
	maps.Copy(next.byID, s.byID)
	return &next
}

// put stores a record. s must be an unpublished clone.
func (s *SharedRecords) put(id SharedID, rec Shared) error {
	if len(id.Name) > MaxSharedName || len(rec.Contents) > MaxSharedContents {
		return ErrSharedSize
	}
	s.drop(id)
	s.byID[id] = rec
	s.digest += rec.digest(id)
	s.bytes += len(id.Name) + len(rec.Contents)
	return nil
}

// drop deletes a record if it exists. s must be an unpublished clone.
func (s *SharedRecords) drop(id SharedID) {
	if rec, known := s.byID[id]; known {
		delete(s.byID, id)
		s.digest -= rec.digest(id)
		s.bytes -= len(id.Name) + len(rec.Contents)
	}
}

func (s *SharedRecords) overLimit() bool {
	return len(s.byID) > MaxShared || s.bytes > MaxSharedBytes
}

func (r *Shared) digest(id SharedID) uint64 {
	b := append(make([]byte, 0, 256), byte(id.Kind))
	b = binary.LittleEndian.AppendUint64(b, r.Version)
	b = appendString(b, id.Name)
	return mix(xxh3.Hash(appendString(b, r.Contents)))
}

func (s *SharedRecords) recompute() (sum uint64) {
	for id, rec := range s.All() {
		sum += rec.digest(id)
	}
	return sum
}

// SharedChange updates or deletes a shared record.
type SharedChange struct {
	ID       SharedID
	Contents string
	Deleted  bool
}

// PutShared applies the changes atomically. The first call, even one without changes, also enables
// replicated users: from then on System.Users is not nil.
func (tx *Tx) PutShared(changes ...SharedChange) error {
	s := tx.store
	next, users := s.sys.Shared.clone(), s.sys.Users
	if users == nil {
		users = initialUsers()
	}
	for i := range changes {
		c := &changes[i]
		tx.Spend(int64(len(c.ID.Name) + len(c.Contents)))
		if c.Deleted {
			next.drop(c.ID)
		} else if err := next.put(c.ID, Shared{Version: tx.version(), Contents: c.Contents}); err != nil {
			return err
		}
	}
	if next.overLimit() {
		return ErrSharedFull
	}
	users, err := next.users(users, changes)
	if err != nil {
		return err
	}
	policies, err := next.policies(s.sys.Policies, changes, len(s.dbs))
	if err != nil {
		return err
	}
	tx.sessions.settle()
	tx.sessions.save()
	tx.undo.saveSystem(s.sys)
	before := s.sys.Policies
	s.sys.Shared, s.sys.Users, s.sys.Policies, s.sessions = next, users, policies, s.sessions.with(policies)
	tx.sessions.policiesChanged(before)
	return nil
}
