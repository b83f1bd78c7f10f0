// Package slotmap is the state machine that decides which hash slots a shard serves, and how slots
// migrate between shards.
//
// Each shard keeps a State in its own log, and only that State decides what the shard serves. What
// it says about other shards is a routing hint. A shard may store keys of slots that it does not
// serve: staged keys that are being copied to it, released keys that the target has not adopted
// yet, and garbage that awaits removal. The store hides all of them.
//
// The package is pure. It knows nothing about the log, the network or the keys. See
// docs/adr/0073-sharding.md.
package slotmap

import (
	"bytes"
	"encoding/json"
	"slices"

	"github.com/holdfast/holdfast/internal/redis/resp"
)

// Limits of a deployment.
const (
	MaxShards = 16
	MaxBytes  = 2 << 20 // size of an encoded State or Event
)

// State is a shard's slot map. A nil *State describes an unsharded cluster, which serves all keys.
// The zero State serves none, because it has not joined a deployment. A stored State must not be
// modified.
type State struct {
	Membership
	Table Table  `json:",omitempty"`
	Peers []Peer `json:",omitempty"` // the other shards, sorted by ID

	// A shard takes part in one migration at a time, so at most one of these is set.
	Out Outgoing `json:",omitzero"`
	In  Incoming `json:",omitzero"`

	Offers  uint64 `json:",omitzero"` // ID of the latest outgoing migration
	Aborts  Aborts `json:",omitzero"`
	Adopted uint64 `json:",omitzero"` // Env.Op at which the shard last gained slots

	// Garbage holds the slots whose keys await removal, and Cursor is the position of the scan that
	// removes them.
	Garbage Set    `json:",omitzero"`
	Cursor  uint64 `json:",omitzero"`
}

// Membership describes a shard's relation to its deployment, which is the set of linked shards.
type Membership struct {
	// ID identifies the shard, even after a restore or the promotion of its standby. It is empty
	// until the cluster has joined a deployment.
	ID         string `json:",omitzero"`
	Deployment string `json:",omitzero"`
	// Generation identifies the latest repair. Slots migrate only within a generation.
	Generation string `json:",omitzero"`
	Repairing  bool   `json:",omitzero"` // the latest repair is incomplete, so the table must not change
	Suspended  bool   `json:",omitzero"` // the table may be stale, so the shard serves no slots
	Removed    bool   `json:",omitzero"` // the shard has left, and only redirects its remaining clients
}

// Aborts tells the tool that offers migrations why they have ended early.
type Aborts struct {
	Reason  string // why the latest outgoing migration was aborted, if it was
	Cancels uint64 // number of Cancel events; stops a rebalance between batches
}

// Peer is another shard.
type Peer struct {
	ID      string
	Cluster string // see Env.Cluster
	Nodes   []Node
}

// Node describes how Redis Cluster clients and other shards reach a node.
type Node struct {
	ID            string // 40 hex digits
	Host          string // IP address or host name; IPv6 without brackets
	Hostname      string `json:",omitzero"` // optional host name in addition to Host
	Port, TLSPort int    // one of them may be 0
	BusPort       int    // the Raft port
}

// ClientPort returns the TLS or plaintext port, or the other one if that port is disabled.
func (n *Node) ClientPort(tls bool) int {
	if tls && n.TLSPort != 0 || n.Port == 0 {
		return n.TLSPort
	}
	return n.Port
}

// Outgoing is a migration from the source's point of view. ID is 0 if there is none.
type Outgoing struct {
	ID       uint64
	Target   string
	Slots    Set
	Released bool  // the source has stopped serving the slots, and the migration must complete
	Since    int64 // cluster time (ms) of the offer or, once Released is set, of the release
}

// Incoming is a migration from the target's point of view. Stream is 0 if there is none.
type Incoming struct {
	Source string
	ID     uint64
	Table  Table // the source's assignment of the migrating slots
	// Stream identifies the current attempt to copy the keys, and Steps counts its applied steps.
	Stream, Steps uint64
}

// Slots returns the migrating slots.
func (in *Incoming) Slots() Set { return in.Table.Of(in.Source) }

