package respserver_test

import (
	"testing"

	"github.com/holdfast/holdfast/internal/redis/resp"
)

// A pipeline that passed the LOADING check before the keys were dropped for a snapshot never reports
// them as missing. The role of the fake node stays as it was, which models that race.
func TestReadsOfAnUnloadedStoreAnswerLoading(t *testing.T) {
	r := start(t)
	p := r.dial(t)
	p.want("SET k v", "OK")
	r.node.store.Unload()
	for _, line := range []string{"GET k", "KEYS *"} {
		p.send(line)
		if got := string(p.read().Bytes()); got != string(resp.ErrLoading) {
			t.Errorf("%s: got %q", line, got)
		}
	}
}
