package testkit

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
)

// Retry calls run until it passes, at most maxAttempts times, and fails the test if it never does.
// It is meant for conditions that machine load can violate intermittently but a bug would violate
// every time, such as a time limit or stable leadership. Safety violations (a lost write, a stale
// read, two masters) must be reported on the parent test, which stops further attempts.
//
// Each attempt gets a separate testing.TB, whose cleanups run before the next attempt. Errors from
// failed attempts are logged.
func Retry(t testing.TB, maxAttempts int, run func(t testing.TB)) {
	t.Helper()
	for n := 1; ; n++ {
		try := &attempt{TB: t}
		try.run(run)
		switch {
		case !try.Failed() || t.Failed():
			return
		case n == maxAttempts:
			t.Fatalf("all %d attempts failed, last error: %s", maxAttempts, try.errors())
			return
		}
		t.Logf("attempt %d of %d: %s", n, maxAttempts, try.errors())
	}
}

// attempt is the testing.TB for one attempt. Like testing.T, it is safe for concurrent use.
type attempt struct {
	testing.TB

	mu struct {
		sync.Mutex
		failed  bool
		errors  []string
		cleanup []func()
	}
}

// run calls f and then the cleanups, each in a separate goroutine that FailNow can terminate.
func (t *attempt) run(f func(t testing.TB)) {
	t.await(func() { f(t) })
	for {
		t.mu.Lock()
		n := len(t.mu.cleanup)
		if n == 0 {
			t.mu.Unlock()
			return
		}
		last := t.mu.cleanup[n-1]
		t.mu.cleanup = slices.Delete(t.mu.cleanup, n-1, n)
		t.mu.Unlock()
		t.await(last)
	}
}

// await runs f in a new goroutine and waits for it to finish.
func (t *attempt) await(f func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		f()
	}()
	<-done
}

func (t *attempt) fail(text string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mu.failed = true
	if len(text) > 0 {
		t.mu.errors = append(t.mu.errors, strings.TrimSpace(text))
	}
}

// errors returns the messages of all failures.
func (t *attempt) errors() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return strings.Join(t.mu.errors, "; ")
}

func (t *attempt) Cleanup(f func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mu.cleanup = append(t.mu.cleanup, f)
}

func (t *attempt) Failed() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.mu.failed
}

func (t *attempt) Fail()                             { t.fail("") }
func (t *attempt) Error(args ...any)                 { t.fail(fmt.Sprintln(args...)) }
func (t *attempt) Errorf(format string, args ...any) { t.fail(fmt.Sprintf(format, args...)) }

func (t *attempt) FailNow() {
	t.Fail()
	runtime.Goexit()
}

func (t *attempt) Fatal(args ...any) {
	t.Error(args...)
	runtime.Goexit()
}

func (t *attempt) Fatalf(format string, args ...any) {
	t.Errorf(format, args...)
	runtime.Goexit()
}
