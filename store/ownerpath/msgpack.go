package ownerpath

// msgpackReader reads MessagePack.
type msgpackReader struct{ *cursor }

func findMsgpack(c *cursor, steps []step) token {
	r := msgpackReader{c}
	t := r.token()
	if t.children() == 0 && r.remaining() > 0 {
		return r.fail() // the first byte of most other formats is a complete MessagePack value
	}
	for i := range steps {
		if !r.seek(t, &steps[i]) {
			return r.stop(t, steps, i)
		}
		r.selected++
		t = r.token()
	}
	return t
}

// seek moves to the member s of the container whose header has just been read.
func (r msgpackReader) seek(container token, s *step) bool {
	if container.children() == 0 {
		return false
	}
	var q search
	for i := uint64(0); i < container.n && !r.failed; i++ {
		key := token{kind: natural, n: i}
		if container.kind == mapping {
			key = r.token()
			r.skip(key.children())
		}
		if q.offer(r.cursor, key, r.matches(key, s)) &&
			(container.kind == sequence || s.number.kind == invalid && !r.mayRecur(s)) {
			break
		}
		r.skip(1)
	}
	return q.resume(r.cursor)
}

// skip consumes n values.
func (r msgpackReader) skip(n uint64) {
	for ; n > 0 && !r.failed; n-- {
		n += r.token().children()
	}
}

// token reads a scalar or a header. Within a family of tags, each tag doubles the size of the field
// that follows.
func (r msgpackReader) token() token {
	r.spend(tokenWork)
	tag := r.next()
	switch {
	case tag < 0x80 || tag >= 0xe0:
		return integer(int64(int8(tag)))
	case tag < 0x90:
		return token{kind: mapping, n: uint64(tag - 0x80)}
	case tag < 0xa0:
		return token{kind: sequence, n: uint64(tag - 0x90)}
	case tag < 0xc0:
		return r.take(text, uint64(tag-0xa0))
	}
	switch tag {
	case 0xc0, 0xc2: // nil, false
		return token{kind: null}
	case 0xc3: // true
		return token{kind: opaque}
	case 0xc4, 0xc5, 0xc6: // bin
		return r.take(text, r.bigEndian(1<<(tag-0xc4)))
	case 0xc7, 0xc8, 0xc9: // ext
		return r.take(custom, 1+r.bigEndian(1<<(tag-0xc7)))
	case 0xca, 0xcb: // float
		return r.take(opaque, 4<<(tag-0xca))
	case 0xcc, 0xcd, 0xce, 0xcf: // uint
		return token{kind: natural, n: r.bigEndian(1 << (tag - 0xcc))}
	case 0xd0, 0xd1, 0xd2, 0xd3: // int
		size := 1 << (tag - 0xd0)
		return signed(r.bigEndian(size), size)
	case 0xd4, 0xd5, 0xd6, 0xd7, 0xd8: // fixext
		return r.take(custom, 1+1<<(tag-0xd4))
	case 0xd9, 0xda, 0xdb: // str
		return r.take(text, r.bigEndian(1<<(tag-0xd9)))
	case 0xdc, 0xdd:
		return token{kind: sequence, n: r.bigEndian(2 << (tag - 0xdc))}
	case 0xde, 0xdf:
		return token{kind: mapping, n: r.bigEndian(2 << (tag - 0xde))}
	}
	return r.fail()
}
