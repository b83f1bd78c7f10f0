package migration_test

import (
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/deployment"
)

// faultStep is a step of a cutover or a rollback, identified by a sequence for commandGate.hold.
type faultStep struct {
	name     string
	sequence []string
	short    bool // the step is also tested in short runs
}

const (
	setFence  = "min-slaves-to-write " + fenceReplicas
	liftFence = "min-slaves-to-write 0"
)

var (
	whileDraining = []string{setFence, "INFO replication"}
	afterTakeover = []string{setFence, "INFO default"}
)

var cutoverSteps = []faultStep{
	{"recording the epoch", []string{"FUNCTION LOAD"}, false},
	{"setting the fence", []string{setFence}, false},
	{"draining", whileDraining, true},
	{"after the takeover", afterTakeover, false},
	{"renewing the fence", []string{setFence, setFence}, false},
	{"disconnecting clients", []string{"CLIENT KILL TYPE"}, true},
}

// forEachFault runs a test for each step and for each side that can be killed.
func forEachFault(t *testing.T, steps []faultStep, test func(t *testing.T, sequence []string, killRedis bool)) {
	t.Helper()
	for _, step := range steps {
		for _, victim := range []string{"Holdfast", "Redis"} {
			if step.short || !testing.Short() {
				t.Run(step.name+"/"+victim, func(t *testing.T) {
					t.Parallel()
					test(t, step.sequence, victim == "Redis")
				})
			}
		}
	}
}

// P1, P8: either side may be killed at any step of a cutover. Afterward, either the cluster has
// taken over, or Redis accepts writes with its previous settings, even if it returns with the fence
// in its config file. No acknowledged write is lost.
func TestCutoverSurvivesKillAtEachStep(t *testing.T) {
	t.Parallel()
	forEachFault(t, cutoverSteps, func(t *testing.T, sequence []string, killRedis bool) {
		t.Helper()
		gate := &commandGate{t: t}
		redis, h := startRedisSource(t, 1, gate), startImportTarget(t, 1)
		h.follow(redis.flags()...)
		book := startWriteBook(t, redis.addr(), h.master().Addr())
		book.awaitWrites(redis.addr())
		held, wait := gate.hold(sequence...), h.begin("cutover")
		held.await()
		if killRedis {
			redis.Machines[0].Kill()
		} else {
			h.killNodes()
		}
		held.deliver()
		out, _ := wait()
		t.Log(out)
		if killRedis {
			redis.Machines[0].Start()
		}
		h.startNodes()

		status := h.awaitStatus("the cutover is complete or undone", func(s map[string]string) bool { return s["confirmed"] == "yes" })
		if status["phase"] == "following" {
			redis.awaitMinReplicas("0")
			book.awaitWrites(redis.addr())
			if killRedis { // the restarted server has a new replication history
				h.await("halted", "restarted")
				h.follow(append(redis.flags(), "--discard")...)
			}
			h.runCleanly("cutover")
		}
		redis.awaitMinReplicas(fenceReplicas)
		book.check(h.master().Addr())
	})
}

// P1, P8: if the Redis master dies during a cutover, its Sentinels promote a replica that is
// already fenced. The cluster lifts that fence, follows the new master, and can cut over from it.
func TestFailedCutoverUnfencesNewRedisMaster(t *testing.T) {
	t.Parallel()
	gate := &commandGate{t: t}
	redis, h := startRedisSource(t, 3, gate), startImportTarget(t, 1)
	h.follow(redis.flags()...)
	redis.setDownAfter(shortDownAfter)
	held, wait := gate.hold(setFence), h.begin("cutover")
	held.await()
	redis.Machines[0].Kill()
	if out, err := wait(); err == nil {
		t.Fatalf("the cutover succeeded: %s", out)
	}
	next := redis.Machines[redis.WaitMaster(t, 0)].Data
	redis.awaitMinReplicas("0")
	book := startWriteBook(t, next, h.master().Addr())
	book.awaitWrites(next)
	h.awaitStatus("the cluster follows the new master", func(s map[string]string) bool {
		return s["peer"] == next && s["halted"] == ""
	})
	redis.awaitReplicaDown(redis.addr())
	h.run("cutover")
	redis.awaitNamed(h.master().Addr())
	book.check(h.master().Addr())
}

