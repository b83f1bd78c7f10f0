// Package deploy_test checks the release artifacts and the files in deploy/ with the third-party
// programs that consume them: Helm, nFPM, buildah, Prometheus, Chromium and HAProxy.
package deploy_test

import (
	"flag"
	"os"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

// No test runs with -short, because "make test" neither builds nor installs those programs.
func TestMain(m *testing.M) {
	flag.Parse()
	if !testing.Short() {
		os.Exit(testkit.Main(m))
	}
}
