package migration_test

import (
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/security/pki"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/deployment"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// P1, P8: a rollback under load leaves a working Sentinel deployment. All servers have the data and
// their previous settings, and the replica that a failover promotes accepts writes.
func TestRollbackRestoresSentinelDeployment(t *testing.T) {
	t.Parallel()
	redis, h := startRedisSource(t, 3, nil, "min-replicas-to-write 1"), startImportTarget(t, 1)
	h.follow(redis.flags()...)
	book := startWriteBook(t, redis.addr(), h.master().Addr())
	h.runCleanly("cutover")
	redis.awaitMinReplicas(fenceReplicas)
	h.do("SET", "login", "on Holdfast")
	book.awaitWrites(h.master().Addr())
	for _, m := range redis.Machines { // the default, which delays the full sync of the replicas
		mustQueryData(t, m.Data, "CONFIG", "SET", "repl-diskless-sync-delay", "5")
	}

	h.runCleanly("rollback")
	for _, m := range redis.Machines {
		if got := string(mustQueryData(t, m.Data, "GET", "login").Text); got != "on Holdfast" {
			t.Errorf("GET login on %s = %q", m.Data, got)
		}
	}
	if err := redis.checkNamed(redis.addr()); err != nil {
		t.Error(err)
	}
	redis.awaitMinReplicas("1")
	book.check(redis.addr())
	h.runCleanly("rollback") // repeating a completed rollback is harmless

	h.killNodes()
	redis.WaitHealthy(t)
	checkBook(t, redis.failOver(), bookKey, book.acknowledged)
}

// failOver makes the Sentinels replace the master, restarts that server as a replica, and returns
// the new master.
func (s *redisSource) failOver() string {
	s.t.Helper()
	old := s.WaitHealthy(s.t)
	s.killMaster(s.Machines[old])
	next := s.Machines[s.WaitMaster(s.t, old)].Data
	waitWritable(s.t, next)
	s.rejoin(old, next)
	return next
}

// rejoin restarts the machine of a former master, and makes its server a replica. The Sentinels
// would take another 10 s to do so.
func (s *redisSource) rejoin(i int, master string) {
	s.t.Helper()
	m := s.Machines[i]
	m.Processes[serverProcess].Start()
	s.awaitServer(i)
	mustQueryData(s.t, m.Data, append([]string{"REPLICAOF"}, strings.Split(master, ":")...)...)
	m.Processes[sentinelProcess].Start()
	s.awaitNamed(master)
	s.setDownAfter(defaultDownAfter)
}

// P1: after a return to Redis, starting the cluster again leaves the Sentinels and the servers
// alone, and the cluster does not serve its stale data. This also holds if the operator put Redis
// back into service by hand.
func TestRestartAfterReturnToRedisIsHarmless(t *testing.T) {
	t.Parallel()
	t.Run("rollback", func(t *testing.T) {
		t.Parallel()
		checkRestartIsHarmless(t, startRedisSource(t, 3, nil), "rolled back", func(_ *redisSource, h *importTarget) {
			h.runCleanly("rollback")
			h.killNodes()
		})
	})
	t.Run("manual", func(t *testing.T) {
		t.Parallel()
		forEachSource(t, func(t *testing.T, redis *redisSource) {
			t.Helper()
			checkRestartIsHarmless(t, redis, "without a rollback", returnByHand)
		})
	})
	t.Run("manual with no Sentinel running", func(t *testing.T) {
		t.Parallel()
		forEachSource(t, func(t *testing.T, redis *redisSource) {
			t.Helper()
			checkRestartIsHarmless(t, redis, "without a rollback", returnAfterLoss)
		})
	})
}

// returnAfterLoss stops the cluster and the Sentinels, and follows the guide. Redis has never
// replicated from the cluster, so it still has the cluster's epoch.
func returnAfterLoss(redis *redisSource, h *importTarget) {
	h.killNodes()
	redis.killSentinels()
	for _, m := range redis.Machines {
		runGuideStep(redis.t, "**Lift the fence", m.Data)
	}
	runGuideStep(redis.t, "**Record a new epoch", redis.addr())
}

// runGuideStep runs the redis-cli commands of a step in the migration guide against a server.
func runGuideStep(t testing.TB, step, addr string) {
	t.Helper()
	text := harness.Between(t, harness.ReadRepoFile(t, "docs/guides/migrate.md"), step, "   ```\n")
	_, script, _ := strings.Cut(text, "```sh\n")
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", strings.ReplaceAll(script, "10.0.0.1", strings.Replace(addr, ":", " -p ", 1)))
	cmd.Env = append(cmd.Environ(), "REDISCLI_AUTH="+deployment.DataPassword)
	if out, err := cmd.CombinedOutput(); err != nil || len(out) == 0 || strings.Contains(string(out), "ERR") {
		t.Fatalf("%s: %s (%v)", script, out, err)
	}
}

// returnByHand puts Redis back into service without telling the cluster, and stops the cluster.
func returnByHand(redis *redisSource, h *importTarget) {
	redis.killSentinels()
	redis.replicateFrom(h.master())
	h.killNodes()
	redis.do("REPLICAOF", "NO", "ONE")
	runGuideStep(redis.t, "**Lift the fence", redis.addr())
	runGuideStep(redis.t, "**Record a new epoch", redis.addr())
	if len(redis.Machines) > 1 {
		for i := range redis.Machines {
			redis.awaitServer(i)
		}
		redis.startSentinels()
	}
}

func checkRestartIsHarmless(t *testing.T, redis *redisSource, reason string, returnToRedis func(*redisSource, *importTarget)) {
	t.Helper()
	h := startImportTarget(t, 1)
	redis.do("MSET", "session:ada", "in", "session:bob", "in")
	h.follow(redis.flags()...)
	h.runCleanly("cutover")
	returnToRedis(redis, h)
	redis.do("DEL", "session:ada")
	book := startWriteBook(t, redis.addr(), h.Nodes[0].Addr()) // the cluster must not accept any

	h.startNodes()
	h.await("reason", reason)
	h.awaitPolls()
	if err := redis.checkNamed(redis.addr()); err != nil {
		t.Error(err)
	}
	checkRejectsWrites(t, h.master().Addr())
	if r, err := queryData(h.master().Addr(), "GET", "session:ada"); err == nil {
		t.Errorf("the cluster serves a revoked session: %v", r)
	}
	book.check(redis.addr())
}

// P1: a cluster without an import hands over to a Redis replica under load. The fence does not
// expire, so the operator may take any amount of time to stop the cluster.
func TestRollbackToReplicaFencesClusterForGood(t *testing.T) {
	t.Parallel()
	redis, h := startRedisSource(t, 1, nil), startImportTarget(t, 1)
	h.refuse("is not a replica of this cluster", "rollback", "--to", redis.addr())
	redis.replicateFrom(h.master())
	book := startWriteBook(t, redis.addr(), h.master().Addr())
	book.awaitWrites(h.master().Addr())
	h.runCleanly("rollback", "--to", redis.addr())
	book.awaitWrites(redis.addr())
	h.do("CLIENT", "UNPAUSE")
	checkRejectsWrites(t, h.master().Addr())
	h.killNodes()
	h.startNodes()
	checkRejectsWrites(t, h.master().Addr())
	book.check(redis.addr())

	redis.Machines[0].Kill()
	redis.Machines[0].Start()
	waitWritable(t, redis.addr())
	redis.awaitMinReplicas("0")
}

var rollbackSteps = []faultStep{
	{"starting replication", []string{"REPLICAOF 127"}, false},
	{"catching up while the cluster serves", []string{"REPLICAOF 127", "INFO replication"}, false},
	{"catching up with the fenced cluster", []string{"REPLICAOF 127", "REPLICAOF 127"}, true},
	{"detaching", []string{"REPLICAOF NO ONE"}, false},
	{"lifting the fence", []string{liftFence}, true},
	{"recording the epoch", []string{"FUNCTION LOAD"}, false},
}

// P1, P8: either side may be killed at any step of a rollback. Repeating the command completes it,
// and no acknowledged write is lost.
func TestRollbackSurvivesKillAtEachStep(t *testing.T) {
	t.Parallel()
	forEachFault(t, rollbackSteps, func(t *testing.T, sequence []string, killRedis bool) {
		t.Helper()
		gate := &commandGate{t: t}
		redis, h := startRedisSource(t, 1, gate), startImportTarget(t, 1)
		h.follow(redis.flags()...)
		book := startWriteBook(t, redis.addr(), h.master().Addr())
		h.runCleanly("cutover")
		book.awaitWrites(h.master().Addr())
		held, wait := gate.hold(sequence...), h.begin("rollback")
		held.await()
		if killRedis {
			redis.Machines[0].Kill()
		} else {
			h.killNodes()
		}
		held.deliver()
		if out, err := wait(); err == nil {
			t.Fatalf("the rollback succeeded: %s", out)
		}
		if killRedis {
			redis.Machines[0].Start()
			redis.awaitServer(0)
		}
		h.startNodes()
		h.runCleanly("rollback")
		redis.awaitMinReplicas("0")
		book.check(redis.addr())

		redis.Machines[0].Kill()
		redis.Machines[0].Start()
		waitWritable(t, redis.addr())
	})
}

// P1: a rollback waits for the append-only file that Redis rewrites after a full sync. Until then,
// a crash would take Redis back to the data from before the cutover.
func TestRollbackWaitsForAppendOnlyFile(t *testing.T) {
	t.Parallel()
	testkit.SkipIfShort(t)
	redis, h := startRedisSource(t, 1, nil), startImportTarget(t, 1)
	h.follow(redis.flags()...)
	h.runCleanly("cutover")
	h.do("SET", "key", "after the cutover")
	redis.do("CONFIG", "SET", "rdb-key-save-delay", "2000000") // µs
	h.runCleanly("rollback")
	redis.Machines[0].Kill()
	redis.Machines[0].Start()
	waitWritable(t, redis.addr())
	if got := redis.do("GET", "key"); string(got.Text) != "after the cutover" {
		t.Errorf("got %s after the restart", got)
	}
}

// P1, P8: if a replica and a Sentinel are down, a rollback still returns the applications to Redis.
// The cluster reports what is left, and its next master completes it when the machine returns.
func TestRollbackCompletesWhenMachineReturns(t *testing.T) {
	t.Parallel()
	redis, h := startRedisSource(t, 3, nil), startImportTarget(t, 3)
	h.follow(redis.flags()...)
	h.runCleanly("cutover")
	book := startWriteBook(t, redis.addr(), h.Nodes[0].Addr(), h.Nodes[1].Addr(), h.Nodes[2].Addr())
	book.awaitWrites(h.master().Addr())
	down := redis.Machines[2]
	down.Kill()
	h.refuse(down.Data, "rollback")
	book.awaitWrites(redis.addr())
	redis.awaitNamed(redis.addr())
	h.await("phase", "releasing")

	h.master().Kill9()
	h.await("problem", down.Sentinel)
	down.Start()
	h.await("reason", "rolled back")
	redis.awaitMinReplicas("0")
	redis.awaitNamed(redis.addr())
	book.check(redis.addr())
}

// A Redis server that has a password but no masterauth can replicate from the cluster, whether or
// not the cluster has a password.
func TestRollbackSuppliesCredentials(t *testing.T) {
	t.Parallel()
	for _, directive := range []string{"requirepass", "masterauth"} {
		t.Run("cluster with "+directive, func(t *testing.T) {
			t.Parallel()
			redis := startRedisSource(t, 1, nil)
			h := startImportTargetWith(t, testkit.ClusterOptions{Size: 1, Args: []string{"--" + directive, deployment.DataPassword}})
			h.follow(redis.flags()...)
			book := startWriteBook(t, redis.addr(), h.master().Addr())
			h.runCleanly("cutover")
			book.awaitWrites(h.master().Addr())
			h.runCleanly("rollback")
			book.check(redis.addr())
		})
	}
}

// The ACL rules that the cluster's user needs on a Redis 7 server.
const (
	// importRules suffice for an import and a cutover.
	importRules = "+psync +replconf +info +time +acl|list +client|setname +client|list +client|kill +client|pause +client|unpause " +
		"+config|get +config|set +config|rewrite +function|list +function|load +function|delete"
	rollbackRules = "+replicaof"
	scanRules     = "~* +select +scan +dump +pttl +exists"

	restrictedUser = "user importer on >secret " + importRules + " " + rollbackRules
)

// An import, a cutover and a rollback work over TLS with a user that has minimal permissions.
func TestRoundTripWithTLSAndRestrictedUser(t *testing.T) {
	t.Parallel()
	authority, err := pki.OpenAuthority(filepath.Join(t.TempDir(), "certs"), time.Now())
	if err != nil {
		t.Fatal(err)
	}
	issued, err := authority.Issue(pki.Request{Name: "node", Node: true, Addresses: []string{"127.0.0.1"}, Validity: 24 * time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	port := testkit.Ports(t)
	flags := []string{"--tls-port", strconv.Itoa(port), "--masteruser", "importer", "--masterauth", "secret"}
	var directives []string
	for name, value := range map[string]string{
		"tls-replication": "yes", "tls-ca-cert-file": filepath.Join(issued.Dir, pki.AuthorityFile),
		"tls-cert-file": filepath.Join(issued.Dir, pki.CertFile), "tls-key-file": filepath.Join(issued.Dir, pki.KeyFile),
	} {
		flags, directives = append(flags, "--"+name, value), append(directives, name+" "+value)
	}
	redis := startRedisSource(t, 1, nil, append(directives, "tls-port "+strconv.Itoa(port+1), restrictedUser)...)
	h := startImportTarget(t, 1, flags...)
	redis.startLoneSentinel(append(directives, "tls-port "+strconv.Itoa(port+2), "tls-replication no")...)
	h.refuse("set port 0", "start", "--from-sentinel", testkit.Loopback(port+2), "--name", testkit.MasterName)
	redis.killSentinels()
	h.follow("--from", testkit.Loopback(port+1))
	book := startWriteBook(t, redis.addr(), h.master().Addr())
	h.runCleanly("cutover")
	book.awaitWrites(h.master().Addr())
	h.runCleanly("rollback")
	book.check(redis.addr())
	redis.checkNothingDenied()
}

// P8: a cutover does not pause Redis if it lacks the permission to end the pause.
func TestCutoverNeedsPermissionToUnpause(t *testing.T) {
	t.Parallel()
	redis := startRedisSource(t, 1, nil, restrictedUser+" -client|unpause")
	h := startImportTarget(t, 1, "--masteruser", "importer", "--masterauth", "secret")
	h.follow(redis.flags()...)

	h.refuse("client|unpause", "cutover")
	waitWritable(t, redis.addr())
}

// The cluster's user exists only on the Redis servers, so it must not be used to log in to a
// Sentinel that requires no password.
func TestRestrictedUserWorksWithPasswordlessSentinel(t *testing.T) {
	t.Parallel()
	redis := startRedisSource(t, 1, nil, restrictedUser)
	redis.startLoneSentinel()
	h := startImportTargetWith(t, testkit.ClusterOptions{Size: 1, Args: []string{
		"--requirepass", deployment.DataPassword, "--masteruser", "importer", "--masterauth", "secret",
	}})
	h.follow(redis.flags()...)
	h.runCleanly("cutover")
	redis.awaitNamed(h.master().Addr())
	h.runCleanly("rollback")
	redis.awaitNamed(redis.addr())
	redis.checkNothingDenied()
}

// checkNothingDenied checks that the first server has not denied any command.
func (s *redisSource) checkNothingDenied() {
	s.t.Helper()
	if denied := s.do("ACL", "LOG"); len(denied.Elems) > 0 {
		s.t.Errorf("ACL LOG = %v", denied)
	}
}
