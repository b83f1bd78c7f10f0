// Package integration_test follows the setup instructions in docs/guides/ and deploy/ with real
// processes. The remaining integration tests are in the subdirectories, one package per area.
//
// A test comment that starts with P1, P2 and so on names the guarantees in docs/consistency.md that
// the test checks. docs/testing.md explains which tests run when.
package integration_test

import (
	"os"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

func TestMain(m *testing.M) { os.Exit(testkit.Main(m)) }
