package verify

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/holdfast/holdfast/internal/testkit"
)

// ShardPolicy is the directive that the shards need for the workloads of ForShards.
const ShardPolicy = "session-policy web PREFIX web: OWNER @json TOMBSTONE 3600"

// ForShards returns the workloads that support Target.Sharded.
func ForShards() []Definition {
	list := slices.DeleteFunc(All(), func(d Definition) bool {
		return !slices.Contains([]string{"register", "append", "bank", "queue", "stream", "lock", "expiry", "watch"}, d.Name)
	})
	return append(list, Definition{"revoke", func() Workload { return new(revokeWorkload) }})
}

// follow sends a command to addr and follows MOVED. On success, it returns the open connection to
// the node that executed the command.
func (t *Target) follow(addr string, args ...string) (*testkit.Client, testkit.Reply, error) {
	const maxRedirects = 4
	for redirects := 0; ; redirects++ {
		conn, err := t.Dial(addr)
		if err != nil {
			return nil, testkit.Reply{}, err
		}
		reply, err := conn.Do(args...)
		if err == nil {
			return conn, reply, nil
		}
		words := strings.Fields(string(reply.Text))
		if err = errors.Join(err, conn.Close()); len(words) != 3 || words[0] != "MOVED" || redirects == maxRedirects {
			return nil, reply, err
		}
		addr = words[2]
	}
}

// route executes a command on whichever shard serves its key, and reports whether it succeeded.
func (e *Env) route(args ...string) (testkit.Reply, bool) {
	conn, reply, err := e.follow(e.anyNode().Data, args...)
	if e.Event(e.Name, fmt.Sprintf("%s -> %.100v %v", commandText(args), reply, err)); err == nil {
		conn.Close()
	}
	return reply, err == nil
}

// writeBack saves a session, and returns whether it existed before and whether it exists afterward.
const writeBack = `local before = redis.call('EXISTS', KEYS[1])
redis.call('SET', KEYS[1], ARGV[1])
return {before, redis.call('EXISTS', KEYS[1])}`

// revokeWorkload checks that a successful SESSION REVOKE ends a user's sessions on all shards, and
// that their tombstones and the user's block migrate with the slots.
type revokeWorkload struct{ serial atomic.Int64 }

func (w *revokeWorkload) Run(ctx context.Context, e *Env) {
	driveClients(ctx, e, 2, func(int, *Client) {
		owner := fmt.Sprint(w.serial.Add(1))
		keys := slices.DeleteFunc([]string{"web:a" + owner, "web:b" + owner, "web:" + e.Name + owner}, func(key string) bool {
			_, ok := e.route("SET", key, owner)
			return !ok
		})
		revoke := []string{"SESSION", "REVOKE", "web", owner}
		if e.IntN(2) == 0 {
			revoke, keys = append(revoke, "BLOCK", "3600"), append(keys, "web:new"+e.Name+owner)
		}
		for revoked := false; !revoked && e.Pause(ctx); {
			_, revoked = e.route(revoke...)
		}
		for i := 0; i < len(keys) && e.Pause(ctx); i++ {
			switch r, ok := e.route("EVAL", writeBack, "1", keys[i], owner); {
			case !ok:
			case r.Elems[0].Int() == 1:
				e.Violatef("revocation", "%s survived %v", keys[i], revoke)
			case r.Elems[1].Int() == 1:
				e.Violatef("revocation", "%s could be written after %v", keys[i], revoke)
			default:
				e.Count("revoke: session stayed ended")
			}
		}
	})
}

// Check has nothing to do, because Run checks each reply.
func (*revokeWorkload) Check(*Env) {}
