package store

import (
	"encoding/binary"
	"errors"

	"github.com/holdfast/holdfast/internal/sys/codec"
)

// Fence blocks client writes to a cluster whose sessions have moved to another cluster. It is
// immutable: every change creates a new Fence.
type Fence struct {
	// Number is incremented by every change. Each change specifies the number that it expects, so a
	// stale change has no effect.
	Number uint64
	Addrs  string // human-readable addresses of the other cluster; "" if the fence is lifted
	// Cluster is the ID of the other cluster, or "" if an operator set the fence.
	Cluster string
	// Mark, if not empty, identifies a point in the other cluster's history at which it had the
	// same keys as this cluster. See StandbyState.Mark.
	Mark string
	// CompleteUntil is the cluster time (ms) up to which this cluster has all session writes, or 0
	// if unknown.
	CompleteUntil int64
	ClockSkew     int64 // copied from StandbyState.ClockSkew if this cluster is a stopped standby
	// Forked is set if the other cluster took over unilaterally and may lack writes accepted here.
	Forked bool
	Moves  uint64 // the other cluster's StandbyState.Moves
}

// IsActive reports whether the fence blocks writes. It returns false for a nil Fence.
func (f *Fence) IsActive() bool { return f != nil && f.Addrs != "" }

// MaxFenceBytes limits the total length of the strings in a Fence. It equals MaxImportBytes because
// a stopped standby copies these strings from its Import.
const MaxFenceBytes = MaxImportBytes

var errFence = errors.New("malformed fence record")

// Encode serializes the fence for ParseFence. A nil Fence encodes as "".
func (f *Fence) Encode() string {
	if f == nil {
		return ""
	}
	b := binary.AppendUvarint(binary.AppendUvarint(nil, f.Number), f.Moves)
	b = append(binary.AppendUvarint(binary.AppendUvarint(b, uint64(f.CompleteUntil)), uint64(f.ClockSkew)), flag(f.Forked))
	return string(codec.AppendBytes(codec.AppendBytes(codec.AppendBytes(b, f.Addrs), f.Cluster), f.Mark))
}

// ParseFence parses the output of Fence.Encode.
func ParseFence(text string) (*Fence, error) {
	if text == "" {
		return nil, nil //nolint:nilnil // nil means no fence
	}
	r := codec.Reader{Rest: []byte(text)}
	f := &Fence{Number: r.Uvarint(), Moves: r.Uvarint(), CompleteUntil: r.Int64(), ClockSkew: r.Int64(), Forked: r.Byte() == 1, Addrs: r.Text(), Cluster: r.Text(), Mark: r.Text()}
	if !r.Done() || len(f.Addrs)+len(f.Cluster)+len(f.Mark) > MaxFenceBytes || f.CompleteUntil < 0 || f.ClockSkew < 0 || f.Encode() != text {
		return nil, errFence
	}
	return f, nil
}

// Fence returns the fence as of the last Update, or nil if none was ever set. It is lock-free.
func (s *Store) Fence() *Fence { return s.published.fence.Load() }

// Fence returns the current fence, or nil if none has ever been set.
func (r *Reader) Fence() *Fence { return r.store.sys.Fence }

// SetFence replaces the fence. The caller must not modify the new fence afterward.
func (tx *Tx) SetFence(next *Fence) {
	tx.undo.saveSystem(tx.store.sys)
	tx.store.sys.Fence = next
}
