package clientlib

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/deployment"
)

// Client is a running program that follows the protocol described in package
// integration/clients/go/driver. It is not safe for concurrent use.
type Client struct {
	Library
	*History

	command    *exec.Cmd
	stdin      io.WriteCloser
	kill       func()
	stderrPath string // file that receives the program's standard error
	key        string // the key that the program increments

	responses map[string]string // latest response to each request; guarded by mu
}

// StartClients starts one client per library. It starts them one at a time, because many
// interpreters starting together would starve the nodes of CPU and cause elections.
func (s *Scenario) StartClients(t testing.TB, libraries []Library, sentinels []string, as deployment.Credentials) {
	t.Helper()
	for _, l := range libraries {
		s.Clients = append(s.Clients, s.startClient(t, l, sentinels, as))
	}
}

// runConcurrently calls f(0) through f(n-1) concurrently and waits for them. It then stops the test
// if a failure has been reported.
func runConcurrently(t testing.TB, n int, f func(i int)) {
	t.Helper()
	var wait sync.WaitGroup
	for i := range n {
		wait.Go(func() { f(i) })
	}
	wait.Wait()
	if t.Failed() {
		t.FailNow()
	}
}

// startClient starts a client and waits until it has incremented and read its counter.
func (s *Scenario) startClient(t testing.TB, l Library, sentinels []string, as deployment.Credentials) *Client {
	t.Helper()
	c := StartClient(t, l, "counter:"+l.Name, sentinels, as)
	if read := c.await(t, "ready", RecoveryTimeout); read != "1" {
		t.Fatalf("%s read %q after its first increment, want 1", l.Name, read)
	}
	return c
}

// StartClient starts a client that finds the master through sentinels and increments key. The
// client is killed when the test finishes.
func StartClient(t testing.TB, l Library, key string, sentinels []string, as deployment.Credentials) *Client {
	t.Helper()
	c := &Client{Library: l, key: key, History: NewHistory(l.Name), responses: map[string]string{}, stderrPath: filepath.Join(t.TempDir(), "stderr")}
	file, err := os.Create(c.stderrPath)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	c.command = exec.CommandContext(t.Context(), l.Command[0], l.Command[1:]...)
	c.command.Stderr = file
	c.command.Env = append(as.Environ(os.Environ()),
		"SENTINELS="+strings.Join(sentinels, ","), "MASTER_NAME="+testkit.MasterName, "COUNTER_KEY="+c.key)
	if l.Interval != 0 {
		c.command.Env = append(c.command.Env, fmt.Sprint("BEAT_MS=", l.Interval.Milliseconds()))
	}
	testkit.KillWithParent(c.command)
	out, err := c.command.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if c.stdin, err = c.command.StdinPipe(); err != nil {
		t.Fatal(err)
	}
	if err := c.command.Start(); err != nil {
		t.Fatalf("%s: %v", l.Name, err)
	}
	read := make(chan struct{})
	go func() {
		defer close(read)
		c.listen(out)
	}()
	c.kill = sync.OnceFunc(func() {
		_ = c.command.Process.Kill()
		<-read
		_ = c.command.Wait()
	})
	t.Cleanup(c.kill)
	return c
}

// Kill kills the program and waits for it to exit.
func (c *Client) Kill() { c.kill() }

// listen records the program's output until it exits.
func (c *Client) listen(out io.Reader) {
	scanner := bufio.NewScanner(out)
	for scanner.Scan() {
		now := testkit.Now()
		event, rest, _ := strings.Cut(scanner.Text(), " ")
		c.mu.Lock()
		value, err := strconv.ParseInt(rest, 10, 64)
		switch {
		case event == "ack" && err == nil:
			c.acks = append(c.acks, ack{now, value})
		case event == "fail" || event == "ack":
			c.failures = append(c.failures, failure{now, rest})
		default:
			c.responses[event] = rest
		}
		c.mu.Unlock()
	}
	c.mu.Lock()
	c.exited = true
	c.mu.Unlock()
}

// Request sends a request to the program and returns the response. It retries a failed request
// until limit has elapsed, because most libraries do not retry commands.
func (c *Client) Request(t testing.TB, request string, limit time.Duration) string {
	t.Helper()
	const pause = 200 * time.Millisecond
	for end := testkit.Now() + limit; ; testkit.Pause(t.Context(), pause) {
		c.mu.Lock()
		delete(c.responses, request)
		c.mu.Unlock()
		if _, err := io.WriteString(c.stdin, request+"\n"); err != nil {
			t.Fatalf("%s: %s: %v", c.Name, request, err)
		}
		response := c.await(t, request, limit)
		if !strings.HasPrefix(response, "fail") {
			return response
		}
		if testkit.Now() > end {
			t.Fatalf("%s: request %q did not succeed within %v: %s", c.Name, request, limit, response)
		}
	}
}

// Quit asks the program to exit and waits for its confirmation.
func (c *Client) Quit(t testing.TB) {
	t.Helper()
	if _, err := io.WriteString(c.stdin, "quit\n"); err != nil {
		t.Errorf("%s: quit: %v", c.Name, err)
		return
	}
	c.await(t, "done", RecoveryTimeout)
}

// await is like response but fails the test on error.
func (c *Client) await(t testing.TB, event string, limit time.Duration) string {
	t.Helper()
	response, err := c.response(event, limit)
	if err != nil {
		t.Fatalf("%s did not report %s within %v: %v", c.Name, event, limit, err)
	}
	return response
}

// response waits for the program to report event and returns the event's payload.
func (c *Client) response(event string, limit time.Duration) (response string, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	exited := false
	err = testkit.Poll(ctx, func() error {
		c.mu.Lock()
		defer c.mu.Unlock()
		var ok bool
		if response, ok = c.responses[event]; ok {
			return nil
		}
		if exited = c.exited; exited {
			return nil // no more output will arrive
		}
		return errors.New("not yet: " + c.lastFailure())
	})
	if exited {
		return "", errors.New("program exited: " + c.Stderr())
	}
	return response, err
}

// Stderr returns the tail of the program's standard error.
func (c *Client) Stderr() string {
	text, _ := os.ReadFile(c.stderrPath)
	return string(text[max(0, len(text)-2000):])
}
