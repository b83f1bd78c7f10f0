package resp

import (
	"bytes"
	"errors"
	"io"
	"math"

	"github.com/holdfast/holdfast/internal/redis/decimal"
)

// Command is one command as a client sent it.
type Command struct {
	Args [][]byte // never empty; they alias the reader's buffer
	Size int      // bytes received for it
}

// Limits bound what a client may send; all numbers are positive. The reader compares them with the
// announced sizes before it allocates memory.
type Limits struct {
	// MaxBulk is the longest argument, in bytes (proto-max-bulk-len).
	MaxBulk int
	// MaxArgs is the largest number of arguments of a command, including its name.
	MaxArgs int
	// MaxQuery is the largest size of a whole command, in bytes (client-query-buffer-limit).
	MaxQuery int
	// Unauthenticated lowers the limits to 10 arguments of at most 16 KiB, as Redis does before
	// AUTH. ReadPipeline then returns one command at a time, because an AUTH changes the limits
	// for the next command.
	Unauthenticated bool
}

// DefaultLimits are those of Redis: arguments of 512 MiB, 1,048,576 of them,
// 1 GiB in all.
func DefaultLimits() Limits {
	return Limits{MaxBulk: redisBulk, MaxArgs: 1 << 20, MaxQuery: 1 << 30}
}

// ErrQueryLimit says that a command is larger than Limits.MaxQuery. As in Redis, the connection is
// closed without a reply.
var ErrQueryLimit = errors.New("resp: command exceeds client-query-buffer-limit")

// Protocol errors of Redis, word for word. After such a reply the connection is closed, because the
// beginning of the next command is unknown.
const (
	ErrProtoMultibulk     = Error("ERR Protocol error: invalid multibulk length")
	ErrProtoBulk          = Error("ERR Protocol error: invalid bulk length")
	ErrProtoMultibulkLine = Error("ERR Protocol error: too big mbulk count string")
	ErrProtoBulkLine      = Error("ERR Protocol error: too big bulk count string")
	ErrProtoInlineLine    = Error("ERR Protocol error: too big inline request")
	ErrProtoQuotes        = Error("ERR Protocol error: unbalanced quotes in request")
	ErrProtoAuthMultibulk = Error("ERR Protocol error: unauthenticated multibulk length")
	ErrProtoAuthBulk      = Error("ERR Protocol error: unauthenticated bulk length")
)

const (
	maxPipeline = 1024     // commands that one ReadPipeline returns at most
	maxLine     = 64 << 10 // bytes of an inline command or a header line

	unauthArgs = 10       // arguments of a command before AUTH
	unauthBulk = 16 << 10 // bytes of an argument before AUTH

	redisArgs = math.MaxInt32 // Redis's default limits for authenticated clients
	redisBulk = 512 << 20

	minBuffer  = 1 << 10  // for a connection that is idle or sends little
	keptBuffer = 64 << 10 // the largest buffer that is kept; larger ones serve one command
	smallFills = 16       // reads in a row below a quarter of the buffer before it is halved
	emptyReads = 100      // reads in a row that may return neither bytes nor an error
)

// span is an argument of the present command, relative to the command's beginning because the
// buffer may still move. MaxQuery keeps both numbers far below the limit of their type.
type span struct{ at, size uint32 }

// Reader reads commands from a connection: arrays of bulk strings, and inline commands. It examines
// each byte once, however the stream is divided. Its memory grows with what has arrived, not with
// what a header announces. A Reader is not safe for concurrent use.
type Reader struct {
	src    io.Reader
	limits Limits

	buf        []byte // buf[start:end] was read and not yet returned
	start, end int
	next       int // where parsing continues; the current command begins at start
	scanned    int // buf[next:scanned] has no end of a line
	left       int // missing arguments of the current command, 0 between commands
	bulk       int // size of the argument at next, -1 before its header
	spans      []span

	args [][]byte  // the arguments of all cmds
	cmds []Command // what the last ReadPipeline returned

	size, small int   // the buffer that recent reads need; how many in a row used little of it
	failed      error // the protocol error that ended the stream
	pending     error // an error that src returned together with bytes
}

// NewReader returns a reader of src.
func NewReader(src io.Reader, limits Limits) *Reader {
	r := &Reader{src: src, bulk: -1, size: minBuffer}
	r.SetLimits(limits)
	return r
}

// SetLimits changes the limits for later commands, and for the missing arguments of the current
// one.
func (r *Reader) SetLimits(limits Limits) {
	limits.MaxQuery = min(limits.MaxQuery, 1<<31-1)
	limits.MaxBulk = min(limits.MaxBulk, limits.MaxQuery)
	if limits.Unauthenticated {
		limits.MaxArgs, limits.MaxBulk = min(limits.MaxArgs, unauthArgs), min(limits.MaxBulk, unauthBulk)
	}
	r.limits = limits
}

