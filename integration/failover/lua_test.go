package failover_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// P1, P6, P8: a script's writes are replicated, and loaded scripts and functions survive a
// failover. Replicas run read-only scripts.
func TestScriptsSurviveFailover(t *testing.T) {
	t.Parallel()
	c := harness.StartStableCluster(t, testkit.ClusterOptions{Args: []string{"--replica-mode", "redis"}})
	at := c.WaitHealthy(harness.Timeout)
	m := testkit.MustDial(t, c.Nodes[at].Addr())
	const take = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('incr', KEYS[2]) else return 0 end"
	loaded := string(m.MustDo(t, "SCRIPT", "LOAD", take).Text)
	m.MustDo(t, "SET", "lock", "token")
	m.MustDo(t, "EVAL", "return redis.call('incr', KEYS[1])", "1", "n")
	m.MustDo(t, "FUNCTION", "LOAD", "#!lua name=l\nredis.register_function('next', function(keys) return redis.call('incr', keys[1]) end)")
	if n := m.MustDo(t, "EVALSHA", loaded, "2", "lock", "n", "token").Int(); n != 2 {
		t.Fatalf("script returned %d, want 2", n)
	}

	replica := testkit.MustDial(t, c.Nodes[(at+1)%3].Addr())
	testkit.Eventually(t, harness.Timeout, "a replica runs the script", func() error {
		r, err := replica.Do("EVAL", "return redis.call('get', KEYS[1])", "1", "n")
		return errors.Join(err, testkit.Check(string(r.Text) == "2", "got %s", r))
	})
	if r, _ := replica.Do("EVALSHA", loaded, "2", "lock", "n", "token"); r.Err() == nil {
		t.Errorf("replica accepted a write script: %s", r)
	}

	c.Nodes[at].Kill9()
	next := harness.DialMaster(t, c)
	for i, call := range [][]string{
		{"EVALSHA", loaded, "2", "lock", "n", "token"},
		{"EVALSHA", "", "1", "n"},
		{"FCALL", "next", "1", "n"},
	} {
		if call[1] == "" {
			call[1] = string(next.MustDo(t, "EVAL", "return redis.sha1hex(ARGV[1])", "0", "return redis.call('incr', KEYS[1])").Text)
		}
		if r := next.MustDo(t, call...); r.String() != fmt.Sprint(":", i+3) {
			t.Errorf("%s after the failover = %s", call[0], r)
		}
	}
}
