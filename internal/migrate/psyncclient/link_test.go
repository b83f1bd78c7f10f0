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
)

// A Redis with much data writes a file before it sends its copy. Meanwhile it sends an empty line now and
// then, for however long that takes.
func TestSignsOfLifeKeepTheConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		link := sent(t, func(to io.Writer) {
			for range 30 {
				<-time.After(10 * time.Second)
				_, _ = io.WriteString(to, "\n")
			}
			_, _ = io.WriteString(to, "$18\r\n"+empty)
		})
		if err := link.Copy(1<<20, func(*rdb.Record) error { return nil }); err != nil {
			t.Error(err)
		}
	})
}

// empty is an RDB file without keys.
const empty = "REDIS0009\xff\x00\x00\x00\x00\x00\x00\x00\x00"

// sent is a link to a server that answers PSYNC with a copy, which send writes.
func sent(t *testing.T, send func(to io.Writer)) *Link {
	t.Helper()
	here, there := net.Pipe()
	go func() {
		in := bufio.NewReader(there)
		for _, answer := range []string{"+OK\r\n", "-ERR no such option\r\n", "+FULLRESYNC history 7\r\n"} {
			_, _ = resp.ReadReply(in, 1<<10)
			_, _ = io.WriteString(there, answer)
		}
		go func() { _, _ = io.Copy(io.Discard, in) }()
		send(there)
	}()
	s := Server{Dial: func(context.Context, string, string) (net.Conn, error) { return here, nil }}
	link, err := s.Follow(t.Context(), Place{}, 1<<10)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(link.Close)
	return link
}

// P7: a server that means harm has this one keep no more than it needs.
func TestLinksKeepLittle(t *testing.T) {
	nothing := func(*rdb.Record) error { return nil }
	endless := sent(t, func(to io.Writer) { _, _ = io.WriteString(to, "$"+strings.Repeat("1", 2*bufferSize)) })
	if err := endless.Copy(1<<20, nothing); !errors.Is(err, bufio.ErrBufferFull) {
		t.Errorf("a line without an end: %v", err)
	}
	many := sent(t, func(to io.Writer) {
		f := rdb.NewFile(to, false, false)
		_, _ = io.WriteString(to, "$1\r\n")
		for range 100 {
			f.Unchanged(make([]uint64, 10))
		}
		_ = f.End()
		_, _ = io.WriteString(to, "*2\r\n$3\r\nSET\r\n$2000\r\n")
	})
	if err := many.Copy(1<<20, nothing); err != nil || many.LeftOut() != 10 {
		t.Errorf("%d keys are left out of a copy for a server without any: %v", many.LeftOut(), err)
	}
	if _, err := many.Next(); !errors.Is(err, ErrStream) {
		t.Errorf("a command that is too long: %v", err)
	}
	s := stream{most: 1 << 10}
	if _, err := s.steps(0, commands("MULTI", "SET k "+strings.Repeat("v", 500), "SET k "+strings.Repeat("v", 500))); !errors.Is(err, ErrStream) {
		t.Errorf("a transaction that is too long: %v", err)
	}
}
