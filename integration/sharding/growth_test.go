package sharding_test

import (
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/integration/internal/clientlib"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/deployment"
	"github.com/holdfast/holdfast/internal/testkit/harness"
	"github.com/holdfast/holdfast/internal/testkit/workload"
	"github.com/holdfast/holdfast/store/slotmap"
)

// P1, P2, P8: a deployment grows from one shard to three and back under load. Clients see no
// errors, their history is linearizable, and all keys keep their values and expire times.
func TestGrowingAndShrinkingIsTransparent(t *testing.T) {
	t.Parallel()
	t.Logf("longest pause: %v", growAndShrink(t))
}

// P8: no command in that scenario takes more than 250 ms.
func BenchmarkShardMigrationPause(b *testing.B) {
	harness.CheckLatency(b, "pause", growAndShrink(b), 250*time.Millisecond)
}

func growAndShrink(t testing.TB) (pause time.Duration) {
	var libraries []clientlib.Library
	if !testing.Short() {
		libraries = buildLibraries(t)
	}
	f := startClusters(t, 3, harness.Pick(layout{}, replicated(t)))
	first := f[:1]
	f[0].expect("GET key", "CLUSTERDOWN")
	f[0].run("shard init").succeeds()
	data := first.fill(harness.Pick(21_000, 100_000)) // more than one batch
	programs := first.startApps(libraries, high)
	stopCounters := startCounters(t, first.client(), strings.Fields("a b c d e f g h")...)
	checkHistory := f.startHistory(high)

	f[0].run("shard add " + f[1].addr()).succeeds()
	f[1].run("shard add " + f[2].addr()).succeeds()
	f[2].run("shard rebalance").succeeds()
	f.checkCluster()
	for _, s := range f {
		if n := s.slotMap().Served().Len(); n < slotmap.Count/3 {
			t.Errorf("a shard serves %d slots, want a third", n)
		}
	}
	programs.waitWriting()
	for i := 2; i > 0; i-- {
		f[0].run("shard remove " + f[i].addr()).succeeds()
		f[:i].checkCluster()
	}

	pause = stopCounters()
	checkHistory(f[0])
	programs.finishUndisturbed(first)
	first.checkSettled()
	first.checkData(data)
	f[1].waitReply("DBSIZE", ":0")
	f[2].waitReply("DBSIZE", ":0")
	return pause
}

// The procedure "Shard an existing cluster" in docs/guides/sharding.md keeps all keys and
// tombstones, and refuses what a shard cannot support.
func TestExistingClusterBecomesFirstShard(t *testing.T) {
	long(t)
	const user = "shard on >secret +shard"
	libraries, port := buildLibraries(t), testkit.Ports(t)
	old := &shard{t: t, Cluster: harness.StartStableCluster(t, testkit.ClusterOptions{
		NodeArgs: func(i int) []string { return []string{"--cluster-client-port", strconv.Itoa(port + i)} },
	})}
	old.do("SESSION POLICY SET " + policy + " MAXPEROWNER 5")
	old.do(login(high+"revoked", "ann"))
	old.do("SESSION REVOKE web ann")
	old.do(login(high+"live", "bob"))
	old.run("shard init").fails(`"sharded yes"`)
	app := clientlib.StartClient(t, libraries[0], high, []string{testkit.Loopback(port)}, deployment.Credentials{})
	programs := &apps{clientlib.Scenario{T: t, System: new(deployment.System), Clients: []*clientlib.Client{app}}, []string{high}}

	flags := []string{"--sharded", "yes", "--user", user, "--masteruser", "shard", "--masterauth", "secret"}
	for _, n := range old.Nodes {
		programs.waitWriting()
		n.Term(harness.Timeout)
		n.AddArgs(flags...)
		old.start()
	}
	data := fleet{old}.fill(100)
	old.run("shard init").fails("MAXPEROWNER")
	old.do("SESSION POLICY SET " + policy)
	old.run("shard init").succeeds()
	old.expect("SESSION POLICY SET "+policy+" MAXPEROWNER 5", "cannot enforce MAXPEROWNER")

	f := append(fleet{old}, startClusters(t, 1, layout{flags: append(flags, "--session-policy", policy)})...)
	old.run("shard add " + f[1].addr()).succeeds()
	old.run("shard rebalance").succeeds()
	programs.finish(f)
	f.checkSettled()
	f.checkData(data)
	f[1].do(login(high+"revoked", "ann"))
	f[1].expect("EXISTS sess:"+high+"revoked", ":0")
	old.expect("SESSION REVOKE web bob", `"ended" :1`)
}

// P1: values that exceed the size of a migration step arrive intact, whether they are written
// before or during the copy.
func TestLargeValuesMigrateIntact(t *testing.T) {
	long(t)
	f := startFleet(t, 2, layout{gated: true})
	blob := hex.EncodeToString([]byte(workload.Blob(1, 2*harness.MiB)))
	writes := []string{"SET {a}string " + blob + " EX 3600", "RPUSH {a}list first " + blob[:harness.MiB] + " last"}
	fields := ""
	for i := range 10_000 {
		writes = append(writes, fmt.Sprintf("HSET {a}hash f%d %s", i, blob[i:i+100]),
			fmt.Sprintf("HEXPIRE {a}hash %d FIELDS 1 f%d", 3600+i, i/2), fmt.Sprintf("XADD {a}stream * f %s", blob[i:i+100]))
		fields += " f" + strconv.Itoa(i)
	}
	f.pipeline(append(writes, "XGROUP CREATE {a}stream g 0", "XREADGROUP GROUP g c COUNT 5000 STREAMS {a}stream >", "EXPIRE {a}stream 3600")...)
	m := startMigration(f[0], f[1], copying)
	var reads []string
	for key, read := range map[string]string{
		"{a}string": "GET @", "{a}list": "LRANGE @ 0 -1", "{a}stream": "XRANGE @ - +; XPENDING @ g",
		"{a}hash": "HGETALL @; HPEXPIRETIME @ FIELDS 10000" + fields,
	} {
		f[0].do("COPY " + key + " " + key + "2")
		for _, name := range []string{key, key + "2"} {
			reads = append(reads, strings.Split(strings.ReplaceAll(read+"; PEXPIRETIME @", "@", name), ";")...)
		}
	}
	f[0].do("SETRANGE {a}string 1000000 edited")
	data := f.record(reads...)
	m.finish()
	f.checkData(data)
	f.checkSettled()
}
