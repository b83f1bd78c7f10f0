package command

import (
	"math"
	"math/big"
	"time"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// Wait describes what a blocked call is waiting for.
type Wait struct {
	Type  store.Type // type of value that the call consumes
	Keys  [][]byte   // keys that the call waits on; empty if the call does not ask to block
	Group []byte     // see store.Waiter
	// Timeout is the maximum time to block, or 0 for no limit. The client's node enforces it.
	Timeout time.Duration
	// ForKey returns the call to execute when the given key is ready. It is set for writes.
	ForKey func(key []byte) [][]byte
	// Least, if not nil, returns a call that takes as little data as possible. It replaces ForKey
	// if earlier waiters have used up the work budget.
	Least func(key []byte) [][]byte
	// Resume returns the call to repeat whenever a key changes, given the state in which the call
	// found no data. It is set for reads.
	Resume func(r *store.Reader) [][]byte
}

// Waits is like Writes, but for a command that blocks until one of its keys has data. The timeout
// parameter is the index of the command's timeout argument, counted from the end if negative. The
// apply function pops the data, or replies with null if there is none. The wait function returns
// the Wait for a parsed call, leaving Timeout unset.
//
// The client's node decides whether a call may block; see Request.Wait. Calls in a transaction
// never block.
func Waits[T any](timeout int, parse func(args [][]byte) (T, error), apply func(tx *store.Tx, op T) resp.Value, wait func(args [][]byte, op T) Wait) Handler {
	given := func(args [][]byte) (time.Duration, error) { return parseTimeout(args[(timeout+len(args))%len(args)]) }
	h := Writes(func(args [][]byte) (T, error) {
		op, err := parse(args)
		if err == nil {
			_, err = given(args)
		}
		return op, err
	}, apply)
	h.Wait = func(args [][]byte) Wait {
		op, _ := parse(args) // Check has already validated args
		w := wait(args, op)
		w.Timeout, _ = given(args)
		return w
	}
	return h
}

// maxTimeout is the upper limit for timeouts. It is effectively infinite.
const maxTimeout = 100 * 365 * 24 * time.Hour

// parseTimeout parses a timeout in fractional seconds. As in Redis, the timeout is rounded up to
// whole milliseconds.
func parseTimeout(arg []byte) (time.Duration, error) {
	seconds, ok := parseFloat(arg)
	if !ok {
		return 0, resp.ErrTimeoutFloat
	}
	ms, accuracy := seconds.Mul(seconds, big.NewFloat(1000)).Int64()
	if accuracy == big.Below && ms < math.MaxInt64 {
		ms++
	}
	return timeoutOf(ms)
}

// timeoutOf validates a timeout in milliseconds.
func timeoutOf(ms int64) (time.Duration, error) {
	switch {
	case ms < 0:
		return 0, resp.ErrTimeoutSign
	case ms > math.MaxInt64-maxTimeout.Milliseconds(): // Redis adds the current time
		return 0, resp.ErrTimeoutRange
	}
	return time.Duration(min(ms, maxTimeout.Milliseconds())) * time.Millisecond, nil
}

// Wait returns what the call waits for if it finds no data. ok is false if the call never blocks.
// The arguments must have passed Handler.Check.
func (c *Call) Wait() (w Wait, ok bool) {
	if c.Spec.Do.Wait != nil {
		w = c.Spec.Do.Wait(c.Args)
	}
	return w, len(w.Keys) > 0
}

// MayBecomeWaiter reports whether the call is a write with valid arguments that may block.
func (c *Call) MayBecomeWaiter() bool {
	if do := &c.Spec.Do; do.Wait == nil || do.Apply == nil || !c.Spec.Accepts(len(c.Args)) || do.Check(c.Args) != nil {
		return false
	}
	_, ok := c.Wait()
	return ok
}

// Waiter converts a call for which MayBecomeWaiter is true to a store.Waiter. The result shares no
// memory with c.
func (c *Call) Waiter(id store.WaitID) store.Waiter {
	args := make([][]byte, len(c.Args))
	for i, a := range c.Args {
		args[i] = clone(a)
	}
	wait := c.Spec.Do.Wait(args)
	w := store.Waiter{ID: id, DB: c.DB, Type: wait.Type, Group: wait.Group, User: c.User, Command: c.Spec.FullName(), Args: args}
	seen := make(map[string]bool, len(wait.Keys))
	for _, key := range wait.Keys {
		if name := string(key); !seen[name] {
			seen[name] = true
			w.Keys = append(w.Keys, name)
		}
	}
	return w
}
