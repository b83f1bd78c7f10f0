package cluster

import (
	"bufio"
	"encoding/binary"
	"io"
	"time"
)

// The frames of probe connections. All have a fixed size, except for the record at the end of an
// answer to a ping.
//
//	term question  'T' nonce
//	term answer    't' nonce term
//	ping question  'P' nonce hash       (of the record the asker has)
//	ping answer    'p' nonce report record
//	ping answer    'q' nonce report record addition
//
// Nodes repeat a nonce as it is. An asker that understands additions sets the highest bit of the
// nonce, and only then gets one. Nodes of releases without additions answer without one. An
// addition begins with its length, and a node skips what it does not know at the end.
const (
	askTerm = 'T'
	sayTerm = 't'
	askPing = 'P'
	sayPing = 'p'
	sayMore = 'q'

	moreBit = 1 << 63

	nonceLen  = 8
	pingSays  = 1 + nonceLen + reportLen + 2
	reportLen = 8 + 1 + 4 + 4 + 8 + 8 + 8 // term flags age election applied instant hash
	moreLen   = 8 + 1                     // wall flags
	maxMore   = 255
)

// report is what a node says of itself in answer to a ping.
type report struct {
	term     uint64
	master   bool          // it is established leader
	low      bool          // its disk is low; a master does not report it
	age      time.Duration // since the start of its last confirmed round; valid if master
	election time.Duration
	applied  uint64
	instant  int64 // cluster time, ms
	hash     uint64
	info     []byte // nil if the asker has it already
	more     addition
}

// lack is how little disk space the node has.
func (r *report) lack() shortage {
	switch {
	case !r.low:
		return enough
	case r.more.full:
		return full
	}
	return low
}

// addition is what a report has more than in the first release.
type addition struct {
	wall  int64 // the wall clock, ms since the epoch; 0 if unknown
	timed bool  // the report's instant is known to be cluster time
	keeps bool  // the node keeps the pledge that leases need
	full  bool  // its disk is not only low, but full
	short bool  // it is short of memory

	script bool // it is running a script, which may block its state machine
}

func (a *addition) append(b []byte) []byte {
	b = append(b, moreLen)
	b = binary.BigEndian.AppendUint64(b, uint64(a.wall)) // its bits
	var flags byte
	if a.timed {
		flags |= moreTimed
	}
	if a.keeps {
		flags |= moreKeeps
	}
	if a.full {
		flags |= moreFull
	}
	if a.short {
		flags |= moreShort
	}
	if a.script {
		flags |= moreScript
	}
	return append(b, flags)
}

// readAddition reads what append has written, in this release or a later one.
func readAddition(rd *bufio.Reader) (addition, error) {
	size, err := rd.ReadByte()
	if err != nil {
		return addition{}, err
	}
	var buf [maxMore]byte
	if _, err := io.ReadFull(rd, buf[:size]); err != nil {
		return addition{}, err
	}
	f := fields{rest: buf[:size]}
	a := addition{wall: int64(f.uint64())} // its bits
	flags := f.byte()
	a.timed, a.keeps, a.full = flags&moreTimed != 0, flags&moreKeeps != 0, flags&moreFull != 0
	a.short, a.script = flags&moreShort != 0, flags&moreScript != 0
	if f.bad {
		return addition{}, errFrame
	}
	if a.wall < 0 || a.wall > latestWall {
		a.wall = 0 // such a clock is of no use
	}
	return a, nil
}

// The flags of a report. They are not combined: earlier releases take a node for the master only if
// its flags are exactly flagMaster.
const (
	flagMaster = 1
	flagLow    = 2
)

// The flags of an addition. Earlier releases look only at the first one.
const (
	moreTimed  = 1
	moreKeeps  = 2
	moreFull   = 4
	moreShort  = 8
	moreScript = 16
)

// noAge stands for a node that has never confirmed its term.
const noAge = ^uint32(0)

func (r *report) append(b []byte) []byte {
	b = binary.BigEndian.AppendUint64(b, r.term)
	var flags byte
	age := noAge
	switch {
	case r.low && !r.master:
		flags = flagLow
	case r.master:
		flags = flagMaster
		age = uint32(min(r.age.Milliseconds()+1, int64(noAge-1))) // bounded
	}
	b = append(b, flags)
	b = binary.BigEndian.AppendUint32(b, age)
	b = binary.BigEndian.AppendUint32(b, uint32(r.election.Milliseconds())) // a setting
	b = binary.BigEndian.AppendUint64(b, r.applied)
	b = binary.BigEndian.AppendUint64(b, uint64(r.instant)) // its bits
	b = binary.BigEndian.AppendUint64(b, r.hash)
	b = binary.BigEndian.AppendUint16(b, uint16(len(r.info))) // at most MaxInfo
	return append(b, r.info...)
}

// readReport reads what append has written. The record is bounded by MaxInfo.
func readReport(rd *bufio.Reader) (report, error) {
	var buf [reportLen + 2]byte
	if _, err := io.ReadFull(rd, buf[:]); err != nil {
		return report{}, err
	}
	f := fields{rest: buf[:]}
	r := report{term: f.uint64()}
	flags := f.byte()
	r.master, r.low = flags == flagMaster, flags == flagLow
	age := f.uint32()
	r.age = time.Duration(age) * time.Millisecond
	if r.master = r.master && age != noAge; !r.master {
		r.age = 0
	}
	r.election = time.Duration(f.uint32()) * time.Millisecond
	r.applied = f.uint64()
	r.instant = int64(f.uint64()) // its bits
	r.hash = f.uint64()
	size := int(f.uint16())
	if size > MaxInfo {
		return report{}, errFrame
	}
	if size == 0 {
		return r, nil
	}
	info := make([]byte, MaxInfo)[:size]
	_, err := io.ReadFull(rd, info)
	r.info = info
	return r, err
}

// appendAnswer appends the answer to a ping with the given nonce.
func appendAnswer(b, nonce []byte, r *report) []byte {
	if binary.BigEndian.Uint64(nonce)&moreBit == 0 {
		return r.append(append(append(b, sayPing), nonce...))
	}
	b = r.append(append(append(b, sayMore), nonce...))
	return r.more.append(b)
}