// P8: until a failover has ended, the Sentinel that leads it lists the new master among the
// replicas. A cutover does not rely on that Sentinel's list, and is refused if no other responds.
func TestCutoverDuringSentinelFailover(t *testing.T) {
	t.Parallel()
	redis, h := startRedisSource(t, 3, nil), startImportTarget(t, 1)
	h.follow(redis.flags()...)
	// The failover cannot end, because the remaining replica cannot log in to the new master.
	for _, m := range redis.Machines[1:] {
		mustQueryData(t, m.Data, "CONFIG", "SET", "masterauth", "wrong")
	}
	leader := testkit.MustDial(t, redis.Machines[0].Sentinel)
	leader.MustDo(t, "AUTH", deployment.SentinelPassword)
	leader.MustDo(t, "SENTINEL", "SET", testkit.MasterName, "failover-timeout", "600000")
	leader.MustDo(t, "SENTINEL", "FAILOVER", testkit.MasterName)
	next := h.awaitStatus("the cluster follows the new master", func(s map[string]string) bool {
		return s["peer"] != redis.addr() && s["phase"] == "following"
	})["peer"]
	redis.awaitNamed(next)
	redis.do(append([]string{"REPLICAOF"}, strings.Split(next, ":")...)...)
	book := startWriteBook(t, next, h.master().Addr())
	book.awaitWrites(next)

	for _, m := range redis.Machines[1:] {
		m.Processes[sentinelProcess].Stop()
	}
	h.refuse("a Sentinel failover is in progress", "cutover")
	for _, m := range redis.Machines[1:] {
		m.Processes[sentinelProcess].Cont()
	}
	h.run("cutover")
	redis.awaitNamed(h.master().Addr())
	redis.awaitMinReplicas(fenceReplicas)
	book.check(h.master().Addr())
}

// P1: if the Redis master dies right after the cluster has taken over, no replica accepts writes,
// and the Sentinels still direct applications to the cluster.
func TestSentinelsAreRedirectedIfRedisDiesAfterTakeover(t *testing.T) {
	t.Parallel()
	gate := &commandGate{t: t}
	redis, h := startRedisSource(t, 3, gate), startImportTarget(t, 1)
	h.follow(redis.flags()...)
	book := startWriteBook(t, redis.addr(), redis.Machines[1].Data, redis.Machines[2].Data, h.master().Addr())
	redis.setDownAfter(shortDownAfter)
	held, wait := gate.hold(afterTakeover...), h.begin("cutover")
	held.await()
	redis.Machines[0].Processes[serverProcess].Kill9()
	if out, err := wait(); err != nil || !strings.Contains(out, "keeps trying") {
		t.Fatalf("cutover: %s (%v)", out, err)
	}
	redis.awaitNamed(h.master().Addr())
	book.check(h.master().Addr())
}

// P1: a command that a deposed master sent to lift a fence has no effect if it arrives after a
// later master has set the fence again.
func TestDeposedMasterCannotLiftLaterFence(t *testing.T) {
	t.Parallel()
	gate := &commandGate{t: t}
	redis, h := startRedisSource(t, 1, gate), startImportTarget(t, 1)
	h.follow(redis.flags()...)
	drain, wait := gate.hold(whileDraining...), h.begin("cutover")
	drain.await()
	h.killNodes()
	_, _ = wait()
	late := gate.hold(liftFence)
	h.startNodes()
	late.await()
	h.killNodes()
	h.startNodes()
	h.await("confirmed", "yes")

	// Stop the next cutover before it closes all of the server's connections anyway.
	takeover, wait := gate.hold(afterTakeover...), h.begin("cutover")
	takeover.await()
	h.killNodes()
	_, _ = wait()
	late.deliver()
	if got := redis.do("CONFIG", "GET", "min-replicas-to-write").Strings()[1]; got != fenceReplicas {
		t.Errorf("min-replicas-to-write = %s", got)
	}
}

