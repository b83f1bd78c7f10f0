package respserver_test

import (
	"sync/atomic"
	"testing"

	"github.com/holdfast/holdfast/internal/frontend/topology"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/respserver"
)

// As in Redis, a master that is out of memory rejects commands that add data, as well as any
// command sent after MULTI. Reads and deletions outside a transaction succeed. EXEC fails if a
// command queued earlier adds data. Rejected commands never reach the log.
func TestWritesAreRejectedWhenOutOfMemory(t *testing.T) {
	t.Parallel()
	const oom = "!OOM command not allowed when used memory > 'maxmemory'."
	var short atomic.Bool
	r := start(t, func(cfg *respserver.Config) {
		cfg.Table = fullTable(t)
		cfg.CheckMemory = func() error {
			if short.Load() {
				return resp.ErrOOM
			}
			return nil
		}
	})
	p, q, reads := r.dial(t), r.dial(t), r.dial(t)
	p.want("SET a 1", "OK")
	q.send("MULTI", "SET a 2", "DEL b")
	q.wantAll("OK", "QUEUED", "QUEUED")
	reads.send("MULTI", "GET a", "DEL b")
	reads.wantAll("OK", "QUEUED", "QUEUED")
	short.Store(true)
	batches := r.node.batches.Load()
	p.send("GET a", "SET a 3", "INCR a", "PING")
	p.wantAll("1", oom, oom, "PONG")
	q.send("EXEC", "MULTI", "GET a", "EXEC", "MULTI", "DISCARD")
	q.wantAll("!EXECABORT Transaction discarded because of: "+oom[1:], "OK", oom, execAbort, "OK", "OK")
	if n := r.node.batches.Load(); n != batches {
		t.Errorf("%d batches went to the log", n-batches)
	}
	reads.want("EXEC", "[1 :0]")
	p.want("DEL a", ":1")
	r.node.setRole(topology.Role{})
	r.dial(t).want("SET a 4", readOnly)
	r.node.setRole(topology.Role{Master: true})
	short.Store(false)
	p.want("SET a 5", "OK")
}
