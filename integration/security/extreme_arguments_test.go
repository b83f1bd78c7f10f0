//go:build linux

package security_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// limitedBinary returns a script that runs holdfast with a hard memory limit of 500 MiB.
func limitedBinary(t *testing.T) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "holdfast")
	text := fmt.Sprintf("#!/bin/sh\nulimit -d %d\nexec %q \"$@\"\n", 500<<10, testkit.Binary(t))
	harness.WriteExecutable(t, path, []byte(text))
	return path
}

// repeatedInTransaction returns a transaction that repeats a command.
func repeatedInTransaction(times int, args ...string) [][]string {
	return slices.Concat([][]string{{"MULTI"}}, slices.Repeat([][]string{args}, times), [][]string{{"EXEC"}})
}

// target is a cluster under attack.
type target struct {
	*testkit.Cluster
	client *testkit.Client // connected to the master
}

func (h *target) connect(t *testing.T) {
	t.Helper()
	client, err := testkit.Dial(harness.MasterAddr(h.Cluster), 2*time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	h.client = client
}

// expectError sends commands and checks that the last reply, or its last element, is the expected
// error.
func (h *target) expectError(t *testing.T, want resp.Error, commands ...[]string) {
	t.Helper()
	replies, err := h.client.Pipeline(commands...)
	if err != nil {
		t.Fatalf("%.100q: %v", commands[0], err)
	}
	last := replies[len(replies)-1]
	if n := len(last.Elems); n > 0 {
		last = last.Elems[n-1]
	}
	if string(last.Text) != string(want) {
		t.Errorf("%.100q: got %.200s, want %s", commands[min(1, len(commands)-1)], last, want)
	}
}

// neverRead sends a request on many connections and does not read the replies. It waits until every
// connection is either readable or closed, and returns a function that closes them all.
func neverRead(t *testing.T, addr string, connections int, commands ...[]string) (closeAll func()) {
	t.Helper()
	var request []byte
	for _, args := range commands {
		request = testkit.AppendCommand(request, args...)
	}
	var clients []*testkit.Client
	for range connections {
		c := testkit.MustDial(t, addr)
		if err := c.SendBytes(request); err != nil {
			t.Fatal(err)
		}
		clients = append(clients, c)
	}
	for _, c := range clients {
		c.Readable(time.Minute) // also returns if the connection is closed
	}
	return func() {
		for _, c := range clients {
			c.Close()
		}
	}
}

// P7: when memory-limit is 400mb and the process has a hard limit of 500 MiB, small but very
// expensive requests do not crash any node, either on arrival or when they are replayed after a
// restart.
func TestNoRequestKillsANode(t *testing.T) {
	t.Parallel()
	testkit.SkipIfShort(t)
	h := &target{Cluster: testkit.StartCluster(t, testkit.ClusterOptions{
		Size: harness.Pick(1, 3), Path: limitedBinary(t), Args: []string{"--memory-limit", "400mb", "--election-timeout", "2s"},
	})}
	h.connect(t)
	h.client.MustDo(t, "SET", "session", "ada")
	h.attackWithScripts(t)
	h.attackWithCommands(t)
	h.restart(t)
	h.attackWithReplies(t)
	h.restart(t)
	h.attackWithData(t)
	h.client.MustDo(t, "SAVE")
	h.restart(t)
}

// restart checks that all nodes are alive, then kills and restarts them and checks that they serve
// clients again.
func (h *target) restart(t *testing.T) {
	t.Helper()
	for _, n := range h.Nodes {
		if !n.Running() {
			t.Fatalf("%s crashed", n.ID)
		}
		t.Logf("%s: peak memory %d MiB", n.ID, harness.PeakRSS(t, n.Pid())>>20)
		n.Kill9()
	}
	for _, n := range h.Nodes {
		n.Start()
	}
	h.WaitHealthy(4 * harness.Timeout)
	h.connect(t)
	if got := h.client.MustDo(t, "GET", "session"); string(got.Text) != "ada" {
		t.Fatalf("session after restart = %s", got)
	}
}

func (h *target) attackWithScripts(t *testing.T) {
	t.Helper()
	for text, want := range map[string]resp.Error{
		`local t,o={},{ok=string.rep('x',4e6)..'\n'} for i=1,20000 do t[i]=o end return t`: resp.ErrScriptMemory,
		`local t={} for i=1,1e9 do t[i]=('x'):rep(1e6) end`:                                resp.ErrScriptMemory,
		`for i=1,1e9 do redis.call('SETRANGE', i, 1e6, 'x') end`:                           resp.ErrScriptMemory,
		`local s='E '..string.rep('\n',5e6) for i=1,1e9 do redis.error_reply(s) end`:       resp.ErrWork,
	} {
		h.expectError(t, want, []string{"EVAL", text, "0"})
	}
}

func (h *target) attackWithCommands(t *testing.T) {
	t.Helper()
	huge := strings.Repeat("x", 8<<20)
	h.client.MustDo(t, "SET", "huge", huge)
	h.client.MustDo(t, append([]string{"RPUSH", "list"}, slices.Repeat([]string{"1"}, 2000)...)...)
	h.expectError(t, resp.ErrRequestMemory, []string{"SORT", "list", "BY", "nosort", "GET", huge})
	h.expectError(t, resp.ExecAborted(resp.ErrWork), repeatedInTransaction(1000, "BITOP", "NOT", "huge", "huge")...)
	h.client.MustDo(t, "DEL", "huge", "list")
}

func (h *target) attackWithReplies(t *testing.T) {
	t.Helper()
	const connections = 40
	n := h.Nodes[h.WaitMaster(harness.Timeout)]
	h.expectError(t, resp.ErrReplyMemory, repeatedInTransaction(10_000, "INFO", "everything")...)
	h.client.MustDo(t, "SETRANGE", "huge", "12000000", "x")
	neverRead(t, n.SentinelAddr(), connections, append([]string{"COMMAND", "DOCS"}, slices.Repeat([]string{"sentinel"}, 1000)...))
	closeAll := neverRead(t, n.Addr(), connections, []string{"DUMP", "huge"}, []string{"DUMP", "huge"})
	closeAll()
	neverRead(t, n.Addr(), harness.Pick(4, connections), repeatedInTransaction(10_000, "COMMAND", "DOCS")...)
	h.client.MustDo(t, "DEL", "huge")
}

// attackWithData sends pipelines that get past the initial memory check, which runs before any
// command in the pipeline has allocated memory.
func (h *target) attackWithData(t *testing.T) {
	t.Helper()
	var copies, ranges [][]string
	for i := range 150 {
		copies = append(copies, []string{"COPY", "original", fmt.Sprint("copy:", i)})
		ranges = append(ranges, []string{"SETRANGE", fmt.Sprint("string:", i), "4194304", "x"})
	}
	h.expectError(t, resp.ErrMemoryLimit, ranges...)
	for i := range ranges {
		h.client.MustDo(t, "DEL", ranges[i][1])
	}
	testkit.Eventually(t, harness.Timeout, "memory is free again", func() error {
		_, err := h.client.Do("SETRANGE", "original", "4194304", "x")
		return err
	})
	h.expectError(t, resp.ErrMemoryLimit, copies...)
}
