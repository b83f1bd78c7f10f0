// Package migration_test tests the migration of data and configuration from Redis to Holdfast and
// back.
package migration_test

import (
	"os"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

func TestMain(m *testing.M) { os.Exit(testkit.Main(m)) }
