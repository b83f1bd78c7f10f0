package main

import (
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast/holdfast"
	"github.com/holdfast/holdfast/holdfasttest"
	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/store/session"
)

const (
	webPolicy = "web PREFIX sess: OWNER @json/user TOMBSTONE 86400"
	loggedOut = "The user is logged out"
	// slowElections keeps an overloaded machine from causing elections.
	slowElections = "election-timeout 1500ms"
)

// send executes commands, each given as a line of words, and returns the last reply.
func send(t *testing.T, addr string, lines ...string) (reply testkit.Reply) {
	t.Helper()
	c := testkit.MustDial(t, addr)
	defer c.Close()
	for _, line := range lines {
		reply = c.MustDo(t, strings.Fields(line)...)
	}
	return reply
}

func replicaOf(c *holdfasttest.Cluster) *holdfasttest.Node {
	nodes := c.Nodes()
	if nodes[0] == c.Master() {
		return nodes[1]
	}
	return nodes[0]
}

func TestSessionRevokeEndsAllSessionsAndBlocks(t *testing.T) {
	t.Parallel()
	addr := holdfasttest.Start(t, "session-policy "+webPolicy).Addr()
	many := "MSET"
	for i := range 2500 {
		many += fmt.Sprintf(` sess:%d {"user":42}`, i)
	}
	send(t, addr, many, `SET sess:other {"user":7}`, "SESSION POLICY SET opaque PREFIX o: IDLENGTH 8 TOMBSTONE 60",
		"SELECT 3", "SESSION POLICY SET api PREFIX api: OWNER @json TOMBSTONE 86400", "SET api:1 42 EX 1000")

	listed := runProgram(t, nil, nil, "session", "list", "--owner", "42", "--server", addr)
	if listed.code != exitFailed || strings.Count(listed.stdout, "\nweb ") != 1000 || strings.Count(listed.stdout, "\napi ") != 1 {
		t.Errorf("list: exit code %d, output %.300s", listed.code, listed.stdout)
	}
	wantText(t, listed.stderr, "web: only the oldest 1,000", "opaque: skipped")
	runOn(t, addr, "session revoke --owner 24", exitFailed, "opaque: NOT CERTAIN: skipped")
	send(t, addr, "SESSION POLICY DEL opaque")
	runOn(t, addr, "session revoke --owner 24", exitOK, "NO SESSION WAS ENDED")

	revoked := runProgram(t, nil, nil, "session", "revoke", "--owner", "42", "--server", addr)
	wantText(t, revoked.stdout, "web: sessions ended: 2500", "api: sessions ended: 1", "blocked until", "--block 0", loggedOut)
	if left := send(t, addr, `SET sess:new {"user":42}`, "KEYS *").Strings(); revoked.code != exitOK || len(left) != 1 || left[0] != "sess:other" {
		t.Errorf("exit code %d; keys left after a blocked login: %.5q", revoked.code, left)
	}
	runOn(t, addr, "session list --owner 42", exitOK, "has no session")

	runOn(t, addr, "session revoke --owner 42 --block 0", exitOK, "Logins are not blocked")
	if got := send(t, addr, `SET sess:newer {"user":42}`, "EXISTS sess:newer"); got.Int() != 1 {
		t.Error("the block was not lifted")
	}
}

func TestSessionRevokeExplainsWhyItIsNotCertain(t *testing.T) {
	t.Parallel()
	addr := holdfasttest.Start(t).Addr()
	const revoke = "session revoke --owner 42"
	runOn(t, addr, "session revoke", exitUsage, "--owner is required")
	runOn(t, addr, revoke+" --block 500ms", exitUsage, "whole number of seconds")
	runOn(t, addr, revoke, exitFailed, "has no session policy")

	send(t, addr, "SESSION POLICY SET opaque PREFIX o: IDLENGTH 8 TOMBSTONE 60")
	runOn(t, addr, revoke, exitFailed, "without an OWNER")

	send(t, addr, "SESSION POLICY SET web PREFIX sess: OWNER @json/user TOMBSTONE 0")
	runOn(t, addr, revoke+" --policy wbe", exitFailed, "the cluster has: opaque, web")
	runOn(t, addr, revoke+" --policy opaque", exitFailed, "without an OWNER")
	runOn(t, addr, revoke+" --policy web", exitFailed, "--block 24h")
	runOn(t, addr, revoke+" --policy web --block 24h", exitOK, "")

	// One policy's doubts do not keep another policy's sessions alive.
	send(t, addr, "SESSION POLICY SET api PREFIX api: OWNER @json TOMBSTONE 60", "SET api:1 ?", `SET sess:1 {"user":7}`)
	o := runProgram(t, nil, nil, "session", "revoke", "--owner", "7", "--block", "24h", "--server", addr)
	wantText(t, o.stdout, "api: NOT CERTAIN: unreadable keys: 1", "web: sessions ended: 1", "MAY STILL BE LOGGED IN")
	if o.code != exitFailed || strings.Contains(o.stdout, loggedOut) {
		t.Errorf("got %+v, want a failure", o)
	}
}

