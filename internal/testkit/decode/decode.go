// Package decode reads replies as clients do.
package decode

import (
	"bytes"
	"io"
	"math"
	"strconv"

	"github.com/holdfast/holdfast/internal/redis/decimal"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// maxDepth is how deep aggregates may be nested. Commands use a few levels only.
const maxDepth = 32

// Reply reads the reply at the beginning of b, in either protocol version, and returns how many
// bytes it took. The error is io.ErrUnexpectedEOF if b is only the beginning of a reply, and
// resp.ErrMalformed if it is none. The memory that it takes is bounded by a multiple of len(b).
//
// Types that RESP2 lacks come back as they were sent: a map as an array, a double as a bulk string.
// RESP3's null comes back as Null.
func Reply(b []byte) (v resp.Value, n int, err error) {
	d := decoder{b: b}
	v, err = d.value(0)
	return v, d.at, err
}

type decoder struct {
	b  []byte
	at int
}

func (d *decoder) value(depth int) (resp.Value, error) {
	if d.at == len(d.b) {
		return resp.None, io.ErrUnexpectedEOF
	}
	mark := d.b[d.at]
	line, err := d.line()
	if err != nil {
		return resp.None, err
	}
	switch mark {
	case '+':
		return resp.Simple(string(line)), nil
	case '-':
		return resp.Err(resp.Error(line)), nil
	case '_', '#', ',':
		return scalar3(mark, line)
	}
	n, ok := decimal.Parse(line)
	if !ok {
		return resp.None, resp.ErrMalformed
	}
	switch mark {
	case ':':
		return resp.Int(n), nil
	case '$', '=':
		return d.bulk(mark, n)
	case '*', '%', '~', '>':
		return d.aggregate(mark, n, depth)
	}
	return resp.None, resp.ErrMalformed
}

// line returns the rest of the line after its type byte. It must not contain CR or LF.
func (d *decoder) line() ([]byte, error) {
	rest := d.b[d.at+1:]
	lf := bytes.IndexByte(rest, '\n')
	if lf < 0 {
		return nil, io.ErrUnexpectedEOF
	}
	if lf == 0 || bytes.IndexByte(rest[:lf], '\r') != lf-1 {
		return nil, resp.ErrMalformed
	}
	d.at += lf + 2
	return rest[: lf-1 : lf-1], nil
}

// scalar3 decodes a null, a boolean or a double of RESP3.
func scalar3(mark byte, line []byte) (resp.Value, error) {
	text := string(line)
	switch {
	case mark == '_' && text == "":
		return resp.Null, nil
	case mark == '#' && (text == "t" || text == "f"):
		return resp.Bool(text == "t"), nil
	case mark == ',' && text == "nan":
		return resp.Double(math.NaN()), nil
	case mark == ',':
		f, err := strconv.ParseFloat(text, 64)
		if err == nil {
			return resp.Double(f), nil
		}
	}
	return resp.None, resp.ErrMalformed
}

func (d *decoder) bulk(mark byte, size int64) (resp.Value, error) {
	if size == -1 && mark == '$' {
		return resp.Null, nil
	}
	if size < 0 {
		return resp.None, resp.ErrMalformed
	}
	rest := d.b[d.at:]
	if size > int64(len(rest)-2) {
		return resp.None, io.ErrUnexpectedEOF
	}
	text := rest[:size:size]
	if string(rest[size:size+2]) != "\r\n" {
		return resp.None, resp.ErrMalformed
	}
	d.at += int(size) + 2
	if mark == '$' {
		return resp.Bulk(text), nil
	}
	text, found := bytes.CutPrefix(text, []byte("txt:"))
	if !found {
		return resp.None, resp.ErrMalformed
	}
	return resp.Verbatim(string(text)), nil
}

func (d *decoder) aggregate(mark byte, n int64, depth int) (resp.Value, error) {
	if n == -1 && mark == '*' {
		return resp.NullArray, nil
	}
	if n < 0 || n > math.MaxInt32 || depth == maxDepth {
		return resp.None, resp.ErrMalformed
	}
	build := resp.Array
	switch mark {
	case '%':
		build, n = resp.Map, 2*n
	case '~':
		build = resp.Set
	case '>':
		build = resp.Push
	}
	const shortest = 3 // bytes of an element
	list := make([]resp.Value, 0, min(int(n), (len(d.b)-d.at)/shortest))
	for range n {
		e, err := d.value(depth + 1)
		if err != nil {
			return resp.None, err
		}
		list = append(list, e)
	}
	return build(list...), nil
}
