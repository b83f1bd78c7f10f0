// Package topology describes a node's place in its cluster, as clients see it. It does not know how
// roles are decided.
package topology

import (
	"errors"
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
	// Forward is true if the node serves clients on behalf of the master. It then forwards all
	// batches, including read-only ones.
	Forward bool
	// HandingOver is true during a handover from this node.
	HandingOver bool
	// Isolated is true if the node can reach neither a quorum nor a master.
	Isolated bool
}

// Port is the kind of port that a client is connected to.
type Port struct{ Cluster, TLS bool }

// MasterAddr returns the address of r's master on this kind of port.
func (p Port) MasterAddr(r *Role) (host string, port int) {
	return p.addr(Endpoint{r.MasterHost, r.MasterPort, r.MasterTLSPort}, r.MasterCluster)
}

// ReplicaAddr returns the address of r on this kind of port.
func (p Port) ReplicaAddr(r *ReplicaState) (host string, port int) {
	return p.addr(Endpoint{r.Host, r.Port, r.TLSPort}, r.Cluster)
}

func (p Port) addr(at, cluster Endpoint) (host string, port int) {
	if p.Cluster {
		at = cluster
	}
	if p.TLS && at.TLSPort != 0 {
		return at.Host, at.TLSPort
	}
	return at.Host, at.Port
}

// ActsAsMaster reports whether clients can write and read the latest state through this node.
func (r *Role) ActsAsMaster() bool { return r.Master || r.Forward }

// MasterExpired reports whether the last contact with the master is too old at the given clock.Boot
// time.
func (r *Role) MasterExpired(now time.Duration) bool {
	return r.MasterValidUntil != 0 && now >= r.MasterValidUntil
}

// LacksDiskSpace reports whether there is too little disk space to run command s. As the disk fills
// up, commands that add data are rejected first. Other writes are accepted for longer so that
// clients can free space.
func (r *Role) LacksDiskSpace(s *command.Spec) bool {
	if s.Do.Route != command.RouteWrite && s.Do.Route != command.RouteReplicated {
		return false
	}
	return r.DiskFull || r.DiskLow && s.Has(command.FlagDenyOOM)
}

// CheckMemory returns the result of fn on the master, and nil on other nodes or if fn is nil.
func (r *Role) CheckMemory(fn func() error) error {
	if !r.Master || fn == nil {
		return nil
	}
	return fn()
}

// CheckCapacity returns an error if the node lacks the memory or disk space for request q.
// checkMemory is passed to CheckMemory.
func (r *Role) CheckCapacity(checkMemory func() error, q *command.Request) error {
	rejection := r.CheckMemory(checkMemory)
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
	Syncing bool     // the replica is not ready
}

// State returns the replica's state in INFO. Redis reports "send_bulk" during a full sync.
func (r *ReplicaState) State() string {
	if r.Syncing {
		return "send_bulk"
	}
	return "online"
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
	// CountAcked returns the number of reachable replicas that have synced the log up to index, and
	// whose reads reflect it. It is meaningful only on the master.
	CountAcked(index uint64) int64
}

// Reachable returns the replicas that are up.
func Reachable(r Replication) (up []ReplicaState) {
	for _, p := range r.Replicas() {
		if p.Up {
			up = append(up, p)
		}
	}
	return up
}

// ContactOption is the REPLCONF option that requests a node's Contact. Its value is the version of
// the reply format that the requester understands. The option is safe to send to Redis, which
// rejects unknown options without side effects.
const ContactOption = "holdfast-node"

// Contact holds the information that other nodes need to reach a node and its cluster.
type Contact struct {
	ID        string
	RunID     string   // as in INFO
	Cluster   string   // cluster ID; empty if the node has not joined one
	Addr      string   // Raft address; empty if there is none
	Members   []string // Raft addresses of the other members
	ReplicaOf string   // the replicaof directive's "host port"; cleared once the node has joined
}

// Reply encodes the contact as name-value pairs. Later releases may add fields.
func (c *Contact) Reply() resp.Value {
	return resp.Array(
		resp.BulkString("node"), resp.BulkString(c.ID),
		resp.BulkString("run-id"), resp.BulkString(c.RunID),
		resp.BulkString("cluster"), resp.BulkString(c.Cluster),
		resp.BulkString("raft"), resp.BulkString(c.Addr),
		resp.BulkString("members"), resp.Array(resp.BulkStrings(c.Members)...),
		resp.BulkString("follows"), resp.BulkString(c.ReplicaOf),
	)
}

// ParseContact parses another node's reply to a REPLCONF request with ContactOption.
func ParseContact(v resp.Value) (c Contact, err error) {
	list := v.Elems()
	for i := 0; i+1 < len(list); i += 2 {
		value := list[i+1]
		switch string(list[i].Bytes()) {
		case "node":
			c.ID = string(value.Bytes())
		case "run-id":
			c.RunID = string(value.Bytes())
		case "cluster":
			c.Cluster = string(value.Bytes())
		case "raft":
			c.Addr = string(value.Bytes())
		case "members":
			for _, m := range value.Elems() {
				c.Members = append(c.Members, string(m.Bytes()))
			}
		case "follows":
			c.ReplicaOf = string(value.Bytes())
		}
	}
	if c.ID == "" {
		return Contact{}, errors.New("reply is not from a Holdfast node")
	}
	return c, nil
}
