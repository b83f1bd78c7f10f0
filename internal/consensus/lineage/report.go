package lineage

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/holdfast/holdfast/internal/consensus/host"
	"github.com/holdfast/holdfast/internal/consensus/peerconn"
)

// Report is what one node tells another about its log. Both sides of an exchange send one.
type Report struct {
	Term          uint64        // the sender's current term; 0 until Raft has started
	Last          host.Position // the last entry in its log, which may be uncommitted
	Configuration uint64        // index of its latest Raft configuration
	JoinIndex     uint64        // see datadir.Identity; changes whenever the node is rebuilt
	Reverted      bool          // see Guard.Reverted

	hasLeader bool
	// dismiss is the argument of Guard.Dismiss, or "". A response repeats it if it had an effect.
	dismiss string
	history history

	// The remaining fields describe the recipient.
	stored uint64 // a committed index that the recipient has had on its disk
	// conflict is set if the sender has recorded a conflict with the recipient, whose JoinIndex was
	// conflictJoinIndex at the time.
	conflict          bool
	conflictJoinIndex uint64
}

// A report is encoded as a version, dismiss, the numbers, the flags, the spans and a CRC-32.

func (r *Report) numbers() []*uint64 {
	return []*uint64{&r.Term, &r.Last.Term, &r.Last.Index, &r.Configuration, &r.JoinIndex, &r.stored, &r.conflictJoinIndex}
}

func (r *Report) flags() []*bool { return []*bool{&r.Reverted, &r.hasLeader, &r.conflict} }

const reportVersion = 1

func (r *Report) encode() []byte {
	b := peerconn.AppendString([]byte{reportVersion}, r.dismiss)
	for _, n := range r.numbers() {
		b = binary.BigEndian.AppendUint64(b, *n)
	}

	for _, set := range r.flags() {
		var flag byte
		if *set {
			flag = 1
		}
		b = append(b, flag)
	}

	for _, s := range r.history {
		b = binary.BigEndian.AppendUint64(b, s.Term)
		b = binary.BigEndian.AppendUint64(b, s.First)
		b = binary.BigEndian.AppendUint64(b, s.Last)
		b = binary.BigEndian.AppendUint32(b, s.Checksum)
	}
	return binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
}

func parseReport(frame []byte) (*Report, error) {
	end := len(frame) - crc32.Size
	if end < 0 || binary.BigEndian.Uint32(frame[end:]) != crc32.ChecksumIEEE(frame[:end]) {
		return nil, peerconn.ErrMalformed
	}
	f := peerconn.NewDecoder(frame[:end])
	version := f.Byte()

	r := &Report{dismiss: f.Str()}
	for _, n := range r.numbers() {
		*n = f.Uint64()
	}
	for _, set := range r.flags() {
		*set = f.Byte() == 1
	}
	for f.More() && len(r.history) < maxSpans {
		r.history = append(r.history, span{Term: f.Uint64(), First: f.Uint64(), Last: f.Uint64(), Checksum: f.Uint32()})
	}

	if version != reportVersion || !f.Done() {
		return nil, peerconn.ErrMalformed
	}
	return r, nil
}
