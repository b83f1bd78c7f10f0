package respserver

import (
	"bytes"
	"slices"
	"time"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/frontend/aclapi"
	"github.com/holdfast/holdfast/internal/frontend/clientconn"
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/pubsub"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/security/audit"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store"
)

func (s *Server) users() *acl.Users {
	if s.cfg.Users != nil {
		return s.cfg.Users.Users()
	}
	return s.runtimeConfig().Users
}

// isPasswordless reports whether clients are automatically logged in as the default user, without a
// password.
func isPasswordless(users *acl.Users) bool {
	u := users.Find(acl.DefaultName)
	return u != nil && u.Enabled() && u.NoPass()
}

// credential is the proof that a client gave of its identity. The zero value is no proof.
type credential struct {
	hash        string // of the password
	certificate bool   // the client's certificate names the user
}

// login records how a client authenticated. It is immutable.
type login struct {
	credential
	name   string
	userID uint64 // distinguishes the user from a later one with the same name
	// upToDate is true if the node's ACL users were current at login. They can be stale while the
	// node is starting or has no contact with the master.
	upToDate bool
}

// isValid reports whether the login is still valid for the given user set. As in Redis, a client
// stays logged in when a command changes its password or disables its user. However, the login is
// checked again if the user was re-created or edited in the config files, or if the node's users
// were stale at login.
func (l *login) isValid(users *acl.Users) bool {
	u := users.Find(l.name)
	if u == nil || users.IsInterim() {
		return u != nil
	}
	return l.upToDate && u.CreatedAt() == l.userID || u.Enabled() && (l.certificate || u.Accepts(l.hash))
}

type identity struct {
	*login
	users *acl.Users // the set in which user was looked up
	user  *acl.User  // nil once the user is deleted
}

func (c *client) setUser(users *acl.Users, name string, proof credential) {
	l := &login{credential: proof, name: name, upToDate: c.hasLatestUsers(users)}
	u := users.Find(name)
	if u != nil {
		l.userID = u.CreatedAt()
	}
	c.sess.identity = identity{l, users, u}
	c.info.login.Store(l)
}

// hasLatestUsers reports whether the given user set is up to date. The caller must load the set
// after loading the client's role.
func (c *client) hasLatestUsers(users *acl.Users) bool {
	r := &c.state.role
	return !users.IsInterim() && (c.srv.cfg.Roles == nil || !r.Loading && (r.Master || r.LinkUp))
}

// refreshUser looks up the client's user again if the user set has changed. It closes the
// connection if the login is no longer valid.
func (c *client) refreshUser() {
	id, users := &c.sess.identity, c.srv.users()
	if users == id.users && (id.upToDate || !c.hasLatestUsers(users)) {
		return
	}
	if c.sess.authorized && !id.isValid(users) {
		id.user, c.sess.authorized, c.lc.closing = nil, false, true
		c.info.authorized.Store(false)
		return
	}
	c.setUser(users, id.name, id.credential)
	if !c.sess.authorized && isPasswordless(users) {
		c.applyLimits()
	}
}

// authenticate logs the client in. A failed login returns its error after a delay.
func (c *client) authenticate(name, password []byte) error {
	c.runSegment() // earlier commands must run as the previous user and may change the ACL rules
	users, user, hash := c.srv.users(), string(name), acl.Hash(string(password))
	if !checkPassword(users, user, hash) {
		c.logDenial(aclapi.FailedLogin(user, users.Find(user) != nil, c.current.call.Args[0]))
		c.delayAuthFailure()
		now := c.srv.users()
		// The user may have been replicated from the master during the delay.
		if now == users || !checkPassword(now, user, hash) {
			err := c.loginError(now)
			c.auditFailedLogin(audit.ActionPassword, user, err)
			return err
		}
		users = now
	}
	c.authFailures = 0
	c.logIn(users, user, credential{hash: hash})
	return nil
}

// loginError returns the error for a login that users does not accept. A node that is replaying its
// log may not have reached the entry that added the password, so it asks the client to retry.
func (c *client) loginError(users *acl.Users) error {
	if c.state.role.Loading && !users.IsInterim() {
		return resp.ErrLoginLoading
	}
	return resp.ErrWrongPass
}

func (c *client) logIn(users *acl.Users, name string, proof credential) {
	c.sess.authorized = true
	c.setUser(users, name, proof)
	c.refreshUser() // the users may have changed again
	c.applyLimits()
}

