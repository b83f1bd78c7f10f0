package clientlib

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/deployment"
)

// Client is a running program from integration/clients that follows the protocol described in
// package integration/clients/go/story. It is not safe for concurrent use.
type Client struct {
	Library

	command    *exec.Cmd
	stdin      io.WriteCloser
	kill       func()
	stderrPath string // file that receives the program's standard error
	key        string // the key that the program increments
	Counter    int64  // final value of the key; math.MaxInt64 until it is known

	Mu        sync.Mutex
	Acks      []Ack             // in chronological order; guarded by mu
	failures  []failure         // in chronological order; guarded by mu
	responses map[string]string // latest response to each request; guarded by mu
	exited    bool              // the program has closed its output; guarded by mu
}

// Ack is an acknowledged increment.
type Ack struct {
	at    time.Duration
	Value int64
}

// failure is a failed increment.
type failure struct {
	at   time.Duration
	text string
}

// StartClients starts one client per library. It starts them one at a time, because many
// interpreters starting together would starve the nodes of CPU and cause elections.
func (s *Scenario) StartClients(t testing.TB, libraries []Library, sentinels []string, as deployment.Credentials) {
	t.Helper()
	for _, l := range libraries {
		s.Clients = append(s.Clients, s.startClient(t, l, sentinels, as))
	}
}

// runConcurrently calls f(0) to f(n-1) concurrently and stops the test if it has failed.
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

// startClient starts a client and waits until it has incremented and read its counter. During an
// election some libraries fail and others increment twice; in that case the client is restarted
// with a new counter. A value that is too low always fails the test.
func (s *Scenario) startClient(t testing.TB, l Library, sentinels []string, as deployment.Credentials) *Client {
	t.Helper()
	const times = 3
	for n := 1; ; n++ {
		c := StartClient(t, l, fmt.Sprintf("counter:%s:%d", l.Name, n), sentinels, as)
		read, err := c.response("ready", RecoveryTimeout/times)
		if err == nil && read == "1" {
			return c
		}
		if count, _ := strconv.Atoi(read); err == nil && count < 1 {
			s.T.Errorf("%s read %q after its first increment, want 1", l.Name, read)
		}
		if n == times {
			t.Fatalf("%s read %q after its first increment, want 1 (%v)", l.Name, read, err)
		}
		t.Logf("restarting %s: read %q after its first increment (%v)", l.Name, read, err)
		c.kill()
	}
}

