package rdb_test

import (
	"bytes"
	"errors"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/rdb"
	"github.com/holdfast/holdfast/internal/testkit"
)

var kinds = map[string]rdb.Kind{"string": rdb.String, "list": rdb.List, "set": rdb.Set, "zset": rdb.SortedSet, "hash": rdb.Hash}

// payload is an entry of testdata/payloads.txt.
type payload struct {
	from     string
	kind     rdb.Kind
	bytes    []byte
	elements []string
}

func payloads(tb testing.TB) (all []payload) {
	tb.Helper()
	text, err := os.ReadFile("testdata/payloads.txt")
	if err != nil {
		tb.Fatal(err)
	}
	for i, part := range strings.Split(strings.TrimSpace(string(text)), "\n\n") {
		lines := strings.Split(part, "\n")
		if i == 0 {
			continue // skip the file header
		}
		kind, rest, _ := strings.Cut(lines[1], " ")
		p := payload{from: lines[0], kind: kinds[kind], bytes: []byte(unquoteAll(tb, rest)[0]), elements: unquoteAll(tb, lines[2])}
		all = append(all, p)
	}
	return all
}

func unquoteAll(tb testing.TB, line string) (list []string) {
	tb.Helper()
	for line = strings.TrimSpace(line); line != ""; line = strings.TrimSpace(line) {
		quoted, err := strconv.QuotedPrefix(line)
		if err != nil {
			tb.Fatalf("%s: %v", line, err)
		}
		word, _ := strconv.Unquote(quoted)
		list, line = append(list, word), line[len(quoted):]
	}
	return list
}

// formatElements returns the elements in the notation of payloads.txt.
func formatElements(kind rdb.Kind, r *rdb.Reader) (list []string) {
	for e := range r.Elements() {
		text := string(e.Name)
		switch kind {
		case rdb.Hash:
			text += "=" + string(e.Value)
		case rdb.SortedSet:
			text += "~" + strconv.FormatFloat(e.Score, 'g', -1, 64)
		case rdb.String, rdb.List, rdb.Set, rdb.StreamKind:
		}
		if e.ExpireTime != 0 {
			text += "@" + strconv.FormatInt(e.ExpireTime, 10)
		}
		list = append(list, text)
	}
	if kind != rdb.List {
		slices.Sort(list)
	}
	return list
}

func same(a, b *rdb.Element) bool {
	return bytes.Equal(a.Name, b.Name) && bytes.Equal(a.Value, b.Value) && a.Score == b.Score && a.ExpireTime == b.ExpireTime
}

const sizeLimit = 1 << 20

// Payloads written by Redis 6 to 8 are decoded correctly in every encoding.
func TestReadsRedisPayloads(t *testing.T) {
	for _, p := range payloads(t) {
		if err := rdb.Check(p.bytes); err != nil {
			t.Errorf("%s: %v", p.from, err)
			continue
		}
		r, err := rdb.NewReader(p.bytes, sizeLimit)
		if err != nil || r.Kind() != p.kind {
			t.Errorf("%s: kind %v, %v", p.from, r.Kind(), err)
			continue
		}
		want := strings.ReplaceAll(strings.ReplaceAll(strings.Join(p.elements, "|"), "~inf", "~+Inf"), "~-inf", "~-Inf")
		if got := strings.Join(formatElements(p.kind, r), "|"); got != want || r.Err() != nil {
			t.Errorf("%s: %v\n got %q\nwant %q", p.from, r.Err(), got, want)
		}
	}
}

// A payload is rejected if it is truncated or any of its bytes is modified.
func TestCorruptPayloadsAreRejected(t *testing.T) {
	p := payloads(t)[0].bytes
	for i := range p {
		corrupt := bytes.Clone(p)
		corrupt[i] ^= 0x10
		if err := rdb.Check(corrupt); !errors.Is(err, rdb.ErrFooter) {
			t.Errorf("byte %d changed: %v", i, err)
		}
		if err := rdb.Check(p[:i]); !errors.Is(err, rdb.ErrFooter) {
			t.Errorf("truncated to %d bytes: %v", i, err)
		}
	}
}

