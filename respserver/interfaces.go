package respserver

import (
	"context"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/store"
)

// Submitter takes batches to the log. It ends every request of a batch exactly once, within a bound
// of its own.
type Submitter interface {
	Submit(b *command.Batch)
}

// Confirmer proves that this node is still the master.
type Confirmer interface {
	// Confirm returns nil if this node was the established master at an instant after the call
	// began.
	Confirm(ctx context.Context) error
}

// Passed answers for commands that this node has passed on to the master.
type Passed interface {
	// Written is a log index that covers every command that was passed on and answered.
	Written() uint64
	// Versions are what the master would have WATCH remember of keys.
	Versions(ctx context.Context, db int, keys [][]byte) ([]uint64, error)
	// Acknowledged is how many replicas the master knows to have the log up to index.
	Acknowledged(ctx context.Context, index uint64) (int64, error)
}

// Data is this node's state.
type Data interface {
	// View runs fn at the present read instant with database db selected, and returns the due keys
	// that its reads met. It may call fn twice, and may wait for other expensive reads.
	View(db int, fn func(r *store.Reader)) []store.ExpiredKey
	// ViewFrozen runs fn with a frozen view of the current state. It may wait for other such calls.
	ViewFrozen(fn func(view *store.Frozen))
	// Time is the present cluster time in ms, the wall clock's until it is known.
	Time() int64
	// Freeze is a view of the present state; the caller releases it.
	Freeze() *store.Frozen
	// Expire returns nil once the removal of the victims is committed and applied here.
	Expire(ctx context.Context, victims []store.ExpiredKey) error
}

// Pair is a name and its value: a setting, or a line of INFO.
type Pair = config.Setting

// Settings are the parameters that CONFIG shows and changes.
type Settings interface {
	// Get returns the settings whose names match the glob pattern in any case, sorted by name.
	Get(pattern string) []Pair
	// Set changes all of the settings or none. If ctx ends before, the outcome is unknown. The client
	// gets "ERR " and the text of the error, unless that is a resp.Error.
	Set(ctx context.Context, pairs []Pair) error
	// Rewrite writes what Set has changed into the configuration file. The client gets the error as
	// that of Set.
	Rewrite() error
}

// Users knows who may do what.
type Users interface {
	// Users is the present set. It is another one after each change, and has a change before the
	// command that made it is answered here. It is called for every command: it must be one atomic
	// load.
	Users() *acl.Users
}

// UserFile is the file of users that ACL LOAD and ACL SAVE are about. The client gets "ERR " and the
// text of an error, unless that is a resp.Error. If ctx ends before, the outcome is unknown.
type UserFile interface {
	// Load makes the users of the file those of the cluster, all or none.
	Load(ctx context.Context) error
	// Save writes the cluster's users into the file.
	Save(ctx context.Context) error
}

// Caller is the user whose command needs something of the master. This node may not know yet that the
// user must not do that any more.
type Caller struct{ User, Command string }

type callerKey struct{}

// CallerOf is whose command a context belongs to that Settings or a UserFile was given. It is not known
// for what the node does by itself.
func CallerOf(ctx context.Context) (c Caller, known bool) {
	c, known = ctx.Value(callerKey{}).(Caller)
	return c, known
}

// SaveStatus is what is known of snapshots.
type SaveStatus struct {
	LastUnix    int64 // s since the epoch, of the last one; the node's start before the first
	LastOK      bool  // whether the last one succeeded
	LastSeconds int   // how long it took; -1 before the first
	Running     bool  // one is being made
	Saves       int64 // how many were made since the start
	Changes     int64 // commands applied since the last one
}

// Persister makes snapshots.
type Persister interface {
	// Save makes a snapshot and waits for it.
	Save(ctx context.Context) error
	// Status is cheap.
	Status() SaveStatus
}

// InfoSource has what INFO shows and only the node knows.
type InfoSource interface {
	Info() Info
}

// Info is the part of INFO that does not come from the server itself.
type Info struct {
	Store   store.Stats
	Expired int64 // keys removed since their deadline had come, since the start
	Evicted int64 // keys removed because memory was short, since the start
	Memory  Memory
	Raft    []Pair // the lines of "# Raft"
	TLS     []Pair // the lines of "# TLS"
	More    []Pair // further lines of "# Server", such as settings that differ from the cluster's
	// Sentinel writes the section "# Sentinel", heading included, on that port, for clients that use
	// TLS or for the others.
	Sentinel func(tls bool) string
}

// ShutdownMode is what SHUTDOWN asked for.
type ShutdownMode struct {
	NoSave, Save, Now, Force, Abort bool
}

// Messages brings the messages of the log to the subscribers of this node.
type Messages interface {
	// Settle returns nil once the subscribers have got everything that this node has applied when the
	// call began.
	Settle(ctx context.Context) error
	// Receivers is how many subscriptions of this node have got the message with a number, which is
	// applied here.
	Receivers(ctx context.Context, number uint64) (int, error)
}

// Joiner brings nodes together that know each other's data ports only.
type Joiner interface {
	// Contact is how other nodes find this one. It is cheap.
	Contact() Contact
	// Follow has this node join the cluster whose node answers on a data port. It does so only if
	// that loses no data. When it returns nil the node may be about to close its clients and to
	// restart. already says that both nodes are in the same cluster, so nothing was done. The
	// client gets "ERR " and the text of an error.
	Follow(ctx context.Context, host string, port int) (already bool, err error)
	// Lead handles REPLICAOF NO ONE. It returns nil if this node is the master or waits for the
	// other nodes that it needs to become one, and otherwise the reason why it stays a replica.
	Lead() error
}
