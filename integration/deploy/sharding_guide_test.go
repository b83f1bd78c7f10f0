package deploy_test

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/integration/internal/clientlib"
	"github.com/holdfast/holdfast/internal/sharding/mesh"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/deployment"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

const (
	allServed = "Healthy: all 16384 slots are served."
	// importedKeys is enough for the slots to migrate in several batches.
	importedKeys = 60_000
)

// shardingStep returns the first shell block in a section of docs/guides/sharding.md.
func shardingStep(t testing.TB, heading string) string {
	t.Helper()
	return codeBlocks(t, "sharding.md", heading, "sh")[0]
}

// The local deployment survives a restart. A restore into one of its shards withholds the keys of
// slots that have moved.
func TestShardingGuideOnOneMachine(t *testing.T) {
	t.Parallel()
	testkit.Need(t, "make", "redis-cli")
	if !testkit.Sandbox(t) {
		return
	}
	run := harness.NewCheckout(t)
	defer run("make down")
	const repair = `until you run "holdfast shard repair"`
	// The key b is in slot 3300, and f is in slot 3168. Both start on the first shard.
	const restore = "bin/holdfast restore --from copy --at $(cat before) --server 127.0.0.1:6379 --undo DEL"
	for _, step := range []struct{ commands, want string }{
		{shardingStep(t, "Try it on one machine"), allServed},
		{"for key in a b f; do redis-cli -c SET $key $key; done", "OK\nOK\nOK\n"},
		{"make down; date -u +%FT%T.%3NZ > before; cp -a run/n1 copy; make up; redis-cli -c GET a", "\na\n"},
		{"redis-cli -c DEL b; redis-cli -c DEL f; bin/holdfast shard move 3168 127.0.0.1:6382", "Moved 1 slots"},
		{restore, "Withheld 1 key"},
		{"redis-cli -c GET b", "b\n"},
		{"! " + restore + " --include-withheld --match f", "move it back first"},
		{"bin/holdfast shard move 3168 127.0.0.1:6379; " + restore + " --include-withheld --match f; redis-cli -c GET f", "\nf\n"},
		{"bin/holdfast restore --from copy --at latest --dir restored --sharded yes", repair},
		{"recover='bin/holdfast recover --dir copy --sharded yes'; $recover $($recover 2>&1 | grep -om1 -e '--accept-loss=.*')", repair},
	} {
		if out, err := run(step.commands); err != nil || !strings.Contains(out, step.want) {
			t.Fatalf("%s: error %v, want %q in:\n%s", step.commands, err, step.want, out)
		}
	}
}

// shardedSite is the guide's deployment. Each shard runs on three consecutive hosts.
type shardedSite struct {
	*workstation
	nodes         []*testkit.Process
	operator, app deployment.Credentials
}

// P1, P8: the guide, run verbatim against nine hosts with the Debian package installed, grows a
// deployment from one shard to three. Meanwhile, an Express application on another host logs users
// in and out, and the source's master is killed during a migration.
func TestShardingGuideWithDebianPackage(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		testkit.Unavailable(t, "starting processes as another user requires root")
	}
	testkit.Need(t, "dpkg", "curl", "openssl", "node", "redis-cli")
	testkit.InstallNode(t, harness.RepoPath("integration/clients/node")) // the sandbox has no internet access
	if !testkit.Sandbox(t) {
		return
	}
	s := startShardedSite(t)
	s.run(t, shardingStep(t, "4. "))
	s.importKeys(t)
	harness.WriteExecutable(t, s.file("client.js"), []byte(codeBlocks(t, "sharding.md", "5. ", "js")[0]))
	job := clientlib.StartProgram(t, "node/job.js", "--client", s.file("client.js"), "--users", "50", "--logout", "7")
	var app struct{ URL string }
	job.Await(t, "loggedIn", harness.Timeout, &app)
	s.run(t, "for i in {1..40}; do curl -fsS -c jar$i -X POST '"+app.URL+"/login?user=ada'; done")

	s.growThroughCrash(t)
	if out := s.run(t, shardingStep(t, "7. ")); !strings.Contains(out, allServed) || !strings.Contains(out, "All 16384 slots covered") {
		t.Errorf("step 7 printed:\n%s", out)
	}
	s.checkKeys(t)
	s.checkRevocation(t, app.URL)
	s.checkApply(t)
	if testkit.Full() {
		s.rotateShardPassword(t)
	}

	var seen clientlib.ExpressReport
	job.Finish(t, &seen)
	t.Logf("%d pages, %d logouts, slowest page %d ms, errors %v", seen.Pages, seen.Logouts, seen.Slowest, seen.Errors)
	seen.CheckSessions(t)
	if seen.StillLoggedIn != seen.Users || seen.Logouts == 0 || seen.Revived > 0 {
		t.Errorf("sessions were lost or revived, or nobody logged out: %+v", seen)
	}
	s.importKeys(t)
	s.checkKeys(t)
	s.checkOutage(t)
}