// authenticateCertificate logs a new client in as the first enabled user that its certificate
// names. As in Redis, the client otherwise remains the default user.
func (c *client) authenticateCertificate() {
	field := c.srv.runtimeConfig().CertificateUser
	users, names := c.srv.users(), certificateNames(c.sock, field)
	for _, name := range names {
		if u := users.Find(name); u != nil && u.Enabled() {
			c.logIn(users, name, credential{certificate: true})
			return
		}
	}
	if len(names) > 0 {
		c.logDenial(aclapi.UnknownCertificate(names[0], users.Find(names[0]) != nil, field))
		c.auditFailedLogin(audit.ActionCertificate, names[0], nil)
	}
}

// certificateNames returns the values of a field of the client's certificate.
func certificateNames(sock *clientconn.Socket, field string) (names []string) {
	switch cert := sock.Certificate(); {
	case cert == nil:
	case field == config.CertUserCN && cert.Subject.CommonName != "":
		names = append(names, cert.Subject.CommonName)
	case field == config.CertUserURI:
		for _, uri := range cert.URIs {
			names = append(names, uri.String())
		}
	}
	return names
}

// logDenial records a denied command or login in ACL LOG.
func (c *client) logDenial(d aclapi.Denial) {
	where := aclapi.AtTopLevel
	if c.tx != nil || c.inExec() {
		where = aclapi.InMulti
	}
	c.ACL().Log.Add(c, where, d)
}

// logLateDenial records a command in ACL LOG if it passed the prechecks, but its error shows that
// it was denied when it executed, possibly on another node.
func (c *client) logLateDenial(q *call, reply resp.Value, where string) {
	if !reply.IsError() || !bytes.HasPrefix(reply.Bytes(), []byte("NOPERM ")) {
		return
	}
	// The rules may have changed since the command was checked, as they can between MULTI and EXEC.
	why, object := q.Spec.Denies(c.sess.identity.user, q.Args)
	if resp.Error(reply.Bytes()) == resp.ErrSessionPrefix && !q.RunsScript() {
		why = acl.DeniedKey
		c.srv.cfg.Data.View(0, func(r *store.Reader) { object = []byte(q.SessionPrefix(r.System().Policies)) })
	}
	if why != acl.Permitted {
		c.ACL().Log.Add(c, where, aclapi.Denied(q.User, q.Spec, why, object))
	}
}

// dummyUser makes rejecting an unknown user take as long as rejecting a wrong password.
var dummyUser, _ = acl.Default().With(acl.HashRule(">nobody"))

func checkPassword(users *acl.Users, name, hash string) bool {
	u := users.Find(name)
	if u == nil {
		_ = dummyUser.Accepts(hash)
		return false
	}
	return u.Accepts(hash) && u.Enabled()
}

// The reply to a failed login is delayed with exponential backoff to slow down password guessing.
// Other connections are not affected.
const (
	minAuthDelay = 30 * time.Millisecond
	maxAuthDelay = time.Second
	// delayStep is how often a connection checks whether it should close during a login delay.
	delayStep = 50 * time.Millisecond
)

func (c *client) delayAuthFailure() {
	wait := min(minAuthDelay<<c.authFailures, maxAuthDelay)
	if wait < maxAuthDelay {
		c.authFailures++
	}
	c.info.authDelayed.Store(true)
	defer c.info.authDelayed.Store(false)
	c.blockedFor += wait
	for wait > 0 && !c.lc.is(stateClosing) && clock.Sleep(c.lc.ctx, min(wait, delayStep)) {
		wait -= delayStep
	}
}

// Trusted reports whether the client is allowed to stop the node or to block or redirect other
// clients. Because the Sentinel port is often left unprotected, only local clients and those that
// logged in with a password or a certificate are trusted.
func (c *client) Trusted() bool {
	u := c.sess.identity.user
	return c.sess.authorized && u != nil && (!u.NoPass() || c.sess.identity.certificate) || c.sock.IsLocal()
}

// closeRevoked closes the connections whose login or permissions have been revoked.
func (s *Server) closeRevoked(users *acl.Users) {
	for _, c := range s.clients() {
		if c.info.authorized.Load() {
			c.pushes.closeIfRevoked(users)
		}
	}
}

// streamsAllowed reports whether u may run the client's active MONITOR or PSYNC, if any.
func (k *clientInfo) streamsAllowed(u *acl.User) bool {
	for _, cmd := range []*entry{k.monitors.Load(), k.psync.Load()} {
		if cmd != nil && !u.Permits(cmd.spec.ACL()) {
			return false
		}
	}
	return true
}

func (k *clientInfo) subscriptionsAllowed(u *acl.User) bool {
	s := k.topics.Load()
	if s == nil || u.Unrestricted() {
		return true
	}
	for k := range pubsub.Kinds {
		if slices.ContainsFunc(s.Names(k), func(name string) bool { return !u.CanSubscribe(name, k == pubsub.ToPattern) }) {
			return false
		}
	}
	return true
}
