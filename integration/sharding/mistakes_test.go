package sharding_test

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// A command with a wrong argument, or for an unsuitable cluster, names the problem. It succeeds
// once the problem is fixed, and can then be repeated.
func TestMistakesAreExplained(t *testing.T) {
	long(t)
	f := fleet{newShard(t, layout{}), newShard(t, layout{flags: []string{"--sharded", "no"}}), newShard(t, layout{})}
	f.start()
	a, b, foreign := f[0], f[1], f[2]
	add := "shard add " + b.addr()
	a.run(add).fails("holdfast shard init")
	for _, s := range []*shard{a, a, foreign} {
		s.run("shard init").succeeds()
	}
	a.run("shard add " + a.addr()).fails("already part of the deployment")
	a.run("shard add " + foreign.addr()).fails("another deployment")
	a.run("shard add " + testkit.Loopback(testkit.Ports(t))).fails("refused")
	a.move(foreign).fails("not part of this deployment")
	a.run("shard move 0-16384 " + a.addr()).fails("16383")
	a.run("shard remove " + a.addr()).fails("last shard")

	a.run(add).fails(`"sharded yes"`)
	b.do("SET key v")
	b.do("MOVE key 1")
	b.kill()
	b.Nodes[0].AddArgs("--sharded", "yes")
	b.start()
	b.run("shard init").fails("outside database 0")
	a.run(add).fails("must be empty")
	b.do("FLUSHALL")
	a.do("ACL SETUSER ann on >secret")
	a.run(add).fails("different users")
	b.do("ACL SETUSER ann on >secret")
	a.run(add).succeeds()
	a.run(add).succeeds()

	b.do("ACL DELUSER ann")
	a.run("shard status").fails("different users")
	a.move(b).fails("different users")
	a.run("shard apply ACL DELUSER ann").prints("Shard " + b.slotMap().ID + ": not found")
	a.run("shard apply SESSION POLICY LIST").fails("must be one of")
	a.run("shard apply ACL SETUSER ann (+get)").fails("clearselectors")
	a.run("shard apply ACL SETUSER ann >new <old").fails("separate command")
	a.run("shard apply SESSION POLICY SET " + policy + " MAXPEROWNER 5").fails("MAXPEROWNER")
	for _, line := range []string{"shard apply SESSION POLICY SET " + policy, "shard rebalance", "shard remove " + b.addr(), add, "shard rebalance"} {
		a.run(line).succeeds()
		a.run(line).succeeds()
	}
	f[:2].checkSettled()
}

// P7: a wrong password, of the operator or of a shard, is reported and changes nothing.
func TestWrongPasswordsAreExplained(t *testing.T) {
	long(t)
	f := startClusters(t, 2, layout{flags: []string{
		"--user", "operator on >secret ~* &* +@all", "--user", "shard on >right +shard", "--masteruser", "shard", "--masterauth", "wrong",
	}})
	f[0].run("shard init --user operator", "REDISCLI_AUTH=wrong").fails("password")
	f[0].run("shard init").fails("masterauth")
	f[0].do("CONFIG SET masterauth right")
	f[0].run("shard init --user operator", "REDISCLI_AUTH=secret").succeeds()
	f[0].run("shard add " + f[1].addr()).fails("masterauth")
	f[1].do("CONFIG SET masterauth right")
	f[0].run("shard add " + f[1].addr()).succeeds()
	data := f.fill(100)
	f[0].do("CONFIG SET masterauth wrong")
	f[0].run("shard rebalance").fails("WRONGPASS")
	f[0].do("CONFIG SET masterauth right")
	f[0].run("shard rebalance").succeeds()
	f.checkSettled()
	f.checkData(data)

	// The links are still open, but SESSION REVOKE and migrations could no longer log in.
	f[0].run("shard apply ACL SETUSER shard resetpass >new").succeeds()
	f[0].run("shard status").fails("masterauth")
	for _, s := range f {
		s.waitStatus("WRONGPASS")
		s.do("CONFIG SET masterauth new")
	}
	f.checkSettled()
	f[0].do("CONFIG SET masterauth wrong")
	f[0].waitStatus("WRONGPASS")
}

func (s *shard) waitStatus(want string) {
	s.t.Helper()
	eventually(s.t, "the status reports "+want, func() error {
		out, _ := startTool(s.t, []string{"status", "--server", s.addr()}).wait()
		return testkit.Check(strings.Contains(out, want), "%s", out)
	})
}

