package respserver

import (
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// Place is where a node serves clients.
type Place struct {
	Host          string
	Port, TLSPort int // TLSPort is for clients that use TLS, 0 for the same
}

// Role is what this node believes to be at one instant.
type Role struct {
	// Master: this node is the established leader, as far as it knows. Clients see that only after
	// a confirmation.
	Master bool
	// Loading: the state has not caught up since the start, or a snapshot is being installed.
	Loading bool
	// MasterHost and MasterPort are where the master serves clients; empty and 0 if unknown.
	// MasterTLSPort is for those that use TLS, 0 for the same.
	MasterHost                string
	MasterPort, MasterTLSPort int
	// MasterCluster is the same for clients of Redis Cluster.
	MasterCluster Place
	// NamedUntil is the instant, by clock.Boot, until which the master may be named; 0 for no
	// limit.
	NamedUntil time.Duration
	// Alone: no other node can become master. A command waits for the log for as long as it takes.
	Alone bool
	// DiskShort: a disk has too little space, so this master refuses what adds to the data set.
	// DiskFull: it refuses all writes.
	DiskShort, DiskFull bool
	// LinkUp: this replica has recently heard from the master.
	LinkUp bool
	// Forward: this node is not the master and serves clients as if it was. Submit passes batches
	// on to the master, also batches of reads only, and Fresh and Passed ask the master.
	Forward bool
	// HandingOver: this node hands over its leadership, or has just done so.
	HandingOver bool
	// Sought: this node was the master a moment ago, and a proxy may still lead clients here. A
	// connection that begins now is closed behind the first READONLY, so that the client looks
	// again.
	Sought bool
}

// placeOf returns the address at which another node serves clients of the same kind as c: its data
// port or Redis Cluster port, with or without TLS.
func (c *client) placeOf(data, cluster Place) (host string, port int) {
	at := data
	if c.cluster {
		at = cluster
	}
	if c.Secure() && at.TLSPort != 0 {
		return at.Host, at.TLSPort
	}
	return at.Host, at.Port
}

// masterFor is where the client of a connection finds the master.
func (r *Role) masterFor(c *client) (host string, port int) {
	return c.placeOf(Place{r.MasterHost, r.MasterPort, r.MasterTLSPort}, r.MasterCluster)
}

// serves reports whether clients may write here, and read the newest state.
func (r *Role) serves() bool { return r.Master || r.Forward }

// NoRoom reports whether the disks have too little space for a command. Commands that Redis refuses
// when memory is short are refused first. The others pass for longer, so that clients can make
// space.
func (r *Role) NoRoom(s *command.Spec) bool {
	if s.Do.Route != command.RouteWrite && s.Do.Route != command.RouteReplicated {
		return false
	}
	return r.DiskFull || r.DiskShort && s.Has(command.FlagDenyOOM)
}

// noMemory is why this node takes no data, nil if it does. Only a master refuses any: ask is its
// reason, and may be nil.
func (r *Role) noMemory(ask func() error) error {
	if !r.Master || ask == nil {
		return nil
	}
	return ask()
}

// Shortage is why this node has no room for a request, nil if it has. noMemory is Config.NoMemory.
func (r *Role) Shortage(noMemory func() error, q *command.Request) error {
	refusal := r.noMemory(noMemory)
	switch {
	case refusal != nil && q.Any(func(c *command.Call) bool { return c.Spec.Has(command.FlagDenyOOM) }):
		return refusal
	case q.Any(func(c *command.Call) bool { return r.NoRoom(c.Spec) }):
		return resp.ErrDisk
	}
	return nil
}

// Roles knows the present role.
type Roles interface {
	Role() Role // called once per pipeline: it must be cheap
}

// ReplicaState is a replica as the master sees it.
type ReplicaState struct {
	Host    string
	Port    int
	TLSPort int    // for clients that use TLS, 0 for the same
	Cluster Place  // for clients of Redis Cluster
	Acked   uint64 // the log index up to which it has acknowledged entries, fsynced
	Lag     int    // whole seconds since it last answered
	Up      bool   // it answers
}

// placeFor is where the client of a connection finds the replica.
func (r *ReplicaState) placeFor(c *client) (host string, port int) {
	return c.placeOf(Place{r.Host, r.Port, r.TLSPort}, r.Cluster)
}

// Replication knows how far the log has come.
type Replication interface {
	// Index is the log index that this node's state has reached. It covers everything that was
	// answered before the call. It is cheap.
	Index() uint64
	// History is the identity of the replicated history: 40 hex digits, the same on all nodes of a
	// cluster; empty while there is none.
	History() string
	// Replicas are the other members with a data port, in a stable order.
	Replicas() []ReplicaState
}
