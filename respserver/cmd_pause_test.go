package respserver_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

// CLIENT PAUSE WRITE blocks the same commands as in redis-server: writes, including queued ones,
// and PUBLISH. Other commands are still served.
func TestWritePauseMatchesRedis(t *testing.T) {
	redis, w := testkit.StartRedis(t), startFullStack(t)
	lines := []string{
		"PING", "GET a", "SET a 1", "GETEX a", "DEL a", "PUBLISH c x", "MULTI\nGET a\nEXEC", "MULTI\nSET a 1\nDISCARD", "CLIENT ID", "EXPIRE a 1", "CONFIG GET port",
	}
	held := func(addr string) (list []string) {
		admin := dialPeer(t, addr)
		admin.want("CLIENT PAUSE 3600000 WRITE", "OK")
		others := make([]*peer, len(lines))
		for i, line := range lines {
			others[i] = dialPeer(t, addr)
			others[i].do("CLIENT SETNAME n" + string(rune('a'+i)))
			others[i].send(append(strings.Split(line, "\n"), "ECHO the-end")...)
		}
		last := dialPeer(t, addr)
		last.want("PING", "PONG")
		const writers = 6
		testkit.Eventually(t, testTimeout, "the writers are blocked", func() error {
			list = list[:0]
			for line := range strings.Lines(admin.do("CLIENT LIST")) {
				if _, name, _ := strings.Cut(line, " name=n"); strings.Contains(line, " flags=b ") || strings.Contains(line, " flags=xb ") {
					list = append(list, lines[name[0]-'a'])
				}
			}
			slices.Sort(list)
			return testkit.Check(len(list) == writers, "%d clients are blocked: %q", len(list), list)
		})
		admin.want("CLIENT UNPAUSE", "OK")
		for _, p := range others {
			p.replies(0)
		}
		return list
	}
	if got, want := held(w.addr), held(redis.Addr()); !slices.Equal(got, want) {
		t.Errorf("blocked commands are %q, want %q", got, want)
	}
}
