package resp

import (
	"bytes"
	"errors"
	"io"
	"math"

	"github.com/holdfast/holdfast/internal/redis/decimal"
)

// Command is a command received from a client.
type Command struct {
	Args [][]byte // never empty; aliases the reader's buffer
	Size int      // size on the wire, in bytes
}

// Limits restricts what a client may send. All values must be positive. The reader checks declared
// sizes against the limits before it allocates memory.
type Limits struct {
	// MaxBulk is the maximum size of an argument, in bytes (proto-max-bulk-len).
	MaxBulk int
	// MaxArgs is the maximum number of arguments, including the command name.
	MaxArgs int
	// MaxQuery is the maximum size of a command, in bytes (client-query-buffer-limit).
	MaxQuery int
	// Unauthenticated lowers the limits to 10 arguments of at most 16 KiB each, as Redis does
	// before AUTH. ReadPipeline then returns one command at a time, because an AUTH changes the
	// limits for the next command.
	Unauthenticated bool
}

// DefaultLimits returns Redis's limits: an argument may be up to 512 MiB, and a command may have up
// to 1,048,576 arguments totaling 1 GiB.
func DefaultLimits() Limits {
	return Limits{MaxBulk: redisBulk, MaxArgs: 1 << 20, MaxQuery: 1 << 30}
}

// ErrQueryLimit means that a command exceeds Limits.MaxQuery. As in Redis, the connection is closed
// without a reply.
var ErrQueryLimit = errors.New("resp: command exceeds client-query-buffer-limit")

// Protocol errors. The texts match Redis exactly. The connection is closed after the reply because
// the start of the next command is unknown.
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
	maxPipeline = 1024     // maximum number of commands returned by ReadPipeline
	maxLine     = 64 << 10 // maximum length of an inline command or header line

	unauthArgs = 10       // maximum number of arguments before AUTH
	unauthBulk = 16 << 10 // maximum argument size before AUTH

	redisArgs = math.MaxInt32 // Redis's default limits for authenticated clients
	redisBulk = 512 << 20

	minBuffer        = 1 << 10   // buffer size of a low-traffic connection
	maxReusedBuffer  = 64 << 10  // larger buffers are released after one command
	shrinkAfterReads = 128       // the buffer is halved after this many consecutive small reads
	maxLookahead     = 512 << 10 // memory at which Peek stops reading; about one log entry
	maxEmptyReads    = 100       // maximum consecutive reads that return no data and no error
)

// span locates an argument of the current command. The offset is relative to the start of the
// command because the buffer may move. MaxQuery ensures that both fields fit in a uint32.
type span struct{ at, size uint32 }

// Reader reads commands from a connection. It accepts both arrays of bulk strings and inline
// commands, and examines each byte once, no matter how the stream is fragmented. Its memory use
// depends on the data received, not on the sizes declared in headers. A Reader is not safe for
// concurrent use.
type Reader struct {
	src    io.Reader
	limits Limits

	buf        []byte // buf[start:end] has been read but not yet returned
	start, end int
	next       int // parse position within the command that begins at buf[start]
	scanned    int // buf[next:scanned] contains no line terminator
	left       int // arguments remaining in the current command; 0 between commands
	bulk       int // size of the argument at buf[next]; -1 until its header is parsed
	spans      []span

	args [][]byte  // backing array for the arguments of cmds
	cmds []Command // result of the last ReadPipeline

	ahead   lookahead
	sizing  sizing
	failed  error // protocol error that ended the stream
	pending error // error that src returned along with data
}

// lookahead is the state of Reader.Peek.
type lookahead struct {
	active bool // Reader.cmds holds commands that have not been consumed yet
	// The memory of buffers that Peek has replaced, but that commands still refer to, in bytes.
	current, previous int // since the last ReadPipeline, and before it
}

// sizing adapts a Reader's buffer size to recent traffic.
type sizing struct {
	target     int // desired buffer size, based on recent reads
	smallReads int // consecutive reads that filled less than a quarter of the target size
}