// The procedure in the guide changes the shards' password without failing a revocation. "holdfast
// shard status" reports a replica that still has the old password, or is down.
func TestShardPasswordIsRotated(t *testing.T) {
	long(t)
	l := replicated(t)
	l.flags = slices.Concat(l.flags, withPolicy, []string{"--user", "shard on >old +shard", "--masteruser", "shard", "--masterauth", "old"})
	f := startFleet(t, 2, l)
	f[0].run("shard rebalance").succeeds()
	revoke := func() {
		for _, n := range f.nodes() {
			dial(t, n).expect("SESSION REVOKE web ann", `"remaining" :0`)
		}
	}
	f[0].run("shard apply ACL SETUSER shard >new").succeeds()
	revoke()
	for _, n := range f.nodes() {
		dial(t, n).expect("CONFIG SET masterauth new", "OK")
	}
	revoke()
	for range 2 {
		f[0].run("shard apply ACL SETUSER shard <old").succeeds()
	}
	revoke()
	f.checkSettled()

	replica := harness.OtherNodes(f[1].Cluster, f[1].master())[0]
	dial(t, replica).expect("CONFIG SET masterauth old", "OK")
	f[0].run("shard status").fails(replica.Addr())
	replica.Kill9()
	eventually(t, "the replica is reported as down", func() error {
		out, ok := f[0].run("shard status").wait()
		return testkit.Check(!ok && strings.Contains(out, "1 of 3 nodes down"), "%s", out)
	})
}

// A value that the target rejects aborts the migration with an error that names its slot. A key
// that expands to commands far larger than its stored size still migrates.
func TestOversizedValueIsReported(t *testing.T) {
	long(t)
	f := startFleet(t, 2, layout{flags: []string{"--max-entry-bytes", "1mb", "--proto-max-bulk-len", "1mb"}})
	hash := high + strings.Repeat("k", harness.MiB/2)
	for i := range 140 {
		f[0].do(fmt.Sprintf("HSETEX %s EX %d FIELDS 1 f%d v", hash, 3600+i, i))
	}
	f[0].do("RPUSH " + high + " " + strings.Repeat("v", harness.MiB-120))
	f[0].move(f[1]).fails("in slot 15495: command exceeds max-entry-bytes")
	f[0].do("DEL " + high)
	f[0].move(f[1]).succeeds()
	f[1].expect("HLEN "+hash, ":140")
}

// A target without enough memory aborts the migration instead of evicting its own keys.
func TestFullTargetAbortsMigration(t *testing.T) {
	long(t)
	f := startFleet(t, 2, layout{flags: []string{"--maxmemory-policy", "allkeys-lru"}})
	f[0].run("shard move 0-499 " + f[1].addr()).succeeds()
	data := f.fill(10_000)
	f[1].do("CONFIG SET maxmemory 500kb")
	f[0].move(f[1]).fails("not have enough memory")
	f.checkSettled()
	f.checkData(data)
	f[1].do("CONFIG SET maxmemory 0")
	f[0].move(f[1]).succeeds()
	f.checkSettled()
	f.checkData(data)
}

// Before the release, a cancellation leaves the slots with the source. Afterward, it is too late.
func TestCancelCompetesWithRelease(t *testing.T) {
	long(t)
	f := startFleet(t, 2, layout{gated: true})
	data := f.fill(1000)
	for _, s := range []step{offered, copying, released} {
		m := startMigration(f[0], f[1], s)
		if f[1].run("shard cancel").succeeds(); s == released {
			m.finish()
			f[0].expect("GET "+high, "MOVED")
		} else {
			m.fails("canceled by an operator")
			f[1].gate.open()
			f[0].expect("GET "+high, "null")
		}
		f.checkSettled()
		f.checkData(data)
	}
	m := startMigration(f[1], f[0], copying)
	m.Signal(syscall.SIGINT)
	m.fails("run the command again")
	m.tool = f[1].move(f[0])
	m.finish()
	f.checkSettled()
	f.checkData(data)
}

// If operators run commands at the same time, each command succeeds or asks to be run again.
func TestConcurrentOperatorsDoNoHarm(t *testing.T) {
	long(t)
	f := startClusters(t, 3, layout{})
	f[0].run("shard init").succeeds()
	data := f[:1].fill(2000)
	for _, lines := range [][]string{
		{"add " + f[1].addr(), "add " + f[2].addr()},
		{"rebalance", "rebalance"},
		{"move 0-16383 " + f[1].addr(), "move 0-16383 " + f[2].addr()},
		{"rebalance", "remove " + f[2].addr()},
	} {
		var again []string
		for i, p := range []tool{f[0].run("shard " + lines[0]), f[0].run("shard " + lines[1])} {
			if _, ok := p.wait(); !ok {
				p.fails("run the command again")
				again = append(again, lines[i])
			}
		}
		for _, line := range again {
			f[0].run("shard " + line).succeeds()
		}
	}
	f[:2].checkSettled()
	f[:2].checkData(data)
}
