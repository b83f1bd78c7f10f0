package security_test

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// denyInScripts uses the admin connection to create a restricted user. It then runs scripts on addr
// to trigger every kind of ACL denial.
func denyInScripts(t *testing.T, admin *testkit.Client, addr string) {
	t.Helper()
	admin.MustDo(t, "ACL", "LOG", "RESET")
	admin.MustDo(t, "ACL", "SETUSER", "app", "on", ">pw",
		"~ok*", "&ok", "+@all", "-del", "-object|encoding")
	admin.MustDo(t, "FUNCTION", "LOAD", "REPLACE", "#!lua name=lib\n"+
		"redis.register_function('f', function() return redis.call('get', 'fn') end)")
	c := testkit.MustDial(t, addr)
	testkit.Eventually(t, harness.Timeout, "AUTH succeeds", func() error {
		_, err := c.Do("AUTH", "app", "pw")
		return err
	})
	c.MustDo(t, "CLIENT", "SETNAME", "scripter")
	for _, args := range [][]string{
		{"EVAL", "return redis.call('set', 'no', 1)", "0"},
		{"EVAL", "for i = 1, 3 do redis.pcall('DEL', 'ok') end", "0"},
		{"EVAL", "return redis.call('publish', 'ch', 'x')", "0"},
		{"EVAL", "return redis.call('object', 'encoding', 'ok')", "0"},
		{"EVAL", "return redis.acl_check_cmd('get', 'asked')", "0"},
		{"EVAL_RO", "return redis.call('get', 'ro')", "0"},
		{"FCALL", "f", "0"},
		{"MULTI"},
		{"EVAL", "return redis.call('get', 'tx')", "0"},
		{"EXEC"},
	} {
		_, _ = c.Do(args...) // most of these are denied
	}
}

// aclLog reads ACL LOG. For each entry, it returns the fields that can be compared across servers
// and, separately, the client-info field.
func aclLog(t *testing.T, c *testkit.Client) (entries, clients []string) {
	t.Helper()
	for _, e := range c.MustDo(t, "ACL", "LOG", "100").Elems {
		m := e.Map()
		entries = append(entries,
			fmt.Sprint(m["count"], m["reason"], m["context"], m["object"], m["username"]))
		clients = append(clients, string(m["client-info"].Text))
	}
	return entries, clients
}

// ACL denials inside scripts appear in ACL LOG as they do in Redis. They are counted only on the
// master, even if a replica forwarded the script.
func TestDenialsInScriptsAreLogged(t *testing.T) {
	t.Parallel()
	c := harness.StartStableCluster(t, testkit.ClusterOptions{})
	redis := testkit.StartRedis(t)
	reference := testkit.MustDial(t, redis.Addr())
	denyInScripts(t, reference, redis.Addr())
	want, _ := aclLog(t, reference)
	if len(want) != 7 {
		t.Fatalf("Redis logged %q", want)
	}
	at := c.WaitMaster(harness.Timeout)
	master, replica := c.Nodes[at], c.Nodes[(at+1)%len(c.Nodes)]
	admin := testkit.MustDial(t, master.Addr())
	for _, n := range []*testkit.Node{master, replica} {
		denyInScripts(t, admin, n.Addr())
		got, clients := aclLog(t, admin)
		if !slices.Equal(got, want) {
			t.Errorf("scripts sent to %s:\n got %q\nwant %q", n.ID, got, want)
		}
		for _, info := range clients {
			if strings.Contains(info, "name=scripter") != (n == master) {
				t.Errorf("scripts sent to %s: got client-info %q", n.ID, info)
			}
		}
	}
	counters := regexp.MustCompile(`acl_access_denied_(cmd|key|channel):\d+`)
	for n, want := range map[*testkit.Node]string{
		master: "cmd:8 key:8 channel:2", replica: "cmd:0 key:0 channel:0",
	} {
		found := counters.FindAllString(string(harness.MustQuery(t, n, "INFO", "stats").Text), -1)
		if got := strings.ReplaceAll(strings.Join(found, " "), "acl_access_denied_", ""); got != want {
			t.Errorf("%s: got counters %q, want %q", n.ID, got, want)
		}
	}
}
