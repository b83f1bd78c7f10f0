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

// Client is a running client program of clients/. The package clients/go/story describes what
// such programs do. Its methods are for one goroutine at a time.
type Client struct {
	Library

	command    *exec.Cmd
	stdin      io.WriteCloser
	kill       func() // kills the program
	stderrPath string // path of the file with what it wrote to standard error
	key        string // of its counter
	Counter    int64  // the final value of its counter; the largest int64 until then

	Mu        sync.Mutex
	Acks      []Ack             // guarded by mu, in order of time
	failures  []failure         // guarded by mu, in order of time
	responses map[string]string // guarded by mu: the latest answer to each order
	exited    bool              // guarded by mu: its output has ended
}

// Ack is an acknowledged increment.
type Ack struct {
	at    time.Duration
	Value int64
}

// failure is an increment that has failed.
type failure struct {
	at   time.Duration
	text string
}

// StartClients starts the clients one after the other: the interpreters would keep the processors busy, and
// cause elections.
func (s *Scenario) StartClients(t testing.TB, libraries []Library, sentinels []string, as deployment.Credentials) {
	t.Helper()
	for _, l := range libraries {
		s.Clients = append(s.Clients, s.startClient(t, l, sentinels, as))
	}
}

// runConcurrently calls f for all numbers below n at the same time, and stops the test if it has failed.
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

// startClient starts a client program and waits until it has incremented and read its counter. An
// election makes some libraries fail and others count twice: then it starts the program again with
// another counter. A counter that is too low always fails the test.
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
			s.T.Errorf("%s reads %q after its first increment, want 1", l.Name, read)
		}
		if n == times {
			t.Fatalf("%s reads %q after its first increment, want 1 (%v)", l.Name, read, err)
		}
		t.Logf("%s is started again: it reads %q after its first increment (%v)", l.Name, read, err)
		c.kill()
	}
}

// StartClient starts a client program with the addresses of Sentinels, and ends it with the test.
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

// listen records the output of the program until it ends.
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

// Request sends an order to the program and waits for its answer. It repeats an order that has failed
// until the limit, because most libraries do not repeat commands.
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
			t.Fatalf("%s: %s: not within %v: %s", c.Name, order, limit, answer)
		}
	}
}

// Quit ends the program and waits for its end.
func (c *Client) Quit(t testing.TB) {
	t.Helper()
	if _, err := io.WriteString(c.stdin, "quit\n"); err != nil {
		t.Errorf("%s: quit: %v", c.Name, err)
		return
	}
	c.await(t, "done", RecoveryTimeout)
}

// await waits for an event that is not about increments.
func (c *Client) await(t testing.TB, event string, limit time.Duration) string {
	t.Helper()
	answer, err := c.response(event, limit)
	if err != nil {
		t.Fatalf("%s says no %s within %v: %v", c.Name, event, limit, err)
	}
	return answer
}

// response returns the program's answer to an event, or an error that says why there is none.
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
			return nil // nothing will come
		}
		return errors.New("not yet: " + c.lastFailure())
	})
	if ended {
		return "", errors.New("it has ended: " + c.stderr())
	}
	return answer, err
}

// stderr returns the end of the program's standard error.
func (c *Client) stderr() string {
	text, _ := os.ReadFile(c.stderrPath)
	return string(text[max(0, len(text)-2000):])
}

// lastFailure returns the text of the latest failure. The caller holds the lock.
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

// Tally returns how many of the client's increments were acknowledged, and how many of these are
// lost.
func (c *Client) Tally() (acknowledged, lost int) {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	return countLost(c.Acks, c.Counter)
}

// last returns the latest acknowledged number, 0 if there is none.
func (c *Client) last() int64 {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	if len(c.Acks) == 0 {
		return 0
	}
	return c.Acks[len(c.Acks)-1].Value
}

// CheckResumed returns an error unless n increments were acknowledged after the instant.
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

// Outage returns the longest time without an acknowledgement between two instants.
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
	if countAfter(c.Acks, to) == 0 { // nor later: it had not come back
		longest = max(longest, to-last)
	}
	return longest
}

// failed returns the number of failures between two instants, by text.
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

// countLost returns how many increments were acknowledged, and how many of these are lost. end is the
// final value of the counter. An acknowledged number, or end, that is lower than earlier
// acknowledged numbers shows that these were lost.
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
	if end < math.MaxInt64 { // the end is known
		drop(end + 1)
	}
	return len(acks), lost
}

// Repeated reports whether the counter has grown between two instants by more than what was
// acknowledged and what has failed.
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
