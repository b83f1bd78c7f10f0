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
	"github.com/holdfast/holdfast/store/primacy"
)

// blockReader reads a snapshot's blocks and returns only data with a valid checksum. No matter what
// lengths the input declares, it never allocates more than one block beyond what it has read.
type blockReader struct {
	r       io.Reader
	kind    byte   // kind of the current block
	rest    []byte // unread payload of the current block
	block   []byte
	scratch []byte // buffer for data that spans blocks
	seq     uint64
}

// maxScratch is the largest scratch buffer retained between reads.
const maxScratch = 4 << 20

func openSnapshot(r io.Reader) (*blockReader, error) {
	var magic [len(snapshotMagic) + 1]byte
	if _, err := io.ReadFull(r, magic[:]); err != nil {
		return nil, readError(err)
	}
	if string(magic[:len(snapshotMagic)]) != snapshotMagic {
		return nil, fmt.Errorf("%w: bad magic number", ErrBadSnapshot)
	}
	switch format := magic[len(snapshotMagic)]; {
	case format < snapshotFormat:
		return nil, ErrObsolete
	case format > snapshotFormat:
		return nil, fmt.Errorf("%w: format %d, this release supports %d", ErrNewerSnapshot, format, snapshotFormat)
	}
	b := &blockReader{r: r}
	return b, b.load()
}

func readError(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%w: unexpected end of data", ErrBadSnapshot)
	}
	return fmt.Errorf("raftfsm: reading snapshot: %w", err)
}

func (b *blockReader) load() error {
	var head [blockHeadSize]byte
	if _, err := io.ReadFull(b.r, head[:]); err != nil {
		return readError(err)
	}
	n := binary.LittleEndian.Uint32(head[1:])
	if n == 0 || n > maxPayload {
		return fmt.Errorf("%w: block %d has an invalid length", ErrBadSnapshot, b.seq)
	}
	if int(n) > len(b.block) {
		b.block = make([]byte, n)
	}
	payload := b.block[:n]
	if _, err := io.ReadFull(b.r, payload); err != nil {
		return readError(err)
	}
	if blockSum(head[:], payload, b.seq) != binary.LittleEndian.Uint32(head[5:]) {
		return fmt.Errorf("%w: checksum mismatch in block %d", ErrBadSnapshot, b.seq)
	}
	b.kind, b.rest = head[0], payload
	b.seq++
	return nil
}

// more reports whether more data of the given block kind follows.
func (b *blockReader) more(kind byte) (bool, error) {
	if len(b.rest) == 0 && b.kind != blockTrailer {
		if err := b.load(); err != nil {
			return false, err
		}
	}
	return b.kind == kind && len(b.rest) > 0, nil
}

// take returns the next n bytes, which may span blocks of the current kind. The result is valid
// until the next call.
func (b *blockReader) take(n int) ([]byte, error) {
	if n <= len(b.rest) {
		p := b.rest[:n]
		b.rest = b.rest[n:]
		return p, nil
	}
	kind := b.kind
	if b.scratch = b.scratch[:0]; cap(b.scratch) > maxScratch {
		b.scratch = nil // do not retain the buffer of an unusually large value
	}
	for {
		m := min(n-len(b.scratch), len(b.rest))
		b.scratch = append(b.scratch, b.rest[:m]...)
		b.rest = b.rest[m:]
		if len(b.scratch) == n {
			return b.scratch, nil
		}
		if ok, err := b.more(kind); err != nil {
			return nil, err
		} else if !ok {
			return nil, fmt.Errorf("%w: record extends past the end of its section", ErrBadSnapshot)
		}
	}
}

func (b *blockReader) uvarint(limit uint64) (uint64, error) {
	var n uint64
	for shift := uint(0); shift < 64; shift += 7 {
		p, err := b.take(1)
		if err != nil {
			return 0, err
		}
		n |= uint64(p[0]&0x7f) << shift
		if p[0] < 0x80 {
			if n > limit {
				return 0, fmt.Errorf("%w: value out of range", ErrBadSnapshot)
			}
			return n, nil
		}
	}
	return 0, fmt.Errorf("%w: varint overflows 64 bits", ErrBadSnapshot)
}

