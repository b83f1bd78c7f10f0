package acl

import (
	"cmp"
	"errors"
	"iter"
	"slices"
)

// MaxName is the longest name of a user, in bytes.
const MaxName = 255

// Limits of a set of users, for those who add to it; see Users.Admits.
const (
	maxUsers     = 10_000
	maxUsersSize = 16 << 20 // bytes of the rules
)

var (
	errNameSpace = errors.New("Usernames can't contain spaces or null characters") //nolint:staticcheck // Redis's wording
	errName      = errors.New("the name of a user must have 1 to 255 bytes")
	errUsers     = errors.New("there cannot be more than 10000 users")
	errUsersSize = errors.New("the rules of all users together cannot be longer than 16 MiB")
)

// CheckName returns an error if no user can have this name.
func CheckName(name string) error {
	switch {
	case hasSpace(name):
		return errNameSpace
	case name == "" || len(name) > MaxName:
		return errName
	}
	return nil
}

// Users is a set of users. It never changes, and is safe for concurrent use. Its zero value and nil
// are the empty set.
type Users struct {
	byName map[string]*User
	sorted []*User // by name
	size   int     // bytes of the rules

	interim bool // see Interim
}

// Join is the set of these users. Of several with one name it has the last.
func Join(users ...*User) *Users {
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

// Interim is the same set, as it is in force until the right one is known.
func (s *Users) Interim() *Users {
	next := *s
	next.interim = true
	return &next
}

// IsInterim reports whether Interim has made the set.
func (s *Users) IsInterim() bool { return s.interim }

func byName(a, b *User) int { return cmp.Compare(a.name, b.name) }

// Find is the user with this name, or nil. It allocates nothing.
func (s *Users) Find(name string) *User {
	if s == nil {
		return nil
	}
	return s.byName[name]
}

// Len is the number of users.
func (s *Users) Len() int {
	if s == nil {
		return 0
	}
	return len(s.sorted)
}

// Admits returns an error if the set would exceed a limit with u.
func (s *Users) Admits(u *User) error {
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

// With is the set with u in place of the user of that name.
func (s *Users) With(u *User) *Users {
	if s == nil {
		return Join(u)
	}
	return Join(append(slices.Clip(s.sorted), u)...)
}

// All are the users in the order of their names.
func (s *Users) All() iter.Seq[*User] {
	if s == nil {
		return func(func(*User) bool) {}
	}
	return slices.Values(s.sorted)
}
