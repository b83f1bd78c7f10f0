package raftfsm

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"math"
	"strconv"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/store"
)

// blockReader reads the blocks of a stream and returns nothing whose checksum is wrong. It
// allocates at most a block more than has arrived, whatever lengths the stream contains.
type blockReader struct {
	r     io.Reader
	kind  byte   // of the present block
	rest  []byte // of its payload
	block []byte
	joint []byte // bytes gathered from several blocks
	place uint64
}

// maxJoint is how much memory for gathering is kept from one take to the next.
const maxJoint = 4 << 20

// openStream checks the magic and the format, and reads the first block.
func openStream(r io.Reader) (*blockReader, error) {
	var magic [len(streamMagic) + 1]byte
	if _, err := io.ReadFull(r, magic[:]); err != nil {
		return nil, cutShort(err)
	}
	if string(magic[:len(streamMagic)]) != streamMagic {
		return nil, fmt.Errorf("%w: it does not begin as one", ErrBadStream)
	}
	switch format := magic[len(streamMagic)]; {
	case format < streamFormat:
		return nil, ErrObsolete
	case format > streamFormat:
		return nil, fmt.Errorf("%w: format %d, this one reads %d", ErrNewerStream, format, streamFormat)
	}
	b := &blockReader{r: r}
	return b, b.load()
}

// cutShort is the error of a stream that ends too early, or cannot be read.
func cutShort(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%w: it is cut short", ErrBadStream)
	}
	return fmt.Errorf("raftfsm: reading a stream: %w", err)
}

// load reads and verifies the next block.
func (b *blockReader) load() error {
	var head [blockHead]byte
	if _, err := io.ReadFull(b.r, head[:]); err != nil {
		return cutShort(err)
	}
	n := binary.LittleEndian.Uint32(head[1:])
	if n == 0 || n > maxPayload {
		return fmt.Errorf("%w: block %d has an impossible length", ErrBadStream, b.place)
	}
	if int(n) > len(b.block) {
		b.block = make([]byte, n)
	}
	payload := b.block[:n]
	if _, err := io.ReadFull(b.r, payload); err != nil {
		return cutShort(err)
	}
	if blockSum(head[:], payload, b.place) != binary.LittleEndian.Uint32(head[5:]) {
		return fmt.Errorf("%w: checksum of block %d is wrong", ErrBadStream, b.place)
	}
	b.kind, b.rest = head[0], payload
	b.place++
	return nil
}

// more reports whether the run of blocks of the given kind goes on.
func (b *blockReader) more(kind byte) (bool, error) {
	if len(b.rest) == 0 && b.kind != blockTrailer {
		if err := b.load(); err != nil {
			return false, err
		}
	}
	return b.kind == kind && len(b.rest) > 0, nil
}

// take is the next n bytes of the run of blocks. They are valid until the next take.
func (b *blockReader) take(n int) ([]byte, error) {
	if n <= len(b.rest) {
		p := b.rest[:n]
		b.rest = b.rest[n:]
		return p, nil
	}
	kind := b.kind
	if b.joint = b.joint[:0]; cap(b.joint) > maxJoint {
		b.joint = nil // do not keep the memory of one big value
	}
	for {
		m := min(n-len(b.joint), len(b.rest))
		b.joint = append(b.joint, b.rest[:m]...)
		b.rest = b.rest[m:]
		if len(b.joint) == n {
			return b.joint, nil
		}
		if ok, err := b.more(kind); err != nil {
			return nil, err
		} else if !ok {
			return nil, fmt.Errorf("%w: a record runs over its blocks", ErrBadStream)
		}
	}
}

// uvarint reads a number of at most most.
func (b *blockReader) uvarint(most uint64) (uint64, error) {
	var n uint64
	for shift := uint(0); shift < 64; shift += 7 {
		p, err := b.take(1)
		if err != nil {
			return 0, err
		}
		n |= uint64(p[0]&0x7f) << shift
		if p[0] < 0x80 {
			if n > most {
				return 0, fmt.Errorf("%w: a number is too large", ErrBadStream)
			}
			return n, nil
		}
	}
	return 0, fmt.Errorf("%w: a number is too long", ErrBadStream)
}

