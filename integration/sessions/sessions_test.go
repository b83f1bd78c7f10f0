package sessions_test

import (
	"slices"
	"testing"
	"time"

	"github.com/holdfast/holdfast/integration/sessions"
	"github.com/holdfast/holdfast/internal/testkit"
)

const (
	users    = 20               // per application
	lifetime = 30 * time.Minute // TTL of an idle session
	// appsPerCluster is the number of applications that share a cluster, each with its own
	// database.
	appsPerCluster = 12
)

// P1, P8: each session library has its own web application. Users log in, and the master is killed
// while they browse. No user is logged out and no acknowledged session change is lost. Half of the
// users then log out, which deletes only their sessions, and the remaining sessions expire.
func TestSessionLibrariesKeepUsersLoggedIn(t *testing.T) {
	all := selectLibraries(t, sessions.Libraries)
	run(t, slices.DeleteFunc(all, func(l sessions.Library) bool { return l.Everywhere }), appsPerCluster, sessionScenario)
}

// P1, P8: this runs the scenario above with Spring Session, Laravel and Django, using two browsers
// per user. "Log out everywhere" in one browser deletes both sessions, even though they were
// created before the failover.
func TestUsersLogOutEverywhere(t *testing.T) {
	all := selectLibraries(t, sessions.Libraries)
	run(t, slices.DeleteFunc(all, func(l sessions.Library) bool { return !l.Everywhere }), appsPerCluster, sessionScenario)
}

// sessionScenario runs the applications through a failover.
func sessionScenario(t testing.TB, libraries []sessions.Library) {
	t.Helper()
	s := newFixture(t, nil)
	applications := make([]*application, len(libraries))
	for i, l := range libraries {
		applications[i] = &application{Library: l, test: t, database: i}
		s.start(t, applications[i])
		applications[i].logIn(t, users)
	}
	s.browseThroughFailover(t, applications)
	admin := testkit.MustDial(t, s.Nodes[s.WaitMaster(clusterTimeout)].Addr())
	for _, a := range applications {
		expire(t, admin, a.logOut(t), a)
	}
}

// browseThroughFailover kills and restarts the master while all users browse their applications.
func (s *fixture) browseThroughFailover(t testing.TB, applications []*application) {
	t.Helper()
	stop := browse(t, applications, (*browser).visit)
	defer stop()
	waitServed(t, applications)
	killed := testkit.Now()
	master := s.killMaster(t)
	waitServed(t, applications)
	t.Logf("%d applications served all users %v after the kill", len(applications), (testkit.Now() - killed).Round(time.Millisecond))
	master.Start()
	s.WaitHealthy(clusterTimeout)
}
