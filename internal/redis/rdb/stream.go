package rdb

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"

	"github.com/holdfast/holdfast/internal/redis/collection"
)

// ErrChecksum indicates that an RDB file does not match its checksum.
var ErrChecksum = errors.New("rdb: file checksum mismatch")

// Record is an item read from a Stream: a key with its value, or a function library.
type Record struct {
	DB         int
	Key        []byte
	ExpireTime int64 // Unix ms; 0 for none
	Idle       int64 // seconds since the last access, if the server tracked it
	Freq       int64 // access frequency as reported by OBJECT FREQ, if the server tracked it

	// Payload is the value in DUMP format. If the value cannot be imported, Payload is nil and
	// Unsupported describes the value, for example "array".
	Payload     []byte
	Unsupported string

	// Continued and More are set if the record holds only part of a collection; see Stream.Split.
	// They indicate that other parts of the key precede and follow the record, respectively.
	Continued, More bool

	Library   []byte   // source code of a function library; if set, all other fields are empty
	Unchanged []uint64 // fingerprints of omitted keys; if set, all other fields are empty
	// Tombstones is the argument of File.Tombstones. If it is not nil, all other fields are empty.
	// See Stream.KeepTombstones.
	Tombstones []byte
}

// Stream reads an RDB file or full sync from Redis 2.6 to 8.8 or Valkey 7 to 9. Its memory use is
// bounded even for malicious input. A Stream is not safe for concurrent use.
type Stream struct {
	in      source
	version int // 0 until the header has been read
	db      int
	maxSize int64
	aux     map[string]string
	err     error // error from the last call to Next

	keepTombstones bool

	partSize int // see Split
	rest     remainder
}

// NewStream returns a Stream for the given reader. The Stream never consumes bytes past the end of
// the RDB data, so the caller can continue using the reader after Next returns io.EOF. Values whose
// encoded size exceeds maxSize are reported as unsupported.
func NewStream(in *bufio.Reader, maxSize int64) *Stream {
	return &Stream{in: source{in: in, sum: ^uint64(0), budget: -1}, maxSize: maxSize, aux: map[string]string{}}
}

// Opcodes that appear between keys.
const (
	codeSlotInfo      = 244
	codeLibrary       = 245 // function library
	codeModuleAux     = 247
	codeIdle          = 248
	codeFreq          = 249
	codeAux           = 250
	codeSizes         = 251 // hash table sizes of a database
	codeExpireTime    = 252
	codeExpireTimeSec = 253
	codeDatabase      = 254
	codeEOF           = 255
)

// Type codes that Holdfast does not support.
const (
	codeModule = 7
	codeArray  = 28
)

// codeValkeyHash is Valkey 9's type code for a hash with field TTLs.
const codeValkeyHash = 22

// layouts maps each type code to the structure of its record; see source.skipLayout.
var layouts = map[byte]string{
	codeString: "s",
	codeList:   "(s)", codeSet: "(s)", codeHash: "(ss)", codeScores: "(s8)", codeScoreStrings: "(st)",
	codeZipMap: "s", codeListZip: "s", codeIntSet: "s", codeScoresZip: "s", codeHashZip: "s",
	codeHashPack: "s", codeScoresPack: "s", codeSetPack: "s", codeHashTTLPack: "8s",
	codeQuickList: "(s)", codeQuickList2: "(ls)", codeHashTTL: "8(lss)", codeValkeyHash: "(ss8)",
	// A stream consists of its entries, three or eight numbers, and its consumer groups. A group
	// has a name, some numbers, its pending entries, and its consumers with their own pending
	// entries.
	codeStream:  "(ss)lll(sll(888l)(s8(88)))",
	codeStream2: "(ss)llllllll(slll(888l)(s8(88)))",
	codeStream3: "(ss)llllllll(slll(888l)(s88(88)))",
	codeStream4: "(ss)llllllll(slll(888l)(s88(88)))ll(s(sll))ll",
	codeStream5: "(ss)llllllll(slll(888l)(s88(88))(88))ll(s(sll))ll",
	codeArray:   "a",
	codeModule:  "m",

	codeSlotInfo: "lll", codeModuleAux: "lllm", codeSizes: "ll",
}

