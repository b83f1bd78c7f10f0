package sessions_test

import (
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/integration/sessions"
	"github.com/holdfast/holdfast/internal/testkit"
)

// P1, P8: 200 users log in to web applications that use Redis Cluster clients. The master is killed
// while they browse, and no user is logged out.
func TestClusterClientsKeepUsersLoggedIn(t *testing.T) {
	run(t, selectLibraries(t, sessions.Clusters), appsPerCluster, func(t testing.TB, libraries []sessions.Library) {
		ports := testkit.Ports(t)
		port := func(i int) string { return strconv.Itoa(ports + i) }
		s := newFixture(t, func(i int) []string { return []string{"--cluster-client-port", port(i), "--replica-mode", "redis"} })
		var addrs []string
		for i := range s.Nodes {
			addrs = append(addrs, testkit.Loopback(ports+i))
		}
		var applications []*application
		for _, l := range libraries {
			a := &application{Library: l, test: t}
			s.start(t, a, "CLUSTER="+strings.Join(addrs, ","))
			a.logIn(t, 200/len(libraries))
			applications = append(applications, a)
		}
		s.browseThroughFailover(t, applications)
		left := 0
		for _, a := range applications {
			left += a.logOut(t)
		}
		expire(t, testkit.MustDial(t, s.Nodes[s.WaitMaster(clusterTimeout)].Addr()), left, applications...)
	})
}
