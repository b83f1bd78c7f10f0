package store

import (
	"encoding/binary"
	"errors"

	"github.com/holdfast/holdfast/internal/sys/codec"
)

// Import records the source and the progress of a data import. It is immutable: every change
// creates a new Import, and slices are replaced rather than modified in place.
type Import struct {
	// Version is incremented by every change. Each change specifies the version that it expects, so
	// the change is applied at most once even if its log entry is proposed again.
	Version uint64
	Phase   ImportPhase
	Mode    ImportMode
	Source  string // host:port of the source's master
	// Sentinel holds the addresses of the source's Sentinels, and Name is the master name they use.
	// Both are empty if the operator specified Source directly. On a standby, Sentinel lists the
	// source cluster's nodes until that cluster has learned of the standby's promotion.
	Sentinel []string
	Name     string
	Cluster  string // on a standby, the ID of the source cluster
	// ReplicationID identifies the source's replication stream. Offset is the number of stream
	// bytes applied so far, and DB is the database selected at that offset.
	ReplicationID string
	Offset        int64
	DB            int
	Keys          int64 // number of keys copied by the current or last full copy
	// CompleteUntil is the cluster time (ms) up to which all of the source's writes have been
	// applied. It is a lower bound, and it is 0 until the initial copy is complete.
	CompleteUntil int64
	// Fence lists the source's servers that a cutover may have made read-only. They must be made
	// writable again unless this cluster takes over.
	Fence      []FencedServer
	StopReason string // why the import stopped
	Standby    StandbyState
}

// StandbyState is the part of an Import that applies only if the source is a Holdfast cluster.
type StandbyState struct {
	// Mark identifies a position in the source cluster's history that has been fully applied here.
	// Later writes may have been applied too.
	Mark string
	// Moves counts how many times the sessions have moved between clusters. The count includes the
	// move to the source and, after a promotion, the move to this cluster. If two clusters have
	// each taken over from the other, the one with the higher count did so more recently.
	Moves uint64
	// ClockSkew is how far (ms) this cluster's time was ahead of the source's, or 0 if it was
	// behind. Keys written at the source expire that much earlier on this cluster.
	ClockSkew int64
	// Unfenced lists the clusters that were unreachable when their sessions moved away and have not
	// been fenced yet. A standby inherits the source's list and fences these clusters once it is
	// promoted.
	Unfenced []UnfencedCluster
	Forked   bool // the standby was promoted while the source may still have been accepting writes
}

// FencedServer describes a Redis server or a cluster that may have been made read-only, and records
// its previous settings.
type FencedServer struct {
	// Addr is the address of a Redis server. If the source is a cluster, Addr is a comma-separated
	// list of its nodes' addresses, because the master may change.
	Addr string
	// Replicas and Lag hold a Redis server's previous min-slaves-to-write and min-slaves-max-lag
	// settings.
	Replicas, Lag string
	Cluster       string // cluster ID; "" for a Redis server
	Number        uint64 // number of the cluster's previous fence
}

// UnfencedCluster is a cluster whose sessions moved away while it was unreachable. When it comes
// back, it accepts writes until it is fenced.
type UnfencedCluster struct {
	ID    string
	Nodes []string // addresses of some of its nodes
	Since int64    // cluster time (ms) after which the cluster may lack writes
}

// ImportMode specifies how keys are transferred. The values are part of the log format.
type ImportMode uint8

// Import modes.
const (
	ImportStream  ImportMode = 0 // replicate from the source with PSYNC
	ImportScan    ImportMode = 1 // scan all of the source's keys repeatedly
	ImportCluster ImportMode = 2 // like ImportScan, but for the source's entire Redis Cluster
	ImportStandby ImportMode = 3 // like ImportStream, but from another Holdfast cluster
)

// ImportPhase is the stage that an import has reached. The values are part of the log format.
type ImportPhase uint8

// Import phases, in their usual order.
const (
	ImportCopying   ImportPhase = 1 // the initial copy is incomplete
	ImportFollowing ImportPhase = 2 // the source's writes are being applied continuously
	ImportFenced    ImportPhase = 3 // cutover in progress: the source is being made read-only
	ImportStopped   ImportPhase = 4 // halted because some data cannot be imported
	ImportTakenOver ImportPhase = 5 // this cluster accepts writes; the source may still have clients
	ImportDone      ImportPhase = 6
	ImportAborted   ImportPhase = 7 // canceled before completion; see IsOver
)

// IsFollowing reports whether the source still owns the keys. If so, clients cannot write to this
// cluster, and keys expire or are evicted only when the source removes them. It returns false for a
// nil Import.
func (i *Import) IsFollowing() bool { return i != nil && i.Phase < ImportTakenOver }

// IsOver reports whether the import was aborted and needs no further action. It always returns
// false for an import from Redis. After such an import is aborted, Redis still has the sessions,
// but applications may already point to this cluster, so writes stay blocked until an operator
// allows them.
func (i *Import) IsOver() bool { return i.Phase == ImportAborted && len(i.Fence) == 0 && i.IsStandby() }

// Reclaims reports whether this import takes the sessions back from the cluster that set the fence
// f. It returns false for a nil Import.
func (i *Import) Reclaims(f *Fence) bool {
	return i.IsStandby() && i.Phase == ImportTakenOver && i.Cluster == f.Cluster && i.Standby.Moves == f.Moves+1
}