// whole is a decoder for the present block, which must be of the given kind and not go on in the
// next one.
func (b *blockReader) whole(kind byte) (decoder, error) {
	if b.kind != kind || len(b.rest) == 0 {
		if ok, err := b.more(kind); err != nil {
			return decoder{}, err
		} else if !ok {
			return decoder{}, fmt.Errorf("%w: a block %c is missing", ErrBadStream, kind)
		}
	}
	d := decode(b.rest)
	b.rest = nil
	return d, nil
}

// close checks that the block had exactly what was read.
func (d *decoder) close(kind byte) error {
	if !d.Done() {
		return fmt.Errorf("%w: block %c does not make sense", ErrBadStream, kind)
	}
	return nil
}

// visitor gets what a stream holds, in its order. An error of one of its functions ends the
// reading. Any function may be nil.
type visitor struct {
	head   func(h streamHead) error
	system func(sys store.System) error
	shared func(list iter.Seq2[store.SharedID, store.Shared]) error
	// scripts gets the scripts and functions, if there are any.
	scripts func(list []store.Script) error
	// waiter gets a call that waits, as the log had it, and the operation since which it does. lookup
	// finds its command. Without both such calls are passed over.
	waiter func(id store.WaitID, c *command.Call, since uint64) error
	lookup func(name string) *command.Spec
	side   func(db int, s store.Side) error
	// command gets each data command as it stands in the stream, valid during the call only. key
	// gets the key that the command sets, if it is not a SELECT.
	command func(cmd []byte) error
	key     func(rec store.Record) error
	// oversized, if set, is called instead of key for a collection whose elements exceed
	// maxVerifiedValue. It may be called more than once for a key.
	oversized func()
	// trailer gets the digest at the end.
	trailer func(digest uint64) error
}

// readStream reads a stream to its end, verifies it and passes its parts to v. They are complete
// only if it returns nil.
func readStream(r io.Reader, v visitor) error {
	b, err := openStream(r)
	if err != nil {
		return err
	}
	h, err := b.readHead()
	if err != nil {
		return err
	}
	var seed uint64
	system := func(sys store.System) error {
		seed = sys.ValueSeed()
		return call(v.system, sys)
	}
	steps := []func() error{
		func() error { return call(v.head, h) },
		func() error { return b.readSystem(system) },
		func() error { return b.readShared(v.shared) },
		func() error { return b.readScripts(v.scripts) },
		func() error { return b.readWaiters(h.databases, &v) },
		func() error { return b.readSides(h.databases, v.side) },
	}
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	counts := make([]uint64, h.databases)
	if err := b.readData(counts, seed, &v); err != nil {
		return err
	}
	digest, err := b.readTrailer(counts)
	if err != nil {
		return err
	}
	return call(v.trailer, digest)
}

func call[T any](fn func(T) error, arg T) error {
	if fn == nil {
		return nil
	}
	return fn(arg)
}

func (b *blockReader) readHead() (streamHead, error) {
	d, err := b.whole(blockHeader)
	if err != nil {
		return streamHead{}, err
	}
	h := streamHead{
		clusterID:   d.Text(),
		incarnation: d.Uvarint(),
		index:       d.Uvarint(),
		term:        d.Uvarint(),
		level:       d.Uvarint(),
		clock:       d.Int64(),
		databases:   d.db(),
	}
	if !d.Bad && h.level > Level {
		return h, fmt.Errorf("%w: apply level %d, this one has %d", ErrNewerStream, h.level, Level)
	}
	if h.databases == 0 || h.clock < 0 {
		d.Fail()
	}
	return h, d.close(blockHeader)
}

func (b *blockReader) readSystem(visit func(sys store.System) error) error {
	d, err := b.whole(blockSystem)
	if err != nil {
		return err
	}
	sys := store.System{ClusterID: d.Text(), HashSeed: [2]uint64{d.Fixed64(), d.Fixed64()}}
	sys.Stamp, sys.Ops = d.Int64(), d.Uvarint()
	sys.Settings = d.settings()
	n := d.Count()
	if n > maxMembers {
		d.Fail()
		n = 0
	}
	if n > 0 {
		sys.Members = make(map[string]store.Member, n)
	}
	for range n {
		id := d.Text()
		sys.Members[id] = d.member()
	}
	sys.Health = d.health()
	if sys.Import, err = store.ParseImport(d.Text()); err != nil {
		d.Fail()
	}
	if sys.Fence, err = store.ParseFence(d.Text()); err != nil {
		d.Fail()
	}
	if err := d.close(blockSystem); err != nil {
		return err
	}
	return call(visit, sys)
}

