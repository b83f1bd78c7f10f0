package verify

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit"
)

const (
	userPassword = "a-test-password"
	// maxRevokedUsers is the number of revoked users that are kept. Older ones are deleted.
	maxRevokedUsers = 8
)

// usersWorkload checks that revocations are enforced. It repeatedly creates a user, logs in on
// every node, revokes the user's access and then tries old and new connections. Names are never
// reused, so a revocation is permanent.
type usersWorkload struct {
	revoked []*testUser
}

// revocation is a way to take access away from a user.
type revocation struct {
	rules []string // for ACL SETUSER, or nil for ACL DELUSER
	// What the revocation forbids. As in Redis, a connection stays authenticated if its password is
	// removed or its user is disabled.
	login, read, write bool
}

func revocations() []revocation {
	return []revocation{
		{login: true, read: true, write: true},
		{rules: []string{"-get", "-set"}, read: true, write: true},
		{rules: []string{"resetkeys"}, read: true, write: true},
		{rules: []string{"-@write"}, write: true},
		{rules: []string{"resetpass", ">another-password"}, login: true},
		{rules: []string{"off"}, login: true},
	}
}

type testUser struct {
	name string
	revocation
	revokedAt time.Duration // when the revocation was acknowledged; 0 before it is attempted
}

// accessAttempt is what one connection could do as a user.
type accessAttempt struct {
	node   string
	master bool // the node was confirmed as the master at the start of the attempt
	// The replies to AUTH, GET and SET, or the zero value if there was none.
	login, read, write testkit.Reply
	period
}

// userSession is a connection that logged in before the revocation.
type userSession struct {
	*link
	node Node
}

func (w *usersWorkload) Run(ctx context.Context, e *Env) {
	for n := 0; e.Pause(ctx); n++ {
		u := &testUser{name: fmt.Sprint(e.Name, "-", n), revocation: revocations()[e.IntN(len(revocations()))]}
		grant := []string{"ACL", "SETUSER", u.name, "on", ">" + userPassword, "~" + e.Name + ":*", "+get", "+set", "+role"}
		// A grant in doubt could take effect after the revocation, so its user is abandoned.
		if administer(e, grant...) {
			w.exercise(ctx, e, u)
		}
		if len(w.revoked) > maxRevokedUsers && administer(e, "ACL", "DELUSER", w.revoked[0].name) {
			w.revoked = w.revoked[1:]
		}
	}
}

// administer sends a command to a random node and reports whether it succeeded.
func administer(e *Env, args ...string) bool {
	n := e.anyNode()
	_, err := e.Query(n.Data, args...)
	e.Event(e.Name, fmt.Sprintf("%s on %s -> error %v", strings.Join(args, " "), n.ID, err))
	return err == nil
}

// exercise logs in as u, revokes u's access and keeps trying to use it for up to 15 seconds.
func (w *usersWorkload) exercise(ctx context.Context, e *Env, u *testUser) {
	var sessions []userSession
	for _, n := range e.Nodes() {
		s := userSession{e.linkTo(n.Data), n}
		defer s.close()
		if ctx.Err() == nil && s.attempt(e, u, true).login.Type == '+' && s.conn != nil {
			sessions = append(sessions, s)
		}
	}
	revoke := append([]string{"ACL", "SETUSER", u.name}, u.rules...)
	if u.rules == nil {
		revoke[1] = "DELUSER"
	}
	for !administer(e, revoke...) {
		if !e.Pause(ctx) {
			return
		}
	}
	u.revokedAt = clock.Mono()
	w.revoked = append(w.revoked, u)
	for end := u.revokedAt + time.Duration(e.IntN(15000))*time.Millisecond; ctx.Err() == nil; {
		for _, s := range sessions {
			if s.conn != nil && ctx.Err() == nil {
				s.attempt(e, u, false)
			}
		}
		loginAttempt(e, e.anyNode(), w.revoked[e.IntN(len(w.revoked))])
		if !clock.Sleep(ctx, 200*time.Millisecond) || !e.Pause(ctx) || clock.Mono() > end {
			return
		}
	}
}

// loginAttempt tries u's access on a new connection.
func loginAttempt(e *Env, n Node, u *testUser) accessAttempt {
	s := userSession{e.linkTo(n.Data), n}
	defer s.close()
	return s.attempt(e, u, true)
}

// attempt optionally logs in, then reads and writes, and checks the replies. It never reconnects,
// because a new connection would belong to the default user.
func (s userSession) attempt(e *Env, u *testUser, login bool) accessAttempt {
	role := s.do("ROLE")
	a := accessAttempt{node: s.node.ID, master: isMasterRole(role.Reply)}
	if login && s.conn != nil {
		a.login = s.do("AUTH", u.name, userPassword).Reply
	}
	if s.conn != nil && (!login || a.login.Type == '+') {
		a.read = s.do("GET", e.Name+":key").Reply
		if s.conn != nil {
			a.write = s.do("SET", e.Name+":key", u.name).Reply
		}
	}
	a.period = period{role.Start, clock.Mono()}
	if err := u.check(&e.Target, &a); err != nil {
		e.Violatef("P7", "%v", err)
	}
	if u.revokedAt == 0 && a.write.Type == '+' {
		e.Count("users: writes before revocation")
	} else if u.revokedAt > 0 && a.denied() {
		e.Count("users: denials after revocation")
	}
	return a
}

// denied reports whether any command failed for lack of permission.
func (a *accessAttempt) denied() bool {
	for _, r := range []testkit.Reply{a.login, a.read, a.write} {
		if code, _, _ := strings.Cut(string(r.Text), " "); r.Type == '-' && (code == "WRONGPASS" || code == "NOPERM") {
			return true
		}
	}
	return false
}

// check returns an error if an attempt contradicts the user's state. Only the master must enforce a
// change at once, but it executes every write and every forwarded read.
func (u *testUser) check(t *Target, a *accessAttempt) error {
	if u.revokedAt == 0 {
		return testkit.Check(!a.master || !a.denied(), "the master %s denied access to the new user %s at %v: %v, %v, %v",
			a.node, u.name, a.period, a.login, a.read, a.write)
	}
	var action string
	switch {
	case u.login && a.master && a.login.Type == '+':
		action = "log in"
	case u.read && (a.master || t.Forwarding && !t.LocalReads) && a.read.Type == '$':
		action = "read"
	case u.write && a.write.Type == '+':
		action = "write"
	default:
		return nil
	}
	how := "ACL DELUSER"
	if u.rules != nil {
		how = "ACL SETUSER " + strings.Join(u.rules, " ")
	}
	return fmt.Errorf("%s could %s on %s at %v, although %s was acknowledged at %.3fs",
		u.name, action, a.node, a.period, how, u.revokedAt.Seconds())
}

func (w *usersWorkload) Check(e *Env) {
	users := w.revoked
	if len(users) == 0 {
		users = []*testUser{{name: e.Name + "-unknown", revocation: revocations()[0], revokedAt: clock.Mono()}}
	}
	e.settle("P7", func() error {
		for _, u := range users {
			answered := false
			for _, n := range e.Nodes() {
				a := loginAttempt(e, n, u)
				answered = answered || a.master && (a.denied() || a.write.Type == '+')
			}
			if !answered {
				return fmt.Errorf("no master responded to an attempt to log in as %s", u.name)
			}
		}
		return nil
	})
}
