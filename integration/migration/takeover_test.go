package migration_test

import (
	"maps"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/clientlib"
	"github.com/holdfast/holdfast/internal/testkit/deployment"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// P1, P8: on three machines whose files a deployment tool has written for Redis and Sentinel,
// Holdfast starts with these files and no other setting, and is one cluster. An application on
// another machine logs in with its own user over TLS through the Sentinel ports. The master is
// killed, and nobody is logged out.
func TestHoldfastStartsFromTheFilesOfADeployment(t *testing.T) {
	harness.Parallel(t)
	if !harness.Sandbox(t) {
		return
	}
	d := deploy(t)
	s := d.holdfast(t)
	s.Start(t)
	testkit.Tries(t, harness.Attempts(), func(try testing.TB) { d.keepsUsersLoggedIn(t, try, s) })
}

// P1, P8: the same after Redis and Sentinel have run with these files, have changed their master
// and rewritten the files. That also shows that the files are right. Redis's data stays as it was.
// Most of the time passes until Sentinel is ready for a failover, so this is for the long form.
func TestHoldfastTakesOverFromRedis(t *testing.T) {
	if !harness.Long() {
		t.Skip("for the long form")
	}
	if !harness.Sandbox(t) {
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
		before = append(before, d.foreign(t, i))
	}
	s := d.holdfast(t)
	s.Start(t)
	testkit.Tries(t, harness.Attempts(), func(try testing.TB) { d.keepsUsersLoggedIn(t, try, s) })
	for i, files := range before {
		if after := d.foreign(t, i); len(files) == 0 || !maps.Equal(files, after) {
			t.Errorf("%s: the files of Redis were %v and are %v", deployedHosts[i], files, after)
		}
	}
}

// keepsUsersLoggedIn kills the master of a system while the application serves its users, and
// starts it again. It reports lost sessions to always, and everything else to t.
func (d *redisDeployment) keepsUsersLoggedIn(always, t testing.TB, s *deployment.System) {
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
	seen.CheckSessions(always)
	if seen.StillLoggedIn != clientlib.ExpressUsers || seen.Pages < clientlib.ExpressUsers {
		t.Errorf("%d of %d users are still logged in after %d pages", seen.StillLoggedIn, clientlib.ExpressUsers, seen.Pages)
	}
	for _, ms := range seen.Outages {
		if outage := time.Duration(ms) * time.Millisecond; outage > clientlib.MaxOutage {
			t.Errorf("the application served no page for %v", outage)
		}
	}
}