// startShardedSite follows the guide until the nodes have been started.
func startShardedSite(t testing.TB) *shardedSite {
	t.Helper()
	var hosts []string
	for i := range 9 {
		hosts = append(hosts, fmt.Sprintf("10.0.0.%d%d", 1+i/3, 1+i%3))
	}
	s := &shardedSite{workstation: newWorkstation(t, hosts)}
	s.run(t, shardingStep(t, "1. ")+"\n"+shardingStep(t, "2. ")+"\n"+shardingStep(t, "3. "))
	operator, app := deployment.Login{User: "operator", Password: "operator.password"}, deployment.Login{User: "app", Password: "app.password"}
	s.operator, s.app = s.login(t, operator, operator), s.login(t, app, app)
	for i := range hosts {
		s.nodes = append(s.nodes, s.service(t, i))
		s.nodes[i].Start()
	}
	for i := 0; i < len(hosts); i += 3 {
		s.waitForStatus(t, "ssh "+hosts[i]+" holdfast status")
	}
	s.awaitOutput(t, firstStatus, "is not a shard yet")
	if s.nodes[0].LogContains("no channel permissions") {
		t.Error("the guide's users cause a warning at startup")
	}
	return s
}

const (
	firstStatus  = "ssh 10.0.0.11 holdfast status"
	firstMetrics = "curl -s --cacert certs/app/ca.crt --oauth2-bearer $(cat metrics.password) https://10.0.0.11:9121/metrics | grep ^holdfast_shard"
)

// awaitOutput runs a command until its output matches a pattern. It ignores the exit code.
func (s *shardedSite) awaitOutput(t testing.TB, command, pattern string) {
	t.Helper()
	testkit.Eventually(t, harness.Timeout, command+" prints "+pattern, func() error {
		out, _ := s.try(t, command)
		return testkit.Check(regexp.MustCompile(pattern).MatchString(out), "printed %s", out)
	})
}

