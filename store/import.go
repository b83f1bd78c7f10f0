package store

import (
	"encoding/binary"
	"errors"

	"github.com/holdfast/holdfast/internal/sys/codec"
)

// Import records the source and the progress of a data import. It is immutable: every change
// creates a new Import and replaces slices instead of modifying them.
type Import struct {
	// Version is incremented by every change. A change names the version it is based on, so it is
	// applied at most once even if its log entry is proposed again.
	Change uint64
	Phase  ImportPhase
	Way    ImportWay
	Source string // host:port of the source's master
	// Sentinel and Name are the addresses of the source's Sentinels and the master name they use.
	// Both are empty if the operator specified Source directly. On a standby, Sentinel lists nodes
	// of the other cluster until that cluster has learned of the promotion.
	Sentinel []string
	Name     string
	Cluster  string // on a standby, the ID of the source cluster
	// ReplicationID identifies the source's replication stream. Offset is the number of stream bytes
	// applied so far, and DB is the database selected at that offset.
	History string
	Offset  int64
	DB      int
	Keys    int64 // keys copied so far, or by the last full copy
	// CompleteUntil is the cluster time (ms) up to which all writes of the source have been applied,
	// or 0 until the initial copy is complete. It is a lower bound.
	Complete int64
	// Fence lists the source's servers that a cutover may have made read-only. They must be made
	// writable again unless this cluster takes over.
	Fence   []FencedServer
	Problem string // why the import stopped
	Standby StandbyState
}

// StandbyState is the part of an Import that applies only if the source is a Holdfast cluster.
type StandbyState struct {
	// Mark identifies, in the source cluster's terms, a state that has been fully applied here.
	// Later writes may have been applied too.
	Mark string
	// Moves counts how often the sessions have moved between clusters, up to the move to the source
	// or, after a promotion, to this cluster. If two clusters have taken over from each other, it
	// shows which did so last.
	Moves uint64
	// ClockSkew is how far (ms) the local cluster time was ahead of the source's, or 0 if it was
	// behind. Keys written at the source expire that much earlier here.
	Ahead int64
	// Unfenced lists the clusters that were unreachable when their sessions moved away and have not
	// been fenced yet. A standby inherits the source's list and fences them after a promotion.
	Unaware []UnawareCluster
	Forked  bool // the standby was promoted while the source may still have been accepting writes
}

// FencedServer is a Redis or another cluster that may refuse writes, with its state before that.
type FencedServer struct {
	// Addr is the address of a Redis, or a comma-separated list of addresses of a cluster, whose
	// master may change.
	Addr string
	// Replicas and Lag are the former min-slaves-to-write and min-slaves-max-lag of a Redis.
	Replicas, Lag string
	Cluster       string // the ID of a cluster; "" for a Redis
	Number        uint64 // of the cluster's former fence
}

// UnawareCluster is a cluster whose sessions moved away while it was unreachable. It accepts writes
// when it returns, until it is told.
type UnawareCluster struct {
	ID    string
	Nodes []string // some of its addresses
	Since int64    // it may lack the writes after this cluster time, ms
}

// ImportWay is how the keys come here. The numbers are part of the format of the log.
type ImportWay uint8

// The ways.
const (
	ImportStream  ImportWay = 0 // Source sends every change, as to its replicas
	ImportScan    ImportWay = 1 // all keys of Source are read again and again
	ImportCluster ImportWay = 2 // so are those of the Redis Cluster to which Source belongs
	ImportStandby ImportWay = 3 // as ImportStream; Source belongs to a cluster of Holdfast whose standby this one is
)

// ImportPhase is how far an import has come. The numbers are part of the format of the log.
type ImportPhase uint8

// The phases, in their usual order.
const (
	ImportCopying   ImportPhase = 1 // the keys are not complete
	ImportFollowing ImportPhase = 2 // every write of Source comes here
	ImportFenced    ImportPhase = 3 // the cut-over is under way: Source is to refuse writes
	ImportStopped   ImportPhase = 4 // something cannot be taken over
	ImportTaken     ImportPhase = 5 // the cluster takes the writes, and Source may still have clients
	ImportDone      ImportPhase = 6
	ImportAborted   ImportPhase = 7 // the import is over, but see IsOver
)

// Follows reports whether the keys are those of the Redis, which alone may change them: clients cannot
// write here, and no key expires or is evicted before the Redis says so. Nil does not follow.
func (i *Import) Follows() bool { return i != nil && i.Phase < ImportTaken }

// IsOver reports whether nothing is left to do after an import has been aborted. If there was a Redis, that has the
// sessions, and applications may lead here already: clients cannot write before an operator says so.
func (i *Import) IsOver() bool { return i.Phase == ImportAborted && len(i.Fence) == 0 && i.IsStandby() }

// Reclaims reports whether a fenced cluster takes over from the one that has its sessions. Nil does not.
func (i *Import) Reclaims(f *Fence) bool {
	return i.IsStandby() && i.Phase == ImportTaken && i.Cluster == f.Cluster && i.Standby.Moves == f.Moves+1
}

// Streams reports whether Source sends every change.
func (i *Import) Streams() bool { return i.Way == ImportStream || i.Way == ImportStandby }

