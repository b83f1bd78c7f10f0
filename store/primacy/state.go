// Package primacy is the state machine that decides whether this cluster or its peer is the
// primary, which is the side that may accept writes. The peer is a Redis deployment during an
// import, or another cluster in a standby pair.
//
// Every change of primary increments an epoch, which both sides record, and the higher epoch wins.
// A side stops accepting writes before it lets the other side start, except in a forced promotion.
//
// The package is pure. It knows nothing about the log, the network or the data: the caller commits
// the state that Step returns, and only then executes the actions.
// See docs/adr/0061-primacy.md.
package primacy

import (
	"encoding/binary"
	"errors"
	"strings"

	"github.com/holdfast/holdfast/internal/sys/codec"
)

// Phase is a cluster's role. The values are part of the log format.
type Phase uint8

// Phases.
const (
	Standalone Phase = iota // has no peer, and accepts writes
	Syncing                 // copies the peer's data for the first time
	Following               // has a complete copy, and applies the peer's writes
	Promoting               // has claimed a new epoch, and waits until the peer is fenced and drained
	Primary                 // accepts writes in place of the peer
	Releasing               // has returned the primary role to Redis, which is not serving clients yet
	Fenced                  // neither accepts writes nor replicates, so its data may be stale
)

// String returns the phase's name as shown to operators.
func (p Phase) String() string {
	return [...]string{"standalone", "syncing", "following", "promoting", "primary", "releasing", "fenced"}[p]
}

// State is a cluster's primacy record. The zero State, like a nil *State, describes a cluster
// that has never had a peer. States are comparable, and a stored State must not be modified.
type State struct {
	// Version identifies this revision of the record, so that a change is applied at most once.
	// Since is the cluster time (ms) at which the cluster last became or ceased to be the primary.
	// Both are assigned when the record is stored, and Step ignores them.
	Version uint64
	Since   int64

	Phase Phase
	Epoch uint64
	// HoldsEpoch is set if this cluster, rather than the peer, is the primary of Epoch. It does not
	// imply the Primary phase: the cluster may still be Promoting, or Fenced by an operator.
	HoldsEpoch bool
	// Confirmed is set once the peer has recorded Epoch. For Redis, it also means that the servers'
	// fences and the Sentinels match the epoch.
	Confirmed bool
	Forced    bool // this cluster claimed Epoch without draining the peer
	// Unreplicated is set if this cluster may hold acknowledged writes that exist nowhere else.
	Unreplicated bool
	// Resuming is set while a Primary checks whether its peer took over during an outage. The
	// cluster serves no clients in the meantime.
	Resuming bool
	// Mark is the position in this cluster's history at which it took over after draining the peer.
	// If the peer becomes the standby, it needs only the changes after that position.
	Mark   string
	Reason string // why the cluster is Fenced, as a clause for operators
	Peer   Peer
}

// Kind is the type of a peer. The values are part of the log format.
type Kind uint8

// Kinds of peer.
const (
	None         Kind = iota
	Holdfast          // another Holdfast cluster
	Redis             // a Redis master, replicated with PSYNC
	RedisScan         // a Redis master, copied with repeated SCAN passes
	RedisCluster      // all masters of a Redis Cluster, copied like RedisScan
)

// IsRedis reports whether the peer is the source of an import.
func (k Kind) IsRedis() bool { return k >= Redis }

// Streams reports whether the peer sends a replication stream.
func (k Kind) Streams() bool { return k == Holdfast || k == Redis }

// Limits is the set of safeguards that a Redis peer does not support.
type Limits uint8

// Limits of a Redis peer.
const (
	NoFence    Limits = 1 << iota // it cannot be made to reject writes
	NoEpoch                       // it cannot record the epoch
	NoRollback                    // it cannot replicate from Holdfast
)

