package clients_test

import (
	"strconv"
	"testing"

	"github.com/holdfast/holdfast/integration/internal/clientlib"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/deployment"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// P1, P8: six libraries in cluster mode keep working through a master crash and a handover. No
// acknowledged increment is lost. During a handover no increment fails or is executed twice.
func TestClusterClientsKeepWorking(t *testing.T) {
	t.Parallel()
	s := runClusterClients(t, harness.StableFlags()...)
	for _, c := range s.Clients {
		s.CheckClient(t, c)
		for i, p := range s.Phases {
			if (p.Name == clientlib.PhaseHandover || p.Name == clientlib.PhaseStop) && c.Repeated(p.From, s.PhaseEnd(i)) {
				t.Errorf("%s: an increment was executed twice during a handover", c.Name)
			}
		}
		t.Logf("%s%s", c.Name, s.Describe(c))
	}
}

// P8: in the same scenario with the default election timeout, outages do not exceed the library's
// retry delays.
func BenchmarkClusterClientOutages(b *testing.B) { runClusterClients(b).CheckOutages(b) }

// runClusterClients runs the libraries through a crash and two kinds of handover.
func runClusterClients(t testing.TB, flags ...string) *clientlib.Scenario {
	t.Helper()
	libraries := clientlib.Build(t, clientlib.ClusterLibraries)
	first := testkit.Ports(t)
	s := &clientlib.Scenario{T: t, System: deployment.StartHoldfastWith(t, func(i int) []string {
		return append([]string{"--cluster-client-port", strconv.Itoa(first + i)}, flags...)
	})}
	defer s.CheckLosses()
	nodes := []string{testkit.Loopback(first), testkit.Loopback(first + 1), testkit.Loopback(first + 2)}
	s.StartClients(t, libraries, nodes, deployment.DefaultCredentials)
	s.WaitRecovered(t, testkit.Now())
	for _, c := range s.Clients {
		s.CheckReplicaReads(t, c)
	}
	s.Crash(t)
	s.HandOver(t)
	s.StopMaster(t)
	s.Finish(t)
	return s
}