// Arbitrary elements survive a round trip.
func TestPayloadRoundTrip(t *testing.T) {
	rnd := testkit.Rand(t)
	text := func() []byte {
		b := make([]byte, []int{0, 1, 20, 63, 64, 16383, 16384, 70000}[rnd.IntN(8)])
		for i := range b {
			b[i] = byte(rnd.Uint32())
		}
		return b
	}
	for _, kind := range kinds {
		for range 5 {
			n := 1 + rnd.IntN(70)
			if kind == rdb.String {
				n = 1
			}
			elements := make([]rdb.Element, n)
			first := int64(0)
			for i := range elements {
				e := &elements[i]
				e.Name = text()
				if kind == rdb.SortedSet {
					e.Score = math.Ldexp(rnd.Float64()-0.5, rnd.IntN(2000)-1000)
				}
				if kind != rdb.Hash {
					continue
				}
				if e.Value = text(); rnd.IntN(3) == 0 {
					e.ExpireTime = 1 + rnd.Int64N(1<<46)
					if first == 0 || e.ExpireTime < first {
						first = e.ExpireTime
					}
				}
			}
			w := rdb.NewWriter(kind, n, 0, first)
			for i := range elements {
				w.Add(&elements[i])
			}
			p := w.Payload()
			if err := rdb.Check(p); err != nil {
				t.Fatal(err)
			}
			r, err := rdb.NewReader(p, 0)
			if err != nil || r.Kind() != kind {
				t.Fatalf("kind %v, %v, want %v", r.Kind(), err, kind)
			}
			i := 0
			for e := range r.Elements() {
				if !same(e, &elements[i]) {
					t.Fatalf("element %d is %.200q, want %.200q", i, e.Name, elements[i].Name)
				}
				i++
			}
			if i != n || r.Err() != nil {
				t.Fatalf("got %d elements, %v, want %d", i, r.Err(), n)
			}
		}
	}
}

// A decompression bomb is rejected before any memory is allocated for it.
func TestDecompressionIsBounded(t *testing.T) {
	// The first payload is 12 bytes long and claims to expand to 1 GiB. The second claims a
	// plausible size that exceeds the budget.
	for want, body := range map[error]string{
		rdb.ErrFormat:   "\x00\xc3\x04\x80\x40\x00\x00\x00\x00aaaa",
		rdb.ErrTooLarge: "\x00\xc3\x09\x42\x00\x01aa\xe0\xf6\x00\x01aa\x20\x00",
	} {
		p := append([]byte(body), make([]byte, 10)...)
		r, err := rdb.NewReader(p, 100)
		if err != nil {
			t.Fatal(err)
		}
		for e := range r.Elements() {
			t.Errorf("unexpected element of %d bytes", len(e.Name))
		}
		if !errors.Is(r.Err(), want) {
			t.Errorf("%q: %v, want %v", body, r.Err(), want)
		}
	}
}

// FuzzReader checks that the reader never panics or exceeds its budget, and that accepted values
// survive a round trip.
func FuzzReader(f *testing.F) {
	for _, p := range payloads(f) {
		f.Add(p.bytes[:len(p.bytes)-10])
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		if len(body) == 0 {
			return
		}
		r, err := rdb.NewReader(append(bytes.Clone(body), make([]byte, 10)...), sizeLimit)
		if err != nil || r.Kind() == rdb.StreamKind { // Elements does not apply to streams
			return
		}
		var elements []rdb.Element
		first := int64(0)
		size := 0
		for e := range r.Elements() {
			elements = append(elements, *e)
			size += len(e.Name) + len(e.Value)
			if e.ExpireTime != 0 && (first == 0 || e.ExpireTime < first) {
				first = e.ExpireTime
			}
		}
		if size > sizeLimit+20*len(body) {
			t.Fatalf("%d bytes expanded to %d", len(body), size)
		}
		if r.Err() != nil {
			return
		}
		w := rdb.NewWriter(r.Kind(), len(elements), 0, first)
		for i := range elements {
			w.Add(&elements[i])
		}
		again, err := rdb.NewReader(w.Payload(), 0)
		if err != nil {
			t.Fatal(err)
		}
		i := 0
		for e := range again.Elements() {
			if !same(e, &elements[i]) {
				t.Fatalf("element %d is %v, want %v", i, *e, elements[i])
			}
			i++
		}
		if i != len(elements) || again.Err() != nil {
			t.Fatalf("read %d of %d elements: %v", i, len(elements), again.Err())
		}
	})
}