// Aux returns the file's auxiliary fields, such as redis-ver and ctime. All of them are available
// after the first call to Next. The Stream owns the map.
func (s *Stream) Aux() map[string]string { return s.aux }

// Next returns the next record. The caller owns the record's slices. After the last record, Next
// returns io.EOF if the checksum matches. All errors are permanent.
func (s *Stream) Next() (Record, error) {
	if s.err != nil {
		return Record{}, s.err
	}
	var r Record
	if s.err = s.readHeader(); s.err == nil {
		r, s.err = s.next()
	}
	if s.err != nil {
		return Record{}, s.err
	}
	return r, nil
}

// readHeader reads the magic string and version, unless they have already been read.
func (s *Stream) readHeader() error {
	const oldest = 6
	if s.version != 0 {
		return nil
	}
	head := string(s.in.next(9))
	if s.in.err != nil {
		return s.in.err
	}
	digits, isRedis := strings.CutPrefix(head, "REDIS")
	digits, isValkey := strings.CutPrefix(digits, "VALKEY")
	version, err := strconv.Atoi(digits)
	switch {
	case err != nil || !isRedis && !isValkey:
		return fmt.Errorf("%w: not an RDB file", ErrFormat)
	case isRedis && (version < oldest || version > maxVersion), isValkey && version != valkeyVersion:
		return fmt.Errorf("%w: unsupported version %d", ErrFormat, version)
	}
	s.version = version
	return nil
}

func (s *Stream) next() (Record, error) {
	if s.rest.count > 0 {
		return s.readPart()
	}
	r := Record{}
	for {
		switch code := s.in.byte(); code {
		case codeEOF:
			return r, s.verifyChecksum()
		case codeDatabase:
			db := s.in.length()
			if db > math.MaxInt32 {
				return r, ErrFormat
			}
			s.db = int(db)
		case codeExpireTime:
			r.ExpireTime = max(1, int64(s.in.uint(8)))
		case codeExpireTimeSec:
			r.ExpireTime = max(1, int64(int32(s.in.uint(4)))*1000)
		case codeIdle:
			r.Idle = int64(min(s.in.length(), math.MaxInt32))
		case codeFreq:
			r.Freq = int64(s.in.byte())
		case codeAux:
			s.readAux(&r)
			if r.Unchanged != nil || r.Tombstones != nil {
				return r, s.in.err
			}
		case codeSlotInfo, codeModuleAux, codeSizes:
			s.in.skipLayout(layouts[code])
		case codeLibrary:
			var err error
			r.Library, err = s.readString()
			return r, err
		default:
			if s.in.err == nil {
				return s.readKeyValue(code, r)
			}
		}
		if s.in.err != nil {
			return r, s.in.err
		}
	}
}

func (s *Stream) readKeyValue(code byte, r Record) (Record, error) {
	layout, known := layouts[code]
	if !known {
		return r, fmt.Errorf("%w: unknown type %d", ErrFormat, code)
	}
	var err error
	if r.Key, err = s.readString(); err != nil {
		return r, err
	}
	r.DB = s.db
	if code == codeModule {
		r.Unsupported = "value of module type " + moduleName(s.in.length())
	} else {
		r.Unsupported = unsupportedTypes[code]
	}
	if r.Unsupported != "" {
		s.in.skipLayout(layout)
		return r, s.in.err
	}
	if strings.Contains(layout, "(") && s.partSize > 0 {
		s.beginParts(r, code, layout)
		return s.readPart()
	}
	value, fits := s.in.capture(s.maxSize, func() { s.in.skipLayout(layout) })
	if !fits {
		r.Unsupported = fmt.Sprintf(tooLargeFormat, s.maxSize)
		return r, s.in.err
	}
	if s.in.err != nil {
		return r, s.in.err
	}
	r.Payload, err = newPayload(code, value, s.maxSize)
	return r, err
}

