package respserver

import (
	"slices"
	"time"

	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/pubsub"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// users returns the current ACL users of this port.
func (s *Server) users() *acl.Users {
	if s.cfg.Users != nil {
		return s.cfg.Users.Users()
	}
	return s.tuning().Users
}

// isPasswordless reports whether clients are logged in as the default user without a password.
func open(users *acl.Users) bool {
	u := users.Find(acl.DefaultName)
	return u != nil && u.On() && u.NoPass()
}

// login records the user and the credentials that a client authenticated with. It is immutable.
type login struct {
	name string
	hash string // password hash; empty if no password was given
	born uint64 // creation ID of the acl.User
	// upToDate is true if the node had the latest users at login. They may be stale while the node
	// is starting or has no contact with the master.
	sure bool
}

// isValid reports whether the login is still valid for users. As in Redis, a client stays logged in
// when its password changes or its user is disabled. But a login must not survive if the user was
// deleted and re-created, or if the password had already been changed before the login.
func (l *login) holds(users *acl.Users) bool {
	u := users.Find(l.name)
	if u == nil || users.IsInterim() {
		return u != nil
	}
	return l.sure && u.Born() == l.born || u.On() && u.Accepts(l.hash)
}

// identity is the user that a session runs as.
type identity struct {
	*login
	users *acl.Users // set in which user was looked up
	user  *acl.User  // nil once the user is deleted
}

func (c *client) become(users *acl.Users, name, hash string) {
	l := &login{name: name, hash: hash, sure: c.knows(users)}
	u := users.Find(name)
	if u != nil {
		l.born = u.Born()
	}
	c.sess.who = identity{l, users, u}
	c.card.login.Store(l)
}

// hasLatestUsers reports whether users is up to date. It must have been loaded after the role.
func (c *client) knows(users *acl.Users) bool {
	r := &c.state.role
	return !users.IsInterim() && (c.srv.cfg.Roles == nil || !r.Loading && (r.Master || r.LinkUp))
}

// refreshUser looks up the client's user again if the users have changed, and closes the connection
// if the login is no longer valid.
func (c *client) recognize() {
	who, users := &c.sess.who, c.srv.users()
	if users == who.users && (who.sure || !c.knows(users)) {
		return
	}
	if c.sess.authorized && !who.holds(users) {
		who.user, c.sess.authorized, c.life.ending = nil, false, true
		c.card.authorized.Store(false)
		return
	}
	c.become(users, who.name, who.hash)
	if !c.sess.authorized && open(users) {
		c.limit()
	}
}

// authenticate logs the client in. On failure it returns an error after a delay.
func (c *client) authenticate(name, password []byte) error {
	c.settle() // earlier commands run as the old user, and may modify the new one
	users, user, hash := c.srv.users(), string(name), acl.Hash(string(password))
	if !admits(users, user, hash) {
		c.srv.diag.access.note(c, &refusedAccess{reason: deniedLogin, object: c.now.call.Args[0], user: user, known: users.Find(user) != nil})
		c.delayRefusal()
		now := c.srv.users()
		// The user may have been replicated during the delay.
		if now == users || !admits(now, user, hash) {
			return resp.ErrWrongPass
		}
		users = now
	}
	c.failures = 0
	c.sess.authorized = true
	c.become(users, user, hash)
	c.recognize() // the users may have changed again
	c.limit()
	return nil
}

// dummyUser has a password so that rejecting an unknown user takes as long as rejecting a known
// one.
var nobody, _ = acl.Default().With(acl.Hashed(">nobody"))

// checkPassword reports whether the named user is enabled and has the given password hash.
func admits(users *acl.Users, name, hash string) bool {
	u := users.Find(name)
	if u == nil {
		_ = nobody.Accepts(hash)
		return false
	}
	return u.Accepts(hash) && u.On()
}

// The reply to a failed login is delayed with exponential backoff to slow down password guessing.
// Other connections are not affected.
const (
	firstDelay   = 30 * time.Millisecond
	longestDelay = time.Second
	// delayStep is how often a delayed connection checks whether it should close.
	delayStep = 50 * time.Millisecond
)

func (c *client) delayRefusal() {
	wait := min(firstDelay<<c.failures, longestDelay)
	if wait < longestDelay {
		c.failures++
	}
	c.card.delayed.Store(true)
	defer c.card.delayed.Store(false)
	c.idled += wait
	for wait > 0 && !c.life.is(stateClosing) && clock.Pause(c.life.ctx, min(wait, delayStep)) {
		wait -= delayStep
	}
}

// Trusted reports whether the client may stop the node, or block or redirect other clients. That
// requires a password or a local connection, because the Sentinel port often has no password.
func (c *client) Trusted() bool {
	u := c.sess.who.user
	return c.sess.authorized && u != nil && !u.NoPass() || c.sock.SameMachine()
}

// closeRevoked closes the connections whose login or permissions have been revoked.
func (s *Server) dismiss(users *acl.Users) {
	for _, c := range s.clients() {
		if c.card.authorized.Load() {
			c.pushes.dismissed(users)
		}
	}
}

// streamsAllowed reports whether u may run the client's active MONITOR or PSYNC, if any.
func (k *card) mayWatch(u *acl.User) bool {
	for _, asked := range []*entry{k.monitors.Load(), k.follows.Load()} {
		if asked != nil && !u.Permits(asked.spec.ACL()) {
			return false
		}
	}
	return true
}

// subscriptionsAllowed reports whether u may hold all of the client's subscriptions.
func (k *card) mayHear(u *acl.User) bool {
	s := k.topics.Load()
	if s == nil || u.Unrestricted() {
		return true
	}
	for k := range pubsub.Kinds {
		if slices.ContainsFunc(s.Names(k), func(name string) bool { return !u.Hears(name, k == pubsub.ToPattern) }) {
			return false
		}
	}
	return true
}
