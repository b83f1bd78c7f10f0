package respserver

import "github.com/holdfast/holdfast/internal/redis/acl"

// PortUsers are the users of a port that has only "default". Its password may be empty, for none.
func PortUsers(password string) *acl.Users {
	u := acl.Default()
	if password == "" {
		return acl.Join(u)
	}
	u, err := u.With(acl.Hashed(">" + password))
	if err != nil {
		panic(err)
	}
	return acl.Join(u)
}
