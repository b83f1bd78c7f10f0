package respserver_test

import "testing"

// Pipelined scripts run once each and in order, even if large replies cause the rest of the
// pipeline to be deferred.
func TestLargeScriptRepliesAreAllSent(t *testing.T) {
	t.Parallel()
	const calls, size = 6, 9_000_000
	p := startFullStack(t).dial(t)
	for range calls {
		p.send("EVAL return{redis.call('incr','n'),('x'):rep(9e6)} 0")
	}
	p.send("GET n")
	for i := range calls {
		if e := p.read().Elems(); len(e) != 2 || e[0].Int64() != int64(i+1) || len(e[1].Bytes()) != size {
			t.Fatalf("reply %d has %d elements", i, len(e))
		}
	}
	p.wantAll("6")
}
