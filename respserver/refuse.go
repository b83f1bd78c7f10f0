package respserver

import (
	"cmp"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// A precheck returns an error reply if a command must not be executed, and nil otherwise. args
// includes the command name.
type refusal func(c *client, e *entry, args [][]byte) error

// prechecks lists the checks in order, each with the commands that it applies to. Lookup has
// already rejected unknown commands and arity errors. A rejection after MULTI makes EXEC fail.
var refusals = [...]struct {
	refuse   refusal
	concerns func(*command.Spec) bool // nil for all commands
}{
	{refuseUnauthenticated, nil},
	{refuseSubscribed, func(s *command.Spec) bool { return !s.Has(command.FlagSubscribed) }},
	{refuseInMulti, func(s *command.Spec) bool { return s.Has(command.FlagNoMulti) }},
	{refusePermission, nil},
	{refuseElsewhere, nil},
	{refuseLoading, func(s *command.Spec) bool {
		return !s.Has(command.FlagLoading) || s.Do.Route == command.RouteReplicated
	}},
	{refuseLost, nil},
	{refuseReplica, func(s *command.Spec) bool {
		return s.Do.Route == command.RouteWrite || s.Do.Script != nil && s.Do.Route != command.RouteRead
	}},
	{refuseBarred, (*command.Spec).IsWrite},
	{refuseLevel, func(s *command.Spec) bool { return s.Level != 0 }},
	{refuseMemory, func(s *command.Spec) bool {
		return s.Has(command.FlagDenyOOM) || !s.Has(command.FlagQueueless)
	}},
	{refuseDisk, func(s *command.Spec) bool {
		return s.Do.Route == command.RouteWrite || s.Do.Route == command.RouteReplicated
	}},
	{refuseClustered, func(s *command.Spec) bool { return s.Clustered != nil }},
}

// prechecksFor returns the checks that apply to a command.
func refusalsOf(s *command.Spec) []refusal {
	var of []refusal
	for _, r := range refusals {
		if r.concerns == nil || r.concerns(s) {
			of = append(of, r.refuse)
		}
	}
	return of
}

func refuse(c *client, e *entry, args [][]byte) error {
	for _, r := range e.refusals {
		if err := r(c, e, args); err != nil {
			return err
		}
	}
	return nil
}

func refuseUnauthenticated(c *client, e *entry, _ [][]byte) error {
	c.recognize()
	if c.sess.authorized || e.spec.Has(command.FlagNoAuth) {
		return nil
	}
	return resp.ErrNoAuth
}

// checkSubscribed rejects commands from a subscribed RESP2 client, which could mistake the reply
// for a message.
func refuseSubscribed(c *client, e *entry, _ [][]byte) error {
	if c.pushes.sub == nil || c.replies.proto > 2 || !c.card.subscribed() {
		return nil
	}
	return resp.Subscribed(e.name)
}

func refuseInMulti(c *client, _ *entry, _ [][]byte) error {
	if c.tx == nil {
		return nil
	}
	return resp.ErrNotInMulti
}

// checkPermission enforces the user's ACL rules. The executing node checks again, against the users
// at the command's position in the log.
func refusePermission(c *client, e *entry, args [][]byte) error {
	u := c.sess.who.user
	if u == nil || u.Permits(e.spec.ACL()) {
		return nil // u is nil only for commands that need no login, such as AUTH
	}
	denial, object := e.spec.Denies(u, args)
	if denial == acl.Permitted {
		return nil
	}
	if denial == acl.DeniedCommand {
		object = []byte(e.name)
	}
	c.srv.diag.access.note(c, &refusedAccess{reason: reasonOf(denial), object: object, user: u.Name(), known: true})
	return e.spec.Refusal(denial, object)
}

// checkLoading rejects commands while the state is catching up after startup or being replaced by a
// snapshot. The node may not have the cluster's users yet, so clients must not modify users either.
func refuseLoading(c *client, _ *entry, _ [][]byte) error {
	if !c.state.role.Loading {
		return nil
	}
	return resp.ErrLoading
}

// checkInDoubt rejects every command that follows one with an INDOUBT outcome. The error tells the
// client that this command was not executed.
func refuseLost(c *client, _ *entry, _ [][]byte) error {
	if !c.seg.lost {
		return nil
	}
	return resp.ErrReadOnly
}

// checkReplica rejects writes unless the node is the master or forwards to it. ACL changes are
// accepted everywhere, because Redis keeps users per server and tools update every node. Scripts in
// a transaction are rejected, because the transaction would run on the master, where they could
// write.
func refuseReplica(c *client, e *entry, _ [][]byte) error {
	if c.state.role.serves() || e.spec.Do.Route != command.RouteWrite && c.tx == nil {
		return nil
	}
	return resp.ErrReadOnly
}

func refuseBarred(c *client, _ *entry, _ [][]byte) error {
	if c.srv.cfg.WriteGuard == nil {
		return nil
	}
	return c.srv.cfg.WriteGuard()
}

// checkLevel rejects commands that an older release in the cluster does not support. Otherwise the
// log, or a master running that release, would reject the adjacent commands too.
func refuseLevel(c *client, e *entry, _ [][]byte) error {
	if c.srv.cfg.Level == nil || e.spec.Level <= c.srv.cfg.Level() {
		return nil
	}
	return resp.ErrLevel
}

// checkMemory rejects commands that add data when memory is exhausted. As in Redis, no command can
// be queued in a transaction then, because the queue uses memory too.
func refuseMemory(c *client, e *entry, args [][]byte) error {
	if !e.spec.Has(command.FlagDenyOOM) && (c.tx == nil || e.spec.Has(command.FlagQueueless)) {
		return nil
	}
	err := c.state.noMemory()
	if err != nil && c.seg.log > 0 { // earlier commands in the pipeline may free memory
		c.settle()
		err = cmp.Or(refuseLost(c, e, args), c.state.noMemory())
	}
	return err
}

func refuseDisk(c *client, e *entry, _ [][]byte) error {
	if c.state.role.NoRoom(e.spec) {
		return resp.ErrDisk
	}
	return nil
}

// rejectHTTP closes the connection if a command looks like an HTTP request, and reports whether it
// did. As in Redis, no later command is executed. This prevents cross-protocol scripting, in which
// a web page or an SSRF attack sends commands in a request body.
func refuseHTTP(c *client, name []byte) bool {
	if !word(name, "POST") && !word(name, "HOST:") {
		return false
	}
	if c.srv.bounds.http.due(c.srv.tick.Load()) {
		c.srv.cfg.Log.Warn("closing client that sent an HTTP request: possible cross-protocol scripting attack", "address", c.sock.RemoteAddr())
	}
	c.CloseUnanswered()
	return true
}

// checkEntrySize rejects a command whose log entry would be too large.
func refuseSize(c *client, s *step) error {
	cfg := &c.srv.cfg
	if cfg.SizeOf == nil {
		return nil
	}
	c.seg.probe = s.request()
	size := cfg.SizeOf(&c.seg.probe)
	c.seg.probe = command.Request{}
	if size > c.srv.tuning().MaxEntryBytes {
		return resp.ErrEntryTooBig
	}
	return nil
}
