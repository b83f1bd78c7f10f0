// Package examples_test uses the public Go API with a real client library, as the guides do.
package examples_test

import (
	"errors"
	"os"
	"strings"
	"testing"
)

func TestGuideShowsTheFailoverTest(t *testing.T) {
	test, err := os.ReadFile("failover_test.go")
	guide, guideErr := os.ReadFile("../../docs/guides/test.md")
	if err := errors.Join(err, guideErr); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(guide), "```go\n"+string(test)+"```") {
		t.Error("docs/guides/test.md does not contain failover_test.go verbatim")
	}
	if lines := strings.Count(string(test), "\n"); lines >= 30 {
		t.Errorf("failover_test.go has %d lines, want fewer than 30", lines)
	}
}
