package migration_test

import (
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/dice"
	"github.com/holdfast/holdfast/internal/testkit/differential"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// sourceServer is a Redis or Valkey binary on the PATH.
type sourceServer struct {
	path, name string // name is, for example, "Redis 7.0.15"
	major      int    // the Redis major version that the server is compatible with
	releases   bool   // the server has XNACK
}

// sourceServers returns one binary for each version of redis-server or valkey-server on the PATH.
// Without HOLDFAST_FULL, it returns only the first.
func sourceServers(t testing.TB) (list []sourceServer) {
	t.Helper()
	for _, b := range testkit.RedisBinaries() {
		releases := strings.HasPrefix(b.String(), "Redis") && slices.Compare(b.Version[:], []int{8, 8}) >= 0
		list = append(list, sourceServer{b.Path, b.String(), b.Version[0], releases})
	}
	if len(list) == 0 {
		t.Fatal("redis-server is not on the PATH")
	}
	return list[:harness.Pick(1, len(list))]
}

// newerWrites lists commands that were added after Redis 7.0. Older servers simply reject the ones
// they do not know.
var newerWrites = strings.Split(strings.TrimSpace(`
HSET timed a 1 b 2 c 3 d 4
HPEXPIREAT timed 33177117420000 FIELDS 2 a b
HSETEX timed PXAT 33177117420001 FIELDS 1 c 3
HSETEX timed KEEPTTL FIELDS 1 a 5
HGETDEL timed FIELDS 1 d
HPERSIST timed FIELDS 1 b
SET condition v
SET condition w IFEQ v
SET removed v
DELEX removed IFEQ v
DELIFEQ removed v
SET condition x IFNE y
MSETEX 2 together 1 others 2 PXAT 33177117420000
INCREX counter BYINT 3 PXAT 33177117420000
XADD jobs 1-* n 1
XADD jobs 1-* n 2
XADD jobs KEEPREF MAXLEN ~ 5 LIMIT 10 1-* n 3
XADD jobs DELREF 1-* n 4
XDELEX jobs KEEPREF IDS 1 1-1
XADD jobs 1-* n 5
XADD jobs 1-* n 6
XADD jobs 1-* n 7
XADD jobs 1-* n 8
XGROUP CREATE jobs workers 0
XGROUP CREATE jobs audit $
XREADGROUP GROUP workers a STREAMS jobs >
XNACK jobs workers SILENT IDS 2 1-2 1-5
XNACK jobs audit FATAL IDS 1 1-6 FORCE
XREADGROUP GROUP workers b COUNT 1 CLAIM 100000 STREAMS jobs >
XACKDEL jobs workers ACKED IDS 2 1-3 1-6
XACK jobs workers 1-4
XTRIM jobs MINID 1-7 ACKED
XDELEX jobs DELREF IDS 1 1-7
XADD jobs DELREF MINID 1-1 1-* n 9
XADD once IDMP producer message * n 1
XADD once IDMP producer message * n 1
XADD once IDMPAUTO producer * n 2
XCFGSET once IDMP-DURATION 1000
`), "\n")

// Before Redis 7.0, blocking commands wait forever if the timeout is below one millisecond.
// Valkey 9.1 can stall a pipeline in which a command has timed out.
var blocking = strings.Fields("BLPOP BRPOP BRPOPLPUSH BLMOVE BLMPOP BZPOPMIN BZPOPMAX BZMPOP")

// Before Redis 7.0, DECRBY accepts minNumber even though it cannot be negated.
const minNumber = "-9223372036854775808"

// Redis 7.2 and later wrongly accept maxNumber as the index of LSET.
const maxNumber = "9223372036854775807"

const applicationPassword = "secret of the applications"

const asReplica = "a replica of the cluster"

// versionTest migrates one source server's data to a node and back.
type versionTest struct {
	*testing.T
	differential.Pair
	old  sourceServer
	node *testkit.Node
	dice dice.Dice
}

// P1, P4: values of all types can be imported from every version of Redis and Valkey, both live and
// from files. Redis 7.0 and later can then replicate from the cluster.
func TestImportFromEveryVersion(t *testing.T) {
	t.Parallel()
	const user, password = "replicas", "secret of the replicas"
	for _, old := range sourceServers(t) {
		t.Run(old.name, func(t *testing.T) {
			t.Parallel()
			c := testkit.StartCluster(t, testkit.ClusterOptions{Size: 1, Args: []string{"--masteruser", user, "--masterauth", password}})
			options := []string{"--appendonly", "yes"}
			if old.major >= 7 {
				options = append(options, "--enable-debug-command", "yes")
			}
			redis := testkit.StartRedisBinary(t, old.path, options...)
			s := versionTest{t, differential.Pair{Holdfast: harness.DialMaster(t, c), Redis: testkit.MustDial(t, redis.Addr())}, old, c.Nodes[0], dice.New(testkit.Seed(t))}
			s.Redis.MustDo(t, "CONFIG", "SET", "requirepass", applicationPassword)
			rules := importRules
			if old.major < 7 { // these versions are scanned, and lack ACL rules for most subcommands
				rules = scanRules + " +info +time +acl +client +config"
			}
			s.Redis.MustDo(t, append([]string{"ACL", "SETUSER", user, "on", ">" + password}, strings.Fields(rules)...)...)
			s.importLive(redis.Addr())
			s.importFiles()
			if old.major >= 7 {
				s.replicate(c)
			}
		})
	}
}

// write runs random commands and newerWrites on a server. Before Redis 7.0 it omits scripts,
// because those versions log scripts verbatim in the append-only file, and a script may call
// commands that fail on Redis but succeed on Holdfast.
func (s *versionTest) write(to *testkit.Client) {
	s.Helper()
	lines := slices.DeleteFunc(randomCommands(s.dice, differential.CommandsPerRound), func(args []string) bool {
		name := strings.ToUpper(args[0])
		return slices.Contains(blocking, name) || slices.Contains(args, "BLOCK") || rereadsPending(args) ||
			slices.Contains(args, "LSET") && slices.Contains(args, maxNumber) ||
			args[len(args)-1] == minNumber || s.old.major < 7 && strings.HasPrefix(name, "EVAL")
	})
	lines = append(lines, []string{"DISCARD"}, []string{"SELECT", "0"}, []string{"DEL", "timed"})
	for _, line := range newerWrites {
		// Only Redis 8.8 can replicate released entries from Holdfast.
		if !strings.HasPrefix(line, "XNACK") || s.old.releases {
			lines = append(lines, strings.Fields(line))
		}
	}
	if _, err := to.Pipeline(lines...); err != nil {
		s.Fatal(err)
	}
}

// rereadsPending reports whether a command, which may be in a script, is an XREADGROUP that may
// deliver pending entries again. Redis does not replicate their new delivery times and counts.
func rereadsPending(args []string) bool {
	at := slices.Index(args, "STREAMS")
	return at > 0 && slices.Contains(args, "XREADGROUP") &&
		slices.ContainsFunc(args[(at+1+len(args))/2:], func(id string) bool { return id != ">" })
}

// run runs "holdfast import".
func (s *versionTest) run(args ...string) string {
	s.Helper()
	out, _ := exec.CommandContext(s.Context(), testkit.Binary(s), append(append([]string{"import"}, args...), "--server", s.node.Addr())...).CombinedOutput()
	return string(out)
}

// importLive imports from the running server and cuts over.
func (s *versionTest) importLive(addr string) {
	s.Helper()
	s.write(s.Redis)
	s.Redis.MustDo(s, "XGROUP", "CREATE", "queue", strings.Repeat("g", 513), "0", "MKSTREAM")
	if out := s.run("start", "--from", addr, "--accept-limits"); !strings.Contains(out, "1 × stream") {
		s.Fatalf("import of a long group name printed %s", out)
	}
	s.Redis.MustDo(s, "DEL", "queue")
	out := s.run("start", "--from", addr, "--accept-limits")
	testkit.Eventually(s, harness.Timeout, "the import is following", func() error {
		status := s.run("status")
		return testkit.Check(strings.Contains(status, " following\n"), "%s%s", out, status)
	})
	s.write(s.Redis)
	if s.old.major < 7 { // scripts ignore the fence
		s.Redis.MustDo(s, "EVAL", "return 1", "0")
		if out = s.run("cutover"); !strings.Contains(out, "--stopped") {
			s.Fatal(out)
		}
		out = s.run("cutover", "--stopped")
	} else {
		out = s.run("cutover")
	}
	if status := s.run("status"); !strings.Contains(status, " primary\n") {
		s.Fatal(out, status)
	}
	if out := s.run("finish"); out != "OK\n" {
		s.Fatal(out)
	}
	s.Redis, s.Holdfast = testkit.MustDial(s, addr), testkit.MustDial(s, s.node.Addr()) // the import closed all connections
	s.Redis.MustDo(s, "AUTH", applicationPassword)
	s.compareAll("the running server", differential.Propagated)
	if _, err := s.Redis.Do("SET", "late", "v"); err == nil {
		s.Error("source accepts writes after the cutover")
	}
}

// importFiles imports the server's RDB and append-only files.
func (s *versionTest) importFiles() {
	s.Helper()
	s.Redis.MustDo(s, "CONFIG", "SET", "min-slaves-to-write", "0")
	dir, aof := redisDir(s, s.Redis), "appendonlydir"
	if s.old.major < 7 {
		aof = "appendonly.aof"
	}
	s.Redis.MustDo(s, "SAVE")
	s.importFile(filepath.Join(dir, "dump.rdb"), differential.Copied)
	s.Redis.MustDo(s, "BGREWRITEAOF")
	testkit.Eventually(s, harness.Timeout, "BGREWRITEAOF completes", func() error {
		info := testkit.ParseInfo(string(s.Redis.MustDo(s, "INFO", "persistence").Text))
		return testkit.Check(info["aof_rewrite_in_progress"] == "0" && info["aof_rewrite_scheduled"] == "0", "still running")
	})
	s.write(s.Redis)
	s.Redis.MustDo(s, "DEBUG", "LOADAOF") // the file may omit partial effects of failed commands
	s.importFile(filepath.Join(dir, aof), differential.Propagated)
}

func (s *versionTest) importFile(path string, origin differential.Origin) {
	s.Helper()
	s.Holdfast.MustDo(s, "FLUSHALL")
	if out := s.run("--from-file", path); !strings.Contains(out, "keys written: ") {
		s.Fatal(out)
	}
	s.compareAll(filepath.Base(path), origin)
}

// replicate makes a server of this version replicate from the cluster.
func (s *versionTest) replicate(c *testkit.Cluster) {
	s.Helper()
	w := redisReplica{c: c, redis: testkit.StartRedisBinary(s, s.old.path)}
	s.Redis = testkit.MustDial(s, w.redis.Addr())
	s.Redis.MustDo(s, "REPLICAOF", "127.0.0.1", strconv.Itoa(s.node.Port))
	w.waitSynced(s.T)
	s.compareAll(asReplica, differential.Copied)
	s.write(s.Holdfast)
	w.waitSynced(s.T)
	origin := differential.Copied
	if s.old.major >= 8 { // XGROUP SETID lowers an entries-read that exceeds entries-added
		origin = differential.Propagated
	}
	s.compareAll(asReplica, origin)
	s.Redis.MustDo(s, "REPLICAOF", "NO", "ONE")
	s.Redis.MustDo(s, "SET", "own", "v")
}

// compareAll checks that the cluster and the server have the same data.
func (s *versionTest) compareAll(what string, origin differential.Origin) {
	s.Helper()
	s.Origin = origin
	for _, db := range []string{"0", "1", "2"} {
		replies, diff := s.Compare(s, [][]string{{"SELECT", db}, {"KEYS", "*"}, {"DBSIZE"}})
		if diff != "" {
			s.Fatalf("%s, database %s: %s", what, db, diff)
		}
		if diff := s.DiffStreams(s, replies[1].Strings()...); diff != "" {
			s.Fatalf("%s, database %s: %s", what, db, diff)
		}
		for _, key := range replies[1].Strings() {
			inspect := slices.DeleteFunc(differential.InspectCommands(key), func(args []string) bool { return args[0] == "PEXPIRETIME" })
			if key == "timed" { // Redis and Valkey each reorder a hash with field TTLs in their own way
				inspect = [][]string{{"HLEN", key}, {"HMGET", key, "a", "b", "c", "d"}}
			}
			if _, diff := s.Compare(s, inspect); diff != "" {
				s.Fatalf("%s, database %s: %s", what, db, diff)
			}
			ttl := func(c *testkit.Client) int64 { return c.MustDo(s, "PTTL", key).Int() }
			const tolerance = 100 // ms between cluster time and the server's clock
			if before, ours, after := ttl(s.Redis), ttl(s.Holdfast), ttl(s.Redis); ours > before+tolerance || ours < after-tolerance {
				s.Errorf("%s, database %s: TTL of %s = %d ms, want %d to %d", what, db, key, ours, after, before)
			}
		}
	}
	s.Do(s, []string{"SELECT", "0"})
	if what == asReplica { // hash field TTLs are not sent to Redis replicas
		return
	}
	fields := []string{"HPEXPIRETIME", "timed", "FIELDS", "4", "a", "b", "c", "d"}
	if ours, redis := s.Do(s, fields); redis[0].Err() == nil && ours[0].String() != redis[0].String() {
		s.Errorf("%s: field expire times = %s, want %s", what, ours[0], redis[0])
	}
}
