package verify

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit"
)

// StandbyPolicy is the directive that both clusters of a pair need for Switchover. Its tombstones
// expire long before a run ends, unless a revocation extends them.
const StandbyPolicy = "session-policy pair PREFIX pair: OWNER @json TOMBSTONE 1"

// Switchover returns the workload that checks revocations across planned promotions of a standby.
func Switchover() Definition {
	return Definition{"switchover", func() Workload { return switchoverWorkload{} }}
}

// switchoverWorkload revokes users, and keeps writing their sessions back on whichever cluster is
// the primary.
type switchoverWorkload struct{}

// lateWrite is a write by a revoked user.
type lateWrite struct {
	key, owner string
	stored     bool // the write must succeed, because the user's block was lifted
}

func (switchoverWorkload) Run(ctx context.Context, e *Env) {
	const clients = 2
	var users [clients]int
	var writes [clients][]lateWrite
	driveClients(ctx, e, clients, func(id int, c *Client) {
		if len(writes[id]) == 0 || e.IntN(4) == 0 {
			users[id]++
			writes[id] = append(writes[id], revokeUser(e, c, fmt.Sprint(users[id]*clients+id))...)
		} else {
			writes[id][e.IntN(len(writes[id]))].check(e, c)
		}
		clock.Sleep(ctx, 100*time.Millisecond)
	})
}

// revokeUser ends two sessions of a new user, one by a logout and one by a revocation. It returns
// the writes whose outcome is then known.
func revokeUser(e *Env, c *Client, owner string) []lateWrite {
	prefix := "pair:" + owner
	revoked := lateWrite{key: prefix + ":revoked", owner: owner}
	loggedOut := lateWrite{key: prefix + ":logged-out", owner: owner}
	login := lateWrite{key: prefix + ":new", owner: owner}

	// A standby receives only the net effect of a transaction, and has no tombstone for a session
	// that no request could have loaded. The logins must therefore come first.
	if c.Do("MSET", revoked.key, owner, loggedOut.key, owner).Outcome != testkit.Done {
		return nil
	}
	r := c.multiExec(
		[]string{"DEL", loggedOut.key},
		[]string{"SESSION", "REVOKE", "pair", owner, "BLOCK", "3600"},
	)
	if r.Outcome != testkit.Done || r.Elems[1].Err() != nil {
		return nil
	}
	if e.IntN(2) == 0 {
		return []lateWrite{login}
	}

	// Without the block, only the tombstones protect the ended sessions.
	if c.Do("SESSION", "REVOKE", "pair", owner, "BLOCK", "0").Outcome != testkit.Done {
		return []lateWrite{revoked, loggedOut}
	}
	login.stored = true
	return []lateWrite{revoked, loggedOut, login}
}

func (w lateWrite) check(e *Env, c *Client) {
	r := c.Do("EVAL", writeBack, "1", w.key, w.owner)
	if r.Outcome != testkit.Done {
		return
	}
	if stored := r.Elems[1].Int() == 1; stored != w.stored {
		e.Violatef("revocation", "a write of %s after its owner's revocation was stored: %t", w.key, stored)
		return
	}
	e.Count("switchover: revocation held")
}

// Check has nothing to do, because Run checks each reply.
func (switchoverWorkload) Check(*Env) {}
