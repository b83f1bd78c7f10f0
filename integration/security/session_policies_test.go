package security_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// P7: SESSION requires access to the policy's whole prefix. It reveals no key names, and owners do
// not appear in diagnostics, even if other arguments are shown.
func TestSessionCommandsKeepSecrets(t *testing.T) {
	t.Parallel()
	const token, owner = "bearer-token", "alice@example.com"
	c := testkit.StartCluster(t, testkit.ClusterOptions{Size: 1, Args: []string{"--shown-arguments", "all"}})
	admin, monitor := harness.DialMaster(t, c), harness.DialMaster(t, c)
	admin.MustDo(t, strings.Fields("SESSION POLICY SET web PREFIX sess: OWNER @json TOMBSTONE 60")...)
	admin.MustDo(t, "SET", "sess:"+token, `"`+owner+`"`)
	admin.MustDo(t, "SLOWLOG", "RESET")
	admin.MustDo(t, "CONFIG", "SET", "slowlog-log-slower-than", "0")
	monitor.MustDo(t, "MONITOR")

	var shown strings.Builder
	commands := []string{"POLICY LIST", "DRYRUN PREFIX sess: OWNER @json", "LIST web " + owner, "REVOKE web " + owner}
	for i, user := range []struct{ rules, want string }{
		{"+@all ~other:*", "POLICY"},
		{"+@all ~sess:b*", "POLICY"},
		{"+@all -@dangerous ~*", ""},
		{"+get ~sess:* (+session|list +session|revoke ~other:*)", ""},
		{"+@all -@admin %R~se*", "DRYRUN LIST"},
		{"+@write ~sess:*", "REVOKE"},
	} {
		name, client := fmt.Sprint("user", i), harness.DialMaster(t, c)
		admin.MustDo(t, strings.Fields("ACL SETUSER "+name+" on nopass "+user.rules)...)
		client.MustDo(t, "AUTH", name, "any")
		for _, line := range commands {
			args := strings.Fields("SESSION " + line)
			reply, err := client.Do(args...)
			if permitted := strings.Contains(user.want, args[1]); permitted && err != nil || !permitted && !strings.Contains(fmt.Sprint(err), "NOPERM") {
				t.Errorf("%s with %s: %v, %v", args[1], user.rules, reply, err)
			}
			fmt.Fprintln(&shown, reply, err)
		}
	}
	_, metrics := harness.MustHTTPGet(t, c.Nodes[0].MetricsURL()+"/metrics")
	fmt.Fprintln(&shown, admin.MustDo(t, "SLOWLOG", "GET", "-1"), admin.MustDo(t, "ACL", "LOG"), metrics, c.Nodes[0].Tail(1<<20))
	for admin.MustDo(t, "ECHO", "the last command"); !strings.Contains(shown.String(), "the last command"); {
		line, err := monitor.Read()
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprintln(&shown, line)
	}
	if text := shown.String(); strings.Contains(text, token) || strings.Contains(text, owner) || !strings.Contains(text, "REVOKE") {
		t.Errorf("a key name or an owner was revealed, or the commands were not recorded:\n%s", text)
	}
}
