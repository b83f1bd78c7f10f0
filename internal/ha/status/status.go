// Package status assesses a cluster's health and recommends what to do. Everything is derived from
// a Cluster value that the caller fills in; the package performs no I/O and reads no clock.
package status

import (
	"cmp"
	"encoding/json"
	"slices"
)

// Cluster is one node's view of the cluster. Its JSON form is the reply to RAFT STATUS JSON.
type Cluster struct {
	Verdict        Verdict `json:"verdict"`
	ReportedBy     string  `json:"reported-by"`  // the reporting node
	At             int64   `json:"at"`           // cluster time in Unix ms; 0 if unknown
	ID             string  `json:"cluster"`      // "" before bootstrap
	Waiting        string  `json:"waiting"`      // what the reporting node needs to become a full member
	Master         string  `json:"master"`       // "" if unknown
	NoMasterMillis int64   `json:"no-master-ms"` // time without a known master
	Quorum         bool    `json:"quorum"`       // a majority is responding
	// Nodes lists all members, sorted by ID.
	Nodes []Node `json:"nodes"`
	// Masters lists the recent master changes, newest first.
	Masters []Change `json:"masters"`
	// Primacy describes the cluster's role in an import or a standby pair. It is nil if the
	// cluster has never been in either.
	Primacy *Primacy `json:"primacy"`
	// MasterUnchecked is set if the master did not answer the status query, so that the problems
	// that only it can detect are unknown.
	MasterUnchecked bool     `json:"master-unchecked,omitempty"`
	Settings        Settings `json:"settings"`
	// Policies lists the session policies, sorted by name.
	Policies []Policy `json:"session-policies,omitempty"`
	// Sharding is nil unless the cluster is sharded. It is also nil on a standby.
	Sharding *Sharding `json:"sharding,omitempty"`
}

// Settings holds the settings that affect the verdict.
type Settings struct {
	Ephemeral      bool `json:"ephemeral"`       // the nodes keep their data only in memory
	ExpectedVoters int  `json:"expected-voters"` // 0 if the directive is not set
}

// Node is the status of one node. For an unresponsive node it holds the last known values.
type Node struct {
	ID         string `json:"id"`
	Role       string `json:"role"` // Master, Replica, Learner, Loading or Down
	Votes      bool   `json:"voter"`
	Responding bool   `json:"responding"`
	// SilentMillis is the time since the node last responded or, if it never has, since the
	// reporting node started.
	SilentMillis int64  `json:"last-contact-ms"`
	Address      string `json:"address"` // data port address; "" if unknown
	Version      string `json:"version"` // "" if unknown
	Ready        bool   `json:"ready"`   // passes the readiness check, given a master
	Applied      uint64 `json:"applied"` // last applied log index
	Behind       uint64 `json:"behind"`  // log entries behind the most advanced node
	// Unchecked is set if the node responds to pings but did not answer the status query, so that
	// Ready and Health are unknown.
	Unchecked bool `json:"unchecked,omitempty"`
	// ReadReplica is the node's read-replica directive. A learner without it is still joining.
	ReadReplica bool `json:"read-replica,omitempty"`
	// Starting is set if the node is running but does not take part in Raft yet. It does not
	// respond to pings until it has loaded its snapshot.
	Starting bool `json:"starting,omitempty"`
	// Snapshot is nil unless the node has reported that it is loading a snapshot.
	Snapshot *Progress `json:"loading,omitempty"`

	Health Health `json:"-"` // flattened into the node's JSON object
}

// MarshalJSON encodes the node and its health as one flat object.
func (n Node) MarshalJSON() ([]byte, error) { return json.Marshal(n.flat()) }

// UnmarshalJSON decodes the format that MarshalJSON produces.
func (n *Node) UnmarshalJSON(data []byte) error { return json.Unmarshal(data, n.flat()) }

func (n *Node) flat() any {
	type node Node // drops the JSON methods
	return &struct {
		*node
		*Health
	}{(*node)(n), &n.Health}
}

