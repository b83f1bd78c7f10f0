// Package deploy_test checks the release artifacts and the files in deploy/ with the third-party
// programs that consume them: Helm, nFPM, buildah, Prometheus, Chromium and HAProxy. The tests are
// not part of short runs, because "make test" neither builds nor installs those programs.
package deploy_test

import (
	"os"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

func TestMain(m *testing.M) { os.Exit(testkit.MainUnlessShort(m)) }
