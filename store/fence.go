package store

import (
	"encoding/binary"
	"errors"

	"github.com/holdfast/holdfast/internal/sys/codec"
)

// Fence keeps clients from writing to a cluster whose sessions are in another one. It never changes: each
// change makes another one.
type Fence struct {
	// Number grows by one with each change. A change names the number before it, so that one which
	// arrives late does nothing.
	Number uint64
	Where  string // addresses of the other cluster, for people; "" while there is no fence
	// Cluster is the id of the other cluster, "" if an operator has set the fence.
	Cluster string
	// Mark is how the other cluster names a state that had the same keys as this one has: see Import. "" if there
	// is none.
	Mark string
	// At is until when the keys here have everything that was written to the sessions: ms of cluster time, 0 if
	// nobody knows.
	At    int64
	Ahead int64 // see Import; of a standby that has stopped
	// Forked: the other cluster has taken over on its own, so it may lack writes that were accepted here.
	Forked bool
	Moves  uint64 // see Import.Moves; that of the other cluster
}

// Stands reports whether clients cannot write. Nil does not stand.
func (f *Fence) Stands() bool { return f != nil && f.Where != "" }

// MaxFenceText bounds the texts of a Fence together, in bytes. A standby that has stopped has what its import
// had.
const MaxFenceText = MaxImportText

var errFence = errors.New("the record of a fence is malformed")

// Encode is the fence as ParseFence reads it, "" for nil.
func (f *Fence) Encode() string {
	if f == nil {
		return ""
	}
	b := binary.AppendUvarint(binary.AppendUvarint(nil, f.Number), f.Moves)
	b = append(binary.AppendUvarint(binary.AppendUvarint(b, uint64(f.At)), uint64(f.Ahead)), flag(f.Forked))
	return string(codec.AppendBytes(codec.AppendBytes(codec.AppendBytes(b, f.Where), f.Cluster), f.Mark))
}

// ParseFence reads what Encode has returned.
func ParseFence(text string) (*Fence, error) {
	if text == "" {
		return nil, nil //nolint:nilnil // no fence is a value of its own
	}
	r := codec.Reader{Rest: []byte(text)}
	f := &Fence{Number: r.Uvarint(), Moves: r.Uvarint(), At: r.Int64(), Ahead: r.Int64(), Forked: r.Byte() == 1, Where: r.Text(), Cluster: r.Text(), Mark: r.Text()}
	if !r.Done() || len(f.Where)+len(f.Cluster)+len(f.Mark) > MaxFenceText || f.At < 0 || f.Ahead < 0 || f.Encode() != text {
		return nil, errFence
	}
	return f, nil
}

// Fence is the fence after the last Update, nil if there never was one. It is one atomic load, and safe for
// concurrent use.
func (s *Store) Fence() *Fence { return s.published.fence.Load() }

// Fence is the fence, nil if there never was one.
func (r *Reader) Fence() *Fence { return r.store.sys.Fence }

// SetFence replaces the fence. The caller does not change next afterwards.
func (tx *Tx) SetFence(next *Fence) {
	tx.undo.keepSystem(tx.store.sys)
	tx.store.sys.Fence = next
}
