package resp_test

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"reflect"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/resp"
)

// ReadReply can parse the output of Value.Append.
func TestReadReplyRoundTrip(t *testing.T) {
	want := resp.Array(
		resp.OK, resp.Err(resp.ErrNoAuth), resp.Int(-7), resp.BulkString("a\r\nb"), resp.BulkString(""), resp.Null, resp.NullArray,
		resp.Array(resp.BulkString("x"), resp.Array(resp.One)),
	)
	src := bufio.NewReader(bytes.NewReader(append(want.Append(nil, 2), "+next\r\n"...)))
	got, err := resp.ReadReply(src, 1000)
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, %v", got, err)
	}
	if next, err := resp.ReadReply(src, 1000); err != nil || string(next.Bytes()) != "next" {
		t.Errorf("second reply: got %v, %v", next, err)
	}
}

// Reading a reply from a non-Redis or malicious server fails with ErrMalformed and stays within the
// memory limit.
func TestReadReplyRejectsGarbage(t *testing.T) {
	for _, text := range []string{
		"HTTP/1.1 400 Bad Request\r\n", "\r\n", "+\n", "$5\r\nabcdefg\r\n", "$-2\r\n", "*-2\r\n", ":x\r\n", "$1000\r\n", "*1000\r\n",
		"+" + strings.Repeat("x", 200) + "\r\n", strings.Repeat("x", 5000), strings.Repeat("*1\r\n", 40) + ":1\r\n", "*3\r\n:1\r\n:1\r\n:1\r\n", "$99999999999999999999\r\n",
		"*2\r\n$60\r\n" + strings.Repeat("x", 60) + "\r\n$60\r\n" + strings.Repeat("x", 60) + "\r\n",
	} {
		if v, err := resp.ReadReply(bufio.NewReader(strings.NewReader(text)), 100); !errors.Is(err, resp.ErrMalformed) {
			t.Errorf("%.30q: got %v, %v", text, v, err)
		}
	}
	for _, text := range []string{"", "+OK", "$5\r\nab", "*2\r\n+OK\r\n"} {
		if _, err := resp.ReadReply(bufio.NewReader(strings.NewReader(text)), 200); !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("%q: got %v", text, err)
		}
	}
}

// Reader can parse the output of AppendRequest.
func TestAppendRequestRoundTrip(t *testing.T) {
	b := resp.AppendRequest(nil, "SET", "k", "a\r\nb", "")
	cmds, err := resp.NewReader(bytes.NewReader(b), resp.DefaultLimits()).ReadPipeline()
	if err != nil || len(cmds) != 1 || string(bytes.Join(cmds[0].Args, []byte{'|'})) != "SET|k|a\r\nb|" {
		t.Errorf("got %v, %v", cmds, err)
	}
}

// ReadReply never panics, and never returns a reply much larger than its input.
func FuzzReadReply(f *testing.F) {
	f.Add([]byte("*2\r\n$1\r\na\r\n:1\r\n"))
	f.Add([]byte("-ERR x\r\n"))
	f.Fuzz(func(t *testing.T, b []byte) {
		v, err := resp.ReadReply(bufio.NewReader(bytes.NewReader(b)), 1000)
		if err == nil && len(v.Append(nil, 2)) > len(b) {
			t.Errorf("%q became %v", b, v)
		}
	})
}
