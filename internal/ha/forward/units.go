package forward

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"errors"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/codec"
	"github.com/holdfast/holdfast/store"
)

// Wire format. Numbers are varints and strings are length-prefixed.
//
//	keys     database count key…
//	units    count unit… [client]
//	unit     0 user call | 1 user watches calls | 4 user wait call
//	         (plus 8 if a script in it runs for a Redis Cluster client)
//	wait     process sequence
//	call     database arguments
//	watches  count (database key version)…
//	calls    count call…
//	results  index count (outcome reply)…
//
// A call holds the arguments as the client sent them. The executing node looks up the command and
// checks the user's permissions itself, so that neither depends on the sender.
//
// client is command.Batch.Client. Release 0.1.0 rejects it, so it is sent only from apply level 2.
const (
	unitCall = 0
	unitExec = 1
	// unitWait marks a blocking command. Its waiter ID follows the user.
	unitWait = 4
	// unitClustered marks a script that runs for a Redis Cluster client.
	unitClustered = 8
)

const (
	maxUnits    = 1024      // maximum units per frame
	frameTarget = 512 << 10 // frame size beyond which no unit is added
	execName    = "exec"
)

// clustered reports whether r contains a script that runs for a Redis Cluster client.
func clustered(r *command.Request) bool {
	return r.Any(func(c *command.Call) bool { return c.ClusterMode })
}

func appendUnit(dst []byte, r *command.Request) []byte {
	kind := byte(unitCall)
	if r.Exec != nil {
		kind = unitExec
	}
	if clustered(r) {
		kind += unitClustered
	}
	waits := r.MayWait()
	if waits {
		kind += unitWait
	}
	dst = codec.AppendBytes(append(dst, kind), r.User)
	if waits {
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, r.Wait.Process), r.Wait.Seq)
	}
	if r.Exec == nil {
		return appendCall(dst, r.DB, r.Args)
	}
	dst = binary.AppendUvarint(dst, uint64(len(r.Exec.Watch)))
	for i := range r.Exec.Watch {
		w := &r.Exec.Watch[i]
		dst = codec.AppendBytes(binary.AppendUvarint(dst, uint64(w.DB)), w.Key)
		dst = binary.AppendUvarint(dst, w.Version)
	}
	dst = binary.AppendUvarint(dst, uint64(len(r.Exec.Queue)))
	for i := range r.Exec.Queue {
		dst = appendCall(dst, r.Exec.Queue[i].DB, r.Exec.Queue[i].Args)
	}
	return dst
}

func appendCall(dst []byte, db int, args [][]byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(db))
	dst = binary.AppendUvarint(dst, uint64(len(args)))
	for _, a := range args {
		dst = codec.AppendBytes(dst, a)
	}
	return dst
}

// sizeOf estimates the encoded size of r.
func sizeOf(r *command.Request) int {
	const number = 3
	size := number + len(r.User) + sizeOfArgs(r.Args)
	if r.Exec != nil {
		for i := range r.Exec.Watch {
			size += len(r.Exec.Watch[i].Key) + binary.MaxVarintLen64 + number
		}
		for i := range r.Exec.Queue {
			size += number + sizeOfArgs(r.Exec.Queue[i].Args)
		}
	}
	return size
}

func sizeOfArgs(args [][]byte) int {
	size := 0
	for _, a := range args {
		size += len(a) + 3
	}
	return size
}

// frameEnd returns the index just past the last request that fits into a frame starting at index
// from. A large request is sent alone.
func frameEnd(requests []command.Request, from int) int {
	size := 0
	for i := from; i < len(requests); i++ {
		size += sizeOf(&requests[i])
		if i > from && (i-from == maxUnits || size > frameTarget) {
			return i
		}
	}
	return len(requests)
}

var errUnit = errors.New("malformed units")

type decoder struct {
	codec.Reader
	why       error // more specific error than errUnit, if any
	table     *command.Table
	databases int
	clustered bool // the current unit's scripts run for a Redis Cluster client
}