// Health holds the measurements and faults that a node reports about itself.
type Health struct {
	Free  *int64 `json:"disk-free-bytes"` // free bytes for the data directory; nil if unknown
	Low   bool   `json:"disk-low"`        // free space is below the threshold
	Clock *int64 `json:"clock-skew-ms"`   // wall clock minus cluster time; nil if unknown
	// Cert is the number of seconds until the first of the node's certificates expires. It is nil
	// if that is unknown or TLS is off.
	Cert *int64 `json:"certificate-expiry-s"`

	// SlowSync is the sync latency in ms if the disk is too slow for election-timeout, otherwise 0.
	SlowSync int64 `json:"slow-sync-ms"`
	// DiskHung is set while a log append is blocked on the disk. SlowSync is then its age.
	DiskHung bool `json:"disk-hung,omitempty"`

	// Restorable is how far back, in ms, point-in-time recovery can go using the node's files. It
	// is nil if unknown.
	Restorable *int64 `json:"restorable-ms"`
	// Backup is nil unless the node has backups enabled. Only the master fills it in.
	Backup *Backup `json:"backup"`

	Refuses string `json:"rejects"`         // a Refuses* constant, or "" if all writes are accepted
	Blocked bool   `json:"blocked"`         // log entries do not reach a quorum, although heartbeats do
	Differs bool   `json:"digest-mismatch"` // a digest mismatch was detected
	// Reverted is set if the node has lost entries that it acknowledged and has not caught up yet.
	Reverted bool `json:"reverted,omitempty"`
	// Conflicts lists the members whose committed entries contradict the node's.
	Conflicts []string `json:"conflicts-with,omitempty"`
	// Paused is the ID of a request that crashed the node twice. The node has stopped applying the
	// log just before that request.
	Paused string `json:"paused-before,omitempty"`
	// Unresolved lists the other nodes' host names whose last DNS lookup failed.
	Unresolved []string `json:"unresolved,omitempty"`
	// Config lists the differences between the node's configuration and the cluster's.
	Config []ConfigDifference `json:"config-differing,omitempty"`
	// Unapplied names the settings in the node's files that await a restart.
	Unapplied []string `json:"config-unapplied,omitempty"`
	// Mismatched names the per-node settings that should equal the reporting node's, but do not.
	Mismatched []string `json:"config-mismatched,omitempty"`

	Standbys []StandbyLink `json:"standbys"` // standby clusters that replicate from this node
}

// Node roles.
const (
	Master  = "master"
	Replica = "replica"
	Learner = "learner" // a non-voting replica
	Loading = "loading" // see Node.Starting
	Down    = "down"    // not responding
)

// Values of Health.Refuses: which writes the master rejects, and why.
const (
	RefusesData   = "data: disk"      // writes that add data, because disk space is low
	RefusesWrites = "writes: disk"    // all writes, because the disk is full
	RefusesMemory = "data: memory"    // writes that add data, because memory is low
	RefusesKeys   = "data: maxmemory" // writes that add data, because maxmemory is reached
	RefusesPaused = "writes: paused"  // all writes are held back by CLIENT PAUSE
)

// Change records a change of master.
type Change struct {
	Term   uint64 `json:"term"`
	Master string `json:"master"`
	At     int64  `json:"at"`     // cluster time in Unix ms
	Why    string `json:"reason"` // "" if unknown
}

// String formats the change as it appears in log messages.
func (c Change) String() string {
	if c.Why == "" {
		return c.Master + " is master"
	}
	return c.Master + " is master: " + c.Why
}

const maxChanges = 8

// Merge combines the change lists of several nodes into one list with one change per term, newest
// first. Within a term, a change that has a reason is preferred.
func Merge(lists ...[]Change) []Change {
	all := slices.Concat(lists...)
	slices.SortStableFunc(all, func(a, b Change) int {
		return cmp.Or(cmp.Compare(b.Term, a.Term), cmp.Compare(min(1, len(b.Why)), min(1, len(a.Why))))
	})
	all = slices.CompactFunc(all, func(a, b Change) bool { return a.Term == b.Term })
	return all[:min(len(all), maxChanges)]
}

// Find returns the node with the given ID, or nil.
func (c *Cluster) Find(id string) *Node {
	for i := range c.Nodes {
		if c.Nodes[i].ID == id {
			return &c.Nodes[i]
		}
	}
	return nil
}

// voters returns the number of voters, how many of them are responding, and the quorum size.
func (c *Cluster) voters() (all, up, needed int) {
	for i := range c.Nodes {
		if n := &c.Nodes[i]; n.Votes {
			all++
			if n.Responding {
				up++
			}
		}
	}
	return all, up, all/2 + 1
}

func (c *Cluster) nodeIDs(match func(n *Node) bool) (ids []string) {
	for i := range c.Nodes {
		if match(&c.Nodes[i]) {
			ids = append(ids, c.Nodes[i].ID)
		}
	}
	return ids
}
