package respserver

import (
	"slices"
	"time"

	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/pubsub"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// users are the present users of this port.
func (s *Server) users() *acl.Users {
	if s.cfg.Users != nil {
		return s.cfg.Users.Users()
	}
	return s.tuning().Users
}

// open reports whether clients need no password: they are the user "default" from the start.
func open(users *acl.Users) bool {
	u := users.Find(acl.DefaultName)
	return u != nil && u.On() && u.NoPass()
}

// login is as whom a client was let in, and what that rests on. It never changes.
type login struct {
	name string
	hash string // of the password; "" if none was given
	born uint64 // acl.User.Born
	// sure says that this node had the newest users. While it starts, or has no contact with the master,
	// it may have old ones.
	sure bool
}

// holds reports whether the login is still good with these users. Like in Redis a client stays logged
// in when its password changes, and when its user is switched off. But the new user must not let in
// whoever knew the password of a deleted one, or one that was changed before the login.
func (l *login) holds(users *acl.Users) bool {
	u := users.Find(l.name)
	if u == nil || users.IsInterim() {
		return u != nil
	}
	return l.sure && u.Born() == l.born || u.On() && u.Accepts(l.hash)
}

// identity is as whom the client is served. It belongs to the session.
type identity struct {
	*login
	users *acl.Users // in which user was found
	user  *acl.User  // nil once the user was deleted
}

// become has the client served as a user.
func (c *client) become(users *acl.Users, name, hash string) {
	l := &login{name: name, hash: hash, sure: c.knows(users)}
	u := users.Find(name)
	if u != nil {
		l.born = u.Born()
	}
	c.sess.who = identity{l, users, u}
	c.card.login.Store(l)
}

// knows reports whether users are the newest, if they were read after the role.
func (c *client) knows(users *acl.Users) bool {
	r := &c.state.role
	return !users.IsInterim() && (c.srv.cfg.Roles == nil || !r.Loading && (r.Master || r.LinkUp))
}

// recognize looks the client's user up if the users have changed. The connection ends if the login does
// not hold any more.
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

// authenticate logs the client in, or answers for it after a pause.
func (c *client) authenticate(name, password []byte) error {
	c.settle() // the commands before this one may be about the user, and belong to the old one
	users, user, hash := c.srv.users(), string(name), acl.Hash(string(password))
	if !admits(users, user, hash) {
		c.srv.diag.access.note(c, &refusedAccess{reason: deniedLogin, object: c.now.call.Args[0], user: user, known: users.Find(user) != nil})
		c.delayRefusal()
		now := c.srv.users()
		if now == users || !admits(now, user, hash) { // the user may have arrived meanwhile
			return resp.ErrWrongPass
		}
		users = now
	}
	c.failures = 0
	c.sess.authorized = true
	c.become(users, user, hash)
	c.recognize() // they may have changed since
	c.limit()
	return nil
}

// nobody has a password, so that an unknown name is refused as late as a known one.
var nobody, _ = acl.Default().With(acl.Hashed(">nobody"))

// admits reports whether the password with this hash is right for the user with this name.
func admits(users *acl.Users, name, hash string) bool {
	u := users.Find(name)
	if u == nil {
		_ = nobody.Accepts(hash)
		return false
	}
	return u.Accepts(hash) && u.On()
}

// The reply to a failed login waits, longer each time, so that passwords cannot be guessed quickly.
// Only the connection itself waits.
const (
	firstDelay   = 30 * time.Millisecond
	longestDelay = time.Second
	// delayStep is how soon a waiting connection notices that it is to be closed.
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

// Trusted reports whether the client may stop the node, hold up others, or lead them elsewhere: it
// has given a password, or it is on this machine. A Sentinel port often has no password, and not
// everybody who reaches it may do that.
func (c *client) Trusted() bool {
	u := c.sess.who.user
	return c.sess.authorized && u != nil && !u.NoPass() || c.sock.SameMachine()
}

// dismiss closes the connections that dismissed is about.
func (s *Server) dismiss(users *acl.Users) {
	for _, c := range s.clients() {
		if c.card.authorized.Load() {
			c.pushes.dismissed(users)
		}
	}
}

// mayWatch reports whether u may have what MONITOR shows, or PSYNC, if the client has asked for that.
func (k *card) mayWatch(u *acl.User) bool {
	for _, asked := range []*entry{k.monitors.Load(), k.follows.Load()} {
		if asked != nil && !u.Permits(asked.spec.ACL()) {
			return false
		}
	}
	return true
}

// mayHear reports whether u may be subscribed to what the client is subscribed to.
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