// Buffered is the number of bytes that were read and not yet returned.
func (r *Reader) Buffered() int { return r.end - r.start }

// Memory is the memory of the reader's buffers, in bytes.
func (r *Reader) Memory() int {
	const spanSize, argSize = 8, 24
	return len(r.buf) + spanSize*cap(r.spans) + argSize*cap(r.args)
}

// Usage is how the buffer of a Reader is used, in bytes.
type Usage struct {
	Query int // bytes read, including the commands that are being executed
	Args  int // bytes of a command that is not complete
	Free  int
}

// Usage returns how the buffer is used.
func (r *Reader) Usage() Usage {
	args := r.next - r.start
	return Usage{Query: r.end - args, Args: args, Free: len(r.buf) - r.end}
}

// ReadPipeline waits for at least one whole command and returns all that have arrived, at most
// 1024. The next call may overwrite the commands and their arguments. Until then the caller may
// change the bytes of an argument, but not extend it.
//
// ReadPipeline returns the commands before an error first. An error of type Error means that the
// client has violated the protocol: send it as the reply and close the connection. ErrQueryLimit
// ends the stream, too. Later calls return the same error. Any other error is the source's, and a
// later call reads again.
func (r *Reader) ReadPipeline() ([]Command, error) {
	r.cmds, r.args = r.cmds[:0], r.args[:0]
	for {
		r.parse()
		if len(r.cmds) > 0 {
			return r.cmds, nil
		}
		if r.failed != nil {
			return nil, r.failed
		}
		if err := r.fill(); err != nil {
			return nil, err
		}
	}
}

// parse takes commands from the buffer until there are enough, or until the rest is not a whole
// command.
func (r *Reader) parse() {
	enough := maxPipeline
	if r.limits.Unauthenticated {
		enough = 1
	}
	whole := true
	for whole && len(r.cmds) < enough && r.next < r.end && r.failed == nil {
		switch {
		case r.left > 0:
			whole, r.failed = r.arguments()
		case r.buf[r.next] == '*':
			whole, r.failed = r.multibulk()
		default:
			whole, r.failed = r.inline()
		}
	}
}

// multibulk reads the first line of a command and its arguments. whole is false if bytes are
// missing.
func (r *Reader) multibulk() (whole bool, err error) {
	line, err := r.header(ErrProtoMultibulkLine)
	if line == nil {
		return false, err
	}
	n, ok := decimal.Parse(line[1:])
	if !ok || n > int64(r.limits.MaxArgs) {
		return false, r.refuse(n, redisArgs, ErrProtoMultibulk, ErrProtoAuthMultibulk)
	}
	r.advance(len(line) + 2)
	if n <= 0 {
		r.start = r.next
		return true, nil
	}
	r.left = int(n)
	return r.arguments()
}

// arguments reads the arguments of the current command as far as they have arrived.
func (r *Reader) arguments() (whole bool, err error) {
	for r.left > 0 {
		if r.bulk < 0 {
			if whole, err := r.bulkHeader(); !whole {
				return false, err
			}
		}
		if r.end-r.next < r.bulk+2 {
			return false, nil
		}
		r.spans = append(r.spans, span{at: uint32(r.next - r.start), size: uint32(r.bulk)})
		r.advance(r.bulk + 2)
		r.bulk = -1
		r.left--
	}
	r.complete()
	return true, nil
}

// bulkHeader reads the line before an argument.
func (r *Reader) bulkHeader() (whole bool, err error) {
	line, err := r.header(ErrProtoBulkLine)
	if line == nil {
		return false, err
	}
	if mark := r.buf[r.next]; mark != '$' {
		return false, errProtoMark(mark)
	}
	n, ok := decimal.Parse(line[1:])
	if !ok || n < 0 || n > int64(r.limits.MaxBulk) {
		return false, r.refuse(n, redisBulk, ErrProtoBulk, ErrProtoAuthBulk)
	}
	r.advance(len(line) + 2)
	if r.next-r.start+int(n)+2 > r.limits.MaxQuery {
		return false, ErrQueryLimit
	}
	r.bulk = int(n)
	return true, nil
}

// refuse returns the error for a header that announces n, which is invalid or above the limit; n is
// 0 if the header has no number. Before AUTH, Redis has another error for numbers up to most, its
// limit for authenticated clients.
func (r *Reader) refuse(n, most int64, invalid, unauthenticated Error) Error {
	if r.limits.Unauthenticated && n > 0 && n <= most {
		return unauthenticated
	}
	return invalid
}

// errProtoMark refuses a byte other than $ at the beginning of an argument.
func errProtoMark(got byte) Error {
	if got == '\r' || got == '\n' {
		got = ' '
	}
	return Error("ERR Protocol error: expected '$', got '" + string([]byte{got}) + "'")
}

