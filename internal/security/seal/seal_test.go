package seal

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/holdfast/holdfast/internal/testkit"
)

// A record can be opened only with the key and context it was sealed with. Sealing the same
// plaintext twice produces different records.
func TestRecordRequiresKeyAndContext(t *testing.T) {
	key, context := NewKey(), []byte("entry 7")
	rnd := testkit.Rand(t)
	for _, plain := range []string{"", "token", strings.Repeat("long ", 10_000)} {
		record := key.Seal([]byte("before"), []byte(plain), context)
		if !bytes.HasPrefix(record, []byte("before")) {
			t.Fatal("Seal did not append to dst")
		}
		record = record[len("before"):]
		if len(record) != len(plain)+Overhead || plain != "" && bytes.Contains(record, []byte(plain)) {
			t.Errorf("%d bytes became %d", len(plain), len(record))
		}
		if bytes.Equal(record, key.Seal(nil, []byte(plain), context)) {
			t.Error("two encryptions are identical")
		}
		for name, open := range map[string]func(r []byte) ([]byte, error){
			"another key":     func(r []byte) ([]byte, error) { return NewKey().Open(r, context) },
			"another purpose": func(r []byte) ([]byte, error) { return key.For("x").Open(r, context) },
			"another context": func(r []byte) ([]byte, error) { return key.Open(r, []byte("entry 8")) },
			"truncated":       func(r []byte) ([]byte, error) { return key.Open(r[:len(r)-1], context) },
			"modified": func(r []byte) ([]byte, error) {
				r[rnd.IntN(len(r))] ^= 1 << rnd.IntN(8)
				return key.Open(r, context)
			},
		} {
			if got, err := open(bytes.Clone(record)); !errors.Is(err, ErrAuthentication) {
				t.Errorf("%s: %d bytes, %v", name, len(got), err)
			}
		}
		if got, err := key.Open(record, context); err != nil || string(got) != plain {
			t.Errorf("%d bytes: got %d, %v", len(plain), len(got), err)
		}
	}
}

// An unwrapped key equals the original and derives the same subkeys.
func TestWrappedKeyIsTheSame(t *testing.T) {
	master, key := NewKey(), NewKey()
	wrapped := master.Wrap(key, []byte("keys"))
	for range 2 { // Unwrap must not modify its input
		same, err := master.Unwrap(wrapped, []byte("keys"))
		if err != nil {
			t.Fatal(err)
		}
		if got, err := same.For("x").Open(key.For("x").Seal(nil, []byte("text"), nil), nil); err != nil || string(got) != "text" {
			t.Errorf("got %q, %v", got, err)
		}
	}
	if _, err := NewKey().Unwrap(wrapped, []byte("keys")); !errors.Is(err, ErrAuthentication) {
		t.Error(err)
	}
	if _, err := master.Unwrap(master.Seal(nil, []byte("short"), nil), nil); !errors.Is(err, ErrAuthentication) {
		t.Error(err)
	}
}

