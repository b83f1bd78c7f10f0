// Package migration_test checks moving data and configuration from Redis to Holdfast and back, and
// promoting a standby cluster.
package migration_test

import (
	"os"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

func TestMain(m *testing.M) { os.Exit(testkit.Main(m)) }