// readShared reads the shared records.
func (b *blockReader) readShared(visit func(list iter.Seq2[store.SharedID, store.Shared]) error) error {
	if ok, err := b.more(blockShared); err != nil || !ok {
		return err
	}
	n, err := b.uvarint(2 * store.MaxShared)
	if err != nil {
		return err
	}
	list := map[store.SharedID]store.Shared{}
	for range n {
		id, rec, err := b.readSharedRecord()
		if err != nil {
			return err
		}
		list[id] = rec
	}
	return call(visit, maps.All(list))
}

func (b *blockReader) readSharedRecord() (id store.SharedID, rec store.Shared, err error) {
	p, err := b.take(2)
	if err != nil {
		return id, rec, err
	}
	id.Kind, rec.Deleted = store.SharedKind(p[0]), p[1] != 0
	if id.Kind != store.SharedUser {
		return id, rec, fmt.Errorf("%w: shared record of kind %d", ErrNewerStream, id.Kind)
	}
	if rec.Version, err = b.uvarint(math.MaxUint64); err != nil {
		return id, rec, err
	}
	if id.Name, err = b.text(store.MaxSharedName); err != nil {
		return id, rec, err
	}
	rec.Contents, err = b.text(store.MaxSharedContents)
	return id, rec, err
}

// readScripts reads the scripts and functions.
func (b *blockReader) readScripts(visit func(list []store.Script) error) error {
	var list []store.Script
	for {
		if ok, err := b.more(blockScripts); err != nil {
			return err
		} else if !ok {
			break
		}
		x, err := b.readScript()
		if err != nil {
			return err
		}
		list = append(list, x)
	}
	if len(list) == 0 {
		return nil
	}
	return call(visit, list)
}

func (b *blockReader) readScript() (x store.Script, err error) {
	p, err := b.take(1)
	if err != nil {
		return x, err
	}
	x.Kind = store.ScriptKind(p[0])
	if x.Used, err = b.uvarint(math.MaxUint64); err != nil {
		return x, err
	}
	if x.Name, err = b.text(store.MaxScriptBytes); err != nil {
		return x, err
	}
	x.Text, err = b.text(store.MaxScriptBytes)
	return x, err
}

// text reads a text of at most most bytes.
func (b *blockReader) text(most uint64) (string, error) {
	n, err := b.uvarint(most)
	if err != nil {
		return "", err
	}
	p, err := b.take(int(n))
	return string(p), err
}

// readSides reads the side state of every database.
func (b *blockReader) readSides(databases int, visit func(db int, s store.Side) error) error {
	for db := range databases {
		if ok, err := b.more(blockSide); err != nil {
			return err
		} else if !ok {
			return fmt.Errorf("%w: side state is missing", ErrBadStream)
		}
		s, err := b.readSide(db)
		if err != nil {
			return err
		}
		if visit != nil {
			if err := visit(db, s); err != nil {
				return err
			}
		}
	}
	return nil
}

func (b *blockReader) readSide(db int) (store.Side, error) {
	var s store.Side
	got, err := b.uvarint(maxDatabases)
	if err == nil && got != uint64(db) {
		err = fmt.Errorf("%w: side state out of order", ErrBadStream)
	}
	if err != nil {
		return s, err
	}
	if s.Epoch, err = b.uvarint(math.MaxUint64); err != nil {
		return s, err
	}
	n, err := b.uvarint(maxRemovals)
	if err != nil {
		return s, err
	}
	for range n {
		r, err := b.uvarint(math.MaxUint64)
		if err != nil {
			return s, err
		}
		s.Removals = append(s.Removals, r)
	}
	return s, nil
}