func decode(b []byte) decoder { return decoder{Reader: codec.Reader{Rest: b}} }

func (d *decoder) reject(why error) {
	if !d.Bad {
		d.why = why
	}
	d.Fail()
}

func (d *decoder) err() error {
	if !d.Bad {
		return nil
	}
	return cmp.Or(d.why, errUnit)
}

func (d *decoder) args() (list []string) {
	for len(d.Rest) > 0 {
		list = append(list, d.Text())
	}
	return list
}

func (d *decoder) db() int {
	n := d.Uvarint()
	if n >= uint64(d.databases) {
		d.reject(resp.ErrDBIndex)
		return 0
	}
	return int(n)
}

// units decodes the requests of a frame. Their arguments point into the frame's body.
func (d *decoder) units() (*command.Batch, error) {
	n := d.Count()
	if n == 0 || n > maxUnits {
		return nil, errUnit
	}
	b := command.NewBatch()
	for range n {
		r := d.unit()
		if d.Bad {
			return nil, d.err()
		}
		b.Requests = append(b.Requests, r)
	}
	if len(d.Rest) > 0 {
		b.Client = d.Bytes()
	}
	if !d.Done() {
		return nil, errUnit
	}
	return b, nil
}

func (d *decoder) unit() (r command.Request) {
	kind, user := d.Uvarint(), d.Text()
	waits := kind&unitWait != 0
	d.clustered = kind&unitClustered != 0
	kind &^= unitWait | unitClustered
	if user == "" || len(user) > acl.MaxName {
		d.Fail() // the empty name is reserved for the server, which never forwards units
	}
	if waits {
		r.Wait = store.WaitID{Process: d.Uvarint(), Seq: d.Uvarint()}
	}
	switch kind {
	case unitCall:
		if r.Call = d.call(user); r.Spec != nil {
			if err := r.Spec.Do.Check(r.Args); err != nil {
				d.reject(err)
			}
			if waits && (!r.MayBecomeWaiter() || r.Wait.Process == 0) {
				d.Fail()
			}
		}
	case unitExec:
		if r.Spec = d.table.ByName(execName); r.Spec == nil {
			d.Fail()
		}
		r.User = user
		r.Exec = d.exec(user)
	default:
		d.Fail()
	}
	return r
}

func (d *decoder) exec(user string) *command.Exec {
	x := &command.Exec{}
	for range d.Count() {
		x.Watch = append(x.Watch, command.Watched{DB: d.db(), Key: d.Bytes(), Version: d.Uvarint()})
		if d.Bad {
			return nil
		}
	}
	for range d.Count() {
		x.Queue = append(x.Queue, d.call(user))
		if d.Bad {
			return nil
		}
	}
	return x
}

func (d *decoder) keys() (db int, keys [][]byte, err error) {
	db = d.db()
	for range d.Count() {
		keys = append(keys, d.Bytes())
	}
	if !d.Done() {
		return 0, nil, errUnit
	}
	return db, keys, nil
}

// call decodes a command, which must read or write the keyspace. On error its Spec is nil.
func (d *decoder) call(user string) command.Call {
	c := command.Call{DB: d.db(), User: user}
	n := d.Count()
	if n == 0 {
		d.Fail()
		return c
	}
	const first = 16
	c.Args = make([][]byte, 0, min(n, first))
	for range n {
		c.Args = append(c.Args, d.Bytes())
	}
	if d.Bad {
		return c
	}
	spec, err := d.table.Lookup(c.Args)
	switch {
	case err != nil:
		d.reject(err)
	case spec.Do.Route == command.RouteLocal:
		d.Fail()
	default:
		c.Spec, c.ClusterMode = spec, d.clustered && spec.Do.Script != nil
	}
	return c
}

// Result is the outcome and reply of one forwarded request.
type Result struct {
	Outcome command.Outcome // never Pending
	Reply   resp.Value
}

