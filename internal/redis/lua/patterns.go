package lua

import "strings"

const (
	maxCaptures = 32
	// maxMatchDepth limits the matcher's recursion. Lua 5.1 has no such limit and instead overflows
	// the C stack at a much greater depth. Exceeding the limit aborts the run with ErrMemory.
	maxMatchDepth = 5000

	matcherWork = 100 // cost of starting a search
	itemWork    = 12  // cost of trying one pattern item at one position
	byteWork    = 3   // cost of comparing a subject byte with one byte of a pattern item
)

// matcher matches a Lua pattern. In its methods, s is a subject offset and p is a pattern offset.
type matcher struct {
	state    *State
	subject  string
	pattern  string
	anchored bool  // match only at the start offset
	err      error // first pattern error; nothing matches once it is set
	depth    int
	level    int // number of captures
	captures [maxCaptures]span
}

// span is a captured part of the subject.
type span struct {
	start  int
	length int // length in bytes, or captureOpen or capturePosition
}

const (
	captureOpen     = -1 // not closed yet
	capturePosition = -2 // a position capture, "()"
	noMatch         = -1
)

// newMatcher returns a matcher. As in Lua 5.1, the pattern ends at the first NUL byte.
func newMatcher(s *State, subject, pattern string) matcher {
	s.Spend(matcherWork)
	return matcher{state: s, subject: subject, pattern: s.CString(pattern)}
}

// newAnchoredMatcher is like newMatcher, but treats a leading "^" as an anchor.
func newAnchoredMatcher(s *State, subject, pattern string) matcher {
	pattern, anchored := strings.CutPrefix(pattern, "^")
	m := newMatcher(s, subject, pattern)
	m.anchored = anchored
	return m
}

// find returns the first match at or after the start offset. If there is none or the pattern is
// malformed, the returned end offset is noMatch.
func (m *matcher) find(start int) (from, end int) {
	for ; start <= len(m.subject) && m.err == nil; start++ {
		if end = m.matchAt(start); end != noMatch || m.anchored {
			return start, end
		}
	}
	return start, noMatch
}

// matchAt matches the pattern at start and returns the end of the match, or noMatch.
func (m *matcher) matchAt(start int) (end int) {
	m.state.Spend(itemWork)
	m.level = 0
	return m.match(start, 0)
}

func (m *matcher) fail(text string) int {
	if m.err == nil {
		m.err = m.state.Errorf("%s", text)
	}
	return noMatch
}

// match matches pattern[p:] at subject offset s and returns the end of the match, or noMatch.
func (m *matcher) match(s, p int) int {
	if m.depth++; m.depth > maxMatchDepth {
		m.state.memory.exceeded = true
		m.state.abort()
		return noMatch
	}
	end, more := s, true
	for more && end != noMatch && p < len(m.pattern) {
		m.state.Spend(itemWork)
		end, p, more = m.matchItem(end, p)
	}
	m.depth--
	return end
}

// matchItem matches the pattern item at p and returns the next subject and pattern offsets. If it
// has also processed the rest of the pattern, more is false.
func (m *matcher) matchItem(s, p int) (end, next int, more bool) {
	following := m.byteAt(p + 1)
	switch c := m.pattern[p]; {
	case c == '(' && following == ')':
		return m.startCapture(s, p+2, capturePosition), p, false
	case c == '(':
		return m.startCapture(s, p+1, captureOpen), p, false
	case c == ')':
		return m.endCapture(s, p+1), p, false
	case c == '$' && p+1 == len(m.pattern):
		if s != len(m.subject) {
			return noMatch, p, false
		}
		return s, p + 1, false
	case c == '%' && following == 'b':
		return m.matchBalanced(s, p+2), p + 4, true
	case c == '%' && following == 'f':
		return m.matchFrontier(s, p+2)
	case c == '%' && '0' <= following && following <= '9':
		return m.matchBackref(s, following), p + 2, true
	}
	return m.matchSingle(s, p)
}

