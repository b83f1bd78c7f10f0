package respserver_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/frontend/nodeapi"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/respserver"
	"github.com/holdfast/holdfast/store"
)

// A client that disconnects while blocked is cleaned up, even if the EOF follows more input than
// the read-ahead buffer holds.
func TestBlockedClientDisconnectWithUnreadInput(t *testing.T) {
	t.Parallel()
	if !detectsHangUpBehindData {
		t.Skip("requires POLLRDHUP")
	}
	for name, leave := range map[string]func(p *peer){
		"closing":      func(p *peer) { _ = p.conn.Close() },
		"half closing": (*peer).closeWrite,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := start(t)
			r.node.twoReplicas(0)
			p := r.dial(t)
			p.want("SET a 1", "OK")
			p.send("WAIT 1 0")
			eventually(t, "the connection is blocked", func() bool { return r.Stats().Blocked == 1 })
			p.sendBytes(bytes.Repeat(encode("INCR a"), 5000))
			leave(p)
			eventually(t, "the client is unregistered", func() bool { return r.Stats().Connected == 0 })
			r.dial(t).want("GET a", "1")
		})
	}
}

// Watched keys are limited in number and size, and watching a key again uses no more memory.
func TestWatchedKeysAreBounded(t *testing.T) {
	t.Parallel()
	r := start(t, func(c *respserver.Config) { c.Runtime.MaxEntryBytes = 10_000 })
	p := r.dial(t)
	for range 300 {
		p.want("WATCH a b a", "OK")
	}
	p.want("WATCH "+strings.Repeat("x", 6000), "OK")
	p.want("WATCH "+strings.Repeat("y", 6000), "!ERR too many watched keys")
	p.want("SELECT 1", "OK")
	p.want("WATCH a", "OK")
	r.dial(t).want("SET b 1", "OK")
	p.send("MULTI", "SET c 1", "EXEC")
	p.wantAll("OK", "QUEUED", "null[]")
	p.want("WATCH "+strings.Repeat("y", 6000), "OK")
}

// Watching a key a second time, in the same or another database, does not mask an earlier change.
func TestRewatchDoesNotHideChanges(t *testing.T) {
	t.Parallel()
	r := start(t)
	p, other := r.dial(t), r.dial(t)
	p.want("WATCH a", "OK")
	other.want("SET a 1", "OK")
	p.want("WATCH a", "OK")
	p.send("MULTI", "SET b 1", "EXEC")
	p.wantAll("OK", "QUEUED", "null[]")
	p.send("WATCH a", "SELECT 1", "WATCH a")
	p.wantAll("OK", "OK", "OK")
	other.send("SELECT 1", "SET a 1")
	other.wantAll("OK", "OK")
	p.send("MULTI", "GET b", "EXEC")
	p.wantAll("OK", "QUEUED", "null[]")
}

// In a pipeline, each large reply is encoded and released before the next read runs, so repeating a
// command does not increase memory use.
func TestLargeRepliesDoNotAccumulate(t *testing.T) {
	// Not parallel, because the test measures the whole process.
	const keys, times = 10_000, 5
	var earlier []weak.Pointer[resp.Value] // owned by the connection's goroutine
	list := &command.Spec{
		Name: "list", Arity: 1, Group: "generic",
		Do: command.Reads(func([][]byte) (int, error) { return 0, nil }, func(*store.Reader, int) resp.Value {
			runtime.GC()
			if live := slices.DeleteFunc(slices.Clone(earlier), func(p weak.Pointer[resp.Value]) bool { return p.Value() == nil }); len(live) > 1 {
				t.Errorf("at read %d, %d earlier replies were still in memory", len(earlier), len(live))
			}
			values := slices.Repeat([]resp.Value{resp.BulkString(strings.Repeat("v", 40))}, keys)
			earlier = append(earlier, weak.Make(&values[0]))
			return resp.Array(values...)
		}),
	}
	r := start(t, func(c *respserver.Config) {
		var err error
		if c.Table, err = command.Join(dataSpecs(), respserver.ConnectionSpecs(), []*command.Spec{list}); err != nil {
			t.Fatal(err)
		}
	})
	p := r.dial(t)
	p.sendBytes(bytes.Repeat(encode("LIST"), times))
	for range times {
		if got := len(p.read().Elems()); got != keys {
			t.Fatalf("%d elements", got)
		}
	}
}

// As in Redis, removing the password also authenticates clients that are already connected.
func TestRemovingPasswordAdmitsConnectedClients(t *testing.T) {
	t.Parallel()
	r := start(t, withPassword)
	p := r.dial(t)
	p.want("GET a", "!NOAUTH Authentication required.")
	r.Reconfigure(respserver.RuntimeConfig{Databases: 16})
	p.want("GET a", "null")
	p.want("RESET", "RESET")
	p.want("GET a", "null")
}

