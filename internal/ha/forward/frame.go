package forward

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"
	"slices"
)

// The kinds of frames. Questions are upper case. Each has one answer, with the same number.
const (
	askUnits    = 'U' // commands and transactions
	askIndex    = 'I' // the log index that a linearizable read needs
	askExpire   = 'X' // remove due keys
	askMaster   = 'M' // answer when you are master
	askAcked    = 'A' // how many replicas have the log up to an index
	askHandover = 'H' // hand over the leadership
	askVersions = 'K' // the versions of keys for WATCH
	askConceal  = 'V' // conceal for a while that you are the master
	askAnnounce = 'W' // announce that you are the master
	askHold     = 'S' // hold answers about the master, for a moment, until one of a later term is known
	askOrder    = 'O' // carry out an order

	answerEndings = 'u' // an ending for each unit
	answerNumber  = 'n' // done; a number
	answerNumbers = 'v' // done; numbers
	answerRefused = 'r' // nothing was done: this node is not the master
	answerError   = 'e' // nothing was done, and repeating it is useless; an error
)

const (
	headLen = 4 + 1 + 8 // length of the body, kind, number

	// maxQuestion is enough for the largest log entry, and what a transaction carries beside it.
	maxQuestion = 64 << 20
	// maxAnswer bounds an answer. A read whose reply does not fit is refused.
	maxAnswer = 128 << 20
	// firstRead is how much memory is allocated for a body before any of it arrives.
	firstRead = 64 << 10
)

// errFrame ends a connection with malformed frames.
var errFrame = errors.New("malformed frame")

// frame is one message. Its body belongs to the reader.
type frame struct {
	kind byte
	id   uint64
	body []byte
}

// appendHead appends the head of a frame with a body of n bytes.
func appendHead(dst []byte, kind byte, id uint64, n int) []byte {
	dst = binary.BigEndian.AppendUint32(dst, uint32(n)) // bounded by maxAnswer
	return binary.BigEndian.AppendUint64(append(dst, kind), id)
}

// readFrame reads a frame whose body has at most most bytes. It allocates memory as the bytes
// arrive.
func readFrame(r *bufio.Reader, most int) (frame, error) {
	var head [headLen]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return frame{}, err
	}
	f := frame{kind: head[4], id: binary.BigEndian.Uint64(head[5:])}
	size := int(binary.BigEndian.Uint32(head[:]))
	if size > most {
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