// IsStandby reports whether the cluster is the standby of another one, or was that last. Nil is none.
func (i *Import) IsStandby() bool { return i != nil && i.Way == ImportStandby }

// MaxImportText bounds the encoded texts and lists of an Import. Its other numbers grow with every
// step and do not count: what was accepted once must always be readable, or no snapshot could be
// restored.
const MaxImportText = 16 << 10

var errImport = errors.New("the record of an import is malformed")

// Encode is the import as ParseImport reads it, "" for nil.
func (i *Import) Encode() string {
	if i == nil {
		return ""
	}
	b := binary.AppendUvarint(binary.AppendUvarint(nil, i.Change), i.Standby.Moves)
	b = append(b, byte(i.Phase), byte(i.Way), flag(i.Standby.Forked))
	for _, n := range []int64{i.Offset, int64(i.DB), i.Keys, i.Complete, i.Standby.Ahead} {
		b = binary.AppendUvarint(b, uint64(n))
	}
	for _, text := range []string{i.Source, i.Name, i.Cluster, i.History, i.Standby.Mark, i.Problem} {
		b = codec.AppendBytes(b, text)
	}
	b = appendTexts(b, i.Sentinel)
	b = binary.AppendUvarint(b, uint64(len(i.Fence)))
	for _, f := range i.Fence {
		for _, text := range []string{f.Addr, f.Replicas, f.Lag, f.Cluster} {
			b = codec.AppendBytes(b, text)
		}
		b = binary.AppendUvarint(b, f.Number)
	}
	b = binary.AppendUvarint(b, uint64(len(i.Standby.Unaware)))
	for _, u := range i.Standby.Unaware {
		b = binary.AppendUvarint(appendTexts(codec.AppendBytes(b, u.ID), u.Nodes), uint64(u.Since))
	}
	return string(b)
}

func appendTexts(b []byte, list []string) []byte {
	b = binary.AppendUvarint(b, uint64(len(list)))
	for _, text := range list {
		b = codec.AppendBytes(b, text)
	}
	return b
}

// readList reads a count and that many elements.
func readList[T any](r *codec.Reader, element func() T) (list []T) {
	for n := r.Count(); n > 0 && !r.Bad; n-- {
		list = append(list, element())
	}
	return list
}

// ParseImport reads what Encode has returned.
func ParseImport(text string) (*Import, error) {
	if text == "" {
		return nil, nil //nolint:nilnil // no import is a value of its own
	}
	r := codec.Reader{Rest: []byte(text)}
	i := &Import{Change: r.Uvarint(), Standby: StandbyState{Moves: r.Uvarint()}}
	i.Phase, i.Way, i.Standby.Forked = ImportPhase(r.Uvarint()), ImportWay(r.Uvarint()), r.Byte() == 1
	i.Offset, i.DB, i.Keys, i.Complete, i.Standby.Ahead = r.Int64(), int(r.Uvarint()), r.Int64(), r.Int64(), r.Int64()
	if len(r.Rest) > MaxImportText {
		return nil, errImport
	}
	for _, field := range []*string{&i.Source, &i.Name, &i.Cluster, &i.History, &i.Standby.Mark, &i.Problem} {
		*field = r.Text()
	}
	i.Sentinel = readList(&r, r.Text)
	i.Fence = readList(&r, func() FencedServer {
		return FencedServer{r.Text(), r.Text(), r.Text(), r.Text(), r.Uvarint()}
	})
	i.Standby.Unaware = readList(&r, func() UnawareCluster {
		return UnawareCluster{r.Text(), readList(&r, r.Text), int64(r.Uvarint())}
	})
	if !r.Done() || i.Phase < ImportCopying || i.Phase > ImportAborted || i.Way > ImportStandby ||
		i.Offset < 0 || i.DB < 0 || i.Keys < 0 || i.Complete < 0 || i.Standby.Ahead < 0 || i.Encode() != text {
		return nil, errImport
	}
	return i, nil
}

// Import is the import after the last Update, nil if there never was one. It is one atomic load, and
// safe for concurrent use.
func (s *Store) Import() *Import { return s.published.imported.Load() }

// Import is the import, nil if there never was one.
func (r *Reader) Import() *Import { return r.store.sys.Import }

// SetImport replaces the import; nil for none. The caller does not change next afterwards.
func (tx *Tx) SetImport(next *Import) {
	tx.undo.keepSystem(tx.store.sys)
	tx.store.sys.Import = next
}

// Passed reports whether a deadline (ms) has come for what changes keys. While the cluster follows a
// Redis none has: the Redis removes the key itself, and may prolong it before.
func (r *Reader) Passed(deadline int64) bool { return deadline <= r.now && !r.holds() }

// holds reports whether expired keys stay until a Redis says that they are gone. Reads inside View do not
// show them, as on a replica of Redis.
func (r *Reader) holds() bool { return r.tx != nil && r.store.sys.Import.Follows() }

// expired reports whether a key that was found, or a field of it, has expired.
func (r *Reader) expired(e *Entry) bool { return e.wakes(r.now) && !r.holds() }