// NewReader returns a Reader that reads from src.
func NewReader(src io.Reader, limits Limits) *Reader {
	r := &Reader{src: src, bulk: -1, sizing: sizing{target: minBuffer}}
	r.SetLimits(limits)
	return r
}

// SetLimits sets the limits for subsequent commands and for the remaining arguments of the current
// one.
func (r *Reader) SetLimits(limits Limits) {
	limits.MaxQuery = min(limits.MaxQuery, 1<<31-1)
	limits.MaxBulk = min(limits.MaxBulk, limits.MaxQuery)
	if limits.Unauthenticated {
		limits.MaxArgs, limits.MaxBulk = min(limits.MaxArgs, unauthArgs), min(limits.MaxBulk, unauthBulk)
	}
	r.limits = limits
}

// Buffered returns the number of bytes read but not yet consumed.
func (r *Reader) Buffered() int {
	n := r.end - r.start
	if r.ahead.active {
		for i := range r.cmds {
			n += r.cmds[i].Size
		}
	}
	return n
}

// Memory returns the size of the reader's buffers, in bytes.
func (r *Reader) Memory() int { return r.bufferMemory() + r.ahead.current + r.ahead.previous }

func (r *Reader) bufferMemory() int {
	const spanSize, argSize = 8, 24
	return len(r.buf) + spanSize*cap(r.spans) + argSize*cap(r.args)
}

// Release frees the reader's buffers until the next read, unless they hold input that has not been
// returned. It invalidates previously returned commands.
func (r *Reader) Release() {
	if r.Buffered() == 0 {
		r.buf, r.spans, r.args, r.cmds = nil, nil, nil, nil
		r.start, r.end, r.next, r.scanned = 0, 0, 0, 0
	}
}

// Usage describes the contents of a Reader's buffer, in bytes.
type Usage struct {
	Query int // data read, including commands being executed
	Args  int // parsed part of an incomplete command
	Free  int
}

// Usage returns the current buffer usage.
func (r *Reader) Usage() Usage {
	args := r.next - r.start
	return Usage{Query: r.end - args, Args: args, Free: len(r.buf) - r.end}
}

// ReadPipeline blocks until at least one complete command has arrived and returns all buffered
// commands, up to 1024. The commands and their arguments are valid until the next call. The caller
// may modify an argument in place but must not extend it.
//
// Commands that precede an error are returned first. An error of type Error is a protocol
// violation: the caller should send it as the reply and close the connection. Such errors and
// ErrQueryLimit are permanent, and later calls return them again. Any other error comes from the
// source, and the next call retries the read.
func (r *Reader) ReadPipeline() ([]Command, error) {
	if peeked := r.Consume(); len(peeked) > 0 {
		r.ahead = lookahead{previous: r.ahead.current}
		return peeked, nil
	}

	if r.ahead.current+r.ahead.previous > 0 {
		clear(r.cmds[:cap(r.cmds)]) // they refer to replaced buffers
	}
	r.cmds, r.args, r.ahead = r.cmds[:0], r.args[:0], lookahead{}
	for {
		r.parse()
		if len(r.cmds) > 0 {
			return r.cmds, nil
		}
		if r.failed != nil {
			return nil, r.failed
		}
		r.compact()
		if err := r.fill(); err != nil {
			return nil, err
		}
	}
}

// Peek blocks until more commands have arrived, and returns them without consuming them: the next
// ReadPipeline or Consume returns all peeked commands again. The arguments of earlier commands stay
// valid, but the slice that ReadPipeline or Consume returned does not.
//
// Peek returns nil if it has reached its limit of 1024 commands or about 512 KiB, or after an
// error. ReadPipeline reports the error if it persists.
func (r *Reader) Peek() []Command {
	if !r.ahead.active {
		r.cmds, r.ahead.active = r.cmds[:0], true
	}

	for seen := len(r.cmds); ; {
		r.parse()
		if len(r.cmds) > seen {
			return r.cmds[seen:]
		}
		if r.failed != nil || seen >= r.pipelineLimit() || !r.makeRoomAhead() || r.fill() != nil {
			return nil
		}
	}
}

