package psyncclient

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast/holdfast/internal/redis/rdb"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/redis/respclient"
)

// A server with a large dataset may take arbitrarily long to write its RDB file. Until the file is
// ready, it sends only newlines.
func TestKeepalivesPreventTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		link := fakeLink(t, func(to io.Writer) {
			for range 30 {
				<-time.After(10 * time.Second)
				_, _ = io.WriteString(to, "\n")
			}
			_, _ = io.WriteString(to, "$18\r\n"+emptyRDB)
		})
		if err := link.Copy(1<<20, func(*rdb.Record) error { return nil }); err != nil {
			t.Error(err)
		}
	})
}

// emptyRDB is an RDB file without keys.
const emptyRDB = "REDIS0009\xff\x00\x00\x00\x00\x00\x00\x00\x00"

// fakeLink returns a link to a fake server. When the server receives PSYNC, it calls send to write
// the full sync.
func fakeLink(t *testing.T, send func(to io.Writer)) *Link {
	t.Helper()
	here, there := net.Pipe()
	go func() {
		in := bufio.NewReader(there)
		for _, reply := range []string{"+OK\r\n", "-ERR no such option\r\n", "+FULLRESYNC history 7\r\n"} {
			_, _ = resp.ReadReply(in, 1<<10)
			_, _ = io.WriteString(there, reply)
		}
		go func() { _, _ = io.Copy(io.Discard, in) }()
		send(there)
	}()
	s := respclient.Server{Dial: func(context.Context, string, string) (net.Conn, error) { return here, nil }}
	c, err := s.Connect(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	link, err := Follow(t.Context(), c, Position{}, 1<<10)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(link.Close)
	return link
}

// P7: a malicious server cannot make the client buffer unbounded data.
func TestLinkMemoryIsBounded(t *testing.T) {
	nothing := func(*rdb.Record) error { return nil }
	endless := fakeLink(t, func(to io.Writer) { _, _ = io.WriteString(to, "$"+strings.Repeat("1", 1<<20)) })
	if err := endless.Copy(1<<20, nothing); !errors.Is(err, bufio.ErrBufferFull) {
		t.Errorf("unterminated line: %v", err)
	}
	many := fakeLink(t, func(to io.Writer) {
		f := rdb.NewFile(to, false, false)
		_, _ = io.WriteString(to, "$1\r\n")
		for range 100 {
			f.Unchanged(make([]uint64, 10))
		}
		_ = f.Finish()
		_, _ = io.WriteString(to, "*2\r\n$3\r\nSET\r\n$2000\r\n")
	})
	if err := many.Copy(1<<20, nothing); err != nil || many.Omitted() != 10 {
		t.Errorf("recorded %d omitted keys, want 10: %v", many.Omitted(), err)
	}
	if _, err := many.Next(); !errors.Is(err, ErrStream) {
		t.Errorf("oversized command: %v", err)
	}
	s := stream{limit: 1 << 10}
	if _, err := s.steps(0, commands("MULTI", "SET k "+strings.Repeat("v", 500), "SET k "+strings.Repeat("v", 500))); !errors.Is(err, ErrStream) {
		t.Errorf("oversized transaction: %v", err)
	}
}
