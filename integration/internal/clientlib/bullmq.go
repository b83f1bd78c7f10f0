package clientlib

import (
	"errors"
	"strings"
	"syscall"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/deployment"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// BullMQPackages names the npm packages of the BullMQ versions under test. Short runs use only the
// latest version.
var BullMQPackages = harness.Pick([]string{"bullmq"}, []string{"bullmq", "bullmq5"})

// BullMQ is a running application that adds and runs BullMQ jobs of every kind.
type BullMQ struct{ program *Program }

// StartBullMQ starts the application with one of BullMQPackages. The application finds the master
// through sentinels, and after Redeploy through next.
func StartBullMQ(t testing.TB, library string, sentinels, next []string) *BullMQ {
	t.Helper()
	return &BullMQ{StartProgramWith(t, deployment.DefaultCredentials.Environ(nil), "node/bullmq.js",
		"--library", library, "--name", testkit.MasterName,
		"--sentinels", strings.Join(sentinels, ","), "--next-sentinels", strings.Join(next, ","))}
}

// WaitProgress waits until QueueEvents has reported several more completed jobs of every kind.
func (b *BullMQ) WaitProgress(t testing.TB, when string) {
	t.Helper()
	const more = 5
	var before, now struct{ Completed map[string]int }
	b.program.Await(t, "progress", harness.Timeout, &before)
	testkit.Eventually(t, harness.Timeout, "jobs complete "+when, func() (err error) {
		b.program.Await(t, "progress", harness.Timeout, &now)
		for kind, n := range before.Completed {
			n = now.Completed[kind] - n
			err = errors.Join(err, testkit.Check(n >= more, "only %d %s jobs", n, kind))
		}
		return err
	})
}

// Redeploy makes the application close its connections and switch to its next Sentinels.
func (b *BullMQ) Redeploy(t testing.TB) {
	t.Helper()
	b.program.Signal(syscall.SIGHUP)
	b.program.Await(t, "redeployed", harness.Timeout, new(struct{}))
}

// Finish drains the queues and stops the application. It fails the test if an acknowledged job or
// its completion event was lost or duplicated, or if a job ran early or out of order.
func (b *BullMQ) Finish(t testing.TB) {
	t.Helper()
	var report struct {
		Jobs, Stalled int
		Errors        map[string]int
		Problems      []string
	}
	b.program.Finish(t, &report)
	t.Logf("%d acknowledged jobs, %d stalled; errors: %v", report.Jobs, report.Stalled, report.Errors)
	for _, problem := range report.Problems {
		t.Error(problem)
	}
}
