package security_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// P7: an application works with least-privilege users on both ports. Each user is unknown on the
// other port, and the default user is disabled.
func TestLeastPrivilegeUsers(t *testing.T) {
	t.Parallel()
	c := testkit.NewCluster(t, testkit.ClusterOptions{Size: 1, Args: []string{
		"--user", "default off",
		"--user", "shop on >data ~session* +hello +auth +client +ping +select +get +set +del +exists",
		"--sentinel-acl-user", "default off",
		"--sentinel-acl-user", "finder on >sentinel &* +hello +client +ping +subscribe +sentinel|get-master-addr-by-name +sentinel|sentinels",
	}})
	c.Nodes[0].Start()
	client := redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName: testkit.MasterName, SentinelAddrs: c.Sentinels(), SentinelUsername: "finder", SentinelPassword: "sentinel",
		Username: "shop", Password: "data", DB: 3, ClientName: "shop",
	})
	t.Cleanup(func() { _ = client.Close() })
	ctx := t.Context()
	testkit.Eventually(t, harness.Timeout, "the first write", func() error { return client.Set(ctx, "session:1", "alice", time.Hour).Err() })
	if got, err := client.Get(ctx, "session:1").Result(); got != "alice" || err != nil {
		t.Errorf("GET: %q, %v", got, err)
	}
	if n, err := client.Exists(ctx, "session:1", "session:2").Result(); n != 1 || err != nil {
		t.Errorf("EXISTS: %d, %v", n, err)
	}
	if n, err := client.Del(ctx, "session:1").Result(); n != 1 || err != nil {
		t.Errorf("DEL: %d, %v", n, err)
	}
	for name, err := range map[string]error{
		"another key": client.Get(ctx, "cart:1").Err(), "FLUSHALL": client.FlushAll(ctx).Err(), "KEYS": client.Keys(ctx, "*").Err(),
		"INFO": client.Info(ctx).Err(), "ACL LIST": client.ACLList(ctx).Err(), "CONFIG GET": client.ConfigGet(ctx, "*").Err(),
	} {
		if err == nil || errors.Is(err, redis.Nil) || !strings.HasPrefix(err.Error(), "NOPERM ") {
			t.Errorf("%s: %v", name, err)
		}
	}
	for addr, login := range map[string][2]string{c.Nodes[0].Addr(): {"finder", "sentinel"}, c.Nodes[0].SentinelAddr(): {"shop", "data"}} {
		if r, _ := testkit.MustDial(t, addr).Do("AUTH", login[0], login[1]); !strings.HasPrefix(r.String(), "-WRONGPASS ") {
			t.Errorf("%s on %s: %v", login[0], addr, r)
		}
	}
}

// P7: the Spring user in docs/reference/users.md cannot access any other keys or channels.
// The tests in integration/stacks check that the user is sufficient.
func TestDocumentedSpringUserIsConfined(t *testing.T) {
	t.Parallel()
	rules := harness.Between(t, harness.ReadRepoFile(t, "docs/reference/users.md"), "\nuser web ", "\n")
	c := testkit.StartCluster(t, testkit.ClusterOptions{Size: 1, Args: []string{"--user", "web " + rules}})

	const session = "spring:session:sessions:1"
	web := testkit.MustDial(t, c.Nodes[0].Addr())
	web.MustDo(t, "MSET", session, "1", "other", "1")
	web.MustDo(t, "AUTH", "web", "a-long-password")

	for _, command := range []string{
		"GET other", "SMEMBERS index:ada", "PUBLISH news 1", "SUBSCRIBE __keyevent@0__:set", "PSUBSCRIBE __keyevent@0__:*",
		"CONFIG GET notify-keyspace-events", "RESTORE other 0 x", "FLUSHALL", "RENAME " + session + " other",
	} {
		if r, _ := web.Do(strings.Fields(command)...); !strings.HasPrefix(r.String(), "-NOPERM ") {
			t.Errorf("%s: %v", command, r)
		}
	}

	if keys := web.MustDo(t, "KEYS", "*").Strings(); len(keys) != 1 || keys[0] != session {
		t.Errorf("KEYS * = %q, want only the session", keys)
	}
}
