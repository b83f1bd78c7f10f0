// Package sharding_test runs several clusters as the shards of one deployment, and manages them
// with the "holdfast shard" command.
package sharding_test

import (
	"os"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

func TestMain(m *testing.M) { os.Exit(testkit.Main(m)) }

// long starts a parallel test that is not part of short runs.
func long(t *testing.T) {
	t.Helper()
	testkit.SkipIfShort(t)
	t.Parallel()
}