func TestUncertaintyOfOlderOrBusyClusters(t *testing.T) {
	t.Parallel()
	name := resp.BulkString
	uncertain := resp.Map(name("certain"), resp.Zero)
	dropping := resp.Map(name("state"), name("ready"), name("tombstone"), resp.Int(60), name("dropped"), resp.One)
	for want, c := range map[string]struct {
		result, policy resp.Value
		pending        bool
	}{
		"apply level 2":  {result: resp.Map(name("ended"), resp.One)},
		"still capping":  {uncertain, resp.Map(name("state"), name("capping")), true},
		"were dropped":   {uncertain, dropping, false},
		"on every shard": {result: uncertain, pending: true},
	} {
		err := explainUncertainty(c.result, c.policy, time.Hour)
		if !strings.Contains(err.Error(), want) || isPending(err) != c.pending || isFinal(err) == c.pending {
			t.Errorf("got %v (pending: %t), want %q", err, isPending(err), want)
		}
	}
}

// The grant for applications allows revoking, but not listing the policies.
func TestSessionRevokeWithLimitedPermissions(t *testing.T) {
	t.Parallel()
	addr := holdfasttest.Start(t, "session-policy "+webPolicy,
		"user app on >secret ~* +@all -@admin -@dangerous +session|list +session|revoke",
		"user narrow on >secret ~other:* +session|revoke").Addr()
	send(t, addr, `SET sess:1 {"user":42}`)

	for _, c := range []struct {
		line string
		code int
		want string
	}{
		{"revoke --user app", exitFailed, "name one with --policy"},
		{"revoke --user nobody", exitFailed, "WRONGPASS"},
		{"revoke --user narrow --policy web", exitFailed, "access to all keys with the policy's prefix"},
		{"revoke --user app --policy wbe", exitFailed, "no such session policy"},
		{"list --user app --policy web", exitOK, "never"},
		{"revoke --user app --policy web", exitOK, loggedOut},
	} {
		o := runProgram(t, []string{"REDISCLI_AUTH=secret"}, nil, strings.Fields("session "+c.line+" --owner 42 --server "+addr)...)
		if o.code != c.code || !strings.Contains(o.stdout+o.stderr, c.want) {
			t.Errorf("%s: got %+v, want exit code %d and %q", c.line, o, c.code, c.want)
		}
	}
}

// serveRevocations starts a server that answers SESSION REVOKE with the given replies in turn, and
// then repeats the last one. It denies all other commands.
func serveRevocations(t *testing.T, replies ...resp.Value) (addr string) {
	t.Helper()
	l := listen(t)
	var served atomic.Int64
	serveFake(t, l, func(line string) resp.Value {
		if line != "SESSION REVOKE web 42 BLOCK 3600" {
			return resp.Err(resp.Error("NOPERM denied"))
		}
		return replies[min(int(served.Add(1)), len(replies))-1]
	})
	return l.Addr().String()
}

func TestSessionRevokeRetriesTemporaryFailures(t *testing.T) {
	t.Parallel()
	const revoke = "session revoke --owner 42 --policy web"
	indexing, incomplete := resp.Err(resp.ErrPolicyIndexing), resp.Err(resp.Incomplete(true, "shard s2 is down"))
	capping := command.RevokeReply(session.RevocationResult{Ended: 2}, 2)
	certain := command.RevokeReply(session.RevocationResult{Ended: 1, Certain: true}, 2)

	addr := serveRevocations(t, indexing, resp.Err(resp.ErrNoMaster), incomplete, capping, certain)
	runOn(t, addr, revoke, exitOK, "web: sessions ended: 3")
	runOn(t, serveRevocations(t, incomplete), revoke+" --timeout 2s", exitFailed, "shard s2 is down")
}

func TestSessionRevokeFindsTheMaster(t *testing.T) {
	t.Parallel()
	for _, directive := range []string{"replica-mode redis", "cluster-enabled yes"} {
		t.Run(directive, func(t *testing.T) {
			t.Parallel()
			c := holdfasttest.StartCluster(t, 3, slowElections, directive, "session-policy "+webPolicy)
			send(t, c.Master().Addr(), `SET sess:1 {"user":42}`)
			runOn(t, replicaOf(c).Addr(), "session list --owner 42", exitOK, "never")
			runOn(t, replicaOf(c).Addr(), "session revoke --owner 42", exitOK, loggedOut)
		})
	}
}

