package ownerpath_test

import (
	"bytes"
	"compress/flate"
	"compress/gzip"
	"compress/zlib"
	"encoding/binary"
	"hash/adler32"
	"io"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

// compress returns text in the format @zlib or @gzip. It ends a block after each part.
func compress(format string, level int, parts ...string) string {
	var out bytes.Buffer
	var w interface {
		io.WriteCloser
		Flush() error
	}
	if format == "@zlib" {
		w, _ = zlib.NewWriterLevel(&out, level)
	} else {
		w, _ = gzip.NewWriterLevel(&out, level)
	}
	for i, part := range parts {
		if i > 0 {
			_ = w.Flush()
		}
		_, _ = io.WriteString(w, part)
	}
	_ = w.Close()
	return out.String()
}

// randomText has repetitions at all distances, and bytes that are rare enough to get long codes.
func randomText(rng *rand.Rand, size int) string {
	var b []byte
	for spread := 1 + 40*rng.Float64(); len(b) < size; {
		if len(b) == 0 || rng.IntN(10) > 0 {
			b = append(b, byte(int(rng.ExpFloat64()*spread)))
			continue
		}
		from := len(b) - 1 - rng.IntN(min(len(b), 1<<rng.IntN(16)))
		for i := range rng.IntN(1 << rng.IntN(10)) {
			b = append(b, b[from+i])
		}
	}
	return string(b)
}

func TestDecompressesWhatGoCompresses(t *testing.T) {
	rng := rand.New(rand.NewPCG(testkit.Seed(t), 0))
	for i := range *valuesFlag {
		format, level := []string{"@zlib", "@gzip"}[i%2], flate.HuffmanOnly+rng.IntN(12)
		parts := []string{randomText(rng, 1<<rng.IntN(18)), "", randomText(rng, rng.IntN(300))}[:1+rng.IntN(3)]
		if got := read(t, format, compress(format, level, parts...)); got != "="+strings.Join(parts, "") {
			t.Fatalf("value %d, %s at level %d: got %.100q", i, format, level, got)
		}
	}
}

// decompressed returns the outcome of reading value with the standard library.
func decompressed(format, value string) string {
	in := strings.NewReader(value)
	var out []byte
	var err error
	if format == "@zlib" {
		var r io.Reader
		if r, err = zlib.NewReader(in); err == nil && value[1]&0x20 == 0 { // no preset dictionary
			out, err = io.ReadAll(r)
		}
	} else {
		var r *gzip.Reader
		if r, err = gzip.NewReader(in); err == nil && value[3] < 0x20 { // no reserved flags
			r.Multistream(false)
			out, err = io.ReadAll(r)
		}
	}
	switch {
	case value != "" && (err != nil || out == nil || in.Len() > 0):
		return unreadable
	case len(out) == 0:
		return anonymous
	}
	return "=" + string(out)
}

// Both formats accept the same values as the standard library, with the same contents.
func FuzzDecompress(f *testing.F) {
	rng := rand.New(rand.NewPCG(1, 0))
	for _, level := range []int{flate.HuffmanOnly, flate.NoCompression, flate.BestCompression} {
		for _, size := range []int{0, 20, 1000} {
			z := compress("@zlib", level, randomText(rng, size), randomText(rng, size))
			for _, seed := range []string{z, z + "x", z[:len(z)-1], z[:len(z)/2], z[2 : len(z)-4], z[:len(z)-4] + "sum!"} {
				f.Add(seed)
			}
		}
	}
	g := compress("@gzip", flate.BestSpeed, "42")
	for _, seed := range []string{g, g + g, g[:len(g)-1] + "x", g[:len(g)-8] + "sum!" + g[len(g)-4:]} {
		f.Add(seed)
	}
	f.Add(g[:3] + "\x1c" + g[4:10] + "\x01\x00xname\x00comment\x00" + g[10:])
	f.Add("\x1f\x8b\x08\x02\x00\x00\x00\x00\x00\x03\xa7\x77" + g[10:])
	f.Fuzz(func(t *testing.T, value string) {
		if len(value) > 8<<10 { // could exceed the work limit
			return
		}
		// Mutations rarely get a checksum right, so also treat the value as a bare stream.
		contents, _ := io.ReadAll(flate.NewReader(strings.NewReader(value)))
		wrapped := binary.BigEndian.AppendUint32([]byte("\x78\x9c"+value), adler32.Checksum(contents))
		for _, c := range [][2]string{{"@zlib", value}, {"@zlib", string(wrapped)}, {"@gzip", value}} {
			got, want := read(t, c[0], c[1]), decompressed(c[0], c[1])
			longName := c[0] == "@gzip" && len(value) > 512 && value[3]&0x18 != 0 // only Go limits these
			if got != want && !longName {
				t.Fatalf("%s in %q: got %.100q, want %.100q", c[0], c[1], got, want)
			}
		}
	})
}
