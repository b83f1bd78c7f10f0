package verify

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/store/session"
)

// The settings of the workload's policy. They are long enough to span restarts and failovers.
const (
	sessionTombstone = 10 * time.Second
	sessionMaxAge    = 8 * time.Second
	sessionBlock     = 5 * time.Second
)

// sessionProbe returns the cluster time in ms, whether KEYS[1] holds a value that is not anonymous,
// and whether KEYS[2] exists.
const sessionProbe = `local t = redis.call('TIME')
local present = (redis.call('GET', KEYS[1]) or 'null') ~= 'null'
return {t[1] * 1000 + math.floor(t[2] / 1000), present and 1 or 0, redis.call('EXISTS', KEYS[2])}`

// sessionChurn begins and ends many sessions, so that tombstones are dropped if maxmemory is low.
const sessionChurn = `for i = 1, 5000 do
redis.call('SET', ARGV[1] .. i, '"churn"') redis.call('DEL', ARGV[1] .. i) end`

// sessionsWorkload checks session policies. Each client logs in and keeps writing its session back,
// until well after a logout, a revocation or MAXAGE has ended it. Every command is followed by a
// read at the same cluster time, so the checks are exact even if clocks are wrong.
type sessionsWorkload struct{}

// login is the expected state of one session. Times are cluster times.
type login struct {
	key, owner string
	began      bool
	ends       time.Duration
	cause      string        // what ends the session
	blockEnds  time.Duration // 0 unless the owner was blocked
	dropped    int64         // the policy's count of dropped tombstones while the session was live
}

// An observation is the state right after a command.
type observation struct {
	now     time.Duration
	present bool
	dropped int64
}

func (sessionsWorkload) Run(ctx context.Context, e *Env) {
	for !administer(e, "SESSION", "POLICY", "SET", e.Name, "PREFIX", e.Name+":", "OWNER", "@json",
		"TOMBSTONE", fmt.Sprint(sessionTombstone.Seconds()), "MAXAGE", fmt.Sprint(sessionMaxAge.Seconds())) {
		if !e.Pause(ctx) {
			return
		}
	}

	var reader sync.WaitGroup
	defer reader.Wait()
	reader.Go(func() { readSessionsEverywhere(ctx, e) })

	const clients = 2
	var logins [clients]int
	driveClients(ctx, e, clients, func(id int, c *Client) {
		logins[id]++
		l := login{owner: fmt.Sprint(logins[id]*clients + id)}
		for l.key = e.Name + ":" + l.owner; l.step(e, c) && clock.Sleep(ctx, 200*time.Millisecond) && e.Pause(ctx); {
		}
	})
}

// next returns a random command, and what ends the session if the command does.
func (l *login) next(e *Env) (command []string, cause string) {
	const unreadable = "?"
	switch n := e.IntN(80); {
	case !l.began:
	case n == 0:
		return []string{"SESSION", "REVOKE", e.Name, l.owner}, "REVOKE"
	case n == 1:
		return []string{"SESSION", "REVOKE", e.Name, l.owner, "BLOCK", fmt.Sprint(sessionBlock.Seconds())}, "BLOCK"
	case n == 2:
		return []string{"DEL", l.key}, "DEL"
	case n == 3:
		return []string{"SET", l.key, "null", "EX", "1"}, "SET"
	case n == 4 && e.IntN(4) == 0:
		return []string{"EVAL", sessionChurn, "0", fmt.Sprint(l.key, ":", e.IntN(1<<30), ":")}, ""
	case n < 8:
		return []string{"SET", e.Name + ":lock", unreadable, "EX", "2"}, ""
	case n < 20:
		return []string{"SET", l.key, unreadable, "EX", "3600"}, ""
	case n < 35:
		return []string{"PERSIST", l.key}, ""
	}
	return []string{"SET", l.key, l.owner, "EX", "3600"}, ""
}

// observe executes a command and then reads the given key. The observation is nil if the command
// failed or is in doubt.
func observe(e *Env, c *Client, key string, command []string) (o *observation, rejected bool) {
	r := c.multiExec(command, []string{"EVAL", sessionProbe, "2", key, e.Name + ":lock"}, []string{"SESSION", "POLICY", "LIST"})
	if r.Outcome != testkit.Done || slices.ContainsFunc(r.Elems, func(r testkit.Reply) bool { return r.Err() != nil }) {
		return nil, r.Outcome == testkit.Rejected
	}
	policies := r.Elems[2].Elems
	own := slices.IndexFunc(policies, func(p testkit.Reply) bool { return string(p.Map()["name"].Text) == e.Name })
	probe, policy := r.Elems[1].Elems, policies[own].Map()
	if probe[2].Int() > policy["unreadable"].Int() {
		e.Violatef("revocation", "an unreadable key is not counted")
	}
	return &observation{time.Duration(probe[0].Int()) * time.Millisecond, probe[1].Int() == 1, policy["dropped"].Int()}, false
}

// step executes and checks one command. It returns false once nothing more can be checked.
func (l *login) step(e *Env, c *Client) bool {
	command, cause := l.next(e)
	o, rejected := observe(e, c, l.key, command)
	switch {
	case o == nil: // give up if the session may begin or end at an unknown time
		return rejected || l.began && cause == ""
	case !l.began:
		l.began, l.ends, l.cause = true, o.now+sessionMaxAge, "MAXAGE"
	case cause != "" && o.now < l.ends:
		l.ends, l.cause = o.now, cause
	}
	if o.now <= l.ends {
		l.dropped = o.dropped
	}
	if cause == "BLOCK" {
		l.blockEnds = o.now + sessionBlock
	}
	return l.check(e, o) && (l.blockEnds == 0 || l.logInAgain(e, c))
}

func (l *login) check(e *Env, o *observation) (more bool) {
	revoked, tombstone := l.cause == "REVOKE" || l.cause == "BLOCK", sessionTombstone
	if revoked {
		tombstone = session.RevocationSeconds * time.Second
	}
	switch age := o.now - l.ends; {
	case age < 0 && !o.present:
		e.Violatef("P1", "%s was lost %v before MAXAGE", l.key, -age)
	case age >= tombstone, age >= 2*sessionTombstone && !o.present:
		e.Count("sessions: stayed ended after " + l.cause)
	case age < 0, !o.present:
		return true
	case !revoked && o.dropped > l.dropped:
		e.Count("sessions: returned after its tombstone was dropped")
	default:
		e.Violatef("P4", "%s was read %v after %s had ended it", l.key, age, l.cause)
	}
	return false
}

// logInAgain checks that a session with a new ID begins if and only if the block has ended.
func (l *login) logInAgain(e *Env, c *Client) (more bool) {
	key := fmt.Sprint(l.key, ":new", e.IntN(1<<30))
	switch o, _ := observe(e, c, key, []string{"SET", key, l.owner, "EX", "1"}); {
	case o == nil:
	case o.present != (o.now >= l.blockEnds):
		e.Violatef("revocation", "%s exists: %t, %v after the end of its owner's block", key, o.present, o.now-l.blockEnds)
		return false
	case o.present:
		l.blockEnds = 0
		e.Count("sessions: logged in after a block")
	default:
		e.Count("sessions: login was blocked")
	}
	return true
}

// Check has nothing to do, because Run checks each reply.
func (sessionsWorkload) Check(*Env) {}
