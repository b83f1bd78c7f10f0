package command

import (
	"math/big"
	"time"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store"
)

// Wait is what a call waits for that has found nothing.
type Wait struct {
	Type store.Type // of the values that it takes elements of
	Keys [][]byte   // where it looks for them
	// Timeout is how long it waits, 0 for ever. It runs on the node that serves the client.
	Timeout time.Duration
	// Alone returns the same call for one of the keys alone.
	Alone func(key []byte) [][]byte
}

// Waits is Writes for a command that waits until there is something to take at one of its keys.
// apply takes it, or answers null if there is nothing. The timeout is the argument at a position,
// or that far from the end if it is negative. wait says all else of a call that parse accepts.
//
// The node that serves a client decides whether the call waits: see Request.Wait. In a transaction
// it does not.
func Waits[T any](timeout int, parse func(args [][]byte) (T, error), apply func(tx *store.Tx, op T) resp.Value, wait func(args [][]byte, op T) Wait) Handler {
	timeoutOf := func(args [][]byte) (time.Duration, error) { return parseTimeout(args[(timeout+len(args))%len(args)]) }
	h := Writes(func(args [][]byte) (T, error) {
		op, err := parse(args)
		if err == nil {
			_, err = timeoutOf(args)
		}
		return op, err
	}, apply)
	h.Wait = func(args [][]byte) Wait {
		op, _ := parse(args) // it was accepted before
		w := wait(args, op)
		w.Timeout, _ = timeoutOf(args)
		return w
	}
	return h
}

// maxTimeout is a timeout that nobody will see the end of.
const maxTimeout = 100 * 365 * 24 * time.Hour

// parseTimeout reads a timeout in seconds, which may have a fraction. As in Redis it is rounded up
// to milliseconds, and one that has no room in 64 bits counts as negative.
func parseTimeout(arg []byte) (time.Duration, error) {
	seconds, ok := parseFloat(arg)
	if !ok {
		return 0, resp.ErrTimeoutFloat
	}
	ms, accuracy := seconds.Mul(seconds, big.NewFloat(1000)).Int64()
	if accuracy == big.Below {
		ms++
	}
	if ms < 0 {
		return 0, resp.ErrTimeoutSign
	}
	return time.Duration(min(ms, maxTimeout.Milliseconds())) * time.Millisecond, nil
}

// Waiter is the call as one that waits. It shares no memory with c.
func (c *Call) Waiter(id store.WaitID) store.Waiter {
	args := make([][]byte, len(c.Args))
	for i, a := range c.Args {
		args[i] = own(a)
	}
	wait := c.Spec.Do.Wait(args)
	w := store.Waiter{ID: id, DB: c.DB, Type: wait.Type, User: c.User, Command: c.Spec.FullName(), Args: args}
	seen := make(map[string]bool, len(wait.Keys))
	for _, key := range wait.Keys {
		if name := string(key); !seen[name] {
			seen[name] = true
			w.Keys = append(w.Keys, name)
		}
	}
	return w
}