// tooLargeFormat is the format string that describes an oversized value in Record.Unsupported.
const tooLargeFormat = "value larger than %d bytes"

var unsupportedTypes = map[byte]string{
	codeModule: "value of a module", codeArray: "array",
}

// newPayload copies an RDB-encoded value into a payload that RESTORE accepts.
func newPayload(code byte, value []byte, maxSize int64) ([]byte, error) {
	if code == codeZipMap || code == codeValkeyHash {
		return reencodeHash(code, value, maxSize)
	}
	w := Writer{b: make([]byte, 0, 1+len(value)+footerSize), version: fieldTTLVersion}
	w.b = append(append(w.b, code), value...)
	return w.Payload(), nil
}

// reencodeHash takes a hash in an encoding that RESTORE does not accept and converts it to a valid
// payload.
func reencodeHash(code byte, value []byte, budget int64) ([]byte, error) {
	n, first := 0, int64(0)
	read := func(do func(e *Element)) error {
		in := &Reader{in: cursor{b: value}, code: code, kind: Hash, budget: budget}
		for e := range in.Elements() {
			do(e)
		}
		return in.err
	}
	if err := read(func(e *Element) { n, first = n+1, collection.Earlier(first, e.ExpireTime) }); err != nil {
		return nil, err
	}
	w := NewWriter(Hash, n, 0, first)
	// Decode twice, because buffering the elements would use more memory than the input.
	if err := read(w.Add); err != nil {
		return nil, err
	}
	return w.Payload(), nil
}

func encodePayload(kind Kind, elements []Element) []byte {
	first := int64(0)
	for i := range elements {
		first = collection.Earlier(first, elements[i].ExpireTime)
	}
	w := NewWriter(kind, len(elements), 0, first)
	for i := range elements {
		w.Add(&elements[i])
	}
	return w.Payload()
}

// readString reads a possibly compressed string that is not a value, such as a key name.
func (s *Stream) readString() ([]byte, error) {
	const maxLen = 64 << 20 // no command may be larger than this
	maxSize := min(s.maxSize, maxLen)
	packed, fits := s.in.capture(maxSize, s.in.skipString)
	if s.in.err != nil {
		return nil, s.in.err
	}
	if !fits {
		return nil, ErrTooLarge
	}
	r := Reader{in: cursor{b: packed}, budget: maxSize}
	text := r.readString()
	if r.failed() {
		return nil, r.err
	}
	return bytes.Clone(text), nil
}

// readAux reads an auxiliary field. It stores Holdfast's extensions in r. Other fields are stored
// in s.aux, up to a fixed number, with long names and values truncated.
func (s *Stream) readAux(r *Record) {
	const maxFields, maxLen = 64, 256
	var pair [2][]byte
	for i := range pair {
		text, err := s.readString()
		if err != nil && s.in.err == nil && !errors.Is(err, ErrTooLarge) {
			s.in.err = err
		}
		pair[i] = text
	}

	switch name := string(pair[0]); {
	case name == unchangedAux:
		r.Unchanged = parseFingerprints(pair[1])
	case name == tombstonesAux && s.keepTombstones:
		r.Tombstones = append([]byte{}, pair[1]...)
	case len(s.aux) < maxFields:
		short := func(b []byte) string { return string(b[:min(len(b), maxLen)]) }
		s.aux[short(pair[0])] = short(pair[1])
	}
}

// verifyChecksum reads the checksum and returns io.EOF if it matches. A checksum of 0 means that
// the server has checksums disabled.
func (s *Stream) verifyChecksum() error {
	sum := ^s.in.sum
	want := s.in.uint(8)
	switch {
	case s.in.err != nil:
		return s.in.err
	case want != 0 && want != sum:
		return ErrChecksum
	}
	return io.EOF
}

// moduleName decodes a module type ID: nine 6-bit characters followed by a 10-bit version.
func moduleName(id uint64) string {
	const letters = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"
	name := make([]byte, 9)
	for i := range name {
		name[i] = letters[id>>(58-6*i)&63]
	}
	return string(name)
}
