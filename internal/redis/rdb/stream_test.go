package rdb_test

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc64"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/rdb"
)

func withTrailer(content string) []byte {
	b := append([]byte(content), 255)
	sum := ^crc64.Update(^uint64(0), crc64.MakeTable(0x95ac9329ac4bc9b5), b)
	return binary.LittleEndian.AppendUint64(b, sum)
}

func stream(b []byte) *rdb.Stream { return streamWithLimit(b, sizeLimit) }

func streamWithLimit(b []byte, maxSize int64) *rdb.Stream {
	return rdb.NewStream(bufio.NewReaderSize(bytes.NewReader(b), 16), maxSize)
}

// fixture returns the records in a file of the testdata directory.
func fixture(tb testing.TB, name string) []rdb.Record {
	tb.Helper()
	b, err := os.ReadFile("testdata/" + name + ".rdb")
	if err != nil {
		tb.Fatal(err)
	}
	list, err := records(stream(b))
	if !errors.Is(err, io.EOF) {
		tb.Fatalf("%s: %v", name, err)
	}
	return list
}

// records returns all records in s and the error that stopped reading.
func records(s *rdb.Stream) (list []rdb.Record, err error) {
	for {
		r, err := s.Next()
		if err != nil {
			return list, err
		}
		list = append(list, r)
	}
}

// file returns an RDB file with all test payloads, interspersed with metadata opcodes.
func file(tb testing.TB) []byte {
	tb.Helper()
	var b strings.Builder
	b.WriteString("REDIS0012\xfa\x09redis-ver\x057.0.1\xfa\x01x\xc0\x05\xf7\x81\x00\x00\x00\x00\x00\x00\x00\x07\x02\x01\x05\x01a\x00\xfb\x03\x02")
	for i, p := range payloads(tb) {
		fmt.Fprintf(&b, "\xfe%c\xfc%s%c\x04k%03d%s", i%16, []byte{byte(i), 1, 0, 0, 0, 0, 0, 0}, p.bytes[0], i, p.bytes[1:len(p.bytes)-10])
	}
	return withTrailer(b.String())
}

// A Stream reads the whole file and consumes nothing after it.
func TestStreamStopsAtEndOfFile(t *testing.T) {
	const trailing = "*1\r\n$4\r\nPING\r\n"
	in := bufio.NewReader(io.MultiReader(bytes.NewReader(file(t)), strings.NewReader(trailing)))
	s := rdb.NewStream(in, sizeLimit)
	list, err := records(s)
	if !errors.Is(err, io.EOF) {
		t.Fatal(err)
	}
	if rest, _ := io.ReadAll(in); string(rest) != trailing {
		t.Errorf("remaining input is %q, want %q", rest, trailing)
	}
	if notes := s.Aux(); notes["redis-ver"] != "7.0.1" || notes["x"] != "5" {
		t.Errorf("aux fields are %v", notes)
	}
	want := payloads(t)
	if len(list) != len(want) {
		t.Fatalf("%d records, want %d", len(list), len(want))
	}
	for i, r := range list {
		if string(r.Key) != fmt.Sprintf("k%03d", i) || r.DB != i%16 || r.ExpireTime != int64(256+i) || r.Unsupported != "" {
			t.Errorf("record %d has key %q, db %d, expire time %d, unsupported %q", i, r.Key, r.DB, r.ExpireTime, r.Unsupported)
		}
		if err := rdb.Check(r.Payload); err != nil {
			t.Fatal(err)
		}
		if got, n := r.Payload[:len(r.Payload)-10], len(want[i].bytes)-10; !bytes.Equal(got, want[i].bytes[:n]) {
			t.Errorf("%s: got %q, want %q", want[i].from, got, want[i].bytes[:n])
		}
	}
}

