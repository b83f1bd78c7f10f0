package rdb

import (
	"iter"
	"math"
	"strconv"
)

// Reader decodes a payload. Its memory use is bounded even for malicious input.
type Reader struct {
	in        cursor
	code      byte
	kind      Kind
	budget    int64 // bytes that may still be decompressed
	err       error
	minExpire int64 // earliest expire time of any field
}

var kinds = map[byte]Kind{
	codeString: String,
	codeList:   List, codeListZip: List, codeQuickList: List, codeQuickList2: List,
	codeSet: Set, codeIntSet: Set, codeSetPack: Set,
	codeScoreStrings: SortedSet, codeScores: SortedSet, codeScoresZip: SortedSet, codeScoresPack: SortedSet,
	codeHash: Hash, codeHashZip: Hash, codeHashPack: Hash, codeHashTTL: Hash, codeHashTTLPack: Hash,
	codeStream: StreamKind, codeStream2: StreamKind, codeStream3: StreamKind, codeStream4: StreamKind, codeStream5: StreamKind,
}

// NewReader returns a Reader for a payload that has passed Check. Elements that are stored
// uncompressed may alias the payload. All other elements belong to the caller. budget limits the
// total number of decompressed bytes.
func NewReader(payload []byte, budget int64) (*Reader, error) {
	r := &Reader{in: cursor{b: payload[1 : len(payload)-footerSize]}, code: payload[0], budget: budget}
	r.kind = kinds[r.code]
	if r.kind == 0 {
		return nil, ErrFormat
	}
	return r, nil
}

// Kind returns the type of the value.
func (r *Reader) Kind() Kind { return r.kind }

// Budget returns the number of bytes that may still be decompressed.
func (r *Reader) Budget() int64 { return r.budget }

// Err returns the error that stopped iteration (ErrFormat or ErrTooLarge), or nil.
func (r *Reader) Err() error { return r.err }

// Elements iterates over the elements, stopping at the first error (see Err). Names may repeat.
// Each pointer is valid only until the next iteration. For a stream, use LoadStream instead.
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

func (r *Reader) read(yield func(e *Element) bool) {
	switch r.code {
	case codeString:
		if text := r.readString(); !r.failed() {
			yield(&Element{Name: text})
		}
	case codeList, codeSet, codeScores, codeScoreStrings, codeHash, codeValkeyHash:
		r.readPlain(yield)
	case codeHashTTL:
		r.minExpire = int64(r.in.uint64())
		if r.minExpire <= 0 {
			r.in.bad = true
		}
		r.readPlain(yield)
	case codeIntSet:
		r.intSet(yield)
	case codeQuickList, codeQuickList2:
		for range r.count() {
			if !r.readNode(yield) {
				return
			}
		}
	case codeHashTTLPack:
		r.in.uint64() // skip the earliest expire time
		r.group(r.packedEntries(), yield)
	default:
		r.group(r.packedEntries(), yield)
	}
}

func (r *Reader) readPlain(yield func(e *Element) bool) {
	var e Element
	for range r.count() {
		e = Element{}
		if r.code == codeHashTTL {
			if ttl := r.in.length(); ttl > 0 {
				e.ExpireTime = r.minExpire + int64(ttl) - 1
				r.in.bad = r.in.bad || ttl > math.MaxInt64 || e.ExpireTime < r.minExpire
			}
		}
		e.Name = r.readString()
		switch r.code {
		case codeHash, codeHashTTL:
			e.Value = r.readString()
		case codeValkeyHash:
			e.Value = r.readString()
			e.ExpireTime = max(0, int64(r.in.uint64())) // stored as -1 if the field has no TTL
		case codeScores:
			e.Score = r.score(math.Float64frombits(r.in.uint64()))
		case codeScoreStrings:
			e.Score = r.readScoreString()
		}
		if r.failed() || !yield(&e) {
			return
		}
	}
}

func (r *Reader) readScoreString() float64 {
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

// readNode reads a quicklist node and reports whether iteration should continue.
func (r *Reader) readNode(yield func(e *Element) bool) bool {
	if r.code == codeQuickList2 {
		switch r.in.length() {
		case plainNode:
			item := r.readString()
			return !r.failed() && yield(&Element{Name: item})
		case packedNode:
		default:
			r.in.bad = true
		}
	}
	return r.group(r.packedEntries(), yield)
}

// packedEntries reads the next string and iterates over the entries packed in it.
func (r *Reader) packedEntries() iter.Seq[[]byte] {
	packed := r.readString()
	switch r.code {
	case codeListZip, codeQuickList, codeScoresZip, codeHashZip:
		return r.zipList(packed)
	case codeZipMap:
		return r.zipMap(packed)
	}
	return r.listPack(packed)
}

// group combines consecutive entries into elements and reports whether iteration should continue.
func (r *Reader) group(entries iter.Seq[[]byte], yield func(e *Element) bool) bool {
	width := 1
	switch {
	case r.code == codeHashTTLPack:
		width = 3
	case r.kind == Hash || r.kind == SortedSet:
		width = 2
	}
	var parts [3][]byte
	var e Element
	n := 0
	for text := range entries {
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
		case String, List, Set, StreamKind:
		}
		if width == 3 {
			expireTime, err := strconv.ParseInt(string(parts[2]), 10, 64)
			e.ExpireTime = expireTime
			r.in.bad = r.in.bad || err != nil || expireTime < 0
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

// count reads an element or node count. Each item occupies at least one byte, so the count cannot
// exceed the remaining input.
func (r *Reader) count() int {
	n := r.in.length()
	if n > uint64(len(r.in.b)) {
		r.in.bad = true
		return 0
	}
	return int(n)
}

// Special string encodings, used instead of a length prefix.
const (
	encodingInt8  = 0
	encodingInt16 = 1
	encodingInt32 = 2
	encodingLZF   = 3
)

func (r *Reader) readString() []byte {
	n, encoding := r.in.lengthOrEncoding()
	if encoding < 0 {
		return r.in.take(n)
	}
	switch encoding {
	case encodingInt8, encodingInt16, encodingInt32:
		return r.in.int(1 << encoding)
	case encodingLZF:
		packed, size := r.in.length(), r.in.length()
		return r.decompress(r.in.take(packed), size)
	}
	r.in.bad = true
	return nil
}
