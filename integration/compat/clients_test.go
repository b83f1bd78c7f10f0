package compat_test

import (
	"flag"
	"regexp"
	"slices"
	"testing"

	"github.com/holdfast/holdfast/integration/internal/clientlib"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/deployment"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

var writeOutages = flag.Bool("write-outages", false, "write the outage table to docs/guides/clients.md (requires HOLDFAST_FULL=1)")

var onlyClients = flag.String("clients", "", "run only the clients whose names match this regular expression")

// P1, P8: every client library finds the master even though one of its three Sentinel addresses is
// dead and the data and Sentinel ports have different passwords. Each library writes, reads and
// discovers replicas. It recovers from a master crash, the loss of its Sentinel, a handover and a
// temporary loss of quorum. No acknowledged increment is lost, and outages do not exceed the
// library's retry delays.
func TestEveryClientKeepsWorking(t *testing.T) {
	only := regexp.MustCompile(*onlyClients)
	var groups []clientlib.Batch
	for _, b := range clientlib.Batches {
		b.Libraries = slices.DeleteFunc(slices.Clone(b.Libraries), func(l clientlib.Library) bool { return !only.MatchString(l.Name) })
		if len(b.Libraries) > 0 {
			b.Libraries = clientlib.Build(t, b.Libraries)
			groups = append(groups, b)
		}
	}
	table := &clientlib.OutageTable{}
	covered := make([]clientlib.Scenario, len(groups))
	t.Run("Holdfast", func(t *testing.T) {
		for i, b := range groups {
			t.Run(b.Name, func(t *testing.T) {
				t.Parallel()
				s := &covered[i]
				testkit.Retry(t, harness.Pick(2, 1), func(try testing.TB) {
					*s = clientlib.Scenario{T: t, System: deployment.StartHoldfast(try)}
					s.Run(try, b.Libraries)
				})
				for _, c := range s.Clients {
					s.CheckClient(t, c)
				}
			})
		}
	})
	for i := range covered {
		table.Add(t, &covered[i])
	}
	if testkit.Full() {
		runOnRedis(t, groups, table)
	}
	t.Logf("%s", table)
	if testkit.Full() && !t.Failed() {
		table.CompareWithRedis(t)
		if *writeOutages {
			table.WriteToDocs(t)
		}
	}
}

// runOnRedis runs the scenario on Redis and adds the outages to table. The batches run in parallel,
// because they spend most of their time waiting for Sentinel.
func runOnRedis(t *testing.T, batches []clientlib.Batch, table *clientlib.OutageTable) {
	t.Helper()
	scenarios := make([]clientlib.Scenario, len(batches))
	t.Run("Redis", func(t *testing.T) {
		for i, b := range batches {
			t.Run(b.Name, func(t *testing.T) {
				t.Parallel()
				scenarios[i] = clientlib.Scenario{T: t, System: deployment.StartRedis(t)}
				scenarios[i].Run(t, b.Libraries)
			})
		}
	})
	for i := range scenarios {
		table.Add(t, &scenarios[i])
	}
}
