// Package status says how a cluster is, and what to do about it. All of that follows from one
// value, Cluster, which package node fills in. The package knows no clock, socket or node.
package status

import (
	"cmp"
	"encoding/json"
	"slices"
)

// Cluster is a cluster as one of its nodes sees it. Its JSON is what RAFT STATUS JSON answers.
type Cluster struct {
	Verdict Verdict `json:"verdict"`
	Seen    string  `json:"seen-by"`      // the node that looks
	At      int64   `json:"at"`           // cluster time, ms since the epoch; 0 while it is not known
	ID      string  `json:"cluster"`      // "" before the cluster is formed
	Waiting string  `json:"waiting"`      // what that node waits for before it is a full member, for people
	Master  string  `json:"master"`       // "" if none is known
	Gone    int64   `json:"no-master-ms"` // for how long none has been known
	Quorum  bool    `json:"quorum"`       // a majority answers
	// Nodes are all members in the order of their ids.
	Nodes []Node `json:"nodes"`
	// Masters are the last changes of the master, the latest first.
	Masters []Change `json:"masters"`
	// Standby is the part of this cluster beside another one; nil if there is none.
	Standby *Standby `json:"standby"`
}

// Node is one node. Of a node that does not answer, this is what was known last.
type Node struct {
	ID      string `json:"id"`
	Role    string `json:"role"` // one of those below
	Votes   bool   `json:"votes"`
	Answers bool   `json:"answers"`
	Silent  int64  `json:"silent-ms"` // since its last answer, or since the start of the node that looks
	Address string `json:"address"`   // of its data port; "" if not known
	Version string `json:"version"`   // "" if not known
	Ready   bool   `json:"ready"`     // it has caught up since its start
	Applied uint64 `json:"applied"`   // log index that its state has reached
	Behind  uint64 `json:"behind"`    // how many entries of the log that is behind the master, or the furthest node

	Health Health `json:"-"` // flattened into the node's JSON object
}

// MarshalJSON encodes the node and its health as one flat object.
func (n Node) MarshalJSON() ([]byte, error) { return json.Marshal(n.flat()) }

// UnmarshalJSON decodes the format of MarshalJSON.
func (n *Node) UnmarshalJSON(data []byte) error { return json.Unmarshal(data, n.flat()) }

// flat returns a view of n in which the fields of Health are promoted.
func (n *Node) flat() any {
	type node Node // drops the JSON methods
	return &struct {
		*node
		*Health
	}{(*node)(n), &n.Health}
}

// Health holds the measurements and faults that a node reports about itself.
type Health struct {
	Free  *int64 `json:"disk-free"`          // bytes on the disk of its data directory; nil if not known
	Low   bool   `json:"disk-low"`           // too little of that is free
	Clock *int64 `json:"clock-ahead-ms"`     // its wall clock minus cluster time; nil if not known
	Cert  *int64 `json:"certificate-ends-s"` // until the first of its certificates ends; nil if not known or without TLS

	// SlowSync is how long a sync takes, in ms, if the disk is too slow for election-timeout;
	// otherwise 0.
	SlowSync int64 `json:"slow-sync-ms"`

	// Past is for how long every state of the node can be made again from its files; nil if not known.
	Past *int64 `json:"restorable-ms"`
	// Backup is the age of the last backup, ms; nil if the node is not master, or saves none.
	Backup *int64 `json:"backup-age-ms"`
	// Gap is the last time that the backups lack; nil if the node is not master, or none ended within a day.
	Gap *Gap `json:"backup-gap"`

	Refuses string `json:"refuses"` // what it refuses as master, one of those below; "" for nothing
	Blocked bool   `json:"blocked"` // as leader it gets entries to no majority, although small messages arrive
	Differs bool   `json:"differs"` // it has found a node with another digest
	// Paused is the ID of a request that has crashed the node twice, and before which it is paused.
	Paused string `json:"paused-before,omitempty"`

	Standbys []Copy `json:"standbys"` // other clusters that follow this node
}

// Gap is a time of which there is no backup, ms since the epoch.
type Gap struct {
	From int64 `json:"from"`
	To   int64 `json:"to"`
}

// The roles of a node.
const (
	Master  = "master"
	Replica = "replica"
	Learner = "learner" // it follows without a vote
	Down    = "down"    // it does not answer
)

// What a master refuses, and why.
const (
	RefusesData   = "data: disk"      // writes that add data, because of a low disk
	RefusesWrites = "writes: disk"    // all writes, because of a full disk
	RefusesMemory = "data: memory"    // writes that add data, because memory-limit is near
	RefusesKeys   = "data: maxmemory" // the same, because maxmemory is reached
)

// Change is a change of the master.
type Change struct {
	Term   uint64 `json:"term"`
	Master string `json:"master"`
	At     int64  `json:"at"`     // cluster time, ms since the epoch
	Why    string `json:"reason"` // "" if not known
}

// String is the change as nodes log it.
func (c Change) String() string {
	if c.Why == "" {
		return c.Master + " is master"
	}
	return c.Master + " is master: " + c.Why
}

// maxChanges is how many changes of the master are remembered.
const maxChanges = 8

// Merge joins lists of changes that several nodes remember: one change for each term, the latest
// first. A change with a reason takes precedence.
func Merge(lists ...[]Change) []Change {
	all := slices.Concat(lists...)
	slices.SortStableFunc(all, func(a, b Change) int {
		return cmp.Or(cmp.Compare(b.Term, a.Term), cmp.Compare(min(1, len(b.Why)), min(1, len(a.Why))))
	})
	all = slices.CompactFunc(all, func(a, b Change) bool { return a.Term == b.Term })
	return all[:min(len(all), maxChanges)]
}

// Find is the node with the given id, nil if there is none.
func (c *Cluster) Find(id string) *Node {
	for i := range c.Nodes {
		if c.Nodes[i].ID == id {
			return &c.Nodes[i]
		}
	}
	return nil
}

// voters are how many nodes have a vote, how many of them answer, and how many must.
func (c *Cluster) voters() (all, answer, needed int) {
	for i := range c.Nodes {
		if n := &c.Nodes[i]; n.Votes {
			all++
			if n.Answers {
				answer++
			}
		}
	}
	return all, answer, all/2 + 1
}

// which are the ids of the nodes for which is is true.
func (c *Cluster) which(is func(n *Node) bool) (ids []string) {
	for i := range c.Nodes {
		if is(&c.Nodes[i]) {
			ids = append(ids, c.Nodes[i].ID)
		}
	}
	return ids
}
