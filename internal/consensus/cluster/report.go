package cluster

import (
	"bufio"
	"encoding/binary"
	"io"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/peerconn"
)

// Frames on probe connections. All have a fixed size, except for the info record at the end of a
// ping response.
//
//	term request   'T' nonce
//	term response  't' nonce term
//	ping request   'P' nonce hash        (of the record that the sender has)
//	ping response  'p' nonce report record
const (
	reqTerm  = 'T'
	respTerm = 't'
	reqPing  = 'P'
	respPing = 'p'

	nonceLen        = 8
	pingResponseLen = 1 + nonceLen + reportLen + 2
	reportLen       = 8 + 1 + 4 + 4 + 8 + 8 + 8 + 8 // term flags age election applied time wall hash
)

// report is a node's status in a ping response.
type report struct {
	term      uint64
	master    bool // the node is the established leader
	low       bool // disk space is low; never set by a master
	full      bool // disk is almost full
	lowMemory bool
	script    bool // a script is running and may block the state machine
	// age is the time since the node's last successful probe round started. It is valid only for a
	// master.
	age         time.Duration
	election    time.Duration
	applied     uint64
	clusterTime int64 // in milliseconds
	timeKnown   bool  // clusterTime is reliable
	wall        int64 // Unix milliseconds; 0 if unknown
	hash        uint64
	info        []byte // nil if the requester already has the record
}

func (r *report) spaceLevel() datadir.SpaceLevel {
	switch {
	case !r.low:
		return datadir.SpaceOK
	case r.full:
		return datadir.SpaceFull
	}
	return datadir.SpaceLow
}

const (
	flagMaster = 1 << iota
	flagLow
	flagFull
	flagLowMemory
	flagTimeKnown
	flagScript
)

func flagIf(set bool, flag byte) byte {
	if set {
		return flag
	}
	return 0
}

// noAge is sent in place of the age if the node has never confirmed its term.
const noAge = ^uint32(0)

func (r *report) append(b []byte) []byte {
	b = binary.BigEndian.AppendUint64(b, r.term)
	flags := flagIf(r.master, flagMaster) | flagIf(r.low, flagLow) | flagIf(r.full, flagFull) |
		flagIf(r.lowMemory, flagLowMemory) | flagIf(r.timeKnown, flagTimeKnown) | flagIf(r.script, flagScript)
	age := noAge
	if r.master {
		age = uint32(min(r.age.Milliseconds()+1, int64(noAge-1)))
	}
	b = append(b, flags)
	b = binary.BigEndian.AppendUint32(b, age)
	// Config validation ensures that the timeout fits in 32 bits.
	b = binary.BigEndian.AppendUint32(b, uint32(r.election.Milliseconds()))
	b = binary.BigEndian.AppendUint64(b, r.applied)
	b = binary.BigEndian.AppendUint64(b, uint64(r.clusterTime))
	b = binary.BigEndian.AppendUint64(b, uint64(r.wall))
	b = binary.BigEndian.AppendUint64(b, r.hash)
	b = binary.BigEndian.AppendUint16(b, uint16(len(r.info))) // at most MaxInfo
	return append(b, r.info...)
}

func readReport(rd *bufio.Reader) (report, error) {
	var buf [reportLen + 2]byte
	if _, err := io.ReadFull(rd, buf[:]); err != nil {
		return report{}, err
	}
	f := peerconn.NewDecoder(buf[:])
	r := report{term: f.Uint64()}
	flags := f.Byte()
	r.master, r.low = flags&flagMaster != 0, flags&flagLow != 0
	r.full, r.lowMemory, r.timeKnown = flags&flagFull != 0, flags&flagLowMemory != 0, flags&flagTimeKnown != 0
	r.script = flags&flagScript != 0
	age := f.Uint32()
	r.age = time.Duration(age) * time.Millisecond
	if r.master = r.master && age != noAge; !r.master {
		r.age = 0
	}
	r.election = time.Duration(f.Uint32()) * time.Millisecond
	r.applied = f.Uint64()
	r.clusterTime = int64(f.Uint64())
	if wall := int64(f.Uint64()); wall >= 0 && wall <= maxWall { // ignore an implausible clock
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