// Expire times in seconds, LRU and LFU data, libraries and zipmaps are decoded. Module values and
// oversized values are reported as unsupported.
func TestReadsEveryRecordKind(t *testing.T) {
	for name, c := range map[string]struct {
		bytes string
		want  rdb.Record
	}{
		"seconds":     {"\xfd\x05\x00\x00\x00\x00\x01k\x01v", rdb.Record{Key: []byte("k"), ExpireTime: 5000}},
		"past":        {"\xfd\xfe\xff\xff\xff\x00\x01k\x01v", rdb.Record{Key: []byte("k"), ExpireTime: 1}},
		"idle":        {"\xf8\x41\x00\x00\x01k\x01v", rdb.Record{Key: []byte("k"), Idle: 256}},
		"uses":        {"\xf9\x07\x00\x01k\x01v", rdb.Record{Key: []byte("k"), Freq: 7}},
		"library":     {"\xf5\x04code", rdb.Record{Library: []byte("code")}},
		"zipmap":      {"\x09\x01k\x0e\x02\x01f\x01\x02v\x00\x00\x02gg\x00\x00\xff", rdb.Record{Key: []byte("k")}},
		"number":      {"\x00\xc0\x05\x01v", rdb.Record{Key: []byte("5")}},
		"empty key":   {"\x00\x00\x01v", rdb.Record{Key: []byte{}}},
		"large value": {"\x00\x01k\x80\x00\x10\x00\x01" + strings.Repeat("v", sizeLimit+1), rdb.Record{Key: []byte("k"), Unsupported: "value larger than 1048576 bytes"}},
		"module": {
			"\x07\x01k\x81\x24\x5e\x09\x3e\x2f\xe4\x50\x03\x01\x05\x02\x05\x05\x01a\x04abcdefgh\x03abcd\x00",
			rdb.Record{Key: []byte("k"), Unsupported: "value of module type JF4JPi_kU"},
		},
	} {
		list, err := records(stream(withTrailer("REDIS0009" + c.bytes)))
		if !errors.Is(err, io.EOF) || len(list) != 1 {
			t.Errorf("%s: %d records, %v", name, len(list), err)
			continue
		}
		got := list[0]
		if got.Payload == nil == (c.want.Unsupported == "" && c.want.Library == nil) {
			t.Errorf("%s: unexpected payload %q", name, got.Payload)
		}
		got.Payload = nil
		if fmt.Sprintf("%+v", got) != fmt.Sprintf("%+v", c.want) {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

// A file is rejected if it is truncated or any of its bytes is modified.
func TestCorruptStreamsAreRejected(t *testing.T) {
	whole := file(t)
	for i := range whole {
		if _, err := records(stream(whole[:i])); errors.Is(err, io.EOF) {
			t.Fatalf("truncated to %d bytes: %v", i, err)
		}
		corrupt := bytes.Clone(whole)
		corrupt[i] ^= 0x10
		if _, err := records(stream(corrupt)); errors.Is(err, io.EOF) {
			t.Fatalf("byte %d changed: %v", i, err)
		}
	}
}

// fixtureKeys returns the contents of testdata/*.rdb in the notation of payloads.txt. Each file is
// named after the server that wrote it. Only files from Redis 7.4 and later have field TTLs and
// active times.
func fixtureKeys() map[string]string {
	many := map[string][]string{}
	add := func(key, format string, args ...any) { many[key] = append(many[key], fmt.Sprintf(format, args...)) }
	for i := 1; i <= 200; i++ {
		add("manyscores", "member%d~%v", i, float64(i)/8)
		add("manywords", "w%d", i)
		add("manyitems", "%s", strings.Repeat("i", i))
		if i == 7 {
			add("manyfields", "f7=7@4102444800123")
			continue
		}
		add("manyfields", "f%d=%d", i, i)
	}
	all := map[string]string{
		"text": "hello", "number": "12345", "long": strings.Repeat("x", 500), "later": "v", "other": "db",
		"list": "a|b|3|-70000", "ints": "1|2|300", "words": "7|a|b", "hash": "f=v@4102444800123|g=1", "scores": "a~1|b~2.5|c~-Inf",
		"stream": "{2-1 0-0 2}|1-1 f=v|2-1 f=v|group g 1-1 1|consumer me T T|consumer you T -1|pending 1-1 me T 1",
	}
	for key, elements := range many {
		if key != "manyitems" {
			slices.Sort(elements)
		}
		all[key] = strings.Join(elements, "|")
	}
	return all
}

func TestReadsFilesFromRealServers(t *testing.T) {
	for _, server := range []string{"redis-6.2", "redis-7.0", "redis-7.4", "redis-8.6", "valkey-9.1"} {
		want := fixtureKeys()
		for _, r := range fixture(t, server) {
			if r.Library != nil {
				continue
			}
			got := r.Unsupported
			if r.Kind() == rdb.StreamKind {
				got = regexp.MustCompile(`\d{13}`).ReplaceAllString(describeStream(loadStream(t, r.Payload)), "T")
			} else if r.Payload != nil {
				in, err := rdb.NewReader(r.Payload, sizeLimit)
				if err != nil {
					t.Fatal(err)
				}
				got = strings.Join(formatElements(in.Kind(), in), "|")
			}
			key := string(r.Key)
			expected := want[key]
			if server < "redis-7.4" {
				expected = strings.NewReplacer("@4102444800123", "", "you T -1", "you T T").Replace(expected)
			}
			if server < "redis-7.0" { // entries-read is unknown
				expected = strings.ReplaceAll(expected, "g 1-1 1", "g 1-1 -1")
			}
			if got != expected {
				t.Errorf("%s: %s is %q, want %q", server, key, got, expected)
			}
			if expireTime := map[string]int64{"later": 4102444800123}[key]; r.ExpireTime != expireTime || r.DB != map[string]int{"other": 3}[key] {
				t.Errorf("%s: %s has db %d, expire time %d", server, key, r.DB, r.ExpireTime)
			}
			delete(want, key)
		}
		if len(want) > 0 {
			t.Errorf("%s: %d keys are missing", server, len(want))
		}
	}
}

// Of the additions in Redis 8.6 and 8.8, idempotent producers are dropped, released entries are
// read, and arrays are unsupported.
func TestNewTypesAreReadOrSkipped(t *testing.T) {
	for name, want := range map[string][]string{"redis-8.6-stream": {""}, "redis-8.8-new": {"", "array", "array"}} {
		var lost []string
		for _, r := range fixture(t, name) {
			if r.Payload != nil {
				if err := r.Commands(sizeLimit, func([][]byte) error { return nil }); err != nil {
					r.Unsupported = err.Error()
				}
			}
			lost = append(lost, r.Unsupported)
		}
		if slices.Sort(lost); !slices.Equal(lost, want) {
			t.Errorf("%s: got %q, want %q", name, lost, want)
		}
	}
}

// A large collection is split into several bounded commands that together contain every element.
func TestLargeCollectionsAreSplit(t *testing.T) {
	const n = 25_000
	w := rdb.NewWriter(rdb.List, n, 0, 0)
	for i := range n {
		w.Add(&rdb.Element{Name: fmt.Appendf(nil, "item %d", i)})
	}
	r := rdb.Record{Key: []byte("k"), ExpireTime: 77, Payload: w.Payload()}
	var names []string
	var items int
	err := r.Commands(sizeLimit, func(args [][]byte) error {
		names = append(names, string(args[0]))
		if string(args[0]) == "RPUSH" {
			for _, item := range args[2:] {
				if want := fmt.Sprintf("item %d", items+10_000); string(item) != want {
					t.Fatalf("got %s, want %s", item, want)
				}
				items++
			}
		}
		return nil
	})
	if want := []string{"RESTORE", "RPUSH", "RPUSH", "PEXPIREAT"}; err != nil || !slices.Equal(names, want) || items != n-10_000 {
		t.Errorf("got %v with %d items, %v, want %v", names, items, err, want)
	}
}

// FuzzStream checks that a Stream never panics or exceeds its size limit, and that Record.Commands
// handles every record.
func FuzzStream(f *testing.F) {
	whole := file(f)
	f.Add(whole)
	f.Add(withTrailer("REDIS0010" + handMade[:1] + "\x01k" + handMade[1:]))
	for i := 0; i < len(whole); i += 100 {
		f.Add(append([]byte("REDIS0012"), whole[i:]...))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		const overhead = 1 + 8 + 9 + 10 // type code, earliest expire time, count and footer
		s := stream(b)
		s.Split(len(b) % 4)
		for {
			r, err := s.Next()
			if err != nil {
				return
			}
			if len(r.Payload) > sizeLimit+overhead || len(r.Key) > sizeLimit || len(r.Library) > sizeLimit {
				t.Fatalf("record too large: key %d bytes, payload %d bytes", len(r.Key), len(r.Payload))
			}
			if r.Unsupported != "" {
				continue
			}
			_ = r.Commands(sizeLimit, func(args [][]byte) error {
				if len(args) < 3 {
					t.Fatalf("too few arguments: %q", args)
				}
				return nil
			})
		}
	})
}