// Streams reports whether the source sends a replication stream.
func (i *Import) Streams() bool { return i.Mode == ImportStream || i.Mode == ImportStandby }

// IsStandby reports whether this cluster is, or most recently was, a standby for another cluster.
// It returns false for a nil Import.
func (i *Import) IsStandby() bool { return i != nil && i.Mode == ImportStandby }

// MaxImportBytes limits the encoded size of an Import's strings and lists. The counters are
// excluded because they grow with every step: if they counted, an accepted record could outgrow the
// limit, and snapshots containing it could not be restored.
const MaxImportBytes = 16 << 10

var errImport = errors.New("malformed import record")

// Encode serializes the import for ParseImport. A nil Import encodes as "".
func (i *Import) Encode() string {
	if i == nil {
		return ""
	}
	b := binary.AppendUvarint(binary.AppendUvarint(nil, i.Version), i.Standby.Moves)
	b = append(b, byte(i.Phase), byte(i.Mode), flag(i.Standby.Forked))
	for _, n := range []int64{i.Offset, int64(i.DB), i.Keys, i.CompleteUntil, i.Standby.ClockSkew} {
		b = binary.AppendUvarint(b, uint64(n))
	}
	for _, text := range []string{i.Source, i.Name, i.Cluster, i.ReplicationID, i.Standby.Mark, i.StopReason} {
		b = codec.AppendBytes(b, text)
	}
	b = appendStrings(b, i.Sentinel)
	b = binary.AppendUvarint(b, uint64(len(i.Fence)))
	for _, f := range i.Fence {
		for _, text := range []string{f.Addr, f.Replicas, f.Lag, f.Cluster} {
			b = codec.AppendBytes(b, text)
		}
		b = binary.AppendUvarint(b, f.Number)
	}
	b = binary.AppendUvarint(b, uint64(len(i.Standby.Unfenced)))
	for _, u := range i.Standby.Unfenced {
		b = binary.AppendUvarint(appendStrings(codec.AppendBytes(b, u.ID), u.Nodes), uint64(u.Since))
	}
	return string(b)
}

func appendStrings(b []byte, list []string) []byte {
	b = binary.AppendUvarint(b, uint64(len(list)))
	for _, text := range list {
		b = codec.AppendBytes(b, text)
	}
	return b
}

func readList[T any](r *codec.Reader, element func() T) (list []T) {
	for n := r.Count(); n > 0 && !r.Bad; n-- {
		list = append(list, element())
	}
	return list
}

// ParseImport parses the output of Import.Encode.
func ParseImport(text string) (*Import, error) {
	if text == "" {
		return nil, nil //nolint:nilnil // nil means no import
	}
	r := codec.Reader{Rest: []byte(text)}
	i := &Import{Version: r.Uvarint(), Standby: StandbyState{Moves: r.Uvarint()}}
	i.Phase, i.Mode, i.Standby.Forked = ImportPhase(r.Uvarint()), ImportMode(r.Uvarint()), r.Byte() == 1
	i.Offset, i.DB, i.Keys, i.CompleteUntil, i.Standby.ClockSkew = r.Int64(), int(r.Uvarint()), r.Int64(), r.Int64(), r.Int64()
	if len(r.Rest) > MaxImportBytes {
		return nil, errImport
	}
	for _, field := range []*string{&i.Source, &i.Name, &i.Cluster, &i.ReplicationID, &i.Standby.Mark, &i.StopReason} {
		*field = r.Text()
	}
	i.Sentinel = readList(&r, r.Text)
	i.Fence = readList(&r, func() FencedServer {
		return FencedServer{r.Text(), r.Text(), r.Text(), r.Text(), r.Uvarint()}
	})
	i.Standby.Unfenced = readList(&r, func() UnfencedCluster {
		return UnfencedCluster{r.Text(), readList(&r, r.Text), int64(r.Uvarint())}
	})
	if !r.Done() || i.Phase < ImportCopying || i.Phase > ImportAborted || i.Mode > ImportStandby ||
		i.Offset < 0 || i.DB < 0 || i.Keys < 0 || i.CompleteUntil < 0 || i.Standby.ClockSkew < 0 || i.Encode() != text {
		return nil, errImport
	}
	return i, nil
}

// Import returns the import record as of the last Update, or nil if there is none. It is lock-free.
func (s *Store) Import() *Import { return s.published.imported.Load() }

// Import returns the import record, or nil if there is none.
func (r *Reader) Import() *Import { return r.store.sys.Import }

// SetImport replaces the import record, or clears it if next is nil. The caller must not modify
// next afterward.
func (tx *Tx) SetImport(next *Import) {
	tx.undo.saveSystem(tx.store.sys)
	tx.store.sys.Import = next
}

// HasPassed reports whether a key with the given expire time (ms) has already expired. In a write
// transaction during an import it always returns false, because the source is responsible for
// deleting expired keys and may still extend their TTLs.
func (r *Reader) HasPassed(expireTime int64) bool { return expireTime <= r.now && !r.defersExpiry() }

// defersExpiry reports whether expired keys are kept until the import source deletes them. Reads
// inside View still hide such keys, as on a Redis replica.
func (r *Reader) defersExpiry() bool { return r.tx != nil && r.store.sys.Import.IsFollowing() }

// expired reports whether the entry or any of its fields must be treated as expired.
func (r *Reader) expired(e *Entry) bool { return e.anyExpired(r.now) && !r.defersExpiry() }
