package verify

import (
	"context"
	"fmt"
	"strconv"
	"sync"

	"github.com/holdfast/holdfast/internal/testkit"
)

const (
	// renewalTolerance is the policy's TOUCHAFTER, in ms.
	renewalTolerance = 2000
	// renewalEpoch is the first expire time of each key, in Unix ms. It is centuries away, so the
	// checks hold even if clocks are wrong.
	renewalEpoch = 10_000_000_000_000
)

// renewalProbe returns a key's value and expire time. It writes, so its result is never stale.
const renewalProbe = `redis.call('DEL', KEYS[1] .. ':absent')
return {redis.call('GET', KEYS[1]) or '', redis.call('PEXPIRETIME', KEYS[1])}`

// renewalsWorkload checks that TOUCHAFTER skips no command that should have been a write. Each key
// has one user, who sends pipelines over either of two connections. A renewal may therefore follow
// a write that is still in flight, or reach a deposed master that has missed the last write.
type renewalsWorkload struct{}

// renewedKey is the state that a key would have without TOUCHAFTER.
type renewedKey struct {
	name       string
	value      string // "" if the key does not exist
	expireTime int64
}

func (renewalsWorkload) Run(ctx context.Context, e *Env) {
	var running sync.WaitGroup
	defer running.Wait()
	for user := range 2 {
		running.Go(func() { renewKeys(ctx, e, user) })
	}

	// The checks also hold without the policy, which is rejected until all nodes are upgraded.
	for e.Pause(ctx) {
		accepted := administer(e, "SESSION", "POLICY", "SET", e.Name, "PREFIX", e.Name+":", "IDLENGTH", "8",
			"TOMBSTONE", "0", "TOUCHAFTER", strconv.Itoa(renewalTolerance/1000))
		if accepted {
			return
		}
	}
}

// renewKeys runs one user, who moves on to a new key whenever a command is in doubt.
func renewKeys(ctx context.Context, e *Env, user int) {
	clients := [2]*Client{e.Client(2 * user), e.Client(2*user + 1)}
	defer clients[0].Close()
	defer clients[1].Close()

	for serial := 0; ctx.Err() == nil; serial++ {
		k := renewedKey{name: fmt.Sprintf("%s:%d-%06d", e.Name, user, serial), expireTime: renewalEpoch}
		for known := true; known && e.Pause(ctx); {
			known = k.write(e, clients[e.IntN(2)]) && k.probe(e, clients[e.IntN(2)])
		}
	}
}

// write sends a random pipeline, and reports whether the key's state is still known.
func (k *renewedKey) write(e *Env, c *Client) bool {
	commands := make([][]string, 1+e.IntN(3))
	for i := range commands {
		commands[i] = k.randomCommand(e)
	}

	for i, r := range c.Pipeline(commands...) {
		if r.Outcome == testkit.Unknown {
			return false
		}
		if r.Outcome == testkit.Done && !k.apply(commands[i], r.Reply) {
			e.Violatef("P2", "%v replied %v, which contradicts the earlier writes", commands[i], r.Reply)
			return false
		}
	}
	return true
}

// randomCommand returns a command whose last argument, except for DEL, is an expire time.
func (k *renewedKey) randomCommand(e *Env) []string {
	at := fmt.Sprint(k.expireTime + int64(e.IntN(renewalTolerance)-renewalTolerance/4))
	switch n := e.IntN(12); {
	case n == 0:
		return []string{"DEL", k.name}
	case n < 4:
		return []string{"PEXPIREAT", k.name, at}
	case n < 6:
		return []string{"GETEX", k.name, "PXAT", at}
	}
	return []string{"SET", k.name, strconv.Itoa(e.IntN(2)), "GET", "PXAT", at}
}

// apply records a successful command, and reports whether its reply is correct.
func (k *renewedKey) apply(command []string, reply testkit.Reply) bool {
	correct := string(reply.Text) == k.value
	if reply.Type == ':' {
		correct = (reply.Int() == 1) == (k.value != "")
	}

	switch command[0] {
	case "DEL":
		k.value = ""
		return correct
	case "SET":
		k.value = command[2]
	}
	k.expireTime, _ = strconv.ParseInt(command[len(command)-1], 10, 64) // see randomCommand
	return correct
}

// probe compares the stored key with k, and returns false after a violation.
func (k *renewedKey) probe(e *Env, c *Client) bool {
	r := c.Do("EVAL", renewalProbe, "1", k.name)
	if r.Outcome != testkit.Done {
		return true
	}

	value, early := string(r.Elems[0].Text), k.expireTime-r.Elems[1].Int()
	switch {
	case value != k.value:
		e.Violatef("P1", "%s holds %q instead of %q", k.name, value, k.value)
		return false
	case value == "":
	case early < 0 || early >= renewalTolerance:
		e.Violatef("P4", "%s expires %+d ms from the requested time", k.name, -early)
		return false
	case early > 0:
		e.Count("renewals: skipped")
	default:
		e.Count("renewals: written")
	}
	return true
}

// Check has nothing to do, because Run checks each reply.
func (renewalsWorkload) Check(*Env) {}
