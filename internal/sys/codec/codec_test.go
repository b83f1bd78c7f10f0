package codec_test

import (
	"encoding/binary"
	"testing"

	"github.com/holdfast/holdfast/internal/sys/codec"
)

func TestFields(t *testing.T) {
	b := binary.AppendUvarint(nil, 300)
	b = codec.AppendBytes(b, "text")
	b = binary.LittleEndian.AppendUint64(append(b, 7), 1<<63)
	if n := codec.Len(300) + codec.BytesLen(4) + 9; n != len(b) {
		t.Errorf("computed size is %d, encoded size is %d", n, len(b))
	}
	for cut := range len(b) + 1 {
		r := codec.Reader{Rest: b[:cut]}
		n, text, kind, fixed := r.Uvarint(), r.Text(), r.Byte(), r.Fixed64()
		whole := n == 300 && text == "text" && kind == 7 && fixed == 1<<63
		if r.Done() != (cut == len(b)) || r.Done() != whole {
			t.Errorf("%d bytes: %+v", cut, r)
		}
	}
}

// Non-minimal varints, and lengths that extend past the end of the input, are treated as malformed.
func TestMalformedFields(t *testing.T) {
	for _, b := range [][]byte{{0x81, 0x00}, {3, 'a', 'b'}, {0xff, 0xff, 0xff, 0xff, 0x0f, 'a'}, {0x80}, nil} {
		r := codec.Reader{Rest: b}
		if got := r.Bytes(); len(got) > 0 || !r.Bad || r.Uvarint() != 0 {
			t.Errorf("%x was decoded as %q", b, got)
		}
	}
}