// Consume returns the peeked commands, if any. Unlike ReadPipeline, it leaves the arguments of
// earlier commands valid.
func (r *Reader) Consume() []Command {
	if !r.ahead.active {
		return nil
	}
	r.ahead.active = false
	return r.cmds
}

// makeRoomAhead makes sure that the buffer has free space, without overwriting any command. It
// returns false if that would exceed maxLookahead.
func (r *Reader) makeRoomAhead() bool {
	if r.end < len(r.buf) {
		return true
	}

	size := max(r.sizing.target, 2*(r.end-r.start))
	replaced := r.ahead.current + r.bufferMemory()
	if replaced+size > maxLookahead {
		return false
	}

	r.ahead.current, r.args = replaced, nil
	r.moveTo(make([]byte, size))
	return true
}

func (r *Reader) pipelineLimit() int {
	if r.limits.Unauthenticated {
		return 1
	}
	return maxPipeline
}

// parse parses buffered commands until the pipeline is full or no complete command remains.
func (r *Reader) parse() {
	limit, whole := r.pipelineLimit(), true
	for whole && len(r.cmds) < limit && r.next < r.end && r.failed == nil {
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

// multibulk parses a command's array header and arguments. It returns false if it needs more data.
func (r *Reader) multibulk() (whole bool, err error) {
	line, err := r.header(ErrProtoMultibulkLine)
	if line == nil {
		return false, err
	}
	n, ok := decimal.Parse(line[1:])
	if !ok || n > int64(r.limits.MaxArgs) {
		return false, r.lengthError(n, redisArgs, ErrProtoMultibulk, ErrProtoAuthMultibulk)
	}
	r.advance(len(line) + 2)
	if n <= 0 {
		r.start = r.next
		return true, nil
	}
	r.left = int(n)
	return r.arguments()
}

// arguments parses as many of the current command's arguments as have arrived.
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

func (r *Reader) bulkHeader() (whole bool, err error) {
	line, err := r.header(ErrProtoBulkLine)
	if line == nil {
		return false, err
	}
	if mark := r.buf[r.next]; mark != '$' {
		return false, errProtoType(mark)
	}
	n, ok := decimal.Parse(line[1:])
	if !ok || n < 0 || n > int64(r.limits.MaxBulk) {
		return false, r.lengthError(n, redisBulk, ErrProtoBulk, ErrProtoAuthBulk)
	}
	r.advance(len(line) + 2)
	if r.next-r.start+int(n)+2 > r.limits.MaxQuery {
		return false, ErrQueryLimit
	}
	r.bulk = int(n)
	return true, nil
}

// lengthError returns the error for a header whose length n is invalid or over the limit. n is 0 if
// the header is not a number. Before AUTH, Redis returns a different error if the length would be
// valid for an authenticated client, that is, if n is at most authLimit.
func (r *Reader) lengthError(n, authLimit int64, invalid, unauthenticated Error) Error {
	if r.limits.Unauthenticated && n > 0 && n <= authLimit {
		return unauthenticated
	}
	return invalid
}

// errProtoType returns the error for an argument that does not start with $.
func errProtoType(got byte) Error {
	if got == '\r' || got == '\n' {
		got = ' '
	}
	return Error("ERR Protocol error: expected '$', got '" + string([]byte{got}) + "'")
}

// header returns the line at r.next without its CRLF, or nil if the line is incomplete. Like Redis,
// it does not check that the byte after the CR is an LF.
func (r *Reader) header(tooBig Error) ([]byte, error) {
	cr, err := r.find('\r', tooBig)
	if cr < 0 || cr+1 == r.end {
		return nil, err
	}
	return r.buf[r.next:cr:cr], nil
}

// find returns the index of the first occurrence of c at or after r.next, or -1 if none has arrived
// yet. The result does not depend on how the stream was fragmented.
func (r *Reader) find(c byte, tooBig Error) (int, error) {
	limit := min(r.end, r.next+maxLine+1)
	i := bytes.IndexByte(r.buf[r.scanned:limit], c)
	if i >= 0 {
		r.scanned += i
		return r.scanned, nil
	}
	r.scanned = limit
	if r.end-r.next > maxLine {
		return -1, tooBig
	}
	return -1, nil
}

// inline parses an inline command, which is a line of space-separated arguments.
func (r *Reader) inline() (whole bool, err error) {
	lf, err := r.find('\n', ErrProtoInlineLine)
	if lf < 0 {
		return false, err
	}
	line := bytes.TrimSuffix(r.buf[r.next:lf], []byte{'\r'})
	ok := splitInline(line, false, func(at, size int) {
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

// fill reads once from the source into the free space of the buffer.
func (r *Reader) fill() error {
	if err := r.pending; err != nil {
		r.pending = nil
		return err
	}
	free := r.buf[r.end:]
	for range maxEmptyReads {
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

// adapt updates the target buffer size so that it is just large enough for a whole pipeline. n is
// the size of the last read, and free is the space that was available for it. Large arguments are
// ignored because they do not predict the size of the next command.
func (r *Reader) adapt(n, free int) {
	s := &r.sizing
	switch {
	case n == free && (!r.ahead.active || 2*n >= len(r.buf)) && len(r.buf) <= maxReusedBuffer && r.bulk < maxReusedBuffer/2:
		s.target, s.smallReads = max(s.target, min(4*len(r.buf), maxReusedBuffer)), 0
	case n >= s.target/4 || s.target == minBuffer:
		s.smallReads = 0
	default:
		if s.smallReads++; s.smallReads == shrinkAfterReads {
			s.target, s.smallReads = s.target/2, 0
		}
	}
}

// compact moves an incomplete command to the front of the buffer, resizing the buffer if needed.
// Each call either moves only the bytes from the last read or grows the buffer by at least half, so
// the total cost is linear in the number of bytes read.
func (r *Reader) compact() {
	used, size := r.end-r.start, len(r.buf)
	switch {
	case size != r.sizing.target && used <= r.sizing.target/2:
		size = r.sizing.target
	case used == size:
		size = r.nextSize()
	}
	if r.start == 0 && size == len(r.buf) {
		return
	}
	if size == len(r.buf) {
		r.moveTo(r.buf)
		return
	}
	r.release()
	r.moveTo(make([]byte, size))
}

// moveTo makes buf the buffer, with the unconsumed input at its front.
func (r *Reader) moveTo(buf []byte) {
	used := copy(buf, r.buf[r.start:r.end])
	r.buf = buf
	r.next -= r.start
	r.scanned -= r.start
	r.start, r.end = 0, used
}

// nextSize returns the new buffer size for a command that has filled the buffer. The size normally
// doubles. If the current argument is known to need roughly that much, nextSize returns the exact
// size needed instead.
func (r *Reader) nextSize() int {
	size := 2 * len(r.buf)
	need := r.next - r.start + r.bulk + 2
	switch {
	case r.bulk < 0:
		return size
	case need > size:
		return max(size, min(need, maxReusedBuffer))
	case need > size*3/4:
		return need
	}
	return size
}

// release drops all references into the buffer. It also drops any bookkeeping slices that
// are larger than the next buffer needs.
func (r *Reader) release() {
	clear(r.args[:cap(r.args)])
	clear(r.cmds[:cap(r.cmds)])
	maxCap := max(r.sizing.target/16, 64) // enough entries for a buffer full of typical commands
	if cap(r.args) > maxCap {
		r.args = nil
	}
	if cap(r.cmds) > maxCap {
		r.cmds = nil
	}
	if cap(r.spans) > maxCap && len(r.spans) == 0 {
		r.spans = nil
	}
}