// query sends a command to a host as the operator.
func (s *shardedSite) query(t testing.TB, host int, args ...string) testkit.Reply {
	t.Helper()
	r, err := s.operator.Query(s.hosts[host]+":6379", s.operator.Data, args...)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// awaitMaster waits until a shard has a master that satisfies cond, and returns its host.
func (s *shardedSite) awaitMaster(t testing.TB, shard int, cond func(*mesh.Info) bool) (host int) {
	t.Helper()
	testkit.Eventually(t, harness.Timeout, "the master of shard "+strconv.Itoa(shard+1), func() error {
		info, err := mesh.ParseInfo(s.query(t, 3*shard, "SHARD", "INFO").Text)
		if err != nil || info.Master == "" || !cond(info) {
			return testkit.Check(false, "got %+v, %v", info, err)
		}
		host = slices.Index(s.hosts, info.MasterNode().Host)
		return nil
	})
	return host
}

func (s *shardedSite) master(t testing.TB, shard int) int {
	t.Helper()
	return s.awaitMaster(t, shard, func(*mesh.Info) bool { return true })
}

func (s *shardedSite) importKeys(t testing.TB) {
	t.Helper()
	var aof []byte
	for i := range importedKeys {
		aof = testkit.AppendCommand(aof, "SET", "imported:"+strconv.Itoa(i), "value")
	}
	harness.WriteExecutable(t, s.file("keys.aof"), aof)
	s.run(t, "ssh 10.0.0.12 'cat > /tmp/keys.aof && holdfast import --replace --from-file /tmp/keys.aof' < keys.aof")
}

func (s *shardedSite) checkKeys(t testing.TB) {
	t.Helper()
	total := 0
	for shard := range 3 {
		total += len(s.query(t, s.master(t, shard), "KEYS", "imported:*").Elems)
	}
	if total != importedKeys {
		t.Errorf("the shards have %d imported keys, want %d", total, importedKeys)
	}
}

// growThroughCrash runs step 6, and kills the first shard's master while it is migrating slots. It
// restarts the node once the step has finished.
func (s *shardedSite) growThroughCrash(t testing.TB) {
	t.Helper()
	step, done := shardingStep(t, "6. "), make(chan error, 1)
	var out string
	go func() {
		var err error
		out, err = s.try(t, step)
		done <- err
	}()
	victim := s.awaitMaster(t, 0, func(info *mesh.Info) bool { return info.State.Out.ID > 1 || len(done) > 0 })
	if len(done) > 0 {
		t.Fatalf("step 6 ended before the crash: %v", <-done)
	}
	s.nodes[victim].Kill9()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	t.Logf("killed %s during step 6:\n%s", s.hosts[victim], out)
	s.nodes[victim].Start()
	s.awaitOutput(t, "ssh "+s.hosts[victim]+" holdfast healthcheck && echo ready", "ready\n$")
	s.awaitOutput(t, "ssh "+s.hosts[victim]+" holdfast status --json", `"unserved-slots":0}`)
}

// checkRevocation ends the sessions that ada opened before the migration. Every node lists them.
func (s *shardedSite) checkRevocation(t testing.TB, url string) {
	t.Helper()
	checkPages := func(status string) {
		out := s.run(t, "for jar in jar*; do curl -s -o /dev/null -w '%{http_code} ' -b $jar "+url+"; done")
		if out != strings.Repeat(status+" ", 40) {
			t.Errorf("ada's pages have the statuses %s, want %s", out, status)
		}
	}
	checkPages("200")
	for _, host := range s.hosts {
		if r, err := s.app.Query(host+":6379", s.app.Data, "SESSION", "LIST", "web", "ada"); len(r.Elems) != 40 {
			t.Errorf("SESSION LIST on %s returned %v, %v", host, r, err)
		}
	}
	replica := s.hosts[6+(s.master(t, 2)+1)%3]
	if r, err := s.app.Query(replica+":6379", s.app.Data, "SESSION", "REVOKE", "web", "ada"); r.Map()["ended"].Int() != 40 {
		t.Errorf("SESSION REVOKE returned %v, %v", r, err)
	}
	checkPages("401")
}

// checkApply creates a user on one shard, and deletes the user as the guide does.
func (s *shardedSite) checkApply(t testing.TB) {
	t.Helper()
	s.query(t, s.master(t, 1), "ACL", "SETUSER", "alice")
	s.awaitOutput(t, firstStatus, "^Shards .* have different users")
	s.awaitOutput(t, firstMetrics, `"shards-differ"} 1`)
	s.run(t, shardingStep(t, "Change users"))
	s.awaitOutput(t, firstMetrics, `"shards-differ"} 0`)
	if r := s.query(t, s.master(t, 2), "SESSION", "POLICY", "LIST"); !strings.Contains(r.String(), "28800") {
		t.Errorf("the third shard has the policies %v", r)
	}
}

// rotateShardPassword follows docs/guides/rotate.md.
func (s *shardedSite) rotateShardPassword(t testing.TB) {
	t.Helper()
	user := rotationSteps(t, "Password of a user")
	old := strings.TrimSpace(s.run(t, "cat shard.password"))
	for _, step := range []string{user[0], rotationSteps(t, "Standby and shard passwords")[0], user[1]} {
		s.supervise(t, s.nodes, rotationScript(t, s.hosts, step, old, "rotated"))
		s.awaitOutput(t, "ssh 10.0.0.11 holdfast shard status", allServed)
	}
	checkNoLoginFailed(t, s.nodes, "shard")
	if _, err := s.operator.Query(s.hosts[8]+":6379", deployment.Login{User: "shard", Password: old}, "SHARD", "INFO"); err == nil {
		t.Error("the old password is still valid")
	}
}

// checkOutage checks that the first shard reports the loss of the third.
func (s *shardedSite) checkOutage(t testing.TB) {
	t.Helper()
	for _, node := range s.nodes[6:] {
		node.Kill9()
	}
	s.awaitOutput(t, firstStatus, "^SLOTS NOT SERVED: Shard .* is unavailable")
	s.awaitOutput(t, firstMetrics, "holdfast_shard_unserved_slots 546[12]\n")
}