// Peer describes the other side. The zero Peer means that there is none.
type Peer struct {
	Kind   Kind
	Limits Limits
	ID     string // cluster ID of a Holdfast peer, or the master name that the Sentinels use
	Addr   string // host:port of the last known master
	Nodes  List   // the nodes of a Holdfast peer, or the Sentinels of a Redis peer
	// Servers lists the Redis servers that a cutover fences, with their previous settings. The
	// format of the elements is up to the importer.
	Servers List
}

// List is an immutable, comparable list of strings that contain no white space.
type List string

// ListOf returns a List of the given elements.
func ListOf(elements ...string) List { return List(strings.Join(elements, " ")) }

// Elements returns the elements in a new slice.
func (l List) Elements() []string { return strings.Fields(string(l)) }

// IsPrimary reports whether the cluster accepts writes, or will once it has finished Resuming.
func (s *State) IsPrimary() bool { return s == nil || s.Phase == Standalone || s.Phase == Primary }

// Writable reports whether clients may write.
func (s *State) Writable() bool { return s == nil || s.IsPrimary() && !s.Resuming }

// Readable reports whether clients may read keys. They may not if the keys are incomplete or are no
// longer kept up to date, because a revoked session would then appear valid.
func (s *State) Readable() bool { return s.Writable() || s.Phase == Following || s.Phase == Promoting }

// Replicating reports whether the cluster applies the peer's writes. If so, keys expire or are
// evicted only when the peer removes them.
func (s *State) Replicating() bool {
	return s != nil && (s.Phase == Syncing || s.Phase == Following || s.Phase == Promoting)
}

// RollingBack reports whether a rollback has fenced the cluster but has yet to complete.
func (s *State) RollingBack() bool { return s != nil && s.Phase == Releasing }

// RolledBack reports whether the cluster is fenced because a rollback has completed.
func (s *State) RolledBack() bool { return s.Reason == reasonRolledBack && !s.Unreplicated }

// MaxBytes limits the total length of the strings in a State.
const MaxBytes = 32 << 10

// format is the first byte of an encoded State.
const format = 'O'

var errMalformed = errors.New("malformed primacy record")

func (s *State) flags() []*bool {
	return []*bool{&s.HoldsEpoch, &s.Confirmed, &s.Forced, &s.Unreplicated, &s.Resuming}
}

func (s *State) texts() []*string {
	p := &s.Peer
	return []*string{&s.Mark, &s.Reason, &p.ID, &p.Addr, (*string)(&p.Nodes), (*string)(&p.Servers)}
}

// Encode serializes the state for Parse. A nil State encodes as "".
func (s *State) Encode() string {
	if s == nil {
		return ""
	}
	var flags byte
	for i, set := range s.flags() {
		if *set {
			flags |= 1 << i
		}
	}
	b := []byte{format, byte(s.Phase), flags, byte(s.Peer.Kind), byte(s.Peer.Limits)}
	for _, n := range []uint64{s.Version, uint64(s.Since), s.Epoch} {
		b = binary.AppendUvarint(b, n)
	}
	for _, text := range s.texts() {
		b = codec.AppendBytes(b, *text)
	}
	return string(b)
}

// Parse parses the output of State.Encode.
func Parse(text string) (*State, error) {
	if text == "" {
		return nil, nil //nolint:nilnil // nil is a valid state
	}
	r := codec.Reader{Rest: []byte(text[1:])}
	s := &State{Phase: Phase(r.Byte())}
	flags := r.Byte()
	for i, set := range s.flags() {
		*set = flags&(1<<i) != 0
	}
	s.Peer.Kind, s.Peer.Limits = Kind(r.Byte()), Limits(r.Byte())
	s.Version, s.Since, s.Epoch = r.Uvarint(), r.Int64(), r.Uvarint()
	size := 0
	for _, field := range s.texts() {
		*field = r.Text()
		size += len(*field)
	}
	if !r.Done() || size > MaxBytes || s.Phase > Fenced || s.Peer.Kind > RedisCluster || s.Encode() != text {
		return nil, errMalformed
	}
	return s, nil
}