// matchSingle matches a single-character class and its optional quantifier.
func (m *matcher) matchSingle(s, p int) (end, next int, more bool) {
	after := m.classEnd(p)
	if m.err != nil {
		return noMatch, p, false
	}
	switch m.byteAt(after) {
	case '*':
		return m.maxExpand(s, s, p, after), p, false
	case '+':
		if !m.matchesClass(s, p, after) {
			return noMatch, p, false
		}
		return m.maxExpand(s+1, s+1, p, after), p, false
	case '-':
		return m.minExpand(s, p, after), p, false
	case '?':
		if m.matchesClass(s, p, after) {
			if end = m.match(s+1, after+1); end != noMatch || m.err != nil {
				return end, p, false
			}
		}
		return s, after + 1, true
	}
	if !m.matchesClass(s, p, after) {
		return noMatch, p, false
	}
	return s + 1, after, true
}

// maxExpand matches a greedy repetition, backtracking down to minEnd until the rest of the pattern
// matches.
func (m *matcher) maxExpand(s, minEnd, p, after int) int {
	for m.matchesClass(s, p, after) {
		s++
	}
	for ; s >= minEnd; s-- {
		if end := m.match(s, after+1); end != noMatch || m.err != nil {
			return end
		}
	}
	return noMatch
}

// minExpand matches the shortest repetition for which the rest of the pattern matches.
func (m *matcher) minExpand(s, p, after int) int {
	for {
		if end := m.match(s, after+1); end != noMatch || m.err != nil {
			return end
		}
		if !m.matchesClass(s, p, after) {
			return noMatch
		}
		s++
	}
}

func (m *matcher) byteAt(p int) byte {
	if p < len(m.pattern) {
		return m.pattern[p]
	}
	return 0
}

// classEnd returns the end of the single-character class at p.
func (m *matcher) classEnd(p int) int {
	switch m.pattern[p] {
	case '%':
		if p+1 == len(m.pattern) {
			return m.fail("malformed pattern (ends with '%')")
		}
		return p + 2
	case '[':
		return m.setEnd(p + 1)
	}
	return p + 1
}

// setEnd returns the end offset of a bracketed set. p is the offset just after the opening bracket.
func (m *matcher) setEnd(p int) int {
	if m.byteAt(p) == '^' {
		p++
	}
	for first := p; p == first || m.byteAt(p) != ']'; p++ { // a leading "]" is literal
		m.state.Spend(byteWork)
		if p >= len(m.pattern) {
			return m.fail("malformed pattern (missing ']')")
		}
		if m.pattern[p] == '%' && p+1 < len(m.pattern) {
			p++
		}
	}
	return p + 1
}

// matchesClass reports whether the subject byte at s exists and matches the class pattern[p:after].
func (m *matcher) matchesClass(s, p, after int) bool {
	m.state.Spend(byteWork * int64(after-p))
	if s >= len(m.subject) {
		return false
	}
	switch c := m.subject[s]; m.pattern[p] {
	case '.':
		return true
	case '%':
		return inClass(c, m.pattern[p+1])
	case '[':
		return inSet(c, m.pattern[p+1:after-1])
	default:
		return m.pattern[p] == c
	}
}

// inSet reports whether c belongs to a set, given as the text between the brackets.
func inSet(c byte, set string) bool {
	within := true
	if set != "" && set[0] == '^' {
		within, set = false, set[1:]
	}
	for i := 0; i < len(set); i++ {
		switch {
		case set[i] == '%' && i+1 < len(set):
			i++
			if inClass(c, set[i]) {
				return within
			}
		case i+2 < len(set) && set[i+1] == '-':
			if set[i] <= c && c <= set[i+2] {
				return within
			}
			i += 2
		case set[i] == c:
			return within
		}
	}
	return !within
}

// inClass reports whether c is in the class with the given letter. An uppercase letter denotes the
// complement of the class. A character that does not name a class matches only itself.
func inClass(c, class byte) bool {
	letter := isLetter(c)
	digit := '0' <= c && c <= '9'
	var in bool
	switch class | 0x20 {
	case 'a':
		in = letter
	case 'c':
		in = c < ' ' || c == 0x7f
	case 'd':
		in = digit
	case 'l':
		in = letter && c >= 'a'
	case 'p':
		in = '!' <= c && c <= '~' && !letter && !digit
	case 's':
		in = c == ' ' || '\t' <= c && c <= '\r'
	case 'u':
		in = letter && c < 'a'
	case 'w':
		in = letter || digit
	case 'x':
		in = digitValue(c) < 16
	case 'z':
		in = c == 0
	default:
		return class == c
	}
	return in == (class >= 'a')
}

