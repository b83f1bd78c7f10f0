// Package failover_test checks elections, handovers, leases, forwarding and linearizability while
// nodes are killed, suspended or partitioned.
package failover_test

import (
	"os"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

func TestMain(m *testing.M) { os.Exit(testkit.Main(m)) }
