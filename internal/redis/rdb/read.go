package rdb

import (
	"iter"
	"math"
	"strconv"
)

// Reader reads a payload. Its memory is bounded whatever the payload says.
type Reader struct {
	in    cursor
	code  byte
	kind  Kind
	room  int64 // bytes that may still be unpacked
	err   error
	first int64 // the earliest deadline of a field
}

// kinds are the types by their codes.
var kinds = map[byte]Kind{
	codeString: String,
	codeList:   List, codeListZip: List, codeQuickList: List, codeQuickList2: List,
	codeSet: Set, codeIntSet: Set, codeSetPack: Set,
	codeScoreTexts: SortedSet, codeScores: SortedSet, codeScoresZip: SortedSet, codeScoresPack: SortedSet,
	codeHash: Hash, codeHashZip: Hash, codeHashPack: Hash, codeTimedHash: Hash, codeTimedPack: Hash,
}

// NewReader begins to read a payload that Check has accepted. The texts of the elements alias it,
// or are the caller's. room bounds the bytes of the others, which are compressed in the payload.
func NewReader(payload []byte, room int64) (*Reader, error) {
	r := &Reader{in: cursor{b: payload[1 : len(payload)-footer]}, code: payload[0], room: room}
	r.kind = kinds[r.code]
	if r.kind == 0 {
		return nil, ErrFormat
	}
	return r, nil
}

// Kind is the type of the value.
func (r *Reader) Kind() Kind { return r.kind }

// Room is how many bytes may still be unpacked.
func (r *Reader) Room() int64 { return r.room }

// Err is why there are no more elements: nil at the end of the value, otherwise ErrFormat or
// ErrTooLarge.
func (r *Reader) Err() error { return r.err }

// Elements are the elements as far as they can be read; see Err. Names may repeat. The pointer is
// valid until the next element.
func (r *Reader) Elements() iter.Seq[*Element] {
	return func(yield func(*Element) bool) {
		n := 0
		stopped := false
		r.read(func(e *Element) bool {
			n++
			stopped = !yield(e)
			return !stopped
		})
		if !stopped && r.err == nil && (r.in.bad || len(r.in.b) > 0 || n == 0) {
			r.err = ErrFormat
		}
	}
}

// read calls yield with the elements until it returns false.
func (r *Reader) read(yield func(e *Element) bool) {
	switch r.code {
	case codeString:
		if text := r.text(); !r.failed() {
			yield(&Element{Name: text})
		}
	case codeList, codeSet, codeScores, codeScoreTexts, codeHash, codeValkeyHash:
		r.plain(yield)
	case codeTimedHash:
		r.first = int64(r.in.uint64())
		if r.first <= 0 {
			r.in.bad = true
		}
		r.plain(yield)
	case codeIntSet:
		r.intSet(yield)
	case codeQuickList, codeQuickList2:
		for range r.count() {
			if !r.node(yield) {
				return
			}
		}
	case codeTimedPack:
		r.in.uint64() // the earliest deadline
		r.group(r.texts(), yield)
	default:
		r.group(r.texts(), yield)
	}
}

// plain reads elements that are not packed.
func (r *Reader) plain(yield func(e *Element) bool) {
	var e Element
	for range r.count() {
		e = Element{}
		if r.code == codeTimedHash {
			if life := r.in.length(); life > 0 {
				e.Deadline = r.first + int64(life) - 1
				r.in.bad = r.in.bad || life > math.MaxInt64 || e.Deadline < r.first
			}
		}
		e.Name = r.text()
		switch r.code {
		case codeHash, codeTimedHash:
			e.Value = r.text()
		case codeValkeyHash:
			e.Value = r.text()
			e.Deadline = max(0, int64(r.in.uint64())) // -1 for none
		case codeScores:
			e.Score = r.score(math.Float64frombits(r.in.uint64()))
		case codeScoreTexts:
			e.Score = r.scoreText()
		}
		if r.failed() || !yield(&e) {
			return
		}
	}
}

// scoreText reads a score that is a text.
func (r *Reader) scoreText() float64 {
	switch n := r.in.byte(); n {
	case scoreNaN:
		r.in.bad = true
		return 0
	case scoreInfinity:
		return math.Inf(1)
	case scoreNegInfinity:
		return math.Inf(-1)
	default:
		return r.parseScore(r.in.take(uint64(n)))
	}
}

func (r *Reader) parseScore(text []byte) float64 {
	f, err := strconv.ParseFloat(string(text), 64)
	if err != nil {
		r.in.bad = true
	}
	return r.score(f)
}

func (r *Reader) score(f float64) float64 {
	if math.IsNaN(f) {
		r.in.bad = true
	}
	return f
}

// node reads a node of a list and reports whether to go on.
func (r *Reader) node(yield func(e *Element) bool) bool {
	if r.code == codeQuickList2 {
		switch r.in.length() {
		case plainNode:
			item := r.text()
			return !r.failed() && yield(&Element{Name: item})
		case packedNode:
		default:
			r.in.bad = true
		}
	}
	return r.group(r.texts(), yield)
}

// texts are the texts that are packed in the next one.
func (r *Reader) texts() iter.Seq[[]byte] {
	packed := r.text()
	switch r.code {
	case codeListZip, codeQuickList, codeScoresZip, codeHashZip:
		return r.zipList(packed)
	case codeZipMap:
		return r.zipMap(packed)
	}
	return r.listPack(packed)
}

// group makes elements of texts and reports whether to go on.
func (r *Reader) group(texts iter.Seq[[]byte], yield func(e *Element) bool) bool {
	width := 1
	switch {
	case r.code == codeTimedPack:
		width = 3
	case r.kind == Hash || r.kind == SortedSet:
		width = 2
	}
	var parts [3][]byte
	var e Element
	n := 0
	for text := range texts {
		parts[n] = text
		n++
		if n < width {
			continue
		}
		n = 0
		e = Element{Name: parts[0]}
		switch r.kind {
		case SortedSet:
			e.Score = r.parseScore(parts[1])
		case Hash:
			e.Value = parts[1]
		case String, List, Set:
		}
		if width == 3 {
			deadline, err := strconv.ParseInt(string(parts[2]), 10, 64)
			e.Deadline = deadline
			r.in.bad = r.in.bad || err != nil || deadline < 0
		}
		if r.failed() || !yield(&e) {
			return false
		}
	}
	if n > 0 {
		r.in.bad = true
	}
	return !r.failed()
}

func (r *Reader) failed() bool {
	if r.err == nil && r.in.bad {
		r.err = ErrFormat
	}
	return r.err != nil
}

// count reads a number of elements or nodes, each of which takes a byte or more.
func (r *Reader) count() int {
	n := r.in.length()
	if n > uint64(len(r.in.b)) {
		r.in.bad = true
		return 0
	}
	return int(n)
}

// Forms of a string that is not its length and its bytes.
const (
	int8Text  = 0
	int16Text = 1
	int32Text = 2
	lzfText   = 3
)

// text reads a string.
func (r *Reader) text() []byte {
	n, form := r.in.lengthOrForm()
	if form < 0 {
		return r.in.take(n)
	}
	switch form {
	case int8Text:
		return number(int64(int8(r.in.byte())))
	case int16Text:
		return number(int64(int16(r.in.uint(2))))
	case int32Text:
		return number(int64(int32(r.in.uint(4))))
	case lzfText:
		packed, size := r.in.length(), r.in.length()
		return r.unpack(r.in.take(packed), size)
	}
	r.in.bad = true
	return nil
}

func number(n int64) []byte { return strconv.AppendInt(make([]byte, 0, 20), n, 10) }
