package leak

import (
	"strings"
	"testing"
	"testing/synctest"
)

func block(release <-chan struct{}) { <-release }

func TestLeakIsReportedUnlessIgnored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		before, release := stacks(), make(chan struct{})
		go block(release)
		if err := await(before, nil); err == nil || !strings.Contains(err.Error(), "leak.block") {
			t.Errorf("with a blocked goroutine: %v", err)
		}
		if err := await(before, []string{"leak.block"}); err != nil {
			t.Errorf("with an ignored goroutine: %v", err)
		}
		close(release)
		if err := await(before, nil); err != nil {
			t.Errorf("after the goroutine has exited: %v", err)
		}
	})
}
