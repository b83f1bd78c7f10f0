package sessions_test

import (
	"context"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// backlogServer is a master and the Sentinels that monitor it.
type backlogServer struct {
	addr      string
	sentinels []string
}

// onBacklogServers runs test in parallel against a single node with default settings. Full test
// runs use three nodes, and also run test against Redis to validate the test itself.
func onBacklogServers(t *testing.T, test func(t *testing.T, s backlogServer)) {
	t.Helper()
	t.Parallel()
	t.Run("holdfast", func(t *testing.T) {
		c := harness.StartStableCluster(t, testkit.ClusterOptions{Size: harness.Pick(1, 3)})
		test(t, backlogServer{c.Nodes[c.WaitMaster(clusterTimeout)].Addr(), c.Sentinels()})
	})
	if !testkit.Full() {
		return
	}
	t.Run("redis", func(t *testing.T) {
		master := testkit.StartRedis(t)
		sentinel := testkit.StartSentinel(t, master, testkit.MasterName)
		test(t, backlogServer{master.Addr(), []string{sentinel.Addr()}})
	})
}

// output runs a program against the server and returns its standard output. It is safe for
// concurrent use.
func (s backlogServer) output(t *testing.T, program string, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Stderr = &stderr
	cmd.Env = append(os.Environ(), "SENTINELS="+strings.Join(s.sentinels, ","),
		"MASTER_NAME="+testkit.MasterName, "DB=0", "LIFETIME=60")
	out, err := cmd.Output()
	if err != nil {
		t.Errorf("%s %v: %v\n%s", program, args, err, &stderr)
	}
	return string(out)
}

// want sends a command and checks that the reply is the expected integer.
func (s backlogServer) want(t *testing.T, want int, args ...string) {
	t.Helper()
	c := testkit.MustDial(t, s.addr)
	if got := c.MustDo(t, args...).Int(); got != int64(want) {
		t.Fatalf("%v: got %d, want %d", args, got, want)
	}
}

// Laravel's workers run each of 10,000 due jobs exactly once. A single script call moves all of
// them to the ready queue.
func TestLaravelDrainsDueJobs(t *testing.T) {
	const jobs, program = 10_000, "php/laravel_queue.php"
	onBacklogServers(t, func(t *testing.T, s backlogServer) {
		t.Helper()
		s.output(t, "php", program, "dispatch", strconv.Itoa(jobs))
		s.want(t, jobs, "ZCOUNT", "queues:default:delayed", "0", strconv.FormatInt(time.Now().Unix(), 10))
		outputs := make([]string, 2*workers)
		var working sync.WaitGroup
		for i := range outputs {
			working.Go(func() { outputs[i] = s.output(t, "php", program, "work") })
		}
		working.Wait()
		runs := map[string]int{}
		for number := range strings.FieldsSeq(strings.Join(outputs, "")) {
			runs[number]++
		}
		for number := range jobs {
			if got := runs[strconv.Itoa(number)]; got != 1 {
				t.Fatalf("job %d ran %d times, want once", number, got)
			}
		}
		s.want(t, 0, "DBSIZE")
	})
}

// Bull's clean method removes 5,000 jobs in a single script call.
func TestBullCleansBacklog(t *testing.T) {
	const jobs = "5000"
	onBacklogServers(t, func(t *testing.T, s backlogServer) {
		t.Helper()
		testkit.InstallNode(t, "node")
		if got := s.output(t, "node", "node/bull_clean.js", jobs); got != jobs+" 0\n" {
			t.Errorf("removed and remaining jobs: got %q, want %s and 0", got, jobs)
		}
	})
}
