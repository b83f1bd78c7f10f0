package ownerpath

import (
	"bytes"
	"slices"
	"strconv"
	"strings"
)

// Limits on a search, in addition to its work limit.
const (
	maxFound     = 32  // paths per value; a cyclic value has arbitrarily many
	maxMembers   = 512 // members per container
	maxIndex     = 15  // a higher index is a position in a list, not part of a fixed layout
	maxNameBytes = 256
)

// Found is the outcome of Locate.
type Found struct {
	Paths   []*Path // Read returns the owner for each of them at NewestLevel
	Decoded bool    // the value has members in a known format
	Partial bool    // a limit ended the search early
	Work    int64   // as in Result
}

// Locate returns the paths at which value holds owner. field is the name of the hash field that
// contains value, or nil for a string key. Locate tries every format on every string, visits outer
// members first, and stops once its work exceeds limit. It is meant for tools and not for apply.
func Locate(field, value []byte, owner string, limit int64) Found {
	s := locator{value: value, owner: owner, limit: limit}
	switch {
	case field != nil:
		s.text(&place{part: string(field), depth: 1}, value)
	case string(value) == owner:
		s.text(&place{part: formatNames[formatText], isFormat: true, depth: 1}, value)
	default:
		s.open(&place{}, value)
	}
	for i := 0; i < len(s.queue) && !s.exhausted(); i++ {
		s.expand(s.queue[i])
	}
	s.Partial = s.Partial || s.exhausted()
	return s.Found
}

// A locator has no decoders of its own. It calls Read for one layer at a time, and learns the
// members of a container from a step that records the keys that it is compared with.
type locator struct {
	Found
	value   []byte
	owner   string
	limit   int64
	queue   []*place // containers whose members have yet to be visited
	offered []string
	buf     []byte
}

// A place is a value that a path leads to.
type place struct {
	parent   *place
	part     string // the last step, unescaped
	isFormat bool
	depth    int    // number of steps
	data     []byte // the string that the last format step opened
	layer    layer  // that format step, and the steps after it
	members  []string
}

func (s *locator) exhausted() bool { return s.Work > s.limit || len(s.Paths) == maxFound }

// read applies one layer to data. The owner in the result is valid until the next call.
func (s *locator) read(l layer, data []byte) Result {
	// Later levels would withhold the strings that contain another format.
	const level = 1
	p := Path{layers: []layer{l}}
	r := p.Read(s.buf, data, s.limit-s.Work, level)
	if s.Work += r.Work; r.Kind == Owned {
		s.buf = r.Owner
	}
	return r
}

// open tries every format on the string at parent.
func (s *locator) open(parent *place, data []byte) {
	for i, name := range formatNames {
		f := format(i)
		if f == formatText || f == formatMsgpack && !s.isMsgpack(data) {
			continue
		}
		s.visit(place{parent: parent, part: name, isFormat: true, depth: parent.depth + 1, data: data, layer: layer{format: f}})
	}
}

// isMsgpack reports whether data is exactly one MessagePack value. The format has no signature, so
// encrypted or compressed bytes often start like one, and most single bytes are one.
func (s *locator) isMsgpack(data []byte) bool {
	c := cursor{data: data, limit: s.limit - s.Work}
	msgpackReader{&c}.skip(1)
	s.Work += c.work
	return !c.failed && c.remaining() == 0 && len(data) > 1
}

func (s *locator) expand(parent *place) {
	for _, name := range parent.members {
		l := parent.layer.with(step{name: name, number: parseNumber(name)})
		s.visit(place{parent: parent, part: name, depth: parent.depth + 1, data: parent.data, layer: l})
	}
}

func (l layer) with(s step) layer {
	l.steps = append(slices.Clip(l.steps), s)
	return l
}

func (s *locator) visit(p place) {
	if p.depth > maxSteps || s.exhausted() {
		return
	}
	switch r := s.read(p.layer, p.data); r.Kind {
	case Owned:
		s.Decoded = s.Decoded || !p.isFormat
		s.text(new(p), bytes.Clone(r.Owner))
	case Unreadable: // possibly a container
		if p.layer.format.wrapper() {
			return
		}
		s.offered = nil
		s.read(p.layer.with(step{offered: &s.offered}), p.data)
		if p.members = s.offered; len(p.members) > 0 {
			s.Partial = s.Partial || len(p.members) == maxMembers
			s.queue = append(s.queue, new(p))
		}
	case Anonymous:
	}
}

// text visits the string or integer at p.
func (s *locator) text(p *place, text []byte) {
	if string(text) != s.owner {
		if !isInteger(text) { // a number is valid JSON, so decoding it would never end
			s.open(p, text)
		}
		return
	}
	for _, bare := range []bool{true, false} {
		path, err := Parse(p.path(bare))
		if err != nil {
			continue
		}
		r := path.Read(nil, s.value, s.limit, NewestLevel)
		if s.Work += r.Work; string(r.Owner) == s.owner {
			s.Paths = append(s.Paths, path)
			return
		}
	}
}

var nameEscaper = strings.NewReplacer("~", "~0", "/", "~1", "@", "~2")

// path returns the text of the path to p. If bare is set, it omits what Ruby and PHP prepend to the
// names of instance variables and of private and protected properties.
func (p *place) path(bare bool) string {
	var parts []string
	for ; p != nil && p.depth > 0; p = p.parent {
		part := p.part
		if !p.isFormat {
			if bare && p.data != nil {
				part = strings.TrimPrefix(part[strings.LastIndexByte(part, 0)+1:], "@")
			}
			part = nameEscaper.Replace(part)
		}
		parts = append(parts, part)
	}
	slices.Reverse(parts)
	return strings.Join(parts, "/")
}

// record notes the name that would select the member with the given key. It copies the name, so
// that the cursor's data does not escape to the heap.
func (c *cursor) record(key token, names *[]string) {
	if len(*names) == maxMembers || key.to-key.from > maxNameBytes || key.kind == natural && key.n > maxIndex {
		return
	}
	var name string
	switch key.kind {
	case text, digits:
		name = string(c.bytes(key))
	case jsonText, javaText:
		name = string(c.unescape(nil, key))
	case natural:
		name = strconv.FormatUint(key.n, 10)
	default:
	}
	if name != "" && parseNumber(name).n <= maxIndex && c.spend(tokenWork+len(name)) {
		*names = append(*names, name)
	}
}

// recordIndexes is record for the elements of a list whose reader selects them without comparing
// keys.
func (c *cursor) recordIndexes(t token, names *[]string) {
	if t.kind == sequence && len(*names) == 0 {
		for i := range min(t.n, maxIndex+1) {
			c.record(token{kind: natural, n: i}, names)
		}
	}
}
