package store

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/holdfast/holdfast/internal/redis/acl"
)

// UserRecord is the shared record of a user. Its contents are the rules that acl.User.Rules returns,
// each with its length before it. Another text of the same rules is another state: it needs a new
// apply level.
func UserRecord(u *acl.User) SharedChange {
	var b []byte
	for _, rule := range u.Rules() {
		b = append(binary.AppendUvarint(b, uint64(len(rule))), rule...)
	}
	return SharedChange{ID: SharedID{SharedUser, u.Name()}, Contents: string(b)}
}

// NoUser is the record that a user was deleted.
func NoUser(name string) SharedChange {
	return SharedChange{ID: SharedID{SharedUser, name}, Deleted: true}
}

var errUser = errors.New("the record of a user is malformed")

// parseUser is the user of a record.
func parseUser(name, contents string) (*acl.User, error) {
	var rules []string
	for b := []byte(contents); len(b) > 0; {
		n, size := binary.Uvarint(b)
		if size <= 0 || n > uint64(len(b)-size) {
			return nil, errUser
		}
		rules = append(rules, string(b[size:size+int(n)]))
		b = b[size+int(n):]
	}
	u, err := acl.New(name).With(rules...)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errUser, err)
	}
	return u, nil
}

// firstUsers are the users of a cluster in which nobody has changed any.
func firstUsers() *acl.Users { return acl.Join(acl.Default()) }

// users are those of before, after changes of the records.
func (s *SharedRecords) users(before *acl.Users, changes []SharedChange) (*acl.Users, error) {
	after := make([]*acl.User, 0, before.Len()+len(changes))
	changed := make(map[string]bool, len(changes))
	for i := range changes {
		id := changes[i].ID
		if id.Kind != SharedUser {
			continue
		}
		changed[id.Name] = true
		rec, known := s.byID[id]
		switch {
		case known && !rec.Deleted:
			u, err := parseUser(id.Name, rec.Contents)
			if err != nil {
				return nil, err
			}
			born := rec.Version
			if old := before.Find(id.Name); old != nil {
				born = old.Born()
			}
			after = append(after, u.BornIn(born))
		case id.Name == acl.DefaultName:
			after = append(after, acl.Default())
		}
	}
	for u := range before.All() {
		if !changed[u.Name()] {
			after = append(after, u)
		}
	}
	return acl.Join(after...), nil
}

// Users are the users of the cluster. It is nil until the cluster keeps some: then nothing is checked.
// They are in force for everything that begins after the change of a user was answered. It costs one
// atomic load.
func (s *Store) Users() *acl.Users { return s.published.users.Load() }

// showSystem has Users, Import and Fence return what the state has. The caller holds the exclusive lock.
func (s *Store) showSystem() {
	if now := s.sys.Users; s.published.users.Load() != now {
		s.published.users.Store(now)
	}
	if now := s.sys.Import; s.published.imported.Load() != now {
		s.published.imported.Store(now)
	}
	if now := s.sys.Fence; s.published.fence.Load() != now {
		s.published.fence.Store(now)
	}
	s.published.ops.Store(s.sys.Ops)
}

// Ops returns System.Ops as of the last completed Update, without taking the lock. Journals have
// received all changes up to that operation.
func (s *Store) Ops() uint64 { return s.published.ops.Load() }

// User is the user with this name, nil if there is none. Repeated for one user it costs a few
// nanoseconds.
func (r *Reader) User(name string) *acl.User {
	if u := r.lastUser.user; u != nil && r.lastUser.users == r.store.sys.Users && u.Name() == name {
		return u
	}
	r.lastUser.users = r.store.sys.Users
	r.lastUser.user = r.lastUser.users.Find(name)
	return r.lastUser.user
}

// Shows reports whether the user that User has found last may learn the name of a key. It is true if
// there was none.
func (r *Reader) Shows(key string) bool {
	if r.lastUser.user == nil {
		return true
	}
	sees, steps := r.lastUser.user.Sees(key)
	r.SpendTime(steps)
	return sees
}

// User is like that of a Reader.
func (f *Frozen) User(name string) *acl.User {
	f.user = f.system.Users.Find(name)
	return f.user
}

// Shows is like that of a Reader.
func (f *Frozen) Shows(key string) bool {
	if f.user == nil {
		return true
	}
	sees, _ := f.user.Sees(key)
	return sees
}

// KeepsUsers reports whether the cluster has users: then each command needs the permission of one.
func (r *Reader) KeepsUsers() bool { return r.store.sys.Users != nil }
