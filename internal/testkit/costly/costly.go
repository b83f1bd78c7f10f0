// Package costly builds session values whose owners are expensive to read, such as compression
// bombs and cyclic graphs.
package costly

import (
	"bytes"
	"compress/gzip"
	"compress/zlib"
	"encoding/binary"
	"io"
	"strings"
)

// A Session is a serialized value and an owner path that is expensive to follow in it.
type Session struct{ Name, Path, Value string }

// Sessions returns values for which reading the owner costs more than the given work. Most are much
// smaller than that, and some would keep a reader busy forever.
func Sessions(work int) []Session {
	spaces := strings.Repeat(" ", work/4)
	bomb := compress(zlib.NewWriter, spaces)
	const (
		// A dynamic block in which only the end of the block has a code, padded to whole bytes by
		// an empty stored block.
		emptyTables = "\x04\xc0\x81\x08\x00\x00\x00\x00\x20\x7f\xeb\x03\x00\x00\xff\xff"
		emptyBlocks = "\x02\x08\x20\x80\x00" // four fixed blocks

		java      = "\xac\xed\x00\x05"
		version   = "\x00\x00\x00\x00\x00\x00\x00\x01"
		first     = "q\x00\x7e\x00\x00" // a reference to the first handle
		javaMap   = "sr\x00\x11java.util.HashMap" + version + "\x03\x00\x00xp"
		javaView  = "sr\x00\x25java.util.Collections$UnmodifiableMap" + version + "\x02\x00\x01L\x00\x01mt\x00\x01Lxp"
		javaClass = "r\x00\x01A" + version + "\x02\x00\x00x" // to be followed by its superclass
	)
	return []Session{
		{"zlib-bomb", "@zlib/@json/u", bomb},
		{"gzip-bomb", "@gzip/@json/u", compress(gzip.NewWriter, spaces)},
		{"rails70-bomb", "@rails/@marshal/0/u", "\x01" + bomb},
		{"rails71-bomb", "@rails/@marshal/u", "\x00\x11\x81" + strings.Repeat("\x00", 12) + bomb},
		{"nested-bombs", "@zlib/@gzip/@zlib/@json/u", compress(zlib.NewWriter, compress(gzip.NewWriter, bomb))},
		{"zlib-tables", "@zlib", "\x78\x9c" + strings.Repeat(emptyTables, work/4000+1)},
		{"zlib-blocks", "@zlib/@zlib", compress(zlib.NewWriter, "\x78\x9c"+strings.Repeat(emptyBlocks, work/128))},
		{"java-cyclic-view", "@java/u", java + javaView + "q\x00\x7e\x00\x02"},
		{"java-cyclic-class", "@java/u", java + "s" + javaClass + first},
		{"java-cyclic-member", "@java/u", java + javaMap + "ps" + javaClass + "q\x00\x7e\x00\x02"},
		{"java-long-keys", "@java/u", java + javaMap + "t\xff\xff" + strings.Repeat("\xed", 0xffff) + "p" +
			strings.Repeat("q\x00\x7e\x00\x02p", work/0xffff)},
		{"java-deep-classes", "@java/u", java + javaMap + "ps" + strings.Repeat(javaClass, 1000) + "p" +
			strings.Repeat("psq\x00\x7e\x00\x02", work/30_000)},
		{"gob-deep-types", "@gob/1", gobSlices(work)},
		{"gob-deep-interfaces", "@gob", "\x01\x10\x00" + strings.Repeat("\x01x\x10\x01\x00", work/16)},
	}
}

func compress[W io.WriteCloser](newWriter func(io.Writer) W, text string) string {
	var out bytes.Buffer
	w := newWriter(&out)
	_, _ = io.WriteString(w, text) // a Buffer cannot fail
	_ = w.Close()
	return out.String()
}

// gobSlices returns a value of the type [][]...[]int.
func gobSlices(work int) string {
	appendInt := func(b []byte, n int) []byte {
		return binary.BigEndian.AppendUint32(append(b, 0xfc), uint32(n<<1^n>>31))
	}
	const firstID, intID = 64, 2
	var b []byte
	id := firstID
	for element := intID; (id-firstID)*(id-firstID) <= 2*work; element, id = id, id+1 {
		def := appendInt(append(appendInt(nil, -id), 2, 1, 2), id)
		def = append(appendInt(append(def, 0, 1), element), 0, 0)
		b = append(append(b, byte(len(def))), def...)
	}
	value := string(appendInt(nil, id-1)) + "\x00" + strings.Repeat("\x01", id-firstID) + "\x00"
	return string(binary.BigEndian.AppendUint32(append(b, 0xfc), uint32(len(value)))) + value
}