// results holds the results of a batch and a log index that covers them.
type results struct {
	index uint64
	list  []Result
	size  int // encoded size in bytes
}

// valueBytes is the memory per decoded value, excluding its payload.
const valueBytes = 64

// resultsOf returns the results of the completed batch b. A reply that does not fit into the
// response is replaced by an error. The limit applies to the memory that the receiver needs for the
// decoded replies, which is more than their size on the wire.
func resultsOf(index uint64, b *command.Batch) results {
	const rest = 256 // bytes reserved for each remaining request
	space := int64(maxResponse - rest*len(b.Requests))
	e := results{index: index, list: make([]Result, len(b.Requests)), size: 2 * binary.MaxVarintLen64}
	for i := range b.Requests {
		r := &b.Requests[i]
		x := Result{r.Outcome, r.Reply}
		space += rest
		if size := x.Reply.Size(valueBytes, space); x.Outcome == command.Replied && size > space {
			x, space = oversized(r), space-rest
		} else {
			space -= size
		}
		e.list[i] = x
		e.size += 1 + x.Reply.WireSize()
	}
	e.size += len(e.appendHead(nil)) - 2*binary.MaxVarintLen64
	return e
}

func (e *results) appendHead(dst []byte) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(dst, e.index), uint64(len(e.list)))
}

func (e *Result) append(dst []byte) []byte { return e.Reply.AppendWire(append(dst, byte(e.Outcome))) }

func (e *results) encode() []byte {
	dst := e.appendHead(make([]byte, 0, e.size))
	for i := range e.list {
		dst = e.list[i].append(dst)
	}
	return dst
}

// write encodes and writes the results one at a time. Many replies can refer to the same stored
// value, so encoding them all at once could take far more memory than the data itself.
func (e *results) write(w *bufio.Writer) error {
	buf := e.appendHead(nil)
	_, err := w.Write(buf)
	for i := 0; err == nil && i < len(e.list); i++ {
		buf = e.list[i].append(buf[:0])
		_, err = w.Write(buf)
	}
	return errors.Join(err, w.Flush())
}

// oversized returns the result for a request whose reply is too large.
func oversized(r *command.Request) Result {
	if !isLogged(*r) {
		return Result{command.Rejected, resp.Err(resp.ErrReplyTooBig)}
	}
	return Result{command.InDoubt, resp.Err(resp.ErrInDoubt)}
}

// parseResults parses the results of n requests. The replies alias b.
func parseResults(b []byte, n int) (index uint64, list []Result, err error) {
	d := decode(b)
	index = d.Uvarint()
	if count := d.Uvarint(); d.Bad || count != uint64(n) {
		return 0, nil, errUnit
	}
	for range n {
		e := Result{Outcome: command.Outcome(d.Byte())}
		v, size, err := resp.ParseWire(d.Rest)
		if d.Bad || err != nil || e.Outcome < command.Replied || e.Outcome > command.Waiting {
			return 0, nil, errUnit
		}
		e.Reply, d.Rest = v, d.Rest[size:]
		list = append(list, e)
	}
	if len(d.Rest) > 0 {
		return 0, nil, errUnit
	}
	return index, list, nil
}

func appendExpiredKeys(dst []byte, keys []store.ExpiredKey) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(keys)))
	for i := range keys {
		v := &keys[i]
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, uint64(v.DB)), uint64(len(v.Key)))
		dst = binary.AppendVarint(append(dst, v.Key...), v.ExpireTime)
	}
	return dst
}

func (d *decoder) expiredKeys() ([]store.ExpiredKey, error) {
	var list []store.ExpiredKey
	for range d.Count() {
		v := store.ExpiredKey{DB: d.db(), Key: d.Text()}
		expireTime, size := binary.Varint(d.Rest)
		if size <= 0 || d.Bad {
			return nil, errUnit
		}
		v.ExpireTime, d.Rest = expireTime, d.Rest[size:]
		list = append(list, v)
	}
	if !d.Done() {
		return nil, errUnit
	}
	return list, nil
}
