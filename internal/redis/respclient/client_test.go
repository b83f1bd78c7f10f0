package respclient_test

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/redis/respclient"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

const timeout = 30 * time.Second

// fakeServer returns a server that replies OK to each command, until it freezes after the given
// time. A command whose name is a duration takes that long. Its connections have no buffers.
func fakeServer(t *testing.T, freezeAfter time.Duration) *respclient.Server {
	t.Helper()
	started := time.Now()
	serve := func(conn net.Conn) {
		in := bufio.NewReader(conn)
		for time.Since(started) < freezeAfter {
			request, err := resp.ReadReply(in, 1<<20)
			if err != nil {
				return
			}
			takes, _ := time.ParseDuration(string(request.Elems()[0].Bytes()))
			if !clock.Sleep(t.Context(), takes) || time.Since(started) >= freezeAfter {
				return
			}
			_, _ = io.WriteString(conn, "+OK\r\n")
		}
	}
	return &respclient.Server{Timeout: timeout, Dial: func(context.Context, string, string) (net.Conn, error) {
		near, far := net.Pipe()
		go serve(far)
		return near, nil
	}}
}

func connect(t *testing.T, s *respclient.Server) *respclient.Client {
	t.Helper()
	c, err := s.Connect(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func errOf[T any](_ T, err error) error { return err }

func TestEveryCallGivesUpOnAFrozenServer(t *testing.T) {
	for name, call := range map[string]func(context.Context, *respclient.Client) error{
		"Do":     func(ctx context.Context, c *respclient.Client) error { return errOf(c.Do(ctx, "2s")) },
		"DoSlow": func(ctx context.Context, c *respclient.Client) error { return errOf(c.DoSlow(ctx, "2s")) },
		"Reader": func(_ context.Context, c *respclient.Client) error { return errOf(c.Reader().ReadByte()) },
		"Pipeline": func(ctx context.Context, c *respclient.Client) error {
			return c.Pipeline(ctx, [][]string{{"2s"}}, func(int, resp.Value) error { return nil })
		},
	} {
		for _, freezeAfter := range []time.Duration{0, time.Second} { // before and after the request
			synctest.Test(t, func(t *testing.T) {
				started := time.Now()
				err := call(t.Context(), connect(t, fakeServer(t, freezeAfter)))
				took := time.Since(started)
				if !errors.Is(err, os.ErrDeadlineExceeded) || took < timeout || took > 2*timeout {
					t.Errorf("%s, frozen after %v: got %v after %v", name, freezeAfter, err, took)
				}
			})
		}
	}
}

func TestLoginGivesUpOnAFrozenServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := fakeServer(t, 0)
		s.Password = "secret"
		if _, err := s.Connect(t.Context()); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, want a timeout", err)
		}
	})
}

func TestOnlySlowCommandsOutlastTheTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := connect(t, fakeServer(t, time.Hour))
		if _, err := c.DoSlow(t.Context(), "10m"); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Do(t.Context(), "40s"); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("got %v, want a timeout", err)
		}
		if _, err := c.Do(t.Context(), "PING"); !errors.Is(err, io.ErrClosedPipe) {
			t.Errorf("after a timeout: got %v, want a closed connection", err)
		}
	})
}

// The pipeline is larger than the server reads at once, and the caller is slower than the timeout.
func TestSlowCallerDoesNotFailAPipeline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		commands := slices.Repeat([][]string{{"ECHO", strings.Repeat("x", 64<<10)}}, 5)
		replies := 0
		err := connect(t, fakeServer(t, time.Hour)).Pipeline(t.Context(), commands, func(int, resp.Value) error {
			replies++
			clock.Sleep(t.Context(), 2*timeout)
			return nil
		})
		if err != nil || replies != len(commands) {
			t.Errorf("got %d replies, %v", replies, err)
		}
	})
}