// Joined reports whether the cluster is, or has been, a shard of a deployment.
func (s *State) Joined() bool { return s != nil && s.ID != "" }

// Migrating reports whether the shard is the source or target of a migration.
func (s *State) Migrating() bool { return s != nil && (s.Out.ID != 0 || s.In.Stream != 0) }

// Holds reports whether the cluster's keys in a slot are neither staged nor garbage.
func (s *State) Holds(slot int) bool { return !s.Joined() || s.Table.At(slot).Shard == s.ID }

// Held returns the slots for which Holds is true.
func (s *State) Held() Set {
	if !s.Joined() {
		return All()
	}
	return s.Table.Of(s.ID)
}

// Offline reports whether the cluster serves no slots regardless of its table.
func (s *State) Offline() bool { return s != nil && (s.ID == "" || s.Suspended) }

// Serves reports whether clients may access the keys in a slot. It does not allocate.
func (s *State) Serves(slot int) bool {
	return s == nil || !s.Offline() && s.Holds(slot) && !s.Released().Contains(slot)
}

// Served returns the slots for which Serves is true.
func (s *State) Served() Set {
	if s.Offline() {
		return Set{}
	}
	return s.Held().Minus(s.Released())
}

// Released returns the slots that await adoption by another shard.
func (s *State) Released() Set {
	if s == nil || !s.Out.Released {
		return Set{}
	}
	return s.Out.Slots
}

// Peer returns the linked shard with the given ID, or nil.
func (s *State) Peer(id string) *Peer {
	if i := slices.IndexFunc(s.Peers, func(p Peer) bool { return p.ID == id }); i >= 0 {
		return &s.Peers[i]
	}
	return nil
}

// Suspend returns the state for a copy of the shard's data, such as a restored cluster or a
// standby. Slots may have migrated since the copy was made.
func (s *State) Suspend() *State {
	if !s.Joined() {
		return s
	}
	next := *s
	next.Suspended, next.Cursor, next.Adopted = true, 0, 0
	return &next
}

// Rewind returns the state for a cluster that is restored with the keys that it had in state past.
func (s *State) Rewind(past *State) *State {
	switch {
	case past.Joined():
		next := past.Suspend()
		next.setPeers(s.Peers) // a repair must include the shards that were added since
		return next
	case !s.Joined():
		return s
	}
	next := State{Membership: s.Membership, Peers: s.Peers}
	if s.ID == s.Deployment { // the first shard had all keys
		next.Table = initialTable(s.ID)
	}
	return next.Suspend()
}

// ErrMalformed is returned for an invalid State or Event.
const ErrMalformed = resp.Error("ERR malformed slot map or shard event")

// Encode serializes the state as JSON. A nil State encodes as "".
func (s *State) Encode() string {
	if s == nil {
		return ""
	}
	return string(encode(s))
}

// Parse parses the output of Encode for a State that is not nil.
func Parse(text []byte) (*State, error) {
	s := new(State)
	if !decode(text, s) || !s.Valid() {
		return nil, ErrMalformed
	}
	return s, nil
}

// Valid reports whether a decoded State is well-formed.
func (s *State) Valid() bool {
	return s.Table.valid() && s.In.Table.valid() && len(s.Peers) < MaxShards &&
		!slices.ContainsFunc(s.Peers, func(p Peer) bool { return p.ID == "" || p.ID == s.ID || len(p.Nodes) == 0 })
}

func encode(v any) []byte {
	text, _ := json.Marshal(v) // cannot fail for the types of this package
	return text
}

// decode accepts only the output of encode, so that the result of a log entry does not depend on
// how lenient a release's JSON decoder is.
func decode(text []byte, v any) bool {
	return Fits(text) && json.Unmarshal(text, v) == nil && bytes.Equal(encode(v), text)
}

// Fits reports whether an encoded State or Event is small enough to be decoded.
func Fits(text []byte) bool {
	const maxElements = 8 * Count // bounds the memory that a list of empty objects would take
	return len(text) <= MaxBytes && bytes.Count(text, []byte(",")) <= maxElements
}
