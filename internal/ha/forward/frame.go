package forward

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"
	"slices"
)

// Frame kinds. Requests use uppercase letters. Each request gets one response with the same ID.
const (
	reqUnits    = 'U' // execute commands and transactions
	reqIndex    = 'I' // get the read index for a linearizable read
	reqExpire   = 'X' // remove expired keys
	reqMaster   = 'M' // wait until the peer is the master
	reqAcked    = 'A' // count the replicas that have the log up to an index
	reqHandover = 'H' // start a handover
	reqVersions = 'K' // get key versions for WATCH
	reqConceal  = 'V' // temporarily hide the new master from clients
	reqAnnounce = 'W' // reveal the new master to clients
	reqHold     = 'S' // hold client queries for the master's address during a handover
	reqAdmin    = 'O' // execute an administrative request

	respResults  = 'u' // one result per unit
	respNumber   = 'n' // success, with a number
	respNumbers  = 'v' // success, with a list of numbers
	respRejected = 'r' // not executed: this node is not the master
	respError    = 'e' // not executed and not worth retrying; the body is an error message
)

const (
	headLen = 4 + 1 + 8 // body length, kind, ID

	// maxRequest is large enough for the largest log entry.
	maxRequest = 64 << 20
	// maxResponse limits the size of a response. A read whose reply does not fit is rejected.
	maxResponse = 128 << 20
	// firstRead limits the memory allocated for a body before any of its data arrives.
	firstRead = 64 << 10
)

var errFrame = errors.New("malformed frame")

// frame is one message. The receiver owns its body.
type frame struct {
	kind byte
	id   uint64
	body []byte
}

func appendHead(dst []byte, kind byte, id uint64, n int) []byte {
	dst = binary.BigEndian.AppendUint32(dst, uint32(n)) // n is at most maxResponse
	return binary.BigEndian.AppendUint64(append(dst, kind), id)
}

// readFrame reads a frame with a body of at most limit bytes, allocating only as data arrives.
func readFrame(r *bufio.Reader, limit int) (frame, error) {
	var head [headLen]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return frame{}, err
	}
	f := frame{kind: head[4], id: binary.BigEndian.Uint64(head[5:])}
	size := int(binary.BigEndian.Uint32(head[:]))
	if size > limit {
		return frame{}, errFrame
	}
	f.body = make([]byte, 0, min(size, firstRead))
	for len(f.body) < size {
		at := len(f.body)
		next := min(size, max(2*at, firstRead))
		f.body = slices.Grow(f.body, next-at)[:next]
		if _, err := io.ReadFull(r, f.body[at:]); err != nil {
			return frame{}, err
		}
	}
	return f, nil
}
