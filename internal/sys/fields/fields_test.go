package fields_test

import (
	"encoding/binary"
	"testing"

	"github.com/holdfast/holdfast/internal/sys/fields"
)

func TestFields(t *testing.T) {
	b := binary.AppendUvarint(nil, 300)
	b = fields.AppendBytes(b, "text")
	b = binary.LittleEndian.AppendUint64(append(b, 7), 1<<63)
	if n := fields.Len(300) + fields.BytesLen(4) + 9; n != len(b) {
		t.Errorf("%d bytes are expected, not %d", n, len(b))
	}
	for cut := range len(b) + 1 {
		r := fields.Reader{Rest: b[:cut]}
		n, text, kind, fixed := r.Uvarint(), r.Text(), r.Byte(), r.Fixed64()
		whole := n == 300 && text == "text" && kind == 7 && fixed == 1<<63
		if r.Done() != (cut == len(b)) || r.Done() != whole {
			t.Errorf("%d bytes: %+v", cut, r)
		}
	}
}

// A count or a length beyond the end, and a number with needless bytes, are malformed.
func TestMalformedFields(t *testing.T) {
	for _, b := range [][]byte{{0x81, 0x00}, {3, 'a', 'b'}, {0xff, 0xff, 0xff, 0xff, 0x0f, 'a'}, {0x80}, nil} {
		r := fields.Reader{Rest: b}
		if got := r.Bytes(); len(got) > 0 || !r.Bad || r.Uvarint() != 0 {
			t.Errorf("%x is read as %q", b, got)
		}
	}
}
