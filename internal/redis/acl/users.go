package acl

import (
	"cmp"
	"errors"
	"iter"
	"slices"
)

// MaxName is the maximum length of a user name, in bytes.
const MaxName = 255

// Limits on a user set, enforced by Users.CheckAdd.
const (
	maxUsers     = 10_000
	maxUsersSize = 16 << 20 // total length of the rules in bytes
)

var (
	errNameSpace = errors.New("Usernames can't contain spaces or null characters") //nolint:staticcheck // Redis's wording
	errName      = errors.New("user names must be 1 to 255 bytes long")
	errUsers     = errors.New("the number of ACL users cannot exceed 10000")
	errUsersSize = errors.New("the total size of all ACL rules cannot exceed 16 MiB")
)

// CheckName returns an error if name is not a valid user name.
func CheckName(name string) error {
	switch {
	case hasSpace(name):
		return errNameSpace
	case name == "" || len(name) > MaxName:
		return errName
	}
	return nil
}

// Users is an immutable set of users, safe for concurrent use. The zero value and nil are both the
// empty set.
type Users struct {
	byName map[string]*User
	sorted []*User
	size   int // total length of the rules in bytes

	interim bool // see Interim
}

// NewUsers returns a set of the given users. If several have the same name, the last one wins.
func NewUsers(users ...*User) *Users {
	s := &Users{byName: make(map[string]*User, len(users))}
	for _, u := range users {
		s.byName[u.name] = u
	}
	s.sorted = make([]*User, 0, len(s.byName))
	for _, u := range s.byName {
		s.sorted = append(s.sorted, u)
		s.size += u.size
	}
	slices.SortFunc(s.sorted, byName)
	return s
}

// Interim returns a copy of s that is marked as provisional, for use until the real set is known.
func (s *Users) Interim() *Users {
	next := *s
	next.interim = true
	return &next
}

// IsInterim reports whether the set was returned by Interim.
func (s *Users) IsInterim() bool { return s.interim }

func byName(a, b *User) int { return cmp.Compare(a.name, b.name) }

// Find returns the user with the given name, or nil. It does not allocate.
func (s *Users) Find(name string) *User {
	if s == nil {
		return nil
	}
	return s.byName[name]
}

// Len returns the number of users.
func (s *Users) Len() int {
	if s == nil {
		return 0
	}
	return len(s.sorted)
}

// CheckAdd returns an error if u has an invalid name or if adding u would exceed a limit.
func (s *Users) CheckAdd(u *User) error {
	if err := CheckName(u.name); err != nil {
		return err
	}
	if s == nil {
		return nil
	}
	n, size := len(s.sorted)+1, s.size+u.size
	if old := s.byName[u.name]; old != nil {
		n, size = n-1, size-old.size
	}
	switch {
	case n > maxUsers:
		return errUsers
	case size > maxUsersSize:
		return errUsersSize
	}
	return nil
}

// With returns a copy of s with u added, replacing any user of the same name.
func (s *Users) With(u *User) *Users {
	if s == nil {
		return NewUsers(u)
	}
	return NewUsers(append(slices.Clip(s.sorted), u)...)
}

// All iterates over the users in name order.
func (s *Users) All() iter.Seq[*User] {
	if s == nil {
		return func(func(*User) bool) {}
	}
	return slices.Values(s.sorted)
}
