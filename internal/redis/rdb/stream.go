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
)

// ErrChecksum is a file that has been changed since it was written.
var ErrChecksum = errors.New("rdb: the checksum of the file is wrong")

// Record is one thing that a Stream has: a key with its value, or a library of functions.
type Record struct {
	DB       int
	Key      []byte
	Deadline int64 // ms since 1970; 0 for none
	Idle     int64 // seconds since the last access, if the server kept that
	Uses     int64 // how often the key is used, as OBJECT FREQ shows it, if the server kept that

	// Payload is the value as DUMP returns it. It is nil if the value cannot be taken; Lost then says
	// why, such as "stream".
	Payload []byte
	Lost    string

	Library   []byte   // the code of a library; everything else is then empty
	Unchanged []uint64 // short names of keys that are left out; everything else is then empty
}

// Stream reads an RDB file of Redis 2.6 to 8.8 or Valkey 7 to 9, or the same as a Redis sends it
// after PSYNC. Its memory is bounded whatever the file says. A Stream must not be used concurrently.
type Stream struct {
	in      source
	version int // 0 before the header
	db      int
	most    int64
	notes   map[string]string
	err     error // of the last Next
}

// NewStream returns a Stream that reads from in. It reads no byte behind the end of the RDB: after
// Next has returned io.EOF, the caller goes on reading from in. Values of more than most bytes, as
// they are in the file, cannot be taken.
func NewStream(in *bufio.Reader, most int64) *Stream {
	return &Stream{in: source{in: in, sum: ^uint64(0), room: -1}, most: most, notes: map[string]string{}}
}

// Codes of what is between the keys.
const (
	codeSlotInfo    = 244
	codeModuleNote  = 247
	codeIdle        = 248
	codeUses        = 249
	codeNote        = 250
	codeSizes       = 251 // of the tables of a database
	codeDeadline    = 252
	codeDeadlineSec = 253
	codeDatabase    = 254
	codeEnd         = 255
)

// Codes of values that Holdfast does not have.
const (
	codeModule  = 7
	codeStream  = 15
	codeStream2 = 19
	codeStream3 = 21
	codeStream4 = 26
	codeStream5 = 27
	codeArray   = 28
)

// codeValkeyHash is a hash of Valkey 9 whose fields have deadlines.
const codeValkeyHash = 22

// layouts say which parts the records of each code have; see source.pass.
var layouts = map[byte]string{
	codeString: "s",
	codeList:   "(s)", codeSet: "(s)", codeHash: "(ss)", codeScores: "(s8)", codeScoreTexts: "(st)",
	codeZipMap: "s", codeListZip: "s", codeIntSet: "s", codeScoresZip: "s", codeHashZip: "s",
	codeHashPack: "s", codeScoresPack: "s", codeSetPack: "s", codeTimedPack: "8s",
	codeQuickList: "(s)", codeQuickList2: "(ls)", codeTimedHash: "8(lss)", codeValkeyHash: "(ss8)",
	// A stream has its entries, three or eight numbers, and groups. A group has a name, numbers, its
	// pending entries, and consumers with theirs.
	codeStream:  "(ss)lll(sll(888l)(s8(88)))",
	codeStream2: "(ss)llllllll(slll(888l)(s8(88)))",
	codeStream3: "(ss)llllllll(slll(888l)(s88(88)))",
	codeStream4: "(ss)llllllll(slll(888l)(s88(88)))ll(s(sll))ll",     // and the producers that it knows
	codeStream5: "(ss)llllllll(slll(888l)(s88(88))(88))ll(s(sll))ll", // and entries that were given back
	codeArray:   "a",
	codeModule:  "m",

	codeSlotInfo: "lll", codeModuleNote: "lllm", codeSizes: "ll",
}

// Notes are what the server has written about itself and the file, such as redis-ver and ctime. They
// are complete after the first Next. The map belongs to the Stream.
func (s *Stream) Notes() map[string]string { return s.notes }

// Next returns the next record, whose slices belong to the caller. The error is io.EOF behind the last
// one, when the checksum is right. After any other error nothing more can be read.
func (s *Stream) Next() (Record, error) {
	if s.err != nil {
		return Record{}, s.err
	}
	var r Record
	if s.err = s.header(); s.err == nil {
		r, s.err = s.next()
	}
	if s.err != nil {
		return Record{}, s.err
	}
	return r, nil
}

// header reads the name of the format and its version, if that has not been done.
func (s *Stream) header() error {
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
		return fmt.Errorf("%w: this is no RDB file", ErrFormat)
	case isRedis && (version < oldest || version > newestRead), isValkey && version != newestOfValkey:
		return fmt.Errorf("%w: version %d cannot be read", ErrFormat, version)
	}
	s.version = version
	return nil
}

