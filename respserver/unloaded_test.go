package respserver_test

import (
	"testing"

	"github.com/holdfast/holdfast/internal/redis/resp"
)

// If the keyspace is unloaded for a snapshot after a pipeline has passed the LOADING check, its
// reads must not report keys as missing. The fake node's role stays unchanged to model that race.
func TestReadsOfAnUnloadedStoreAnswerLoading(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.dial(t).want("SET k v", "OK")
	r.node.store.Unload()
	for _, line := range []string{"GET k", "KEYS *"} {
		p := r.dial(t)
		p.send(line)
		if got := string(p.read().Bytes()); got != string(resp.ErrLoading) {
			t.Errorf("%s: got %q", line, got)
		}
	}
}
