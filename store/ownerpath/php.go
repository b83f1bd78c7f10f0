package ownerpath

// phpReader reads the output of PHP's serialize, or of the default session encoder, which writes
// name|value for each variable.
type phpReader struct {
	*cursor
	session bool
}

func findPHP(c *cursor, steps []step, session bool) token {
	r := phpReader{c, session}
	if session {
		if len(steps) == 0 {
			return token{kind: mapping}
		}
		if !r.seekVariable(&steps[0]) {
			return token{kind: null}
		}
		r.selected++
		steps = steps[1:]
	}
	t := r.open()
	for i := range steps {
		if t.kind == custom {
			t = r.payload(t)
		}
		if !r.seek(t, &steps[i]) {
			if session {
				return r.missing(t, &steps[i])
			}
			return r.stop(t, steps, i)
		}
		r.selected++
		t = r.open()
	}
	return t
}

// payload opens a Serializable object. By convention, its payload is the serialized state.
func (r phpReader) payload(t token) token {
	r.pos = t.from
	if !phpOpens(r.open()) {
		return r.fail()
	}
	return token{kind: object}
}

func (r phpReader) seekVariable(s *step) bool {
	var q search
	for r.remaining() > 0 && !r.failed {
		if key := r.until(text, '|'); q.offer(r.cursor, key, r.matches(key, s)) && !r.mayRecur(s) {
			break
		}
		r.skip()
	}
	return q.resume(r.cursor)
}

// seek moves to the member s of the container whose header has just been read.
func (r phpReader) seek(container token, s *step) bool {
	var q search
	for phpOpens(container) && !r.accept('}') && !r.failed {
		key := r.token()
		matched := r.matches(key, s) || container.kind == object && r.matchesMangled(key, s)
		// Only names can be ambiguous, because an index is never mangled or written as a string.
		if q.offer(r.cursor, key, matched) && (key.kind == digits || !r.mayRecur(s)) {
			break
		}
		r.skip()
	}
	return q.resume(r.cursor)
}

// matchesMangled matches a private ("\0Class\0name") or protected ("\0*\0name") property.
func (r phpReader) matchesMangled(key token, s *step) bool {
	name := r.bytes(key)
	bare := len(name) - len(s.name)
	return bare > 2 && name[0] == 0 && name[bare-1] == 0 && string(name[bare:]) == s.name
}

// phpOpens reports whether t ends with an opening brace.
func phpOpens(t token) bool { return t.kind == mapping || t.kind == object }

func (r phpReader) skip() {
	for depth := r.leave(r.token(), 0); depth > 0 && !r.failed; {
		depth = r.leave(r.token(), depth)
	}
}

// leave consumes the closing braces after t, which was read at depth, and returns the new depth.
func (r phpReader) leave(t token, depth int) int {
	if phpOpens(t) {
		depth++
	}
	for depth > 0 && r.accept('}') && r.spend(2) {
		depth--
	}
	return depth
}

// open reads a token and follows it if it is a reference. PHP numbers all values from 1, except
// keys and R references. Keys are never references, so a rescan per step replaces a table.
func (r phpReader) open() token {
	ref := r.token()
	if ref.kind != reference {
		return ref
	}
	r.pos = 0
	for n, depth := uint64(0), 0; !r.failed; {
		if depth > 0 {
			r.token()
		} else if r.session {
			r.until(text, '|')
		}
		if r.peek() != 'R' {
			n++
		}
		t := r.token()
		if n == ref.n && t.kind != reference {
			return t
		}
		if t.kind == custom {
			break // only the class knows how many numbers its payload used
		}
		depth = r.leave(t, depth)
	}
	return r.fail()
}

func (r phpReader) token() token {
	r.spend(tokenWork)
	tag := r.next()
	if tag == 'N' {
		r.expect(';')
		return token{kind: null}
	}
	r.expect(':')
	switch tag {
	case 's':
		return r.quoted(text, ';')
	case 'E':
		return r.quoted(opaque, ';')
	case 'i':
		if t := r.until(digits, ';'); isInteger(r.bytes(t)) {
			return t
		}
	case 'b', 'd':
		t := r.until(opaque, ';')
		if tag == 'b' && string(r.bytes(t)) == "0" {
			return token{kind: null}
		}
		return t
	case 'r', 'R':
		return token{kind: reference, n: r.decimal(';')}
	case 'a':
		return token{kind: mapping, n: r.size()}
	case 'O':
		r.quoted(opaque, ':')
		return token{kind: object, n: r.size()}
	case 'C':
		r.quoted(opaque, ':')
		t := r.take(custom, r.size())
		r.expect('}')
		return t
	}
	return r.fail()
}

// quoted reads length:"bytes" and the delimiter.
func (r phpReader) quoted(kind tokenKind, delimiter byte) token {
	n := r.decimal(':')
	rest, from := r.data[r.pos:], r.pos+1
	if n+3 > uint64(len(rest)) || rest[0] != '"' || rest[n+1] != '"' || rest[n+2] != delimiter {
		return r.fail()
	}
	r.pos += int(n) + 3
	return token{kind: kind, from: from, to: from + int(n)}
}

// size reads a number and the opening brace after it.
func (r phpReader) size() uint64 {
	n := r.decimal(':')
	r.expect('{')
	return n
}
