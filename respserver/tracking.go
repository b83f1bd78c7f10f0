package respserver

import (
	"slices"
	"strings"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/frontend/aclapi"
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/redis/tracking"
)

// invalidateChannel is the channel on which RESP2 clients receive invalidations.
const invalidateChannel = "__redis__:invalidate"

// tracker is a connection's CLIENT TRACKING state. It is owned by the connection's goroutine.
type tracker struct {
	table *tracking.Table
	id    int64 // client ID
	trackOptions
	caching bool // CLIENT CACHING applies to the next command or transaction
}

type trackOptions struct {
	on, broadcast, optIn, optOut, noLoop bool
	// redirect is the ID of the client that receives the invalidations, or 0 for this client.
	redirect int64
}

// start enables tracking. The recipient's inbox must already be open.
func (t *tracker) start(o trackOptions, prefixes []string) {
	t.trackOptions, t.caching = o, false
	t.on = true
	t.table.Track(t.id, tracking.Options{Redirect: o.redirect, Broadcast: o.broadcast, NoLoop: o.noLoop, Prefixes: prefixes})
}

func (t *tracker) stop() {
	if t.on {
		t.table.Untrack(t.id)
		*t = tracker{table: t.table, id: t.id}
	}
}

func (t *tracker) tracksReads() bool {
	switch {
	case !t.on || t.broadcast:
		return false
	case t.optIn:
		return t.caching
	case t.optOut:
		return !t.caching
	}
	return true
}

// covers reports whether the client will receive invalidations for the keys that it reads next.
func (t *tracker) covers() bool { return t.on && (t.broadcast || t.tracksReads()) }

// remember tracks the keys that the given steps are about to read. Every later change to those keys
// causes an invalidation, which is sent after this pipeline's replies. Undeclared keys that a
// script reads are tracked by RecordScriptCall.
func (t *tracker) remember(steps []step) {
	if !t.on {
		return
	}
	for i := range steps {
		switch s := &steps[i]; {
		case s.tx != nil && s.tx.tracked:
			for _, q := range s.tx.queue {
				rememberCall(t.table, t.id, &q.Call)
			}
		case s.tracked:
			rememberCall(t.table, t.id, &s.call.Call)
		}
	}
}

func rememberCall(table *tracking.Table, id int64, q *command.Call) {
	if keys := keysRead(q); len(keys) > 0 {
		table.Read(id, keys)
	}
}

// invalidate immediately invalidates the keys read by q if tracking was enabled inside tx. This is
// necessary because the transaction's reads run before tracking takes effect.
func (t *tracker) invalidate(tx *transaction, q *command.Call) {
	if tx.covered || !t.covers() {
		return
	}
	var names []string
	for _, k := range keysRead(q) {
		names = append(names, string(k))
	}
	t.table.Stale(t.id, names)
}

// keysRead returns the keys of a read-only command, or the declared keys of a script.
func keysRead(q *command.Call) [][]byte {
	if !q.Spec.IsReadOnly() && q.Spec.Do.Script == nil {
		return nil
	}
	var keys [][]byte
	for _, at := range q.Spec.KeysOf(nil, q.Args) {
		keys = append(keys, q.Args[at.Pos])
	}
	return keys
}

// endCaching clears the CLIENT CACHING flag once the command or transaction that it applies to has
// run. CLIENT commands do not clear the flag.
func (t *tracker) endCaching(name []byte) {
	if !command.IsKeyword(name, "CLIENT") {
		t.caching = false
	}
}

// openInbox starts delivering invalidations to the connection. It may be called from another
// client's goroutine. It returns false if the connection is closed.
func (p *pushes) openInbox() bool {
	in, opened := p.srv.tracking.Open(p.id, p.replies.closeSlow)
	if !opened {
		return true
	}
	p.inbox.Store(in)
	p.start(in.Ready(), p.sendInvalidations)
	if p.lc.is(stateClosed) { // client.finish may have run before the inbox existed
		p.srv.tracking.Remove(p.id)
		return false
	}
	return true
}

// sendInvalidations encodes the queued invalidations. The caller must hold the reply lock. It must
// not be called between a read and the encoding of that read's reply, or the client could receive a
// stale value after the invalidation.
func (p *pushes) sendInvalidations() {
	in := p.inbox.Load()
	if in == nil {
		return
	}
	batch := in.Take(p.spare.invalidations)
	p.spare.invalidations = batch
	if len(batch) > 0 && !p.isAuthorized() {
		return
	}
	for i := range batch {
		// As in Redis, invalidations are sent regardless of the CLIENT REPLY mode and of which
		// channels the client subscribes to.
		if v := invalidation(&batch[i], p.replies.proto, p.info.subscribed()); v.Kind() != resp.KindNone {
			p.replies.write(v, false)
		}
	}
}