// single returns a decoder for a section that consists of one block of the given kind.
func (b *blockReader) single(kind byte) (decoder, error) {
	if b.kind != kind || len(b.rest) == 0 {
		if ok, err := b.more(kind); err != nil {
			return decoder{}, err
		} else if !ok {
			return decoder{}, fmt.Errorf("%w: missing block %c", ErrBadSnapshot, kind)
		}
	}
	d := decode(b.rest)
	b.rest = nil
	return d, nil
}

// close checks that the block was decoded without errors or trailing bytes.
func (d *decoder) close(kind byte) error {
	if !d.Done() {
		return fmt.Errorf("%w: malformed block %c", ErrBadSnapshot, kind)
	}
	return nil
}

// visitor receives a snapshot's contents in order. Any callback may be nil, and an error from one
// stops the read.
type visitor struct {
	head   func(h snapshotHeader) error
	system func(sys store.System) error
	shared func(list iter.Seq2[store.SharedID, store.Shared]) error
	// tables reads the session tables, if there are any, by calling take.
	tables func(take func(n int) ([]byte, error)) error
	// scripts receives the scripts and functions, if there are any.
	scripts func(list []store.Script) error
	// waiter receives a blocked command in its logged form, along with the operation count at which
	// it blocked. If waiter is set, lookup must be set too. If it is nil, waiters are skipped.
	waiter func(id store.WaitID, c *command.Call, since uint64) error
	lookup func(name string) *command.Spec
	dbMeta func(db int, s store.DBMeta) error
	// command receives each raw command, which is valid only during the call.
	command func(cmd []byte) error
	key     func(rec store.Record) error
	// oversized, if set, is called instead of key for a collection whose total size exceeds
	// maxVerifiedValue. It may be called more than once for the same collection.
	oversized func()
	trailer   func(digest uint64) error
}

// readSnapshot verifies a snapshot and passes its contents to v. If it returns an error, v may have
// seen only part of them.
func readSnapshot(r io.Reader, v visitor) error {
	b, err := openSnapshot(r)
	if err != nil {
		return err
	}
	h, err := b.readHeader()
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
		func() error { return b.readTables(v.tables) },
		func() error { return b.readScripts(v.scripts) },
		func() error { return b.readWaiters(h.databases, &v) },
		func() error { return b.readDBMetas(h.databases, v.dbMeta) },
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

func (b *blockReader) readHeader() (snapshotHeader, error) {
	d, err := b.single(blockHeader)
	if err != nil {
		return snapshotHeader{}, err
	}
	h := snapshotHeader{
		clusterID:   d.Text(),
		incarnation: d.Uvarint(),
		index:       d.Uvarint(),
		term:        d.Uvarint(),
		level:       d.Uvarint(),
		clock:       d.Int64(),
		databases:   d.db(),
	}
	if !d.Bad && h.level > uint64(command.SupportedLevel()) {
		return h, fmt.Errorf("%w: apply level %d, this release supports %d", ErrNewerSnapshot, h.level, command.SupportedLevel())
	}
	if h.databases == 0 || h.clock < 0 {
		d.Fail()
	}
	return h, d.close(blockHeader)
}

func (b *blockReader) readSystem(visit func(sys store.System) error) error {
	d, err := b.single(blockSystem)
	if err != nil {
		return err
	}
	sys := store.System{ClusterID: d.Text(), HashSeed: [2]uint64{d.Fixed64(), d.Fixed64()}}
	sys.Timestamp, sys.Ops = d.Int64(), d.Uvarint()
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
	if sys.Primacy, err = primacy.Parse(d.Text()); err != nil {
		d.Fail()
	}
	if err := d.close(blockSystem); err != nil {
		return err
	}
	return call(visit, sys)
}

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
	if id.Kind != store.SharedUser && id.Kind != store.SharedPolicy {
		return id, rec, fmt.Errorf("%w: unknown shared record kind %d", ErrNewerSnapshot, id.Kind)
	}
	if rec.Version, err = b.uvarint(math.MaxUint64); err != nil {
		return id, rec, err
	}
	if id.Name, err = b.readString(store.MaxSharedName); err != nil {
		return id, rec, err
	}
	rec.Contents, err = b.readString(store.MaxSharedContents)
	return id, rec, err
}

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
	if x.Name, err = b.readString(store.MaxScriptBytes); err != nil {
		return x, err
	}
	x.Text, err = b.readString(store.MaxScriptBytes)
	return x, err
}

