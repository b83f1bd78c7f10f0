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

// ParkIdle tells the idle connections to park without waiting for parkTicks, and returns how many
// connections have parked.
func (s *Server) ParkIdle() int {
	for _, c := range s.clients() {
		c.parkIfIdle(s.tick.Load() + parkTicks + 1)
	}
	return s.Parked()
}

// Parked returns the number of parked connections.
func (s *Server) Parked() (parked int) {
	for _, c := range s.clients() {
		if c.lc.is(stateParked) {
			parked++
		}
	}
	return parked
}
