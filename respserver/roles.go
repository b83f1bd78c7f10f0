package respserver

import (
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// Endpoint is an address at which a node serves clients.
type Endpoint struct {
	Host          string
	Port, TLSPort int // if TLSPort is 0, TLS clients use Port
}

// Role describes the node's own view of its role at one point in time.
type Role struct {
	// Master is true if the node believes it is the established leader. Leadership must still be
	// confirmed before this role is reported to a client.
	Master bool
	// Loading is true during catch-up after startup and while a snapshot is being installed.
	Loading bool
	// MasterHost and MasterPort are the master's client address, or zero if unknown. If
	// MasterTLSPort is 0, TLS clients use MasterPort.
	MasterHost                string
	MasterPort, MasterTLSPort int
	// MasterCluster is the master's address for Redis Cluster clients.
	MasterCluster Endpoint
	// MasterValidUntil is the clock.Boot time after which the master's address is too stale to
	// report. Zero means no limit.
	MasterValidUntil time.Duration
	// Alone is true if no other node can become master. Commands then wait for the log
	// indefinitely.
	Alone bool
	// If DiskLow is set, the master rejects writes that grow the dataset. If DiskFull is set, it
	// rejects all writes.
	DiskLow, DiskFull bool
	// LinkUp is true if this replica has recently heard from the master.
	LinkUp bool
	// Forward is true if the node serves clients on behalf of the master. Submit then forwards all
	// batches, including read-only ones, and ReadBarrier and Forwarder query the master.
	Forward bool
	// HandingOver is true during and shortly after a handover from this node.
	HandingOver bool
	// MistakenForMaster is true if the node was recently master, so a proxy may still route clients
	// to it. Connections accepted in this state are closed after their first READONLY error so that
	// the client rediscovers the master.
	MistakenForMaster bool
}

// selectAddr picks the address that c should use to reach another node: the data port or the Redis
// Cluster port, with or without TLS, to match c's current connection.
func (c *client) selectAddr(data, cluster Endpoint) (host string, port int) {
	at := data
	if c.cluster {
		at = cluster
	}
	if c.Secure() && at.TLSPort != 0 {
		return at.Host, at.TLSPort
	}
	return at.Host, at.Port
}

func (r *Role) masterAddr(c *client) (host string, port int) {
	return c.selectAddr(Endpoint{r.MasterHost, r.MasterPort, r.MasterTLSPort}, r.MasterCluster)
}

// actsAsMaster reports whether clients can write and read the latest state through this node.
func (r *Role) actsAsMaster() bool { return r.Master || r.Forward }

// LacksDiskSpace reports whether there is too little disk space to run command s. As the disk fills
// up, commands that add data are rejected first. Other writes are accepted for longer so that
// clients can free space.
func (r *Role) LacksDiskSpace(s *command.Spec) bool {
	if s.Do.Route != command.RouteWrite && s.Do.Route != command.RouteReplicated {
		return false
	}
	return r.DiskFull || r.DiskLow && s.Has(command.FlagDenyOOM)
}

func (r *Role) checkMemory(fn func() error) error {
	if !r.Master || fn == nil {
		return nil
	}
	return fn()
}

// CheckCapacity returns an error if the node lacks the memory or disk space for request q.
// checkMemory should be Config.CheckMemory.
func (r *Role) CheckCapacity(checkMemory func() error, q *command.Request) error {
	rejection := r.checkMemory(checkMemory)
	switch {
	case rejection != nil && q.Any(func(c *command.Call) bool { return c.Spec.Has(command.FlagDenyOOM) }):
		return rejection
	case q.Any(func(c *command.Call) bool { return r.LacksDiskSpace(c.Spec) }):
		return resp.ErrDisk
	}
	return nil
}

// Roles provides the node's current role.
type Roles interface {
	Role() Role // called once per pipeline; must be cheap
}

// ReplicaState is the master's view of a replica.
type ReplicaState struct {
	Host    string
	Port    int
	TLSPort int      // if 0, TLS clients use Port
	Cluster Endpoint // address for Redis Cluster clients
	Acked   uint64   // highest log index that the replica has fsynced and acknowledged
	Lag     int      // seconds since the last response
	Up      bool     // the replica is reachable
}

func (r *ReplicaState) addrFor(c *client) (host string, port int) {
	return c.selectAddr(Endpoint{r.Host, r.Port, r.TLSPort}, r.Cluster)
}

// Replication reports replication progress.
type Replication interface {
	// Index returns the node's applied index, which covers every command answered before the call.
	// It must be cheap.
	Index() uint64
	// History returns the replication ID: 40 hex digits shared by all nodes of a cluster, or "" if
	// there is none yet.
	History() string
	// Replicas returns the other members that have a data port, in a stable order.
	Replicas() []ReplicaState
}
