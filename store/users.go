package store

import (
	"errors"
	"fmt"
	"slices"

	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/sys/codec"
)

// UserRecord returns the shared record for a user. It contains the length-prefixed rules from
// acl.User.Rules. The encoding is part of the replicated state, so changing the textual form of the
// rules requires a new apply level.
func UserRecord(u *acl.User) SharedChange {
	var b []byte
	for _, rule := range u.Rules() {
		b = codec.AppendBytes(b, rule)
	}
	return SharedChange{ID: SharedID{SharedUser, u.Name()}, Contents: string(b)}
}

// UserDeletion returns the change that deletes a user.
func UserDeletion(name string) SharedChange {
	return SharedChange{ID: SharedID{SharedUser, name}, Deleted: true}
}

var errUser = errors.New("malformed user record")

// ParseUser is the inverse of UserRecord.
func ParseUser(name, contents string) (*acl.User, error) {
	var rules []string
	r := codec.Reader{Rest: []byte(contents)}
	for len(r.Rest) > 0 {
		rules = append(rules, r.Text())
	}
	if r.Bad {
		return nil, errUser
	}
	u, err := acl.New(name).With(rules...)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errUser, err)
	}
	return u, nil
}

func initialUsers() *acl.Users { return acl.NewUsers(acl.Default()) }

// users returns a copy of before in which the users affected by changes are reloaded from s.
func (s *SharedRecords) users(before *acl.Users, changes []SharedChange) (*acl.Users, error) {
	after := make([]*acl.User, 0, before.Len()+len(changes))
	changed := make(map[string]bool, len(changes))

	// A user from the config files counts as newly created, so its clients stay logged in only if
	// their passwords are still valid. On Redis, the restart that applies an edit disconnects them.
	// CreatedAt is local to the node, so this does not depend on the apply level.
	fromFiles := slices.ContainsFunc(changes, func(c SharedChange) bool { return c.ID == ConfigID })

	for i := range changes {
		id := changes[i].ID
		if id.Kind != SharedUser {
			continue
		}
		changed[id.Name] = true
		rec, known := s.byID[id]
		switch {
		case known:
			u, err := ParseUser(id.Name, rec.Contents)
			if err != nil {
				return nil, err
			}
			created := rec.Version
			if old := before.Find(id.Name); old != nil && !fromFiles {
				created = old.CreatedAt()
			}
			after = append(after, u.WithCreatedAt(created))
		case id.Name == acl.DefaultName:
			after = append(after, acl.Default())
		}
	}
	for u := range before.All() {
		if !changed[u.Name()] {
			after = append(after, u)
		}
	}
	return acl.NewUsers(after...), nil
}

// Users returns the cluster's users. It returns nil if they have not been initialized, in which
// case no permissions are checked. A change to a user applies to every command that starts after
// the change was acknowledged. Users is lock-free.
func (s *Store) Users() *acl.Users { return s.published.users.Load() }

// setSystem makes the given system state visible to lock-free methods such as Users and Ops.
// The caller must hold the exclusive lock.
func (p *published) setSystem(sys *System) {
	if last := p.policies.Load(); last == nil || !slices.Equal(*last, sys.Policies) {
		current := sys.Policies
		p.policies.Store(&current)
	}
	if current := sys.Users; p.users.Load() != current {
		p.users.Store(current)
	}
	if current := sys.Import; p.imported.Load() != current {
		p.imported.Store(current)
	}
	if current := sys.Primacy; p.primacy.Load() != current {
		p.primacy.Store(current)
	}
	if current := sys.SlotMap; p.slotMap.Load() != current {
		p.slotMap.Store(current)
	}
	if current := sys.Subscriptions; p.subscriptions.Load() != current {
		p.subscriptions.Store(current)
	}
	p.ops.Store(sys.Ops)
}

// Ops returns System.Ops as of the last completed Update, without taking the lock. Journals have
// received all changes up to that operation.
func (s *Store) Ops() uint64 { return s.published.ops.Load() }

// User returns the named user, or nil. Repeated lookups of the same user take a few nanoseconds.
func (r *Reader) User(name string) *acl.User {
	if u := r.lastUser.user; u != nil && r.lastUser.users == r.store.sys.Users && u.Name() == name {
		return u
	}
	r.lastUser.users = r.store.sys.Users
	r.lastUser.user = r.lastUser.users.Find(name)
	return r.lastUser.user
}

// Caller returns the most recent result of Reader.User.
func (r *Reader) Caller() *acl.User { return r.lastUser.user }

// CanSeeKey reports whether the user most recently returned by Reader.User may see the name of the
// given key. It returns true if that user is nil.
func (r *Reader) CanSeeKey(key string) bool {
	if hidden := r.store.sys.hides(key); hidden || r.lastUser.user == nil {
		return !hidden
	}
	sees, steps := r.lastUser.user.CanSeeKey(key)
	r.SpendTime(steps)
	return sees
}

// User is like Reader.User.
func (f *Frozen) User(name string) *acl.User {
	f.user = f.system.Users.Find(name)
	return f.user
}

// Caller is like Reader.Caller.
func (f *Frozen) Caller() *acl.User { return f.user }

// CanSeeKey is like Reader.CanSeeKey.
func (f *Frozen) CanSeeKey(key string) bool {
	if hidden := f.system.hides(key); hidden || f.user == nil {
		return !hidden
	}
	sees, _ := f.user.CanSeeKey(key)
	return sees
}

// HasUsers reports whether the cluster's users have been initialized, and therefore whether
// permissions are enforced.
func (r *Reader) HasUsers() bool { return r.store.sys.Users != nil }