// portForward returns an address that leads to addr.
func portForward(t *testing.T, addr string) string {
	t.Helper()
	l := listen(t)
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	context.AfterFunc(t.Context(), func() { _ = l.Close() })

	relay := func(to, from net.Conn) {
		_, _ = io.Copy(to, from)
		_ = to.Close()
	}
	running.Go(func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			node, err := net.Dial("tcp", addr)
			if err != nil {
				_ = client.Close()
				continue
			}
			running.Go(func() { relay(client, node) })
			running.Go(func() { relay(node, client) })
		}
	})
	return l.Addr().String()
}

// A port forward may lead to a replica, and the address that the master announces is unreachable.
func TestSessionRevokeThroughPortForward(t *testing.T) {
	t.Parallel()
	c := holdfasttest.StartCluster(t, 3, slowElections, "replica-announce-port 1", "session-policy "+webPolicy)
	replica := replicaOf(c).Addr()
	forwarded := portForward(t, replica)
	send(t, replica, `SET sess:1 {"user":42}`)
	runOn(t, forwarded, "session revoke --owner 42", exitOK, loggedOut)

	send(t, replica, "CONFIG SET replica-mode redis")
	testkit.Eventually(t, time.Minute, "the replica rejects writes", func() error {
		_, err := testkit.MustDial(t, replica).Do("DEL", "key")
		return testkit.Check(err != nil, "DEL succeeded")
	})
	runOn(t, forwarded, "session revoke --owner 42 --timeout 2s", exitFailed, "kubectl exec")
}

// The command starts on the master, which is lost before the revocation can succeed.
func TestSessionRevokeSurvivesFailover(t *testing.T) {
	t.Parallel()
	c := holdfasttest.StartCluster(t, 3, slowElections, "session-policy "+webPolicy)
	master := c.Master()
	send(t, master.Addr(), `SET sess:1 {"user":42}`, "CLIENT PAUSE 600000 WRITE")

	var running sync.WaitGroup
	var o outcome
	running.Go(func() { o = runProgram(t, nil, nil, "session", "revoke", "--owner", "42", "--server", master.Addr()) })
	testkit.Eventually(t, time.Minute, "the command is waiting", func() error {
		clients := string(send(t, master.Addr(), "CLIENT LIST").Text)
		return testkit.Check(strings.Contains(clients, "cmd=session|"), "%s", clients)
	})
	c.Kill(master)

	running.Wait()
	if o.code != exitOK || send(t, c.Master().Addr(), "EXISTS sess:1").Int() != 0 {
		t.Errorf("got %+v, want a logout", o)
	}
}

func TestSessionRevokeCoversAllShards(t *testing.T) {
	t.Parallel()
	first, second := startShard(t), startShard(t)
	for _, action := range []string{"init", "add " + second, "rebalance"} {
		runOn(t, first, "shard "+action, exitOK, "")
	}

	// Each shard accepts only its own keys.
	for _, addr := range []string{first, second} {
		send(t, addr, "SESSION POLICY SET "+webPolicy)
		c := testkit.MustDial(t, addr)
		for i := range 20 {
			_, _ = c.Do("SET", fmt.Sprint("sess:", i), `{"user":42}`)
		}
	}
	runOn(t, first, "session revoke --owner 42 --policy web", exitOK, "web: sessions ended: 20")

	// The shards learn of each other's policies in the background.
	awaitExit := func(code int, want string) {
		testkit.Eventually(t, time.Minute, want, func() error {
			o := runProgram(t, nil, nil, "session", "revoke", "--owner", "42", "--server", first)
			return testkit.Check(o.code == code && strings.Contains(o.stdout+o.stderr, want), "%+v", o)
		})
	}
	awaitExit(exitOK, "NO SESSION WAS ENDED")
	send(t, second, "SESSION POLICY SET api PREFIX api: OWNER @json TOMBSTONE 86400")
	awaitExit(exitFailed, "different session policies")
}

func TestSessionCommandsRefuseAFencedCluster(t *testing.T) {
	t.Parallel()
	n, err := holdfast.Open(holdfast.Options{
		Directives: []string{"bootstrap-standby yes", "bind 127.0.0.1", "dir " + t.TempDir(), "session-policy " + webPolicy},
		Data:       holdfast.AnyPort(), Sentinel: holdfast.Disabled(), Metrics: holdfast.Disabled(), Raft: []net.Listener{listen(t)},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	testkit.Eventually(t, time.Minute, "the node is ready", func() error { return n.Ready(t.Context()) })

	for _, line := range []string{"session list --owner 42", "session revoke --owner 42"} {
		runOn(t, n.DataAddr().String(), line, exitFailed, "run the command on the primary")
	}
}
