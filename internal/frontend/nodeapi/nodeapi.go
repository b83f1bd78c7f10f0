// Package nodeapi implements the Redis commands that administer a node, such as CONFIG, SAVE and
// SHUTDOWN. It delegates the work to the interfaces in Config.
package nodeapi

import (
	"context"
	"errors"
	"log/slog"
	"strings"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/frontend/topology"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// Config holds the components that execute the commands. The Sentinel port sets only Shutdown and
// Log.
type Config struct {
	Settings   Settings
	Persist    Persistence
	Joiner     Joiner
	ResetStats func() // implements CONFIG RESETSTAT
	// Shutdown is called once for each SHUTDOWN command. If it returns nil, the connection closes
	// without a reply, except after SHUTDOWN ABORT.
	Shutdown func(mode ShutdownMode) error
	Log      *slog.Logger
}

// Conn is the connection that the server passes to this package's handlers.
type Conn interface {
	Node() *Config
	// Context is canceled when the connection closes.
	Context() context.Context
	// RunChange calls change on behalf of the client's user and converts the result into a reply.
	RunChange(change func(ctx context.Context) error) resp.Value
	CloseUnanswered()
}

// Commands returns the commands of the data port.
func Commands() []*command.Spec {
	lastSave := command.LocalSpec("lastsave", 1, command.FlagsAnytime|command.FlagFast, "1.0.0", lastSave).WithDocs("", "Returns the Unix timestamp of the last completed snapshot.")
	lastSave.Tips, lastSave.PerNode = []string{"nondeterministic_output"}, true
	const saving = command.FlagAdmin | command.FlagNoScript | command.FlagNoAsyncLoading
	bgSave := command.LocalSpec("bgsave", -1, saving|command.FlagDurable, "1.0.0", bgSave).WithDocs("[SCHEDULE]", "Takes a snapshot in the background.")
	save := command.LocalSpec("save", 1, saving|command.FlagNoMulti|command.FlagDurable, "1.0.0", Save).WithDocs("", "Takes a snapshot and waits for it to complete.")
	save.Complexity = "O(N) where N is the total number of keys in all databases"
	const syntax = "<host port | NO ONE>"
	const summary = "Joins an empty node to the given node's cluster, or bootstraps a new cluster with NO ONE."
	// These commands are allowed while loading, because the node has not joined a cluster yet.
	of := command.LocalSpec("replicaof", 3, command.FlagsAdmin|command.FlagDurable, "5.0.0", replicaOf).WithDocs(syntax, summary)
	slave := command.LocalSpec("slaveof", 3, command.FlagsAdmin|command.FlagDurable, "1.0.0", replicaOf).WithDocs(syntax, summary)
	of.Audit.Describe, slave.Audit.Describe = describeReplicaOf, describeReplicaOf
	slave.Deprecated, slave.ReplacedBy = "5.0.0", "`REPLICAOF`"
	return []*command.Spec{lastSave.Unaudited(), bgSave, save, ShutdownSpec(), configSpec(), of, slave}
}

// describeReplicaOf describes REPLICAOF, whose host and port are separate arguments.
func describeReplicaOf(r *command.Result) command.Description {
	d := command.Description{Detail: r.Keywords()}
	if _, err := resp.ParseInt(r.Args[2]); err == nil {
		d.Object = command.Shown(r.Args[1]) + ":" + string(r.Args[2])
	}
	return d
}

// Caller identifies the user and command behind a request to the master. The master uses it to
// check permissions again, because this node may not have learned of a revocation yet.
type Caller struct {
	User, Command string
	Client        string // the client's address, for the audit trail; not sent to the master
}

type callerKey struct{}

// WithCaller returns a context that carries c.
func WithCaller(ctx context.Context, c Caller) context.Context {
	return context.WithValue(ctx, callerKey{}, c)
}

// CallerFromContext returns the Caller of a change that Conn.RunChange started. Operations that the
// node initiates itself have no Caller.
func CallerFromContext(ctx context.Context) (c Caller, known bool) {
	c, known = ctx.Value(callerKey{}).(Caller)
	return c, known
}

// SaveStatus describes the node's snapshots.
type SaveStatus struct {
	LastUnix    int64 // Unix time of the last snapshot, or of startup if there has been none
	LastOK      bool  // the last snapshot succeeded
	LastSeconds int   // duration of the last snapshot; -1 if there has been none
	Saves       int64 // snapshots since startup
	Changes     int64 // commands applied since the last snapshot
}

// Snapshotter takes the node's snapshots, one at a time.
type Snapshotter interface {
	// Snapshot waits for any snapshot in progress, takes another, and waits for that to complete.
	Snapshot(ctx context.Context) error
	// Start starts a snapshot. It returns false if one is already in progress.
	Start() bool
	// Running reports whether a snapshot is in progress, whatever triggered it.
	Running() bool
}

// Persistence backs SAVE, BGSAVE and the reports on them.
type Persistence struct {
	Snapshotter
	Status func() SaveStatus // must be cheap
}

// Save implements SAVE.
func Save(c Conn, _ [][]byte) resp.Value {
	if err := c.Node().Persist.Snapshot(c.Context()); err != nil {
		c.Node().Log.Error("snapshot failed", "err", err)
		return resp.Err(resp.ErrSaveFailed)
	}
	return resp.OK
}

// bgSave implements BGSAVE. SCHEDULE is ignored, because snapshots never wait for other jobs.
func bgSave(c Conn, args [][]byte) resp.Value {
	switch {
	case len(args) > 2 || (len(args) == 2 && !command.IsKeyword(args[1], "SCHEDULE")):
		return resp.Err(resp.ErrSyntax)
	case !c.Node().Persist.Start():
		return resp.Err(resp.ErrSaving)
	}
	return resp.Simple("Background saving started")
}

func lastSave(c Conn, _ [][]byte) resp.Value {
	return resp.Int(c.Node().Persist.Status().LastUnix)
}

// ShutdownMode holds the options of SHUTDOWN.
type ShutdownMode struct {
	NoSave, Save, Now, Force, Abort bool
}

func parseShutdown(args [][]byte) (mode ShutdownMode, err error) {
	for _, a := range args {
		switch strings.ToUpper(string(a)) {
		case "NOSAVE":
			mode.NoSave = true
		case "SAVE":
			mode.Save = true
		case "NOW":
			mode.Now = true
		case "FORCE":
			mode.Force = true
		case "ABORT":
			mode.Abort = true
		default:
			return mode, resp.ErrSyntax
		}
	}
	if (mode.Abort && len(args) > 1) || (mode.Save && mode.NoSave) {
		return mode, resp.ErrSyntax
	}
	return mode, nil
}

// shutdown stops the node. As in Redis, there is no reply on success.
func shutdown(c Conn, args [][]byte) resp.Value {
	mode, err := parseShutdown(args[1:])
	switch {
	case err != nil:
		return resp.Err(err)
	case c.Node().Shutdown == nil:
		return resp.Err(resp.ErrShutdown)
	}
	if err := c.Node().Shutdown(mode); err != nil {
		if known, ok := errors.AsType[resp.Error](err); ok {
			return resp.Err(known)
		}
		c.Node().Log.Error("shutdown failed", "err", err)
		return resp.Err(resp.ErrShutdown)
	}
	if mode.Abort {
		return resp.OK
	}
	c.CloseUnanswered()
	return resp.None
}

// ShutdownSpec returns SHUTDOWN.
func ShutdownSpec() *command.Spec {
	s := command.LocalSpec("shutdown", -1, command.FlagsAdmin|command.FlagNoMulti|command.FlagAllowBusy, "1.0.0", shutdown).WithDocs(
		"[NOSAVE | SAVE] [NOW] [FORCE] [ABORT]", "Shuts down the node.")
	s.Complexity = "O(N) when saving, where N is the total number of keys in all databases when saving data, otherwise O(1)"
	return s
}

// Joiner lets a node join a cluster given only the data port address of one member.
type Joiner interface {
	// Contact returns the node's contact information. It must be cheap.
	Contact() topology.Contact
	// Follow joins the cluster of the node whose data port is at host:port, provided that no data
	// would be lost. After a successful call, this node may disconnect its clients and restart.
	// Follow returns true if both nodes were already in the same cluster. Errors are sent to the
	// client with the prefix "ERR ".
	Follow(ctx context.Context, host string, port int) (already bool, err error)
	// Lead implements REPLICAOF NO ONE. It returns nil if the node is the master, or will become
	// master once enough peers join. Otherwise the error explains why the node remains a replica.
	Lead() error
}

// replicaOf implements REPLICAOF, which makes this node join another node's cluster. The replicaof
// directive does the same on first start.
func replicaOf(c Conn, args [][]byte) resp.Value {
	joiner := c.Node().Joiner
	switch {
	case joiner == nil:
		return resp.Err(resp.ErrInternal)
	case command.IsKeyword(args[1], "NO") && command.IsKeyword(args[2], "ONE"):
		return resp.ErrOr(joiner.Lead(), resp.OK)
	}
	port, err := resp.ParseInt(args[2])
	if err != nil || port < 0 || port > 65535 {
		return resp.Err(resp.ErrMasterPort)
	}
	already, err := joiner.Follow(c.Context(), string(args[1]), int(port))
	switch {
	case err != nil:
		return resp.Err(err)
	case already:
		return resp.Simple("OK Already connected to specified master")
	}
	return resp.OK
}
