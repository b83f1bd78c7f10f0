package sessions_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast/holdfast/integration/sessions"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

var libraryFilter = flag.String("libraries", "", "test only libraries whose name and version match this regular expression")

const (
	// recoveryTimeout is how long an application may fail to serve pages after a fault. It is
	// generous so that slow libraries can be told apart from those that never recover.
	recoveryTimeout = time.Minute
	clusterTimeout  = 30 * time.Second
)

func TestMain(m *testing.M) { os.Exit(testkit.MainUnlessShort(m)) }

// selectLibraries returns the libraries to test, which by default are the popular ones.
func selectLibraries(t *testing.T, libraries []sessions.Library) []sessions.Library {
	t.Helper()
	pattern := regexp.MustCompile(*libraryFilter)
	full := testkit.Full() || *libraryFilter != ""
	return slices.DeleteFunc(slices.Clone(libraries), func(l sessions.Library) bool {
		return !l.Popular && !full || !pattern.MatchString(l.Name+" "+l.Version)
	})
}

// run calls scenario in a parallel subtest for each group of up to groupSize libraries.
func run(t *testing.T, libraries []sessions.Library, groupSize int, scenario func(t testing.TB, libraries []sessions.Library)) {
	t.Helper()
	t.Parallel()
	for group := range slices.Chunk(libraries, groupSize) {
		t.Run(group[0].Name, func(t *testing.T) {
			t.Parallel()
			scenario(t, group)
		})
	}
}

// fixture is the cluster that the applications use.
type fixture struct {
	*testkit.Cluster

	direct      int // index of the node for libraries without Sentinel support; never killed
	port        int // port for the next application
	environment []string
}

// newFixture starts a cluster. If nodeArgs is not nil, it supplies extra flags for each node.
func newFixture(t testing.TB, nodeArgs func(i int) []string) *fixture {
	t.Helper()
	c := harness.StartStableCluster(t, testkit.ClusterOptions{NodeArgs: nodeArgs})
	return fixtureFor(t, c)
}

// fixtureFor returns a fixture for a running cluster whose replicas forward commands.
func fixtureFor(t testing.TB, c *testkit.Cluster) *fixture {
	t.Helper()
	direct := (c.WaitMaster(clusterTimeout) + 1) % len(c.Nodes)
	return &fixture{Cluster: c, direct: direct, port: testkit.Ports(t), environment: []string{
		"SENTINELS=" + strings.Join(c.Sentinels(), ","), "MASTER_NAME=" + testkit.MasterName,
		"REDIS_ADDR=" + c.Nodes[direct].Addr(),
	}}
}

// start starts an application with additional environment variables.
func (s *fixture) start(t testing.TB, a *application, environment ...string) {
	t.Helper()
	a.start(t, s.port, append(environment, s.environment...)...)
	s.port++
}

// killMaster kills the master and returns it.
func (s *fixture) killMaster(t testing.TB) *testkit.Node {
	t.Helper()
	master := s.WaitMaster(clusterTimeout)
	if master == s.direct {
		t.Fatal("the node reserved for direct connections became master")
	}
	s.Nodes[master].Kill9()
	return s.Nodes[master]
}

// browse visits all applications in the background until stop is called.
func browse(t testing.TB, applications []*application, visit func(b *browser) error) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var browsing sync.WaitGroup
	for _, a := range applications {
		browsing.Go(func() { a.browse(ctx, visit) })
	}
	return func() {
		cancel()
		browsing.Wait()
	}
}

// waitServed waits until every browser receives a new successful response.
func waitServed(t testing.TB, applications []*application) {
	t.Helper()
	waitStatus(t, applications, http.StatusOK)
}

// waitStatus waits until every browser receives a new response with the given status.
func waitStatus(t testing.TB, applications []*application, status int) {
	t.Helper()
	now := testkit.Now()
	testkit.Eventually(t, recoveryTimeout, fmt.Sprintf("status %d for all users", status), func() error {
		var missing []error
		for _, a := range applications {
			for _, b := range a.browsers {
				missing = append(missing, b.checkResponse(status, now))
			}
		}
		return errors.Join(missing...)
	})
}
