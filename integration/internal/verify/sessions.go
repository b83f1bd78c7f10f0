package verify

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit"
)

// The settings of the workload's policy. They are long enough to span restarts and failovers.
const (
	sessionTombstone = 10 * time.Second
	sessionMaxAge    = 8 * time.Second
)

// sessionProbe returns the cluster time in ms, and whether a key has the given value.
const sessionProbe = `local t = redis.call('TIME')
return {t[1] * 1000 + math.floor(t[2] / 1000), redis.call('GET', KEYS[1]) == ARGV[1] and 1 or 0}`

// sessionsWorkload checks session policies. Each client logs in and keeps writing its session back,
// until well after a logout, a revocation or MAXAGE has ended it. Every command is followed by a
// read at the same cluster time, so the checks are exact even if clocks are wrong.
type sessionsWorkload struct{}

// login is the expected state of one session. Times are cluster times.
type login struct {
	key, owner string
	began      bool
	ends       time.Duration
	cause      string // what ends the session
}

func (sessionsWorkload) Run(ctx context.Context, e *Env) {
	for !administer(e, "SESSION", "POLICY", "SET", e.Name, "PREFIX", e.Name+":", "OWNER", "@json",
		"TOMBSTONE", fmt.Sprint(sessionTombstone.Seconds()), "MAXAGE", fmt.Sprint(sessionMaxAge.Seconds())) {
		if !e.Pause(ctx) {
			return
		}
	}
	const clients = 2
	var logins [clients]int
	driveClients(ctx, e, clients, func(id int, c *Client) {
		logins[id]++
		l := login{owner: fmt.Sprint(logins[id]*clients + id)}
		for l.key = e.Name + ":" + l.owner; l.step(e, c) && clock.Sleep(ctx, 200*time.Millisecond) && e.Pause(ctx); {
		}
	})
}

// next returns a random command, and reports whether it ends the session.
func (l *login) next(e *Env) (command []string, logout bool) {
	logouts := [][]string{{"SESSION", "REVOKE", e.Name, l.owner}, {"DEL", l.key}, {"SET", l.key, "null", "EX", "1"}}
	switch n := e.IntN(60); {
	case l.began && n < len(logouts):
		return logouts[n], true
	case l.began && n < 20:
		return []string{"PERSIST", l.key}, false
	}
	return []string{"SET", l.key, l.owner, "EX", "3600"}, false
}

// step executes and checks one command. It returns false once nothing more can be checked.
func (l *login) step(e *Env, c *Client) bool {
	command, logout := l.next(e)
	r := c.multiExec(command, []string{"EVAL", sessionProbe, "1", l.key, l.owner})
	if r.Outcome != testkit.Done || slices.ContainsFunc(r.Elems, func(r testkit.Reply) bool { return r.Err() != nil }) {
		// Give up if the session may begin or end at an unknown time.
		return r.Outcome == testkit.Rejected || l.began && !logout
	}
	now, present := time.Duration(r.Elems[1].Elems[0].Int())*time.Millisecond, r.Elems[1].Elems[1].Int() == 1
	switch {
	case !l.began:
		l.began, l.ends, l.cause = true, now+sessionMaxAge, "MAXAGE"
	case logout && now < l.ends:
		l.ends, l.cause = now, command[0]
	}
	switch {
	case now >= l.ends+sessionTombstone:
		e.Count("sessions: stayed ended after " + l.cause)
	case now >= l.ends && present:
		e.Violatef("P4", "%s was read %v after %s had ended it", l.key, now-l.ends, l.cause)
	case now < l.ends && !present:
		e.Violatef("P1", "%s was lost %v before MAXAGE", l.key, l.ends-now)
	default:
		return true
	}
	return false
}

// Check has nothing to do, because Run checks each reply.
func (sessionsWorkload) Check(*Env) {}