func (s *Stream) next() (Record, error) {
	r := Record{}
	for {
		switch code := s.in.byte(); code {
		case codeEnd:
			return r, s.end()
		case codeDatabase:
			db := s.in.length()
			if db > math.MaxInt32 {
				return r, ErrFormat
			}
			s.db = int(db)
		case codeDeadline:
			r.Deadline = max(1, int64(s.in.uint(8)))
		case codeDeadlineSec:
			r.Deadline = max(1, int64(int32(s.in.uint(4)))*1000)
		case codeIdle:
			r.Idle = int64(min(s.in.length(), math.MaxInt32))
		case codeUses:
			r.Uses = int64(s.in.byte())
		case codeNote:
			if r.Unchanged = s.note(); r.Unchanged != nil {
				return r, s.in.err
			}
		case codeSlotInfo, codeModuleNote, codeSizes:
			s.in.pass(layouts[code])
		case codeLibrary:
			var err error
			r.Library, err = s.text()
			return r, err
		default:
			if s.in.err == nil {
				return s.value(code, r)
			}
		}
		if s.in.err != nil {
			return r, s.in.err
		}
	}
}

// value reads a key and its value.
func (s *Stream) value(code byte, r Record) (Record, error) {
	layout, known := layouts[code]
	if !known {
		return r, fmt.Errorf("%w: unknown type %d", ErrFormat, code)
	}
	var err error
	if r.Key, err = s.text(); err != nil {
		return r, err
	}
	r.DB = s.db
	if code == codeModule {
		r.Lost = "value of the module type " + moduleName(s.in.length())
	} else {
		r.Lost = lost[code]
	}
	if r.Lost != "" {
		s.in.pass(layout)
		return r, s.in.err
	}
	value, fits := s.in.keep(s.most, func() { s.in.pass(layout) })
	if !fits {
		r.Lost = fmt.Sprintf(lostLarge, s.most)
		return r, s.in.err
	}
	if s.in.err != nil {
		return r, s.in.err
	}
	r.Payload, err = payloadOf(code, value, s.most)
	return r, err
}

// lostLarge says that a value cannot be taken because of its size.
const lostLarge = "value of more than %d bytes"

// lost are the types that Holdfast does not have.
var lost = map[byte]string{
	codeModule: "value of a module", codeArray: "array",
	codeStream: "stream", codeStream2: "stream", codeStream3: "stream", codeStream4: "stream", codeStream5: "stream",
}

// payloadOf is a value as RESTORE knows it. Its bytes are copied.
func payloadOf(code byte, value []byte, most int64) ([]byte, error) {
	if code == codeZipMap || code == codeValkeyHash {
		return rewritten(code, value, most)
	}
	w := Writer{b: make([]byte, 0, 1+len(value)+footer), version: timedVersion}
	w.b = append(append(w.b, code), value...)
	return w.Payload(), nil
}

// rewritten is the payload of a hash that RESTORE does not know in this form.
func rewritten(code byte, value []byte, room int64) ([]byte, error) {
	n, first := 0, int64(0)
	read := func(do func(e *Element)) error {
		in := &Reader{in: cursor{b: value}, code: code, kind: Hash, room: room}
		for e := range in.Elements() {
			do(e)
		}
		return in.err
	}
	if err := read(func(e *Element) { n, first = n+1, earlier(first, e.Deadline) }); err != nil {
		return nil, err
	}
	w := NewWriter(Hash, n, 0, first)
	if err := read(w.Add); err != nil { // they are not kept: each takes more memory than in the file
		return nil, err
	}
	return w.Payload(), nil
}

// earlier is the first of two deadlines. 0 is none.
func earlier(a, b int64) int64 {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}

// written is the payload of a value with these elements.
func written(kind Kind, elements []Element) []byte {
	first := int64(0)
	for i := range elements {
		first = earlier(first, elements[i].Deadline)
	}
	w := NewWriter(kind, len(elements), 0, first)
	for i := range elements {
		w.Add(&elements[i])
	}
	return w.Payload()
}

// text reads a string that is no value. It may be packed: a few bytes then stand for many.
func (s *Stream) text() ([]byte, error) {
	const longest = 64 << 20 // no command can have more
	most := min(s.most, longest)
	packed, fits := s.in.keep(most, s.in.text)
	if s.in.err != nil {
		return nil, s.in.err
	}
	if !fits {
		return nil, ErrTooLarge
	}
	r := Reader{in: cursor{b: packed}, room: most}
	text := r.text()
	if r.failed() {
		return nil, r.err
	}
	return bytes.Clone(text), nil
}

// note reads what the server says about itself. Only a few short notes are kept. Short names are returned.
func (s *Stream) note() (unchanged []uint64) {
	const many, long = 64, 256
	var words [2][]byte
	for i := range words {
		text, err := s.text()
		if err != nil && s.in.err == nil && !errors.Is(err, ErrTooLarge) {
			s.in.err = err
		}
		words[i] = text
	}
	if string(words[0]) == unchangedNote {
		return unchangedIn(words[1])
	}
	if len(s.notes) < many {
		short := func(b []byte) string { return string(b[:min(len(b), long)]) }
		s.notes[short(words[0])] = short(words[1])
	}
	return nil
}

// end compares the checksum, which is 0 if the server makes none, and returns io.EOF.
func (s *Stream) end() error {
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

// moduleName is the name of a module's type: 9 letters of 6 bits, above 10 bits for its version.
func moduleName(id uint64) string {
	const letters = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"
	name := make([]byte, 9)
	for i := range name {
		name[i] = letters[id>>(58-6*i)&63]
	}
	return string(name)
}