// readData reads the keys and counts them by database. seed is that of their values.
func (b *blockReader) readData(counts []uint64, seed uint64, v *visitor) error {
	db := -1
	keys := keyReader{seed: seed, done: v.key, oversized: v.oversized}
	var room [maxWords + 4][]byte
	for {
		ok, err := b.more(blockData)
		if err != nil {
			return err
		}
		if !ok {
			return keys.end()
		}
		kind, version, cmd, err := b.readRecord()
		if err == nil {
			err = call(v.command, cmd)
		}
		if err != nil {
			return err
		}
		words, err := parseCommand(cmd, room[:0])
		if err != nil {
			return fmt.Errorf("%w: not a command", err)
		}
		switch kind {
		case recordSelect:
			db, err = parseSelect(words, len(counts))
		case recordKey:
			if db < 0 {
				return fmt.Errorf("%w: a key without a database", ErrBadStream)
			}
			counts[db]++
			err = keys.begin(db, version, words)
		case recordMore:
			err = keys.more(words)
		default:
			err = fmt.Errorf("%w: record of kind %d", ErrNewerStream, kind)
		}
		if err != nil {
			return err
		}
	}
}

func (b *blockReader) readRecord() (kind byte, version uint64, cmd []byte, err error) { //nolint:revive // the three parts of a record
	p, err := b.take(1)
	if err != nil {
		return 0, 0, nil, err
	}
	kind = p[0]
	if version, err = b.uvarint(math.MaxUint64); err != nil {
		return 0, 0, nil, err
	}
	n, err := b.uvarint(maxRecord)
	if err != nil {
		return 0, 0, nil, err
	}
	cmd, err = b.take(int(n))
	return kind, version, cmd, err
}

// parseCommand splits a RESP command into its words, which alias it. It accepts exactly what
// keyWriter writes.
func parseCommand(cmd []byte, words [][]byte) ([][]byte, error) {
	n, cmd, ok := parseLength(cmd, '*')
	if !ok || n > cap(words) {
		return nil, ErrBadStream
	}
	for range n {
		var size int
		if size, cmd, ok = parseLength(cmd, '$'); !ok || len(cmd) < 2 || size > len(cmd)-2 {
			return nil, ErrBadStream
		}
		words = append(words, cmd[:size:size])
		if string(cmd[size:size+2]) != "\r\n" {
			return nil, ErrBadStream
		}
		cmd = cmd[size+2:]
	}
	if len(cmd) != 0 {
		return nil, ErrBadStream
	}
	return words, nil
}

// parseLength reads a line of a mark and a number.
func parseLength(in []byte, mark byte) (n int, rest []byte, ok bool) {
	if len(in) == 0 || in[0] != mark {
		return 0, nil, false
	}
	i := 1
	for ; i < len(in) && in[i] >= '0' && in[i] <= '9' && n < maxRecord; i++ {
		n = n*10 + int(in[i]-'0')
	}
	if i == 1 || len(in) < i+2 || in[i] != '\r' || in[i+1] != '\n' {
		return 0, nil, false
	}
	return n, in[i+2:], true
}

func parseSelect(words [][]byte, databases int) (int, error) {
	if len(words) != 2 || string(words[0]) != "SELECT" {
		return 0, fmt.Errorf("%w: not a SELECT", ErrBadStream)
	}
	db, err := strconv.ParseUint(string(words[1]), 10, 16)
	if err != nil || db >= uint64(databases) {
		return 0, fmt.Errorf("%w: no such database", ErrBadStream)
	}
	return int(db), nil
}

// readTrailer compares the counts and returns the digest. Nothing may follow.
func (b *blockReader) readTrailer(counts []uint64) (uint64, error) {
	d, err := b.whole(blockTrailer)
	if err != nil {
		return 0, err
	}
	if n := d.Count(); n != len(counts) {
		d.Fail()
	}
	for i := range counts {
		if d.Uvarint() != counts[i] {
			d.Fail()
		}
	}
	digest := d.Fixed64()
	if err := d.close(blockTrailer); err != nil {
		return 0, err
	}
	var one [1]byte
	if n, err := io.ReadFull(b.r, one[:]); n != 0 {
		return 0, fmt.Errorf("%w: something follows its end", ErrBadStream)
	} else if !errors.Is(err, io.EOF) {
		return 0, cutShort(err)
	}
	return digest, nil
}
