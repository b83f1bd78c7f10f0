package respserver

import (
	"slices"
	"strings"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// Unlike Redis, Holdfast limits the number and length of prefixes, because each changed key is
// compared with every prefix.
const (
	maxPrefix   = 512 // bytes
	maxPrefixes = 1024
)

// maxTrackingBytes limits the memory of all clients' queued invalidations and prefixes.
const maxTrackingBytes = 256 << 20

type trackingArgs struct {
	redirected bool
	want       trackOptions
	prefixes   []string
}

func clientTracking(conn command.Conn, args [][]byte) resp.Value {
	c := conn.(*client)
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
		return checkPrefixes(t.prefixes, prefixes)
	}
	return nil
}

func checkPrefixes(prefixes, have []string) error {
	if len(have)+len(prefixes) > maxPrefixes {
		return resp.ErrTooManyPrefixes
	}
	for i, p := range prefixes {
		if len(p) > maxPrefix {
			return resp.ErrPrefixTooLong
		}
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
func clientCaching(conn command.Conn, args [][]byte) resp.Value {
	t := &conn.(*client).sess.track
	switch {
	case !t.on:
		return resp.Err(resp.ErrCaching)
	case isKeyword(args[2], "YES"):
		if !t.optIn {
			return resp.Err(resp.ErrCachingYes)
		}
	case isKeyword(args[2], "NO"):
		if !t.optOut {
			return resp.Err(resp.ErrCachingNo)
		}
	default:
		return resp.Err(resp.ErrSyntax)
	}
	t.caching = true
	return resp.OK
}

func clientTrackingInfo(conn command.Conn, _ [][]byte) resp.Value {
	c := conn.(*client)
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
		resp.BulkString("prefixes"), resp.Array(bulks(have.Prefixes)...),
	)
}

// clientGetRedir returns the ID of the client that receives this connection's invalidations: 0 if
// they are not redirected, -1 if tracking is off.
func clientGetRedir(conn command.Conn, _ [][]byte) resp.Value {
	t := &conn.(*client).sess.track
	if !t.on {
		return resp.Int(-1)
	}
	return resp.Int(t.redirect)
}

func trackingSpecs() []*command.Spec {
	track := withDocs(clientSub("tracking", -3, 0, "6.0.0", clientTracking),
		"<ON | OFF> [REDIRECT client-id] [PREFIX prefix [PREFIX prefix ...]] [BCAST] [OPTIN] [OPTOUT] [NOLOOP]",
		"Enables or disables invalidation messages for client-side caching.")
	track.Complexity = "O(1). Some options may introduce additional complexity."
	return slices.Clip([]*command.Spec{
		withDocs(clientSub("caching", 3, 0, "6.0.0", clientCaching), "<YES | NO>", "Controls whether the keys read by the next command are tracked."),
		withDocs(clientSub("getredir", 2, 0, "6.0.0", clientGetRedir), "", "Returns the ID of the client that receives the connection's invalidation messages."),
		track,
		withDocs(clientSub("trackinginfo", 2, 0, "6.2.0", clientTrackingInfo), "", "Returns the connection's tracking settings."),
	})
}
