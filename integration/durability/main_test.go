// Package durability_test checks that data, TTLs and cluster time survive restarts, clock steps and
// full, slow or corrupt disks.
package durability_test

import (
	"os"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

func TestMain(m *testing.M) { os.Exit(testkit.Main(m)) }
