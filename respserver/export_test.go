package respserver

import "github.com/holdfast/holdfast/internal/redis/acl"

// PortUsers returns a user set that contains only the default user. If password is empty, that user
// needs no password.
func PortUsers(password string) *acl.Users {
	u := acl.Default()
	if password == "" {
		return acl.NewUsers(u)
	}
	u, err := u.With(acl.HashRule(">" + password))
	if err != nil {
		panic(err)
	}
	return acl.NewUsers(u)
}
