package sharding_test

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// backup saves a backup and returns its location.
func (s *shard) backup() string {
	s.t.Helper()
	dir := s.t.TempDir()
	s.run("backup save " + dir).succeeds()
	return dir
}

// wipe stops a shard and deletes its data.
func (s *shard) wipe() {
	s.t.Helper()
	s.kill()
	for _, n := range s.Nodes {
		if err := os.RemoveAll(n.DataDir); err != nil {
			s.t.Fatal(err)
		}
	}
}

// offline starts a holdfast command on the data directory of the stopped first node.
func (s *shard) offline(args ...string) tool {
	n := s.Nodes[0]
	return startTool(s.t, append(args, "--sharded", "yes", "--dir", n.DataDir, "--node-id", n.ID, "--bind", "127.0.0.1", "--raft-port", strconv.Itoa(n.RaftPort)))
}

// restore rebuilds a single-node shard from a backup, and checks that it serves nothing.
func (s *shard) restore(backup string) {
	s.t.Helper()
	s.wipe()
	s.offline("restore", "--from", backup, "--at", "latest").succeeds()
	s.start()
	s.checkOffline()
}

func (s *shard) checkOffline() {
	s.t.Helper()
	for _, key := range thirds {
		s.expect("GET "+key, "CLUSTERDOWN")
		s.expect("SET "+key+" v", "CLUSTERDOWN")
	}
	s.expect("KEYS *", "*[]")
}

// P1: a shard that has lost its data serves nothing. Its slots are reassigned only if the operator
// accepts the loss.
func TestWipedShardServesNothing(t *testing.T) {
	long(t)
	f := startThirds(t, layout{})
	f.pipeline("SET {b} lost", "SET {c} kept", "SET {a} kept")
	data, repair := f.record("GET {c}", "GET {a}"), "shard repair --lost "+f[0].slotMap().ID
	f[1].run(repair).fails("not lost")
	f[0].wipe()
	f[0].start()
	f[0].checkOffline()
	f.checkData(data)
	f[1].run("shard repair").fails("--lost")
	f[1].run(repair).fails("no shard has the keys of slots 0-5460")
	f[1].run(repair + " --accept-loss").succeeds()
	f[1:].checkSettled()
	f[1].run("shard add " + f[0].addr()).succeeds()
	f[1].run("shard rebalance").succeeds()
	f.checkSettled()
	f.checkData(data)
}

// P1: a shard that has lost its quorum but still has a running node cannot be declared lost.
func TestShardWithoutQuorumIsNotLost(t *testing.T) {
	long(t)
	f := fleet{newShard(t, layout{}), newShard(t, layout{nodes: 3})}
	f.start()
	f.link()
	f[0].move(f[1]).succeeds()
	repair := "shard repair --accept-loss --lost " + f[1].slotMap().ID
	f[1].Nodes[0].Kill9()
	f[1].Nodes[1].Kill9()
	f[0].run(repair).fails("not lost")
	f[1].kill()
	f[0].run(repair).succeeds()
}

// P1: a restored shard serves nothing until a repair, which never prefers its stale keys to current
// ones, and asks before it serves slots whose keys are stale or missing.
func TestRestoredShardNeedsRepair(t *testing.T) {
	long(t)
	f := startFleet(t, 2, layout{})
	data := f.fill(500)
	f[0].do("SET {a}session v")
	before := []string{f[0].backup(), f[1].backup()}
	f[0].move(f[1]).succeeds()
	f[1].do("DEL {a}session")

	drill := newShard(t, layout{})
	drill.restore(before[0])
	drill.run("shard repair").fails("still being served")
	drill.kill()

	f[0].restore(before[0])
	f[1].expect("EXISTS {a}session", ":0")
	f[1].run("shard status").fails("holdfast shard repair")
	f[1].run("shard rebalance").fails("holdfast shard repair")
	f[1].run("shard repair").succeeds()
	f.checkSettled()
	f.checkData(data)
	f[1].move(f[0]).succeeds()
	f[0].expect("EXISTS {a}session", ":0")

	f[0].restore(before[0])
	f[1].run("shard repair").fails("slots " + upperHalf + " predate a later migration")
	f[0].checkOffline()
	f[1].run("shard repair --accept-loss").succeeds()
	f[0].move(f[1]).succeeds()
	f.checkSettled()
	f.checkData(data)

	f[1].restore(before[1])
	f[0].run("shard repair").fails("no shard has the keys of slots " + upperHalf)
	f[0].run("shard repair --accept-loss").succeeds()
	f.checkSettled()
}

