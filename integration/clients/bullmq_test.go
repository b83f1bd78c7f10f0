package clients_test

import (
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/integration/internal/clientlib"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/deployment"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// P1, P8: the master is killed while BullMQ runs delayed, repeated, prioritized and retried jobs
// and flows. Every acknowledged job completes once, and QueueEvents reports each completion.
func TestBullMQSurvivesMasterCrash(t *testing.T) {
	t.Parallel()
	for _, library := range clientlib.BullMQPackages {
		t.Run(library, func(t *testing.T) {
			s := deployment.StartHoldfast(t)
			app := clientlib.StartBullMQ(t, library, s.Sentinels(), nil)
			app.WaitProgress(t, "before the crash")
			master := s.WaitMaster(t, -1)
			s.Machines[master].Kill()
			s.WaitMaster(t, master)
			app.WaitProgress(t, "after the crash")
			app.Finish(t)
		})
	}
}

// P5: BullMQ adds a flow in one transaction. A large flow is added completely with the default
// settings. Under a lower limit, BullMQ reports an error and no job exists.
func TestBullMQFlowIsAtomic(t *testing.T) {
	t.Parallel()
	const children = 10_000
	type outcome struct {
		Error string
		Jobs  int
	}
	for _, library := range clientlib.BullMQPackages {
		t.Run(library, func(t *testing.T) {
			s := deployment.StartHoldfast(t)
			add := func(limit string) (result outcome) {
				if _, err := s.Machines[s.WaitMaster(t, -1)].Query("CONFIG", "SET", "work-limit", limit); err != nil {
					t.Fatal(err)
				}
				clientlib.StartProgramWith(t, deployment.DefaultCredentials.Environ(nil), "node/flow.js", "--library", library,
					"--name", testkit.MasterName, "--sentinels", strings.Join(s.Sentinels(), ","), "--children", strconv.Itoa(children),
				).Await(t, "done", 10*harness.Timeout, &result)
				return result
			}
			if got := add("50"); !strings.Contains(got.Error, "work-limit") || got.Jobs != 0 {
				t.Errorf("under a low limit: %+v", got)
			}
			if got := add("1000"); got.Error != "" || got.Jobs != children+1 {
				t.Errorf("under the default limit: %+v", got)
			}
		})
	}
}

// The BullMQ configuration in the clients guide is the one that the test application runs.
func TestBullMQGuideMatchesApplication(t *testing.T) {
	_, section, _ := strings.Cut(harness.ReadRepoFile(t, "docs/guides/clients.md"), "### BullMQ\n")
	example := harness.Between(t, section, "```js\n", "```")
	application := harness.ReadRepoFile(t, "integration/clients/node/bullmq.js")
	squeeze := func(code string) string { return strings.Join(strings.Fields(code), " ") }
	if !strings.Contains(squeeze(application), squeeze(example)) {
		t.Errorf("the application does not contain the guide's example:\n%s", example)
	}
}
