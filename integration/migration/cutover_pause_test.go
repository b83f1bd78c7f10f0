package migration_test

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// sendPausedWrite sends INCR to the first server over a new connection, and waits until the server
// has paused the command.
func (s *redisSource) sendPausedWrite() *testkit.Client {
	s.t.Helper()
	c := mustDialData(s.t, s.addr())
	if err := c.Send("INCR", "paused"); err != nil {
		s.t.Fatal(err)
	}

	testkit.Eventually(s.t, harness.Timeout, "Redis pauses the write", func() error {
		for line := range strings.Lines(string(s.do("CLIENT", "LIST").Text)) {
			if strings.Contains(line, " flags=b ") && strings.Contains(line, " cmd=incr ") {
				return nil
			}
		}
		return errors.New("no client is blocked in INCR")
	})
	return c
}

// checkClosedWithoutReply waits until the server closes a connection.
func checkClosedWithoutReply(t *testing.T, c *testkit.Client) {
	t.Helper()
	reply, err := c.Read()
	_, rejected := errors.AsType[testkit.ReplyError](err)
	if err == nil || rejected || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("got %v (%v), want a closed connection", reply, err)
	}
}

// interruptCutover starts a cutover and kills the cluster at the given step.
func (h *importTarget) interruptCutover(gate *commandGate, step []string) {
	h.t.Helper()
	held := gate.hold(step...)
	wait := h.begin("cutover")
	held.await()
	h.killNodes()
	_, _ = wait()
}

// P1, P8: a write that reaches Redis after the fence is delayed, even if the cluster crashes. If
// the cutover is abandoned, the write is executed.
func TestAbandonedCutoverExecutesPausedWrites(t *testing.T) {
	t.Parallel()
	gate := &commandGate{t: t}
	redis, h := startRedisSource(t, 1, gate), startImportTarget(t, 1)
	h.follow(redis.flags()...)
	h.interruptCutover(gate, whileDraining)
	c := redis.sendPausedWrite()

	h.startNodes()
	if reply, err := c.Read(); err != nil || reply.Int() != 1 {
		t.Errorf("INCR = %v (%v), want 1", reply, err)
	}
}

// P3, P8: a cutover discards a paused write by closing its connection, but only after the Sentinels
// name the cluster. Applications that return to Redis are disconnected again.
func TestCutoverMovesClientsWithoutErrors(t *testing.T) {
	t.Parallel()
	gate := &commandGate{t: t}
	redis, h := startRedisSource(t, 1, gate), startImportTarget(t, 1)
	redis.startLoneSentinel()
	h.follow(redis.flags()...)
	h.interruptCutover(gate, afterTakeover)
	c := redis.sendPausedWrite()

	h.startNodes()
	checkClosedWithoutReply(t, c)
	if err := redis.checkNamed(h.master().Addr()); err != nil {
		t.Error(err)
	}
	h.await("confirmed", "yes")
	if redis.do("EXISTS", "paused").Int() != 0 {
		t.Error("Redis executed the paused write")
	}

	monitoring := mustDialData(t, redis.addr())
	monitoring.MustDo(t, "INFO")
	var stragglers []*testkit.Client
	for _, command := range []string{"SET k v", "GET k", "EVAL return 0", "EXEC", "PUBLISH a b", "SUBSCRIBE c"} {
		c := mustDialData(t, redis.addr())
		_, _ = c.Do(strings.Fields(command)...) // some are rejected
		stragglers = append(stragglers, c)
	}
	for _, c := range stragglers {
		checkClosedWithoutReply(t, c)
	}
	monitoring.MustDo(t, "INFO")
}

// P3: a restart ends the pause, but not the fence.
func TestPausedRedisRestartsFenced(t *testing.T) {
	t.Parallel()
	gate := &commandGate{t: t}
	redis, h := startRedisSource(t, 1, gate), startImportTarget(t, 1)
	h.follow(redis.flags()...)
	h.interruptCutover(gate, afterTakeover)

	redis.Machines[0].Kill()
	redis.Machines[0].Start()
	redis.awaitServer(0)
	checkRejectsWrites(t, redis.addr())
}

// P1: if the Sentinels replace the paused master while the cluster is down, that server never
// acknowledges the paused writes, which the new master would lack.
func TestReplacedMasterDiscardsPausedWrites(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	gate := &commandGate{t: t}
	redis, h := startRedisSource(t, 3, gate), startImportTarget(t, 1)
	h.follow(redis.flags()...)
	h.interruptCutover(gate, whileDraining)
	c := redis.sendPausedWrite()
	redis.setDownAfter(shortDownAfter)
	next := redis.Machines[redis.WaitMaster(t, 0)].Data

	h.startNodes()
	checkClosedWithoutReply(t, c)
	redis.do(append([]string{"REPLICAOF"}, strings.Split(next, ":")...)...) // sooner than the Sentinels
	redis.awaitMinReplicas("0")
	waitWritable(t, next)
}

// If the cluster dies during a cutover, the guide's commands end the pause. When the cluster
// returns, it restores the remaining setting.
func TestOperatorResumesPausedRedis(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	gate := &commandGate{t: t}
	redis, h := startRedisSource(t, 1, gate), startImportTarget(t, 1)
	h.follow(redis.flags()...)
	h.interruptCutover(gate, whileDraining)

	runGuideStep(t, "**Lift the fence", redis.addr())
	waitWritable(t, redis.addr())

	h.startNodes()
	redis.awaitMinReplicas("0")
}