// startCapture opens a capture and matches the rest of the pattern.
func (m *matcher) startCapture(s, p, length int) int {
	if m.level == maxCaptures {
		return m.fail("too many captures")
	}
	m.captures[m.level] = span{s, length}
	m.level++
	end := m.match(s, p)
	if end == noMatch {
		m.level--
	}
	return end
}

// endCapture closes the innermost open capture and matches the rest of the pattern.
func (m *matcher) endCapture(s, p int) int {
	i := m.level - 1
	for ; i >= 0 && m.captures[i].length != captureOpen; i-- {
	}
	if i < 0 {
		return m.fail("invalid pattern capture")
	}
	m.captures[i].length = s - m.captures[i].start
	end := m.match(s, p)
	if end == noMatch {
		m.captures[i].length = captureOpen
	}
	return end
}

// matchBalanced implements %bxy. The delimiters x and y are at pattern offset p.
func (m *matcher) matchBalanced(s, p int) int {
	if p+1 >= len(m.pattern) {
		return m.fail("unbalanced pattern")
	}
	first, last := m.pattern[p], m.pattern[p+1]
	if s >= len(m.subject) || m.subject[s] != first {
		return noMatch
	}
	depth := 1
	for s++; s < len(m.subject); s++ {
		m.state.Spend(1)
		switch m.subject[s] {
		case last:
			if depth--; depth == 0 {
				return s + 1
			}
		case first:
			depth++
		}
	}
	return noMatch
}

// matchFrontier implements %f, which matches the position between a byte that is not in the set and
// a byte that is. The set starts at pattern offset p.
func (m *matcher) matchFrontier(s, p int) (end, next int, more bool) {
	if m.byteAt(p) != '[' {
		return m.fail("missing '[' after '%f' in pattern"), p, false
	}
	after := m.setEnd(p + 1)
	if m.err != nil {
		return noMatch, p, false
	}
	m.state.Spend(2 * byteWork * int64(after-p))
	var before, here byte // bytes around s; 0 beyond either end of the subject
	if s > 0 {
		before = m.subject[s-1]
	}
	if s < len(m.subject) {
		here = m.subject[s]
	}
	set := m.pattern[p+1 : after-1]
	if inSet(before, set) || !inSet(here, set) {
		return noMatch, p, false
	}
	return s, after, true
}

// matchBackref matches a back reference, %1 to %9.
func (m *matcher) matchBackref(s int, digit byte) int {
	i := int(digit) - '1'
	if i < 0 || i >= m.level || m.captures[i].length == captureOpen {
		return m.fail("invalid capture index")
	}
	c := m.captures[i]
	if c.length == capturePosition {
		return noMatch
	}
	m.state.Spend(int64(c.length))
	if !strings.HasPrefix(m.subject[s:], m.subject[c.start:c.start+c.length]) {
		return noMatch
	}
	return s + c.length
}

// capture returns capture i of the match subject[start:end]. If the pattern has no captures,
// capture 0 is the whole match.
func (m *matcher) capture(i, start, end int) Value {
	if i == 0 && m.level == 0 {
		return m.state.NewString(m.subject[start:end])
	}
	if i >= m.level {
		m.fail("invalid capture index")
		return Value{}
	}
	switch c := m.captures[i]; c.length {
	case captureOpen:
		m.fail("unfinished capture")
		return Value{}
	case capturePosition:
		return Number(float64(c.start + 1))
	default:
		return m.state.NewString(m.subject[c.start : c.start+c.length])
	}
}

func (m *matcher) appendCaptures(values []Value, start, end int) []Value {
	for i := range max(m.level, 1) {
		values = append(values, m.capture(i, start, end))
	}
	return values
}