// invalidation returns the push message for m, or resp.None if the client cannot receive it. A
// RESP2 client receives only redirected invalidations, and only while it is subscribed.
func invalidation(m *tracking.Message, proto int, subscribed bool) resp.Value {
	if m.Lost != 0 {
		if proto < 3 {
			return resp.None
		}
		return resp.Push(resp.BulkString("tracking-redir-broken"), resp.Int(m.Lost))
	}
	keys := resp.Null
	if !m.All {
		keys = resp.Array(resp.BulkStrings(m.Keys)...)
	}
	switch {
	case proto >= 3:
		return resp.Push(resp.BulkString("invalidate"), keys)
	case m.Redirected && subscribed:
		return resp.Push(resp.BulkString("message"), resp.BulkString(invalidateChannel), keys)
	}
	return resp.None
}

// CloseTracking is like CloseClients but closes only connections that have subscribed to messages
// or may receive invalidations. Use it after state changes that cannot be reported key by key.
func (s *Server) CloseTracking() {
	s.closeIf(func(c *client) bool { return c.pushes.inbox.Load() != nil || c.info.topics.Load() != nil })
}

// CloseCaching disconnects the clients that receive invalidations so that they drop their caches.
// Unlike CloseTracking, it leaves other subscribers connected.
func (s *Server) CloseCaching() {
	s.closeIf(func(c *client) bool { return c.pushes.inbox.Load() != nil })
}

func findOverlap(p string, prefixes []string) (other string, found bool) {
	for _, q := range prefixes {
		if strings.HasPrefix(p, q) || strings.HasPrefix(q, p) {
			return q, true
		}
	}
	return "", false
}

// Unlike Redis, Holdfast limits the number and length of prefixes, because each changed key is
// compared with every prefix.
const (
	maxPrefix   = 512 // bytes
	maxPrefixes = 1024
)

// checkPrefixLimits is the precheck for maxPrefix and maxPrefixes. In a transaction, it takes the
// commands that are already queued into account.
func checkPrefixLimits(c *client, _ *entry, args [][]byte) error {
	var call trackingArgs
	_ = call.parse(args[3:], func(int64) bool { return true }) // the handler reports syntax errors
	have, _, _ := c.srv.tracking.Tracking(c.id)
	total := len(have.Prefixes) + len(call.prefixes)
	if c.tx != nil {
		total += c.tx.prefixes
		if len(args) == 3 && command.IsKeyword(args[2], "OFF") {
			total = 0
		}
		c.tx.prefixes = total - len(have.Prefixes)
	}
	switch {
	case total > maxPrefixes:
		return resp.ErrTooManyPrefixes
	case slices.ContainsFunc(call.prefixes, func(p string) bool { return len(p) > maxPrefix }):
		return resp.ErrPrefixTooLong
	}
	return nil
}

// maxTrackingBytes limits the memory of the tracking table and, separately, of all clients' queued
// invalidations and prefixes. Config.PendingBudget applies instead if it is lower.
const maxTrackingBytes = 256 << 20

type trackingArgs struct {
	redirected bool
	want       trackOptions
	prefixes   []string
}

func clientTracking(c *client, args [][]byte) resp.Value {
	var call trackingArgs
	if err := call.parse(args[3:], func(id int64) bool { return c.redirectTarget(id) != nil }); err != nil {
		return resp.Err(err)
	}
	on, err := parseOnOff(args[2])
	switch {
	case err != nil:
		return resp.Err(err)
	case !on:
		c.sess.track.stop()
		return resp.OK
	}
	have, _, _ := c.srv.tracking.Tracking(c.id)
	if err := call.validate(&c.sess.track.trackOptions, have.Prefixes); err != nil {
		return resp.Err(err)
	}
	if call.want.broadcast && !canSeeKeyNames(c.sess.identity.user, call.prefixes) {
		c.logDenial(aclapi.Denied(c.sess.identity.name, c.current.call.Spec, acl.DeniedKey, []byte(strings.Join(call.prefixes, " "))))
		return resp.Err(resp.ErrKeyDenied)
	}
	if id := call.want.redirect; id != 0 {
		if target := c.redirectTarget(id); target == nil || !target.pushes.openInbox() {
			return resp.Err(resp.ErrRedirectNone)
		}
	}
	c.pushes.openInbox() // fails only on a closed connection, which needs no inbox
	c.sess.track.start(call.want, call.prefixes)
	return resp.OK
}

// redirectTarget returns the connection with the given ID, or nil if that connection may not
// receive c's invalidations. A restricted user must not redirect invalidations to another user's
// client, because a flood of them could disconnect that client.
func (c *client) redirectTarget(id int64) *client {
	target, u := c.srv.client(id), c.sess.identity.user
	if target == nil || target.info.login.Load().name != c.User() && (u == nil || !u.Unrestricted()) {
		return nil
	}
	return target
}

// canSeeKeyNames reports whether u may see all key names that start with any of the given prefixes.
// An empty list matches all keys. Key names are sensitive because they often contain tokens.
func canSeeKeyNames(u *acl.User, prefixes []string) bool {
	if len(prefixes) == 0 {
		return u.Covers("")
	}
	return !slices.ContainsFunc(prefixes, func(p string) bool { return !u.Covers(p) })
}

