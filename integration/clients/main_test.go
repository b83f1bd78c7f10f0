// Package clients_test runs real client libraries against Holdfast. The subdirectories hold the
// programs that use the libraries. Because these need Node.js, Perl, PHP, Python and Ruby, the
// tests are not part of short runs.
package clients_test

import (
	"os"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

func TestMain(m *testing.M) { os.Exit(testkit.MainUnlessShort(m)) }
