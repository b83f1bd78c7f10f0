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
	t.Parallel()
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

// As in redis-server, CLIENT PAUSE WRITE blocks a script or function unless it declares no-writes.
func TestWritePauseSparesReadOnlyScripts(t *testing.T) {
	t.Parallel()
	const reads, writes = "#!lua flags=no-writes\nreturn 1", "#!lua\nreturn 1"
	const library = `#!lua name=l
		redis.register_function{function_name='reads', callback=function() return 1 end, flags={'no-writes'}}
		redis.register_function('writes', function() return 1 end)`
	for _, addr := range []string{testkit.StartRedis(t).Addr(), startFullStack(t).addr} {
		admin := testkit.MustDial(t, addr)
		admin.MustDo(t, "FUNCTION", "LOAD", library)
		readsSHA, writesSHA := admin.MustDo(t, "SCRIPT", "LOAD", reads), admin.MustDo(t, "SCRIPT", "LOAD", writes)
		admin.MustDo(t, "CLIENT", "PAUSE", "3600000", "WRITE")
		served := [][]string{
			{"EVAL", reads, "0"}, {"EVALSHA", strings.ToUpper(string(readsSHA.Text)), "0"}, {"FCALL", "Reads", "0"}, {"SCRIPT", "LOAD", writes},
		}
		c := testkit.MustDial(t, addr)
		for _, args := range slices.Concat(served, [][]string{{"MULTI"}}, served, [][]string{{"EXEC"}}) {
			c.MustDo(t, args...)
		}
		held := [][]string{{"EVAL", writes, "0"}, {"EVAL", "return 1", "0"}, {"EVALSHA", string(writesSHA.Text), "0"}, {"FCALL", "writes", "0"}}
		for _, args := range held {
			if err := testkit.MustDial(t, addr).Send(args...); err != nil {
				t.Fatal(err)
			}
		}
		testkit.Eventually(t, testTimeout, "the other scripts are blocked", func() error {
			n := strings.Count(string(admin.MustDo(t, "CLIENT", "LIST").Text), " flags=b ")
			return testkit.Check(n == len(held), "%d clients are blocked", n)
		})
		admin.MustDo(t, "CLIENT", "UNPAUSE")
	}
}
