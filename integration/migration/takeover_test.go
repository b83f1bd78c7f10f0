package migration_test

import (
	"maps"
	"testing"

	"github.com/holdfast/holdfast/integration/internal/clientlib"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/deployment"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// P1, P8: on three machines provisioned for Redis and Sentinel, Holdfast forms a cluster from the
// existing config files alone. An application on another machine connects through the Sentinel
// ports with TLS and its own ACL user. No user is logged out when the master is killed.
func TestStartFromRedisDeployment(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	if !sandboxWithApplication(t) {
		return
	}
	d := deploy(t)
	s := d.holdfast(t)
	s.Start(t)
	d.checkSessionsSurvive(t, s)
}

// P1, P8: Holdfast also starts from config files that Redis and Sentinel have used and then
// rewritten after a failover. As a side effect, this shows that the test's files are valid for
// Redis. Redis's data files are left untouched.
func TestStartFromUsedRedisDeployment(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	if !sandboxWithApplication(t) {
		return
	}
	d := deploy(t)
	redis := d.redis(t)
	redis.Start(t)
	redis.Failover(t)
	redis.WaitSettled(t)
	var seen clientlib.ExpressReport
	d.startApplication(t).Finish(t, &seen)
	if seen.StillLoggedIn != clientlib.ExpressUsers {
		t.Fatalf("the application does not work with Redis: %+v", seen)
	}
	for _, m := range redis.Machines {
		for _, p := range m.Processes {
			p.Term(harness.Timeout)
		}
	}
	var before []map[string]string
	for i := range redis.Machines {
		before = append(before, d.redisDataDigests(t, i))
	}
	s := d.holdfast(t)
	s.Start(t)
	d.checkSessionsSurvive(t, s)
	for i, files := range before {
		if after := d.redisDataDigests(t, i); len(files) == 0 || !maps.Equal(files, after) {
			t.Errorf("%s: Redis data files changed from %v to %v", deployedHosts[i], files, after)
		}
	}
}

// sandboxWithApplication is like testkit.Sandbox but first installs the Express application's
// packages, because the sandbox has no internet access.
func sandboxWithApplication(t *testing.T) bool {
	t.Helper()
	testkit.InstallNode(t, harness.RepoPath("integration/clients/node"))
	return testkit.Sandbox(t)
}

// checkSessionsSurvive kills and restarts the master while the application is serving users.
func (d *redisDeployment) checkSessionsSurvive(t testing.TB, s *deployment.System) {
	t.Helper()
	job := d.startApplication(t)
	old := s.WaitMaster(t, -1)
	s.Machines[old].Kill()
	s.WaitMaster(t, old)
	s.Machines[old].Start()
	s.WaitSettled(t)
	var seen clientlib.ExpressReport
	job.Finish(t, &seen)
	t.Logf("%d pages, %d failed, outages %v ms, errors %v", seen.Pages, seen.Failed, seen.Outages, seen.Errors)
	seen.CheckSessions(t)
	if seen.StillLoggedIn != clientlib.ExpressUsers || seen.Pages < clientlib.ExpressUsers {
		t.Errorf("%d of %d users are still logged in after %d pages", seen.StillLoggedIn, clientlib.ExpressUsers, seen.Pages)
	}
}