// header returns the line at next without CR and LF, or nil if its end has not arrived. Like Redis,
// it accepts any byte after the CR.
func (r *Reader) header(tooBig Error) ([]byte, error) {
	cr, err := r.find('\r', tooBig)
	if cr < 0 || cr+1 == r.end {
		return nil, err
	}
	return r.buf[r.next:cr:cr], nil
}

// find returns the position of the first c from next on, or -1 if it has not arrived. The result
// does not depend on how the stream was divided.
func (r *Reader) find(c byte, tooBig Error) (int, error) {
	bound := min(r.end, r.next+maxLine+1)
	i := bytes.IndexByte(r.buf[r.scanned:bound], c)
	if i >= 0 {
		r.scanned += i
		return r.scanned, nil
	}
	r.scanned = bound
	if r.end-r.next > maxLine {
		return -1, tooBig
	}
	return -1, nil
}

// inline reads an inline command: a line of words.
func (r *Reader) inline() (whole bool, err error) {
	lf, err := r.find('\n', ErrProtoInlineLine)
	if lf < 0 {
		return false, err
	}
	line := bytes.TrimSuffix(r.buf[r.next:lf], []byte{'\r'})
	ok := splitWords(line, func(at, size int) {
		r.spans = append(r.spans, span{at: uint32(at), size: uint32(size)})
	})
	if !ok {
		return false, ErrProtoQuotes
	}
	r.advance(lf + 1 - r.next)
	if len(r.spans) == 0 {
		r.start = r.next
		return true, nil
	}
	r.complete()
	return true, nil
}

func (r *Reader) advance(n int) {
	r.next += n
	r.scanned = r.next
}

// complete makes a command of the spans.
func (r *Reader) complete() {
	first := len(r.args)
	for _, s := range r.spans {
		at := r.start + int(s.at)
		end := at + int(s.size)
		r.args = append(r.args, r.buf[at:end:end])
	}
	r.cmds = append(r.cmds, Command{Args: r.args[first:len(r.args):len(r.args)], Size: r.next - r.start})
	r.spans = r.spans[:0]
	r.start = r.next
}

// fill reads once from the source. The caller must not use earlier commands any more.
func (r *Reader) fill() error {
	if err := r.pending; err != nil {
		r.pending = nil
		return err
	}
	r.makeRoom()
	free := r.buf[r.end:]
	for range emptyReads {
		n, err := r.src.Read(free)
		if n > 0 {
			r.end += n
			r.pending = err
			r.adapt(n, len(free))
			return nil
		}
		if err != nil {
			return err
		}
	}
	return io.ErrNoProgress
}

// adapt adjusts the size of the buffer after a read of n bytes into free ones, so that it fits a
// whole pipeline and is no larger. It ignores large arguments, which say nothing about the next
// command.
func (r *Reader) adapt(n, free int) {
	switch {
	case n == free && len(r.buf) <= keptBuffer && r.bulk < keptBuffer/2:
		r.size, r.small = max(r.size, min(4*len(r.buf), keptBuffer)), 0
	case n >= r.size/4 || r.size == minBuffer:
		r.small = 0
	default:
		if r.small++; r.small == smallFills {
			r.size, r.small = r.size/2, 0
		}
	}
}

// makeRoom moves the beginning of an unfinished command to the front of the buffer, or to a larger
// buffer. It moves only bytes of the last read, or the buffer grows by at least half. So the work
// stays proportional to the bytes read.
func (r *Reader) makeRoom() {
	used, size := r.end-r.start, len(r.buf)
	switch {
	case size != r.size && used <= r.size/2:
		size = r.size
	case used == size:
		size = r.grown()
	}
	if r.start == 0 && size == len(r.buf) {
		return
	}
	old := r.buf[r.start:r.end]
	if size != len(r.buf) {
		r.release()
		r.buf = make([]byte, size)
	}
	copy(r.buf, old)
	r.next -= r.start
	r.scanned -= r.start
	r.start, r.end = 0, used
}

// grown returns the size of the next buffer for a command that has filled this one. That is twice
// the size, or what the current argument needs if that is known and not much more.
func (r *Reader) grown() int {
	size := 2 * len(r.buf)
	need := r.next - r.start + r.bulk + 2
	switch {
	case r.bulk < 0:
		return size
	case need > size:
		return max(size, min(need, keptBuffer))
	case need > size*3/4:
		return need
	}
	return size
}

// release frees the buffer, everything that refers to it, and lists much longer than the next
// buffer needs.
func (r *Reader) release() {
	r.buf = nil
	clear(r.args[:cap(r.args)])
	clear(r.cmds[:cap(r.cmds)])
	few := max(r.size/16, 64) // enough for commands of usual size in a buffer of this size
	if cap(r.args) > few {
		r.args = nil
	}
	if cap(r.cmds) > few {
		r.cmds = nil
	}
	if cap(r.spans) > few && len(r.spans) == 0 {
		r.spans = nil
	}
}
