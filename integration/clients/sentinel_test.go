package clients_test

import (
	"flag"
	"regexp"
	"slices"
	"testing"

	"github.com/holdfast/holdfast/integration/internal/clientlib"
	"github.com/holdfast/holdfast/internal/testkit/deployment"
)

var writeOutages = flag.Bool("write-outages", false, "write the outage table to docs/guides/clients.md")

var onlyClients = flag.String("clients", "", "run only the clients whose names match this regular expression")

// P1, P8: every client library finds the master even though one of its three Sentinel addresses is
// dead and the data and Sentinel ports have different passwords. Each library writes, reads and
// discovers replicas. It recovers from a master crash, the loss of its Sentinel, a handover and a
// temporary loss of quorum. No acknowledged increment is lost.
func TestEveryClientKeepsWorking(t *testing.T) {
	t.Parallel()
	for _, batch := range buildBatches(t) {
		t.Run(batch.Name, func(t *testing.T) {
			t.Parallel()
			s := clientlib.Scenario{T: t, System: deployment.StartHoldfast(t)}
			s.Run(t, batch.Libraries)
			for _, c := range s.Clients {
				s.CheckClient(t, c)
			}
		})
	}
}

// P8: in the same scenario with the default election timeout, outages do not exceed the library's
// retry delays, and a crash causes a shorter outage than with Redis.
func BenchmarkSentinelClientOutages(b *testing.B) {
	table := &clientlib.OutageTable{}
	for _, batch := range buildBatches(b) {
		b.Run(batch.Name+"/Holdfast", func(b *testing.B) {
			s := &clientlib.Scenario{T: b, System: deployment.StartHoldfastWith(b, nil)}
			s.Run(b, batch.Libraries)
			s.CheckOutages(b)
			table.Add(b, s)
		})
		b.Run(batch.Name+"/Redis", func(b *testing.B) {
			s := &clientlib.Scenario{T: b, System: deployment.StartRedis(b)}
			s.Run(b, batch.Libraries)
			table.Add(b, s)
		})
	}
	b.Logf("%s", table)
	if !b.Failed() {
		table.CompareWithRedis(b)
		if *writeOutages {
			table.WriteToDocs(b)
		}
	}
}

// buildBatches returns runnable batches of the libraries that -clients selects.
func buildBatches(t testing.TB) (batches []clientlib.Batch) {
	t.Helper()
	only := regexp.MustCompile(*onlyClients)
	for _, b := range clientlib.Batches {
		b.Libraries = slices.DeleteFunc(slices.Clone(b.Libraries), func(l clientlib.Library) bool { return !only.MatchString(l.Name) })
		if len(b.Libraries) > 0 {
			b.Libraries = clientlib.Build(t, b.Libraries)
			batches = append(batches, b)
		}
	}
	return batches
}
