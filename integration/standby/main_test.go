// Package standby_test tests pairs of clusters: replication, promotion, failback, fencing, and
// restoring a cluster of a pair from a backup.
package standby_test

import (
	"os"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

func TestMain(m *testing.M) { os.Exit(testkit.Main(m)) }