// P3: a copy that predates all other shards does not claim their slots without confirmation. If it
// is confirmed by mistake, the next repair keeps the current keys.
func TestRestoredShardThatKnowsNoPeers(t *testing.T) {
	long(t)
	f := startClusters(t, 2, layout{})
	f[0].run("shard init").succeeds()
	backup := f[0].backup()
	f[0].run("shard add " + f[1].addr()).succeeds()
	f[0].move(f[1]).succeeds()
	f[1].do("SET {a}session current")
	f[0].restore(backup)
	f[0].run("shard repair").fails("--shards 1")
	f[0].checkOffline()
	f[0].run("shard repair --shards 1").succeeds()
	f[1].run("shard repair").fails("several shards serve slots " + upperHalf)
	f[1].run("shard repair --accept-loss").succeeds()
	f.checkSettled()
	f[1].expect("GET {a}session", "current")
}

// A logout stays final after its slot has migrated and the target has failed over to its standby.
func TestMigratedTombstonesReachTheStandby(t *testing.T) {
	long(t)
	const policy, save = "SESSION POLICY SET web PREFIX sess: OWNER @json/u TOMBSTONE 3600", `SET sess:{a} {"u":"ann"}`
	f := startFleet(t, 2, layout{})
	standby := f[1:].startStandbys()[0]
	for _, s := range []*shard{f[0], f[1], standby} {
		s.do(policy)
	}
	f[1].expect("EVAL return(7) 0", ":7") // a shard without slots runs scripts without keys
	f[0].do(save)
	f[0].do("DEL sess:{a}")
	f[0].move(f[1]).succeeds()
	standby.run("standby promote").succeeds()
	f[0].run("shard repair " + standby.addr()).succeeds()
	standby.expect(save, "OK")
	standby.expect("EXISTS sess:{a}", ":0")
}

// P7: a removed shard, whose users are no longer updated, gives no access to the other shards.
func TestRemovedShardRedirectsEverything(t *testing.T) {
	long(t)
	f := startFleet(t, 2, layout{})
	f[0].run("shard remove " + f[1].addr()).succeeds()
	for _, line := range []string{"GET k", "SESSION REVOKE web ann", "SESSION LIST web ann", "SUBSCRIBE news", "PUBLISH news x"} {
		f[1].expect(line, "MOVED")
	}
}

// P1: a shard that is recovered from one node's files serves nothing until a repair, even after a
// restart. The repair also ends the migration that was in progress.
func TestRecoveredShardNeedsRepair(t *testing.T) {
	long(t)
	f := startFleet(t, 2, layout{gated: true})
	data := f.fill(500)
	startMigration(f[0], f[1], released).Kill9()
	f[1].kill()
	f[1].gate.open()
	out, _ := f[1].offline("recover").wait()
	f[1].offline("recover", harness.Between(t, out+" ", "To confirm, add ", " ")).succeeds()
	for range 2 {
		f[1].kill()
		f[1].start()
		f[1].checkOffline()
	}
	f[0].run("shard repair").succeeds()
	f.checkSettled()
	f.checkData(data)
}

// P1: a point-in-time recovery restores a shard's keys while it keeps serving.
func TestMistakeIsUndoneOnOneShard(t *testing.T) {
	long(t)
	f := startFleet(t, 2, layout{})
	data := f.fill(500)
	f[0].move(f[1]).succeeds()
	for _, s := range f {
		backup := s.backup()
		at := harness.WaitNextSecond(t, s.dial().Client).Add(-time.Millisecond).UTC().Format(time.RFC3339Nano)
		s.do("FLUSHALL")
		s.run("backup save " + backup).succeeds()
		startTool(t, []string{"restore", "--server", s.addr(), "--from", backup, "--at", at, "--undo", "FLUSHALL:default"}).succeeds()
	}
	f.checkSettled()
	f.checkData(data)
}

