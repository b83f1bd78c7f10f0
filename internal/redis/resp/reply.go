package resp

import (
	"bufio"
	"io"

	"github.com/tidwall/redcon"

	"github.com/holdfast/holdfast/internal/redis/decimal"
)

// ReadReply reads one RESP2 reply, using at most limit bytes of memory. The reply's kind is
// KindSimple, KindError, KindInt, KindBulk, KindNull, KindNullArray or KindArray. On failure it
// returns ErrMalformed or the read error from r.
func ReadReply(r *bufio.Reader, limit int) (Value, error) {
	p := replyReader{src: r, left: limit}
	return p.value(0)
}

// AppendRequest appends a command, encoded as an array of bulk strings.
func AppendRequest(dst []byte, args ...string) []byte {
	dst = redcon.AppendArray(dst, len(args))
	for _, arg := range args {
		dst = redcon.AppendBulkString(dst, arg)
	}
	return dst
}

// AppendBulk appends b as a bulk string.
func AppendBulk[T ~[]byte | ~string](dst []byte, b T) []byte {
	return redcon.AppendBulk(dst, []byte(b)) // the compiler avoids the copy if b is a string
}

type replyReader struct {
	src  *bufio.Reader
	left int // remaining budget in bytes
}

func (p *replyReader) value(depth int) (Value, error) {
	kind, text, err := p.line()
	if err != nil {
		return None, err
	}
	switch kind {
	case '+':
		return Value{kind: KindSimple, str: text}, nil
	case '-':
		return Value{kind: KindError, str: text}, nil
	}
	n, ok := decimal.Parse(text)
	switch {
	case !ok, depth >= MaxDepth:
		return None, ErrMalformed
	case kind == ':':
		return Int(n), nil
	case kind == '$' && n == -1:
		return Null, nil
	case kind == '*' && n == -1:
		return NullArray, nil
	}
	size := int64(1)
	if kind == '*' {
		size = valueBytes
	}
	if n < 0 || n > int64(p.left)/size {
		return None, ErrMalformed
	}
	p.left -= int(n * size)
	switch kind {
	case '$':
		return p.bulk(int(n))
	case '*':
		return p.array(int(n), depth)
	}
	return None, ErrMalformed
}

// line reads a nonempty line and returns its type byte and a copy of the rest.
func (p *replyReader) line() (kind byte, text []byte, err error) {
	line, err := p.src.ReadSlice('\n')
	switch {
	case err == bufio.ErrBufferFull: //nolint:errorlint // ReadSlice does not wrap it
		return 0, nil, ErrMalformed
	case err != nil:
		return 0, nil, err
	case len(line) < 3 || line[len(line)-2] != '\r' || len(line) > p.left:
		return 0, nil, ErrMalformed
	}
	p.left -= len(line)
	return line[0], append([]byte{}, line[1:len(line)-2]...), nil
}

func (p *replyReader) bulk(size int) (Value, error) {
	text := make([]byte, size+2)
	if _, err := io.ReadFull(p.src, text); err != nil {
		return None, err
	}
	if text[size] != '\r' || text[size+1] != '\n' {
		return None, ErrMalformed
	}
	return Bulk(text[:size]), nil
}

func (p *replyReader) array(n, depth int) (Value, error) {
	var list []Value
	for range n {
		v, err := p.value(depth + 1)
		if err != nil {
			return None, err
		}
		list = append(list, v)
	}
	return Array(list...), nil
}