func (b *blockReader) readString(limit uint64) (string, error) {
	n, err := b.uvarint(limit)
	if err != nil {
		return "", err
	}
	p, err := b.take(int(n))
	return string(p), err
}

func (b *blockReader) readDBMetas(databases int, visit func(db int, s store.DBMeta) error) error {
	for db := range databases {
		if ok, err := b.more(blockDBMeta); err != nil {
			return err
		} else if !ok {
			return fmt.Errorf("%w: missing database metadata", ErrBadSnapshot)
		}
		s, err := b.readDBMeta(db)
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

func (b *blockReader) readDBMeta(db int) (store.DBMeta, error) {
	var s store.DBMeta
	got, err := b.uvarint(maxDatabases)
	if err == nil && got != uint64(db) {
		err = fmt.Errorf("%w: database metadata out of order", ErrBadSnapshot)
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

// readData reads the keys and counts them per database. seed is the hash seed for values.
func (b *blockReader) readData(counts []uint64, seed uint64, v *visitor) error {
	db := -1
	keys := keyReader{seed: seed, done: v.key, oversized: v.oversized}
	var buf [maxArgs + 4][]byte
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
		args, err := parseCommand(cmd, buf[:0])
		if err != nil {
			return fmt.Errorf("%w: malformed command", err)
		}
		switch kind {
		case recordSelect:
			db, err = parseSelect(args, len(counts))
		case recordKey:
			if db < 0 {
				return fmt.Errorf("%w: key precedes the first SELECT", ErrBadSnapshot)
			}
			counts[db]++
			err = keys.begin(db, version, args)
		case recordMore:
			err = keys.extend(args)
		default:
			err = fmt.Errorf("%w: unknown record kind %d", ErrNewerSnapshot, kind)
		}
		if err != nil {
			return err
		}
	}
}

func (b *blockReader) readRecord() (kind byte, version uint64, cmd []byte, err error) { //nolint:revive // a record has three fields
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

// parseCommand splits a command written by keyWriter into arguments that alias cmd.
func parseCommand(cmd []byte, args [][]byte) ([][]byte, error) {
	n, cmd, ok := parseLength(cmd, '*')
	if !ok {
		return nil, ErrBadSnapshot
	}
	for range n {
		var size int
		if size, cmd, ok = parseLength(cmd, '$'); !ok || len(cmd) < 2 || size > len(cmd)-2 {
			return nil, ErrBadSnapshot
		}
		args = append(args, cmd[:size:size])
		if string(cmd[size:size+2]) != "\r\n" {
			return nil, ErrBadSnapshot
		}
		cmd = cmd[size+2:]
	}
	if len(cmd) != 0 {
		return nil, ErrBadSnapshot
	}
	return args, nil
}

func parseLength(in []byte, marker byte) (n int, rest []byte, ok bool) {
	if len(in) == 0 || in[0] != marker {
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

func parseSelect(args [][]byte, databases int) (int, error) {
	if len(args) != 2 || string(args[0]) != "SELECT" {
		return 0, fmt.Errorf("%w: malformed SELECT command", ErrBadSnapshot)
	}
	db, err := strconv.ParseUint(string(args[1]), 10, 16)
	if err != nil || db >= uint64(databases) {
		return 0, fmt.Errorf("%w: database number out of range", ErrBadSnapshot)
	}
	return int(db), nil
}

// readTrailer verifies the key counts and returns the digest. No data may follow the trailer.
func (b *blockReader) readTrailer(counts []uint64) (uint64, error) {
	d, err := b.single(blockTrailer)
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
		return 0, fmt.Errorf("%w: unexpected data after the trailer", ErrBadSnapshot)
	} else if !errors.Is(err, io.EOF) {
		return 0, readError(err)
	}
	return digest, nil
}