// StartClient starts a client that finds the master through sentinels and increments key. The
// client is killed when the test finishes.
func StartClient(t testing.TB, l Library, key string, sentinels []string, as deployment.Credentials) *Client {
	t.Helper()
	c := &Client{Library: l, key: key, Counter: math.MaxInt64, responses: map[string]string{}, stderrPath: filepath.Join(t.TempDir(), "stderr")}
	file, err := os.Create(c.stderrPath)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	c.command = exec.CommandContext(t.Context(), l.command[0], l.command[1:]...)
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

// listen records the program's output until it exits.
func (c *Client) listen(out io.Reader) {
	scanner := bufio.NewScanner(out)
	for scanner.Scan() {
		now := testkit.Now()
		event, rest, _ := strings.Cut(scanner.Text(), " ")
		c.Mu.Lock()
		value, err := strconv.ParseInt(rest, 10, 64)
		switch {
		case event == "ack" && err == nil:
			c.Acks = append(c.Acks, Ack{now, value})
		case event == "fail" || event == "ack":
			c.failures = append(c.failures, failure{now, rest})
		default:
			c.responses[event] = rest
		}
		c.Mu.Unlock()
	}
	c.Mu.Lock()
	c.exited = true
	c.Mu.Unlock()
}

// Request sends a request to the program and returns the response. It retries a failed request
// until the timeout, because most libraries do not retry commands.
func (c *Client) Request(t testing.TB, order string, limit time.Duration) string {
	t.Helper()
	const pause = 200 * time.Millisecond
	for end := testkit.Now() + limit; ; testkit.Pause(t.Context(), pause) {
		c.Mu.Lock()
		delete(c.responses, order)
		c.Mu.Unlock()
		if _, err := io.WriteString(c.stdin, order+"\n"); err != nil {
			t.Fatalf("%s: %s: %v", c.Name, order, err)
		}
		answer := c.await(t, order, limit)
		if !strings.HasPrefix(answer, "fail") {
			return answer
		}
		if testkit.Now() > end {
			t.Fatalf("%s: %s: no success within %v: %s", c.Name, order, limit, answer)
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
	answer, err := c.response(event, limit)
	if err != nil {
		t.Fatalf("%s did not report %s within %v: %v", c.Name, event, limit, err)
	}
	return answer
}

// response waits for the program to report event and returns the event's payload.
func (c *Client) response(event string, limit time.Duration) (answer string, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	ended := false
	err = testkit.Poll(ctx, func() error {
		c.Mu.Lock()
		defer c.Mu.Unlock()
		var ok bool
		if answer, ok = c.responses[event]; ok {
			return nil
		}
		if ended = c.exited; ended {
			return nil // no more output will arrive
		}
		return errors.New("not yet: " + c.lastFailure())
	})
	if ended {
		return "", errors.New("program exited: " + c.stderr())
	}
	return answer, err
}

// stderr returns the tail of the program's standard error.
func (c *Client) stderr() string {
	text, _ := os.ReadFile(c.stderrPath)
	return string(text[max(0, len(text)-2000):])
}

// lastFailure returns the most recent failure message. The caller must hold c.mu.
func (c *Client) lastFailure() string {
	if len(c.failures) == 0 {
		return "no failure"
	}
	return c.failures[len(c.failures)-1].text
}

// acknowledged returns the number of acknowledged increments.
func (c *Client) acknowledged() int {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	return len(c.Acks)
}

// Tally returns the number of acknowledged increments and how many of them were lost.
func (c *Client) Tally() (acknowledged, lost int) {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	return countLost(c.Acks, c.Counter)
}

// last returns the most recently acknowledged value, or 0 if there is none.
func (c *Client) last() int64 {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	if len(c.Acks) == 0 {
		return 0
	}
	return c.Acks[len(c.Acks)-1].Value
}

// CheckResumed returns an error unless at least n increments were acknowledged after the given
// time.
func (c *Client) CheckResumed(after time.Duration, n int) error {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	count := countAfter(c.Acks, after)
	return testkit.Check(count >= n, "%s: %d acknowledged, last failure: %s", c.Name, count, c.lastFailure())
}

func countAfter(acks []Ack, after time.Duration) int {
	at, _ := slices.BinarySearchFunc(acks, after, func(a Ack, after time.Duration) int { return int(a.at - after) })
	return len(acks) - at
}

// Outage returns the longest interval without an acknowledgment between from and to.
func (c *Client) Outage(from, to time.Duration) time.Duration {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	longest, last := time.Duration(0), from
	for _, a := range c.Acks {
		if a.at > from && a.at <= to {
			longest = max(longest, a.at-last)
			last = a.at
		}
	}
	if countAfter(c.Acks, to) == 0 { // the client never recovered
		longest = max(longest, to-last)
	}
	return longest
}

// failed counts the failures between from and to by message.
func (c *Client) failed(from, to time.Duration) map[string]int {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	sum := map[string]int{}
	for _, f := range c.failures {
		if f.at > from && f.at <= to {
			sum[f.text]++
		}
	}
	return sum
}

// countLost returns the number of acknowledged increments and how many of them were lost, given the
// counter's final value end. An increment was lost if its value is acknowledged again later or
// exceeds the final value.
func countLost(acks []Ack, end int64) (acknowledged, lost int) {
	var kept []int64
	drop := func(from int64) {
		for len(kept) > 0 && kept[len(kept)-1] >= from {
			kept = kept[:len(kept)-1]
			lost++
		}
	}
	for _, a := range acks {
		drop(a.Value)
		kept = append(kept, a.Value)
	}
	if end < math.MaxInt64 { // the final value is known
		drop(end + 1)
	}
	return len(acks), lost
}

// Repeated reports whether an increment was executed twice between from and to, that is, whether
// the counter grew by more than the number of acknowledged and failed increments.
func (c *Client) Repeated(from, to time.Duration) bool {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	within := slices.DeleteFunc(slices.Clone(c.Acks), func(a Ack) bool { return a.at < from || a.at > to })
	if len(within) == 0 {
		return false
	}
	failures := 0
	for _, f := range c.failures {
		if f.at > from && f.at <= to {
			failures++
		}
	}
	return within[len(within)-1].Value-within[0].Value > int64(len(within)-1+failures)
}