// parse parses the options. It calls exists to check that the REDIRECT target is a valid client ID.
func (t *trackingArgs) parse(options [][]byte, exists func(id int64) bool) error {
	for i := 0; i < len(options); i++ {
		more := i+1 < len(options)
		switch name := strings.ToUpper(string(options[i])); {
		case name == "BCAST":
			t.want.broadcast = true
		case name == "OPTIN":
			t.want.optIn = true
		case name == "OPTOUT":
			t.want.optOut = true
		case name == "NOLOOP":
			t.want.noLoop = true
		case name == "PREFIX" && more:
			i++
			t.prefixes = append(t.prefixes, string(options[i]))
		case name == "REDIRECT" && more:
			i++
			if err := t.redirectTo(options[i], exists); err != nil {
				return err
			}
		default:
			return resp.ErrSyntax
		}
	}
	return nil
}

func (t *trackingArgs) redirectTo(arg []byte, exists func(id int64) bool) error {
	if t.redirected {
		return resp.ErrRedirectTwice
	}
	id, err := resp.ParseInt(arg)
	if err != nil {
		return err
	}
	if !exists(id) {
		return resp.ErrRedirectNone
	}
	t.redirected, t.want.redirect = true, id
	return nil
}

// validate checks the options against each other and against the client's current tracking state,
// in the same order as Redis.
func (t *trackingArgs) validate(was *trackOptions, prefixes []string) error {
	want := &t.want
	switch {
	case !want.broadcast && len(t.prefixes) > 0:
		return resp.ErrPrefixNeedsBroadcast
	case was.on && was.broadcast != want.broadcast:
		return resp.ErrSwitchBroadcast
	case want.broadcast && (want.optIn || want.optOut):
		return resp.ErrBroadcastOpt
	case want.optIn && want.optOut:
		return resp.ErrOptBoth
	case want.optIn && was.optOut, want.optOut && was.optIn:
		return resp.ErrSwitchOpt
	case want.broadcast:
		return checkOverlap(t.prefixes, prefixes)
	}
	return nil
}

func checkOverlap(prefixes, have []string) error {
	for i, p := range prefixes {
		if other, found := findOverlap(p, have); found {
			return resp.PrefixOverlap(p, "an existing", other)
		}
		if other, found := findOverlap(p, prefixes[i+1:]); found {
			return resp.PrefixOverlap(p, "another provided", other)
		}
	}
	return nil
}

// clientCaching overrides OPTIN or OPTOUT for the next command or transaction.
func clientCaching(c *client, args [][]byte) resp.Value {
	t := &c.sess.track
	switch {
	case !t.on:
		return resp.Err(resp.ErrCaching)
	case command.IsKeyword(args[2], "YES"):
		if !t.optIn {
			return resp.Err(resp.ErrCachingYes)
		}
	case command.IsKeyword(args[2], "NO"):
		if !t.optOut {
			return resp.Err(resp.ErrCachingNo)
		}
	default:
		return resp.Err(resp.ErrSyntax)
	}
	t.caching = true
	return resp.OK
}

func clientTrackingInfo(c *client, _ [][]byte) resp.Value {
	t := &c.sess.track
	have, broken, _ := c.srv.tracking.Tracking(c.id)
	var flags []resp.Value
	add := func(is bool, name string) {
		if is {
			flags = append(flags, resp.BulkString(name))
		}
	}
	add(t.on, "on")
	add(!t.on, "off")
	add(t.broadcast, "bcast")
	add(t.optIn, "optin")
	add(t.optIn && t.caching, "caching-yes")
	add(t.optOut, "optout")
	add(t.optOut && t.caching, "caching-no")
	add(t.noLoop, "noloop")
	add(broken, "broken_redirect")
	return resp.Map(
		resp.BulkString("flags"), resp.Set(flags...),
		resp.BulkString("redirect"), clientGetRedir(c, nil),
		resp.BulkString("prefixes"), resp.Array(resp.BulkStrings(have.Prefixes)...),
	)
}

// clientGetRedir returns the ID of the client that receives this connection's invalidations: 0 if
// they are not redirected, -1 if tracking is off.
func clientGetRedir(c *client, _ [][]byte) resp.Value {
	t := &c.sess.track
	if !t.on {
		return resp.Int(-1)
	}
	return resp.Int(t.redirect)
}

func trackingSpecs() []*command.Spec {
	track := clientSub("tracking", -3, 0, "6.0.0", clientTracking).WithDocs(
		"<ON | OFF> [REDIRECT client-id] [PREFIX prefix [PREFIX prefix ...]] [BCAST] [OPTIN] [OPTOUT] [NOLOOP]",
		"Enables or disables invalidation messages for client-side caching.")
	track.Complexity = "O(1). Some options may introduce additional complexity."
	return slices.Clip([]*command.Spec{
		clientSub("caching", 3, 0, "6.0.0", clientCaching).WithDocs("<YES | NO>", "Controls whether the keys read by the next command are tracked."),
		clientSub("getredir", 2, 0, "6.0.0", clientGetRedir).WithDocs("", "Returns the ID of the client that receives the connection's invalidation messages."),
		track,
		clientSub("trackinginfo", 2, 0, "6.2.0", clientTrackingInfo).WithDocs("", "Returns the connection's tracking settings."),
	})
}
