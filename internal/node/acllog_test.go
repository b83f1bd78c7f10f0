package node

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

// Denials that are decided only when a command executes appear in the ACL LOG of the client's node.
func TestLateDenialsAreLogged(t *testing.T) {
	t.Parallel()
	all := trio(t, nil)
	master := waitMaster(t, all...)
	master.dial().MustDo(t, strings.Fields("SESSION POLICY SET web PREFIX sess: OWNER @json/0 TOMBSTONE 60")...)
	for _, m := range []*member{master, others(all, master)[0]} {
		admin, c, user := m.dial(), m.dial(), "app-"+m.cfg.NodeID
		admin.MustDo(t, "ACL", "SETUSER", user, "on", "nopass", "~own:*", "+@all")
		testkit.Eventually(t, soon, "AUTH succeeds", func() error { _, err := c.Do("AUTH", user, "x"); return err })
		for _, line := range []string{
			"SESSION LIST web 42", "SESSION REVOKE web 42", "SESSION DRYRUN PREFIX other: OWNER @json/0",
			"CLIENT TRACKING ON BCAST PREFIX cache:",
			"MULTI", "SESSION REVOKE web 42", "SET own:1 v",
		} {
			_, _ = c.Do(strings.Fields(line)...) // most of these are denied
		}
		admin.MustDo(t, "ACL", "SETUSER", user, "resetkeys")
		_, _ = c.Do("EXEC")
		var got []string
		for _, e := range admin.MustDo(t, "ACL", "LOG").Elems {
			f := e.Map()
			got = append(got, fmt.Sprintf("%d %s %s %s", f["count"].Int(), f["reason"].Text, f["context"].Text, f["object"].Text))
		}
		want := []string{"1 key multi own:1", "1 key multi sess:", "1 key toplevel cache:", "1 key toplevel other:", "2 key toplevel sess:"}
		if !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", m.cfg.NodeID, got, want)
		}
	}
}