// Keys, values and passwords never appear in logs, CLIENT LIST, INFO or metrics, even after errors.
func TestNoUserDataInLogsListsOrMetrics(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const secret = "swordfish"
		fault := &command.Spec{
			Name: "fault", Arity: -1, Group: "server",
			Do: command.Locally(func(_ command.Conn, args [][]byte) resp.Value { panic("cannot store " + string(args[1])) }),
		}
		var log testkit.LogBuffer
		r := startInMemory(t, withPassword, func(c *respserver.Config) {
			c.Log = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug}))
			c.CommandTimeout = 500 * time.Millisecond
			c.Runtime.Requests.MaxQuery = 1 << 20
			var err error
			if c.Table, err = command.Join(dataSpecs(), respserver.ConnectionSpecs(), respserver.TransactionSpecs(), respserver.ServerSpecs(),
				[]*command.Spec{fault}); err != nil {
				t.Fatal(err)
			}
		})
		watcher := r.dial(t)
		watcher.want("AUTH sesame", "OK")
		for _, lines := range [][]string{
			{"AUTH " + secret, "AUTH " + secret + " " + secret, "HELLO 3 AUTH default " + secret, secret + " " + secret},
			{"AUTH sesame", "SET " + secret + " " + secret, secret, "GET " + secret + " " + secret, "INCR " + secret, "CONFIG SET " + secret + " " + secret},
			{"AUTH sesame", "MULTI", "SET " + secret + " " + secret, "WATCH " + secret},
			{"AUTH sesame", "FAULT " + secret},
		} {
			p := r.dial(t)
			p.send(lines...)
			if strings.HasPrefix(lines[len(lines)-1], "FAULT") {
				p.wantAll("OK")
				p.wantClosed()
			} else {
				for range lines {
					p.read()
				}
			}
			for _, line := range []string{"CLIENT LIST", "INFO everything"} {
				if got := watcher.do(line); strings.Contains(got, secret) || strings.Contains(got, "sesame") {
					t.Errorf("%s leaks user data: %s", line, got)
				}
			}
		}
		r.node.setHold(true)
		stuck := r.dial(t)
		stuck.send("AUTH sesame", "SET "+secret+" "+secret)
		stuck.wantAll("OK")
		stuck.wantClosed()
		post := r.dial(t)
		post.sendBytes([]byte("POST /" + secret + "\r\n"))
		post.wantClosed()
		broken := r.dial(t)
		broken.sendBytes([]byte("*1\r\n$x" + secret + "\r\n"))
		broken.wantAll("!ERR Protocol error: invalid bulk length")
		large := r.dial(t)
		large.want("AUTH sesame", "OK")
		large.sendBytes([]byte("*2\r\n$9\r\n" + secret + "\r\n$1048570\r\n"))
		large.wantClosed()
		if text := log.String(); strings.Contains(text, secret) || strings.Contains(text, "sesame") || !strings.Contains(text, "panic") {
			t.Errorf("log: %s", text)
		}
		for name := range gather(t, r) {
			if strings.Contains(name, secret) {
				t.Errorf("metric %s", name)
			}
		}
	})
}

// If the outcome of CONFIG SET is unknown, the connection is closed and later commands are not
// executed, as with any write.
func TestConfigSetInDoubt(t *testing.T) {
	t.Parallel()
	for name, answer := range map[string]func(context.Context) error{
		"in doubt":      func(context.Context) error { return resp.ErrInDoubt },
		"timeout":       func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() },
		"wrapped error": func(context.Context) error { return fmt.Errorf("databases: %w", resp.ErrInDoubt) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				r := startInMemory(t, func(c *respserver.Config) {
					c.CommandTimeout = 500 * time.Millisecond
					c.Settings = stubSettings{c.Settings, answer}
				})
				p := r.dial(t)
				p.send("SET a 1", "CONFIG SET timeout 5", "SET a 2", "GET a")
				p.wantAll("OK", inDoubt)
				p.wantClosed()
				r.dial(t).want("GET a", "1")
			})
		})
	}
}

type stubSettings struct {
	nodeapi.Settings
	answer func(context.Context) error
}

func (d stubSettings) Set(ctx context.Context, _ []config.Setting) error { return d.answer(ctx) }

// WAIT still covers the connection's earlier writes after RESET.
func TestWaitAfterReset(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.node.twoReplicas(0)
	p := r.dial(t)
	p.send("SET a 1", "RESET", "WAIT 1 10")
	p.wantAll("OK", "RESET", ":0")
}
