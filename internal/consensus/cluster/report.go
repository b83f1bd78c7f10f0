package cluster

import (
	"bufio"
	"encoding/binary"
	"io"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/peerconn"
)

// The frames of probe connections. All have a fixed size, except for the record at the end of an
// answer to a ping.
//
//	term question  'T' nonce
//	term answer    't' nonce term
//	ping question  'P' nonce hash       (of the record the asker has)
//	ping answer    'p' nonce report record
const (
	askTerm = 'T'
	sayTerm = 't'
	askPing = 'P'
	sayPing = 'p'

	nonceLen  = 8
	pingSays  = 1 + nonceLen + reportLen + 2
	reportLen = 8 + 1 + 4 + 4 + 8 + 8 + 8 + 8 // term flags age election applied instant wall hash
)

// report is what a node says of itself in answer to a ping.
type report struct {
	term     uint64
	master   bool          // it is established leader
	low      bool          // its disk is low; a master does not report it
	full     bool          // its disk is not only low, but full
	short    bool          // it is short of memory
	script   bool          // it is running a script, which may block its state machine
	age      time.Duration // since the start of its last confirmed round; valid if master
	election time.Duration
	applied  uint64
	instant  int64 // cluster time, ms
	timed    bool  // instant is known to be cluster time
	wall     int64 // the wall clock, ms since the epoch; 0 if unknown
	hash     uint64
	info     []byte // nil if the asker has it already
}

// lack is how little disk space the node has.
func (r *report) lack() datadir.SpaceLevel {
	switch {
	case !r.low:
		return datadir.SpaceOK
	case r.full:
		return datadir.SpaceFull
	}
	return datadir.SpaceLow
}

// The flags of a report.
const (
	flagMaster = 1 << iota
	flagLow
	flagFull
	flagShort
	flagTimed
	flagScript
)

func flagIf(set bool, flag byte) byte {
	if set {
		return flag
	}
	return 0
}

// noAge stands for a node that has never confirmed its term.
const noAge = ^uint32(0)

func (r *report) append(b []byte) []byte {
	b = binary.BigEndian.AppendUint64(b, r.term)
	flags := flagIf(r.master, flagMaster) | flagIf(r.low, flagLow) | flagIf(r.full, flagFull) |
		flagIf(r.short, flagShort) | flagIf(r.timed, flagTimed) | flagIf(r.script, flagScript)
	age := noAge
	if r.master {
		age = uint32(min(r.age.Milliseconds()+1, int64(noAge-1))) // bounded
	}
	b = append(b, flags)
	b = binary.BigEndian.AppendUint32(b, age)
	b = binary.BigEndian.AppendUint32(b, uint32(r.election.Milliseconds())) // a setting
	b = binary.BigEndian.AppendUint64(b, r.applied)
	b = binary.BigEndian.AppendUint64(b, uint64(r.instant)) // its bits
	b = binary.BigEndian.AppendUint64(b, uint64(r.wall))    // its bits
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
	f := peerconn.NewDecoder(buf[:])
	r := report{term: f.Uint64()}
	flags := f.Byte()
	r.master, r.low = flags&flagMaster != 0, flags&flagLow != 0
	r.full, r.short, r.timed = flags&flagFull != 0, flags&flagShort != 0, flags&flagTimed != 0
	r.script = flags&flagScript != 0
	age := f.Uint32()
	r.age = time.Duration(age) * time.Millisecond
	if r.master = r.master && age != noAge; !r.master {
		r.age = 0
	}
	r.election = time.Duration(f.Uint32()) * time.Millisecond
	r.applied = f.Uint64()
	r.instant = int64(f.Uint64())                                   // its bits
	if wall := int64(f.Uint64()); wall >= 0 && wall <= latestWall { // ignore an implausible clock
		r.wall = wall
	}
	r.hash = f.Uint64()
	size := int(f.Uint16())
	if size > MaxInfo {
		return report{}, peerconn.ErrMalformed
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
	return r.append(append(append(b, sayPing), nonce...))
}
