package respserver

import "github.com/holdfast/holdfast/internal/redis/acl"

// PortUsers returns a user set with only the default user. An empty password means none.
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
