package respserver

import (
	"cmp"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// refusal is one reason not to carry out a command. It returns nil or the error that answers the
// command. args are the whole command.
type refusal func(c *client, e *entry, args [][]byte) error

// refusals in the order in which they are tried, with the commands that each concerns. Lookup has
// refused unknown commands and wrong numbers of arguments before. A command that is refused after MULTI
// makes EXEC fail.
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

// refusalsOf are the refusals that concern a command.
func refusalsOf(s *command.Spec) []refusal {
	var of []refusal
	for _, r := range refusals {
		if r.concerns == nil || r.concerns(s) {
			of = append(of, r.refuse)
		}
	}
	return of
}

// refuse tries all refusals that concern the command.
func refuse(c *client, e *entry, args [][]byte) error {
	for _, r := range e.refusals {
		if err := r(c, e, args); err != nil {
			return err
		}
	}
	return nil
}

// refuseUnauthenticated: there is a password, and the client has not given it.
func refuseUnauthenticated(c *client, e *entry, _ [][]byte) error {
	c.recognize()
	if c.sess.authorized || e.spec.Has(command.FlagNoAuth) {
		return nil
	}
	return resp.ErrNoAuth
}

// refuseSubscribed: a subscribed RESP2 client could take the reply for a message.
func refuseSubscribed(c *client, e *entry, _ [][]byte) error {
	if c.pushes.sub == nil || c.replies.proto > 2 || !c.card.subscribed() {
		return nil
	}
	return resp.Subscribed(e.name)
}

// refuseInMulti: the command cannot be part of a transaction.
func refuseInMulti(c *client, _ *entry, _ [][]byte) error {
	if c.tx == nil {
		return nil
	}
	return resp.ErrNotInMulti
}

// refusePermission: the user may not do this. The node that executes the command checks that again,
// by the users at the place of the command in the log.
func refusePermission(c *client, e *entry, args [][]byte) error {
	u := c.sess.who.user
	if u == nil || u.Permits(e.spec.ACL()) {
		return nil // nobody is left for AUTH and the like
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

// refuseLoading: the state of this node has not caught up since its start, or is being replaced by
// a snapshot. It may not know the cluster's users yet, so nobody who has logged in here may change
// them.
func refuseLoading(c *client, _ *entry, _ [][]byte) error {
	if !c.state.role.Loading {
		return nil
	}
	return resp.ErrLoading
}

// refuseLost: an earlier command of the connection ended INDOUBT. No later one may be carried out,
// and the client learns that this one was not.
func refuseLost(c *client, _ *entry, _ [][]byte) error {
	if !c.seg.lost {
		return nil
	}
	return resp.ErrReadOnly
}

// refuseReplica: only the master can write, and a node that forwards to it. Every node takes changes
// of users: in Redis each has its own, and tools make them everywhere. A transaction with a script
// would go to the master, too, where the script could write.
func refuseReplica(c *client, e *entry, _ [][]byte) error {
	if c.state.role.serves() || e.spec.Do.Route != command.RouteWrite && c.tx == nil {
		return nil
	}
	return resp.ErrReadOnly
}

// refuseBarred: another server takes the writes.
func refuseBarred(c *client, _ *entry, _ [][]byte) error {
	if c.srv.cfg.WriteGuard == nil {
		return nil
	}
	return c.srv.cfg.WriteGuard()
}

// refuseLevel: an earlier release in the cluster does not know the command. The log, or a master of that
// release, would refuse the commands around it as well.
func refuseLevel(c *client, e *entry, _ [][]byte) error {
	if c.srv.cfg.Level == nil || e.spec.Level <= c.srv.cfg.Level() {
		return nil
	}
	return resp.ErrLevel
}

// refuseMemory: there is no memory for what the command adds. As in Redis a transaction then takes no
// command at all, because its queue takes memory, too.
func refuseMemory(c *client, e *entry, args [][]byte) error {
	if !e.spec.Has(command.FlagDenyOOM) && (c.tx == nil || e.spec.Has(command.FlagQueueless)) {
		return nil
	}
	err := c.state.noMemory()
	if err != nil && c.seg.log > 0 { // the commands before it in the pipeline may remove data
		c.settle()
		err = cmp.Or(refuseLost(c, e, args), c.state.noMemory())
	}
	return err
}

// refuseDisk: the disks may have no room for what the command writes.
func refuseDisk(c *client, e *entry, _ [][]byte) error {
	if c.state.role.NoRoom(e.spec) {
		return resp.ErrDisk
	}
	return nil
}

// refuseHTTP ends the connection if its next command looks like an HTTP request, and reports
// whether it did. As in Redis nothing that follows is carried out. Otherwise a web page, or a
// server that can be made to fetch an address, could send commands in the body of a request.
func refuseHTTP(c *client, name []byte) bool {
	if !word(name, "POST") && !word(name, "HOST:") {
		return false
	}
	if c.srv.bounds.http.due(c.srv.tick.Load()) {
		c.srv.cfg.Log.Warn("closing a client that sent an HTTP request: this may be an attempt to send commands through a browser", "address", c.sock.RemoteAddr())
	}
	c.CloseUnanswered()
	return true
}

// refuseSize: the log entry would be too large.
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
