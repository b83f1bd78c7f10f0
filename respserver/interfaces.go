package respserver

import (
	"context"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/store"
)

// Submitter submits batches to the log. It must complete every request of a batch exactly once,
// within its own timeout.
type Submitter interface {
	Submit(b *command.Batch)
}

// Confirmer confirms that the node is still the master.
type Confirmer interface {
	// Confirm returns nil if the node was the established master at some point after the call
	// started.
	Confirm(ctx context.Context) error
}

// Forwarder supports WAIT and WATCH on a node that forwards commands to the master.
type Forwarder interface {
	// Written returns a log index that covers all forwarded commands completed so far.
	Written() uint64
	// Versions returns the master's versions of the given keys, for WATCH.
	Versions(ctx context.Context, db int, keys [][]byte) ([]uint64, error)
	// Acknowledged returns how many replicas have acknowledged the given index to the master.
	Acknowledged(ctx context.Context, index uint64) (int64, error)
}

// Data provides access to the node's state.
type Data interface {
	// View runs fn at the current read time with database db selected and returns the expired keys
	// that fn encountered. It may call fn twice and may wait for other clients' expensive reads.
	View(db int, fn func(r *store.Reader)) []store.ExpiredKey
	// ViewFrozen runs fn with a frozen view of the current state. It may wait for other such calls.
	ViewFrozen(fn func(view *store.Frozen))
	// Time returns the cluster time in milliseconds, or the wall clock time if the cluster time is
	// not known yet.
	Time() int64
	// Freeze returns a frozen view of the current state, which the caller must release.
	Freeze() *store.Frozen
	// Expire returns nil once the deletion of the keys is committed and applied locally.
	Expire(ctx context.Context, expired []store.ExpiredKey) error
}

// Pair is a named value: a configuration parameter or an INFO field.
type Pair = config.Setting

// Settings backs the CONFIG command. Errors are sent to the client with the prefix "ERR ", unless
// they are of type resp.Error.
type Settings interface {
	// Get returns the settings that match a case-insensitive glob pattern, sorted by name.
	Get(pattern string) []Pair
	// Set changes the given settings atomically. If ctx is canceled before Set completes, the
	// outcome is unknown.
	Set(ctx context.Context, pairs []Pair) error
	// Rewrite saves the changes made by Set to the configuration file.
	Rewrite() error
}

// Users provides the ACL users.
type Users interface {
	// Users returns the current user set. Each change produces a new set, which must be visible
	// before this node answers the command that made the change. Users is called for every command
	// and must be a single atomic load.
	Users() *acl.Users
}

// UserFile backs ACL LOAD and ACL SAVE. Errors are sent to the client in the same way as those from
// Settings. If ctx is canceled before a call completes, its outcome is unknown.
type UserFile interface {
	// Load atomically replaces the cluster's users with those in the file.
	Load(ctx context.Context) error
	// Save writes the cluster's users to the file.
	Save(ctx context.Context) error
}

// Caller identifies the user and command behind a request to the master. The master uses it to
// check permissions again, because this node may not have learned of a revocation yet.
type Caller struct{ User, Command string }

type callerKey struct{}

// CallerFromContext returns the Caller stored in a context that was passed to Settings or UserFile.
// Operations that the node initiates itself have no Caller.
func CallerFromContext(ctx context.Context) (c Caller, known bool) {
	c, known = ctx.Value(callerKey{}).(Caller)
	return c, known
}

// SaveStatus describes the node's snapshots.
type SaveStatus struct {
	LastUnix    int64 // Unix time of the last snapshot, or of startup if there has been none
	LastOK      bool  // the last snapshot succeeded
	LastSeconds int   // duration of the last snapshot; -1 if there has been none
	Running     bool
	Saves       int64 // snapshots since startup
	Changes     int64 // commands applied since the last snapshot
}

// Persister takes snapshots.
type Persister interface {
	// Save takes a snapshot and waits for it to complete.
	Save(ctx context.Context) error
	// Status returns the snapshot statistics. It must be cheap.
	Status() SaveStatus
}

// InfoSource provides the node's part of INFO.
type InfoSource interface {
	Info() Info
}

// Info holds the INFO values that the node, rather than the server, provides.
type Info struct {
	Store         store.Stats
	Expired       int64 // keys expired since startup
	ExpiredFields int64 // hash fields expired since startup
	Evicted       int64 // keys evicted since startup
	Memory        MemoryLimits
	Raft          []Pair
	TLS           []Pair
	Extra         []Pair // additional fields of the Server section
	// Sentinel returns the Sentinel section, including its heading, for TLS or plaintext clients.
	Sentinel func(tls bool) string
}

// ShutdownMode holds the options of SHUTDOWN.
type ShutdownMode struct {
	NoSave, Save, Now, Force, Abort bool
}

// Messages delivers published messages from the log to local subscribers.
type Messages interface {
	// Settle returns nil once subscribers have received all messages applied before the call.
	Settle(ctx context.Context) error
	// Receivers returns the number of local subscriptions that received the message with the given
	// sequence number. The message must already be applied locally.
	Receivers(ctx context.Context, number uint64) (int, error)
}

// Joiner lets a node join a cluster given only the data port address of one member.
type Joiner interface {
	// Contact returns the node's contact information. It must be cheap.
	Contact() Contact
	// Follow joins the cluster of the node whose data port is at host:port, provided that no data
	// would be lost. After a successful call, this node may disconnect its clients and restart.
	// Follow returns true if both nodes were already in the same cluster. Errors are sent to the
	// client with the prefix "ERR ".
	Follow(ctx context.Context, host string, port int) (already bool, err error)
	// Lead implements REPLICAOF NO ONE. It returns nil if the node is the master, or will become
	// master once enough peers join. Otherwise the error explains why the node remains a replica.
	Lead() error
}