// Keys are accepted in all common encodings, and other input is rejected. Errors do not quote the
// file's contents.
func TestKeyFiles(t *testing.T) {
	key := NewKey()
	text := base64.StdEncoding.EncodeToString(key.raw)
	dir := t.TempDir()
	for _, good := range []string{
		string(key.raw), text, text + "\n", " " + strings.TrimRight(text, "=") + "\r\n",
		hex.EncodeToString(key.raw), strings.ToUpper(hex.EncodeToString(key.raw)) + "\n",
	} {
		path := filepath.Join(dir, "key")
		if err := os.WriteFile(path, []byte(good), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := ReadKey(path); err != nil || !bytes.Equal(got.raw, key.raw) {
			t.Errorf("%d bytes: %v", len(good), err)
		}
	}
	for _, bad := range []string{"", "\n", "open sesame", strings.Repeat("p", 32), text[:40], text + text, string(key.raw) + "\n\n"} {
		if _, err := ParseKey([]byte(bad)); err == nil || len(bad) > 5 && strings.Contains(err.Error(), bad) {
			t.Errorf("%q: %v", bad, err)
		}
	}
	if _, err := ReadKey("/dev/zero"); err == nil {
		t.Error("/dev/zero was accepted as a key")
	}
	if _, err := ReadKey(filepath.Join(dir, "none")); !errors.Is(err, os.ErrNotExist) {
		t.Error(err)
	}
}

// No fmt verb prints the key material.
func TestKeyIsNotPrinted(t *testing.T) {
	key := keyOf(bytes.Repeat([]byte("K"), KeySize))
	for _, verb := range []string{"%v", "%+v", "%#v", "%s", "%q", "%x", "%d"} {
		if got := fmt.Sprintf(verb, key); got != "(key)" {
			t.Errorf("%s shows %s", verb, got)
		}
	}
}

// sealed encrypts plain as a stream, using odd-sized writes.
func sealed(tb testing.TB, key *Key, plain []byte, context string) []byte {
	tb.Helper()
	var to bytes.Buffer
	w := key.Writer(&to, []byte(context))
	if _, err := io.CopyBuffer(struct{ io.Writer }{w}, struct{ io.Reader }{bytes.NewReader(plain)}, make([]byte, 1009)); err != nil {
		tb.Fatal(err)
	}
	for range 2 { // Close is idempotent
		if err := w.Close(); err != nil {
			tb.Fatal(err)
		}
	}
	return to.Bytes()
}

// Streams whose length is at or near a chunk boundary survive a round trip, and PlainSize returns
// their plaintext length.
func TestStreamsAreReadBack(t *testing.T) {
	key := NewKey()
	for _, size := range []int{0, 1, chunkSize - 1, chunkSize, chunkSize + 1, 2 * chunkSize, 3*chunkSize + 7} {
		plain := bytes.Repeat([]byte("token "), size/6+1)[:size]
		stream := sealed(t, key, plain, "snapshot")
		if bytes.Contains(stream, []byte("token")) {
			t.Error("the stream contains plaintext")
		}
		if got := PlainSize(int64(len(stream))); got != int64(size) {
			t.Errorf("PlainSize for %d bytes is %d", size, got)
		}
		got, err := io.ReadAll(iotest.HalfReader(key.Reader(iotest.HalfReader(bytes.NewReader(stream)), []byte("snapshot"))))
		if err != nil || !bytes.Equal(got, plain) {
			t.Errorf("%d bytes: got %d, %v", size, len(got), err)
		}
	}
	if got := PlainSize(3); got != 0 {
		t.Errorf("PlainSize of a truncated header is %d, want 0", got)
	}
}

// If chunks are truncated, reordered, repeated or spliced in, reading fails after the last valid
// chunk.
func TestStreamsCannotBeRearranged(t *testing.T) {
	key := NewKey()
	plain := make([]byte, 3*chunkSize)
	one, other := sealed(t, key, plain, "a"), sealed(t, key, plain, "a")
	chunk := func(stream []byte, i int) []byte {
		return stream[streamHead+i*sealedChunk:][:sealedChunk]
	}
	head := one[:streamHead]
	for name, c := range map[string]struct {
		stream []byte
		good   int // number of valid chunks
	}{
		"no chunk":                    {head, 0},
		"truncated header":            {head[:5], 0},
		"nothing":                     {nil, 0},
		"last chunk missing":          {one[:len(one)-sealedChunk], 1},
		"last byte missing":           {one[:len(one)-1], 2},
		"extra byte":                  {append(bytes.Clone(one), 0), 2},
		"exchanged":                   {bytes.Join([][]byte{head, chunk(one, 1), chunk(one, 0), chunk(one, 2)}, nil), 0},
		"repeated":                    {bytes.Join([][]byte{head, chunk(one, 0), chunk(one, 0), chunk(one, 2)}, nil), 1},
		"spliced from another stream": {bytes.Join([][]byte{head, chunk(one, 0), chunk(other, 1), chunk(one, 2)}, nil), 1},
		"plain text":                  {plain, 0},
	} {
		got, err := io.ReadAll(key.Reader(bytes.NewReader(c.stream), []byte("a")))
		if !errors.Is(err, ErrAuthentication) || len(got) != c.good*chunkSize {
			t.Errorf("%s: got %d bytes, %v", name, len(got), err)
		}
	}
	if _, err := io.ReadAll(key.Reader(bytes.NewReader(one), []byte("b"))); !errors.Is(err, ErrAuthentication) {
		t.Errorf("in another context: %v", err)
	}
}

// Errors from the underlying reader or writer are sticky and are returned unchanged.
func TestStreamsReturnIOErrors(t *testing.T) {
	key, broken := NewKey(), errors.New("broken")
	stream := sealed(t, key, make([]byte, 2*chunkSize), "")
	for _, n := range []int{0, streamHead + 5, len(stream)} {
		from := io.MultiReader(bytes.NewReader(stream[:n]), iotest.ErrReader(broken))
		if _, err := io.ReadAll(key.Reader(from, nil)); !errors.Is(err, broken) {
			t.Errorf("after %d bytes: %v", n, err)
		}
	}
	r, w := io.Pipe()
	_ = r.CloseWithError(broken)
	s := key.Writer(w, nil)
	if _, err := s.Write([]byte("x")); !errors.Is(err, broken) || !errors.Is(s.Close(), broken) {
		t.Errorf("got %v", err)
	}
}

// No matter how a stream is corrupted, reading it yields either the original plaintext, or a prefix
// of the plaintext followed by an error.
func FuzzStream(f *testing.F) {
	key := keyOf(make([]byte, KeySize))
	plain := bytes.Repeat([]byte("0123456789"), chunkSize/10+100)
	stream := sealed(f, key, plain, "")
	f.Add(0, 0, []byte{})
	f.Add(streamHead, 1, []byte{0})
	f.Add(len(stream)-1, 1, []byte("xx"))
	f.Fuzz(func(t *testing.T, at, cut int, put []byte) {
		at = int(uint(at) % uint(len(stream)))
		cut = int(uint(cut) % uint(len(stream)-at+1))
		changed := bytes.Join([][]byte{stream[:at], put, stream[at+cut:]}, nil)
		got, err := io.ReadAll(key.Reader(bytes.NewReader(changed), nil))
		if !bytes.HasPrefix(plain, got) || (err == nil) != bytes.Equal(changed, stream) {
			t.Errorf("got %d bytes, %v", len(got), err)
		}
	})
}

// Open rejects arbitrary bytes, and ParseKey never panics on them.
func FuzzRecord(f *testing.F) {
	key := NewKey()
	f.Add([]byte{}, []byte("context"))
	f.Add(make([]byte, Overhead), []byte{})
	f.Add([]byte(strings.Repeat("ab", KeySize)), []byte{})
	f.Fuzz(func(t *testing.T, record, context []byte) {
		if other, err := ParseKey(record); err == nil && len(other.raw) != KeySize {
			t.Errorf("a key of %d bytes", len(other.raw))
		}
		if _, err := key.Open(bytes.Clone(record), context); err == nil {
			t.Error("unsealed bytes were accepted")
		}
	})
}

func BenchmarkRecord(b *testing.B) {
	key := NewKey()
	for _, size := range []int{64, 512, 8 << 10, 512 << 10} {
		plain, context := make([]byte, size), make([]byte, 17)
		b.Run(fmt.Sprint("seal/", size), func(b *testing.B) {
			b.SetBytes(int64(size))
			var buf []byte
			for b.Loop() {
				buf = key.Seal(buf[:0], plain, context)
			}
		})
		record := key.Seal(nil, plain, context)
		b.Run(fmt.Sprint("open/", size), func(b *testing.B) {
			b.SetBytes(int64(size))
			buf := make([]byte, len(record))
			for b.Loop() {
				copy(buf, record)
				if _, err := key.Open(buf, context); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
