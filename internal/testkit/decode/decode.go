// Package decode parses RESP replies the way a client does.
package decode

import (
	"bytes"
	"io"
	"math"
	"strconv"

	"github.com/holdfast/holdfast/internal/redis/decimal"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// maxDepth limits the nesting of aggregates. Real replies use only a few levels.
const maxDepth = 32

// Reply decodes the RESP2 or RESP3 reply at the start of b and returns the number of bytes
// consumed. It returns io.ErrUnexpectedEOF if the reply is incomplete and resp.ErrMalformed if it
// is invalid. Memory use is linear in len(b).
//
// Values are returned as they appear on the wire, so in RESP2 a map is an array and a double is a
// bulk string. The RESP3 null decodes as Null.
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

// line returns the rest of the line after the type byte. An embedded CR or LF is an error.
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

// scalar3 decodes a RESP3 null, boolean or double.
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
	const shortest = 3 // minimum encoded size of an element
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
