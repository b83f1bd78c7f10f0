package respserver

import (
	"cmp"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/frontend/aclapi"
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// A precheck returns an error reply if a command must not be executed, and nil otherwise. args
// includes the command name.
type precheck func(c *client, e *entry, args [][]byte) error

// prechecks lists the checks in execution order, along with the commands that each applies to.
// Unknown commands and wrong argument counts have already been caught by client.lookup. If a
// command is rejected after MULTI, EXEC fails.
var prechecks = [...]struct {
	check     precheck
	appliesTo func(*command.Spec) bool // nil for all commands
}{
	{checkAuth, nil},
	{checkSubscribed, func(s *command.Spec) bool { return !s.Has(command.FlagSubscribed) }},
	{checkNotInMulti, func(s *command.Spec) bool { return s.Has(command.FlagNoMulti) }},
	{checkPermission, nil},
	{checkSlot, nil},
	{checkLoading, func(s *command.Spec) bool {
		return !s.Has(command.FlagLoading) || s.Do.Route == command.RouteReplicated
	}},
	{checkInDoubt, nil},
	{checkReplica, func(s *command.Spec) bool {
		return s.Do.Route == command.RouteWrite || s.Do.Script != nil && s.Do.Route != command.RouteRead
	}},
	{checkWritable, (*command.Spec).IsWrite},
	{checkStale, needsMasterLink},
	{checkStaleExec, func(s *command.Spec) bool { return s.FullName() == execName }},
	{checkLevel, func(s *command.Spec) bool { return s.Level != 0 }},
	{checkMemory, func(s *command.Spec) bool {
		return s.Has(command.FlagDenyOOM) || !s.Has(command.FlagNoQueue)
	}},
	{checkDisk, func(s *command.Spec) bool {
		return s.Do.Route == command.RouteWrite || s.Do.Route == command.RouteReplicated
	}},
	{checkClusterRules, func(s *command.Spec) bool { return s.ClusterCheck != nil }},
	// Redis does not have these limits. If the handlers enforced them, a command would fail only
	// after the rest of its transaction had committed.
	{checkLabelLength, setsLabel},
	{checkPrefixLimits, func(s *command.Spec) bool { return s.FullName() == trackingName }},
}

func prechecksFor(s *command.Spec) []precheck {
	var of []precheck
	for _, r := range prechecks {
		if r.appliesTo == nil || r.appliesTo(s) {
			of = append(of, r.check)
		}
	}
	return of
}

func runPrechecks(c *client, e *entry, args [][]byte) error {
	for _, r := range e.prechecks {
		if err := r(c, e, args); err != nil {
			return err
		}
	}
	return nil
}

func checkAuth(c *client, e *entry, _ [][]byte) error {
	c.refreshUser()
	if c.sess.authorized || e.spec.Has(command.FlagNoAuth) {
		return nil
	}
	return resp.ErrNoAuth
}

// checkSubscribed rejects commands from a subscribed RESP2 client, which could mistake the reply
// for a message.
func checkSubscribed(c *client, e *entry, _ [][]byte) error {
	if c.pushes.sub == nil || c.replies.proto > 2 || !c.info.subscribed() {
		return nil
	}
	return resp.Subscribed(e.name)
}

func checkNotInMulti(c *client, _ *entry, _ [][]byte) error {
	if c.tx == nil {
		return nil
	}
	return resp.ErrNotInMulti
}

// checkPermission enforces the user's ACL rules. The node that executes the command checks again,
// using the rules in effect at the command's log position.
func checkPermission(c *client, e *entry, args [][]byte) error {
	u := c.sess.identity.user
	if u == nil || e.spec.AlwaysPermits(u) {
		return nil // u is nil only for commands that need no login, such as AUTH
	}
	denial, object := e.spec.Denies(u, args)
	if denial == acl.Permitted {
		return nil
	}
	if denial == acl.DeniedCommand {
		object = []byte(e.name)
	}
	c.logDenial(aclapi.Denied(u.Name(), e.spec, denial, object))
	return e.spec.DenialError(u.Name(), denial, object)
}

// checkLoading rejects commands while the node is catching up after startup or installing a
// snapshot. Changes to users are rejected too, because the node may not have the cluster's users
// yet.
func checkLoading(c *client, _ *entry, _ [][]byte) error {
	if !c.state.role.Loading {
		return nil
	}
	return resp.ErrLoading
}

// checkInDoubt rejects every command that follows an in-doubt command, which it could overtake. It
// also rejects the data commands that follow a failure to reach the master, because the client may
// retry its whole pipeline, or rely on a WATCH that has failed.
func checkInDoubt(c *client, e *entry, _ [][]byte) error {
	if c.seg.inDoubt || c.seg.noMaster && e.spec.Do.Route != command.RouteLocal {
		return resp.ErrNoMaster
	}
	return nil
}

// checkReplica rejects writes unless the node is the master or forwards to it. Every node accepts
// ACL changes, because tools written for Redis send them to each server. A replica also rejects
// scripts inside a transaction, because the transaction would run on the master, where the scripts
// could write.
func checkReplica(c *client, e *entry, _ [][]byte) error {
	if c.state.role.ActsAsMaster() || e.spec.Do.Route != command.RouteWrite && c.tx == nil || c.srv.spansShards(e.spec) {
		return nil
	}
	return resp.ErrReadOnly
}

func checkWritable(c *client, _ *entry, _ [][]byte) error {
	return command.CheckWritable(c.srv.primacy())
}

// checkLevel rejects commands that are not supported by the oldest release in the cluster. If such
// a command were submitted, the log or an older master would reject its whole batch.
func checkLevel(c *client, e *entry, _ [][]byte) error {
	if c.srv.cfg.Level == nil || e.spec.Level <= c.srv.cfg.Level() {
		return nil
	}
	return resp.ErrLevel
}

// checkMemory rejects commands that add data when memory is exhausted. As in Redis, commands sent
// after MULTI are then rejected too, because queuing them uses memory.
func checkMemory(c *client, e *entry, args [][]byte) error {
	if !e.spec.Has(command.FlagDenyOOM) && (c.tx == nil || e.spec.Has(command.FlagNoQueue)) {
		return nil
	}
	err := c.state.checkMemory()
	if err != nil && c.seg.logSteps > 0 { // earlier commands in the pipeline may free memory
		c.runSegment()
		err = cmp.Or(checkInDoubt(c, e, args), c.state.checkMemory())
	}
	return err
}

func checkDisk(c *client, e *entry, _ [][]byte) error {
	if c.state.role.LacksDiskSpace(e.spec) {
		return resp.ErrDisk
	}
	return nil
}

// rejectHTTP closes the connection if a command looks like an HTTP request and reports whether it
// did. As in Redis, no later command is executed. This prevents cross-protocol scripting, in which
// a web page or an SSRF attack sends commands in a request body.
func rejectHTTP(c *client, name []byte) bool {
	if !command.IsKeyword(name, "POST") && !command.IsKeyword(name, "HOST:") {
		return false
	}
	if c.srv.limits.http.allow(c.srv.tick.Load()) {
		c.srv.cfg.Log.Warn("closing client that sent an HTTP request: possible cross-protocol scripting attack", "address", c.sock.RemoteAddr())
	}
	c.CloseUnanswered()
	return true
}

func checkEntrySize(c *client, r command.Request) error {
	cfg := &c.srv.cfg
	if cfg.SizeOf == nil {
		return nil
	}
	c.seg.sizeProbe = r
	size := cfg.SizeOf(&c.seg.sizeProbe)
	c.seg.sizeProbe = command.Request{}
	if size > c.srv.runtimeConfig().MaxEntryBytes {
		return resp.ErrEntryTooBig
	}
	return nil
}
