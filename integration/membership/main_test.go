// Package membership_test checks bootstrap, adding and replacing nodes, address changes and
// recovery from the loss of a quorum.
package membership_test

import (
	"os"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

func TestMain(m *testing.M) { os.Exit(testkit.Main(m)) }
