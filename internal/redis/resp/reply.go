package resp

import (
	"bufio"
	"io"

	"github.com/tidwall/redcon"

	"github.com/holdfast/holdfast/internal/redis/decimal"
)

// ReadReply reads one reply of a server in RESP2, as the kinds KindSimple, KindError, KindInt,
// KindBulk, KindNull, KindNullArray and KindArray. The error is ErrMalformed, or that of r. most
// bounds what the reply takes, in bytes.
func ReadReply(r *bufio.Reader, most int) (Value, error) {
	p := replyReader{src: r, left: most}
	return p.value(0)
}

// AppendRequest appends a command as clients send it.
func AppendRequest(dst []byte, args ...string) []byte {
	dst = redcon.AppendArray(dst, len(args))
	for _, arg := range args {
		dst = redcon.AppendBulkString(dst, arg)
	}
	return dst
}

// AppendBulk appends a bulk string, such as a word of a command.
func AppendBulk[T ~[]byte | ~string](dst []byte, b T) []byte {
	return redcon.AppendBulk(dst, []byte(b)) // the compiler elides the copy of a string
}

// replyReader reads one reply of a limited size.
type replyReader struct {
	src  *bufio.Reader
	left int // bytes that it may still take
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

// line reads a line, which has at least one byte. The text is the caller's.
func (p *replyReader) line() (kind byte, text []byte, err error) {
	line, err := p.src.ReadSlice('\n')
	switch {
	case err == bufio.ErrBufferFull: //nolint:errorlint // ReadSlice returns it as it is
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