// startStandbys starts a standby for each shard.
func (f fleet) startStandbys() fleet {
	f[0].t.Helper()
	standbys := startClusters(f[0].t, len(f), layout{})
	for i, s := range standbys {
		s.run("standby start --from " + f[i].addr()).succeeds()
		s.waitReply("STANDBY STATUS", "following")
	}
	return standbys
}

// waitCurrent waits until a standby has every write that preceded the call.
func (s *shard) waitCurrent() {
	s.t.Helper()
	position := func() string { return string(s.do("STANDBY STATUS").Map()["complete-until"].Text) }
	for range 2 { // the first new value may result from a check that began before the call
		last := position()
		eventually(s.t, "the standby has caught up", func() error { return testkit.Check(position() > last, "%s", s.do("STANDBY STATUS")) })
	}
}

// P1: one shard fails over to its standby and back, and takes part in migrations in between. Its
// clients follow without being reconfigured.
func TestShardFailsOverToItsStandby(t *testing.T) {
	long(t)
	libraries := buildLibraries(t)
	f := startFleet(t, 2, layout{})
	data := f.fill(500)
	standby := f[:1].startStandbys()[0]
	f[0].run("shard move 7365 " + f[1].addr()).succeeds()
	programs := f.startApps(libraries, low)
	for i := range 2 {
		f[i].move(f[1-i]).succeeds()
		standby.run("standby promote").succeeds()
		f[0], standby = standby, f[0]
		f[0].checkOffline()
		standby.expect("SET "+low+" v", "CLUSTERDOWN")
		f[1].run("shard repair " + f[0].addr()).succeeds()
		f.checkSettled()
		f.checkData(data)
		programs.waitWriting()
		standby.waitReply("STANDBY STATUS", "fenced")
		standby.run("standby start --discard --from " + f[0].addr()).succeeds()
		standby.waitReply("STANDBY STATUS", "following")
	}
	programs.finish(f)
}

// P1: if the standbys of a migration's source and target were cut off at different steps, a repair
// assigns the slots to the one with the most recent keys, or reports that neither has them.
func TestRepairReconcilesPromotedStandbys(t *testing.T) {
	long(t)
	for _, c := range []struct {
		cutOff [2]step // for the standbys of the source and the target
		want   step    // the last write that survives, or "" if the keys are lost
	}{
		{[2]step{offered, released}, offered},
		{[2]step{released, copying}, copying},
		{[2]step{copying, finished}, finished},
		{[2]step{released, adopted}, adopted},
		{[2]step{finished, copying}, ""},
	} {
		t.Run(fmt.Sprintf("source %s, target %s", c.cutOff[0], c.cutOff[1]), func(t *testing.T) {
			t.Parallel()
			f := startFleet(t, 2, layout{gated: true})
			data := f.fill(200)
			standbys := promoteAfterMigration(f, c.cutOff)
			repair := "shard repair --shards 2 " + standbys[1].addr()
			if c.want == "" {
				standbys[0].run(repair).fails("no shard has the keys of slots " + upperHalf)
				standbys[0].run(repair + " --accept-loss").succeeds()
				standbys[1].expect("KEYS *", "*[]")
				data = dataset{}
			} else {
				standbys[0].run(repair).succeeds()
				data = dataset{append(data.reads, "GET "+high), append(data.replies, string(c.want))}
			}
			standbys.checkSettled()
			standbys[0].run("shard move 0-16383 " + standbys[1].addr()).succeeds()
			standbys.checkData(data)
		})
	}
}

// promoteAfterMigration migrates slots between two shards, writes the name of each step to the key
// high, and stops each shard's standby at the given step. It then replaces the shards with them.
func promoteAfterMigration(f fleet, cutOff [2]step) fleet {
	standbys := f.startStandbys()
	m := startMigration(f[0], f[1], offered)
	serving := map[step]*shard{offered: f[0], copying: f[0], adopted: f[1], finished: f[1]}
	for _, s := range steps {
		if s != offered {
			m.advance(s)
		}
		if serving[s] != nil {
			serving[s].do("SET " + high + " " + string(s))
		}
		if i := slices.Index(cutOff[:], s); i >= 0 {
			standbys[i].waitCurrent()
			standbys[i].kill()
		}
	}
	m.succeeds()
	for i, s := range standbys {
		f[i].kill()
		s.start()
		s.run("standby promote --accept-loss 3600").succeeds()
		s.checkOffline()
	}
	return standbys
}