// P1, P8: if an import is aborted while Redis is down with the fence of a failed cutover, the
// cluster lifts the fence when Redis returns.
func TestAbortUnfencesRedisWhenItReturns(t *testing.T) {
	t.Parallel()
	gate := &commandGate{t: t}
	redis, h := startRedisSource(t, 1, gate), startImportTarget(t, 1)
	h.follow(redis.flags()...)
	held, wait := gate.hold(whileDraining...), h.begin("cutover")
	held.await()
	redis.Machines[0].Kill()
	if out, err := wait(); err == nil || !strings.Contains(out, "may reject writes") {
		t.Fatalf("cutover: %s (%v)", out, err)
	}
	if out := h.run("abort", "--discard"); !strings.Contains(out, "still unfencing") {
		t.Errorf("abort: %s", out)
	}
	redis.Machines[0].Start()
	redis.awaitMinReplicas("0")
	h.awaitStatus("the cluster has no peer", func(s map[string]string) bool { return s["phase"] == "fenced" && s["peer"] == "" })
	waitWritable(t, redis.addr())
	checkRejectsWrites(t, h.master().Addr())
}

// A cutover from a dead Redis server requires consent. If the server returns, it is fenced.
func TestCutoverFromDeadRedisRequiresConsent(t *testing.T) {
	t.Parallel()
	redis, h := startRedisSource(t, 1, nil), startImportTarget(t, 1)
	redis.do("SET", "k", "v")
	h.follow(redis.flags()...)
	redis.Machines[0].Kill()
	h.refuse("--accept-loss", "cutover")
	h.run("cutover", "--accept-loss")
	if got := string(h.do("GET", "k").Text); got != "v" {
		t.Errorf("GET k = %q", got)
	}
	redis.Machines[0].Start()
	h.await("confirmed", "yes")
	checkRejectsWrites(t, redis.addr())
	waitWritable(t, h.master().Addr())
}

// P1: if Redis fails over while it is cut off from a cluster that takes over by force, the cluster
// fences the new master when the partition heals, and keeps serving.
func TestForcedCutoverFencesNewRedisMaster(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	redis, h := startRedisSource(t, 3, nil), startImportTarget(t, 1)
	h.follow(redis.flags()...)
	// The partition is simulated by never running the cluster and the Sentinels at the same time.
	h.killNodes()
	redis.killMaster(redis.Machines[0])
	next := redis.Machines[redis.WaitMaster(t, 0)].Data
	redis.killSentinels()
	h.startNodes()
	h.run("cutover", "--accept-loss")
	h.killNodes()
	for _, m := range redis.Machines[1:] {
		m.Processes[sentinelProcess].Start()
	}
	redis.rejoin(0, next)
	waitWritable(t, next)

	h.startNodes()
	h.awaitStatus("the new master is fenced", func(s map[string]string) bool { return s["peer"] == next && s["confirmed"] == "yes" })
	checkRejectsWrites(t, next)
	redis.awaitNamed(h.master().Addr())
	waitWritable(t, h.master().Addr())
}

// If Redis is gone for good after a forced cutover, the operator can finish the import.
func TestFinishForgetsLostRedis(t *testing.T) {
	t.Parallel()
	redis, h := startRedisSource(t, 1, nil), startImportTarget(t, 1)
	h.follow(redis.flags()...)
	redis.Machines[0].Kill()
	h.run("cutover", "--accept-loss")
	h.await("problem", redis.addr())
	if out := h.run("finish"); !strings.Contains(out, "was not fenced") {
		t.Errorf("finish: %s", out)
	}
	h.await("phase", "standalone")
}

// P8: Redis rejects writes during the final scan, so a cutover is abandoned if that scan stalls.
func TestStalledFinalScanIsAbandoned(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	gate := &commandGate{t: t}
	redis, h := startRedisSource(t, 1, gate), startImportTarget(t, 1)
	redis.do("SET", "k", "v")
	h.follow(append(redis.flags(), "--by-scan")...)
	gate.hold(setFence, "SCAN")
	h.refuse("accepts writes again", "cutover")
	waitWritable(t, redis.addr())
}
