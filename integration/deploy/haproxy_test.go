package deploy_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/deployment"
	"github.com/holdfast/holdfast/internal/testkit/harness"
	"github.com/holdfast/holdfast/internal/testkit/workload"
)

// documentedProxy adapts the HAProxy configuration in docs/guides/clients.md to s. It returns the
// configuration and the proxy's listen address.
func documentedProxy(t testing.TB, s *deployment.System) (config, addr string) {
	t.Helper()
	text, err := os.ReadFile(harness.RepoPath("docs/guides/clients.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, config, _ = strings.Cut(string(text), "```haproxy\n")
	config, _, _ = strings.Cut(config, "```")
	addr = testkit.Loopback(testkit.Ports(t))
	changes := []string{"127.0.0.1:6379", addr, "PASSWORD", deployment.DataPassword}
	for i, m := range s.Machines {
		changes = append(changes, fmt.Sprintf("10.0.0.%d:6379", i+1), m.Data)
	}
	for i := 0; i < len(changes); i += 2 {
		if strings.Count(config, changes[i]) != 1 {
			t.Fatalf("HAProxy configuration in docs/guides/clients.md must contain %s exactly once:\n%s", changes[i], config)
		}
	}
	return strings.NewReplacer(changes...).Replace(config), addr
}

func startProxy(t testing.TB, config string) {
	t.Helper()
	dir := t.TempDir()
	path := filepath.Join(dir, "haproxy.cfg")
	if err := os.WriteFile(path, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	testkit.NewProcess(t, testkit.Command{Name: "haproxy", Path: "haproxy", Args: []string{"-db", "-f", path}, Dir: dir}).Start()
}

// waitProxyReady waits until HAProxy routes every connection to the master. Before its first health
// checks complete, HAProxy treats all servers as healthy and balances connections across them.
func waitProxyReady(t testing.TB, addr string) {
	t.Helper()
	testkit.Eventually(t, harness.Timeout, "HAProxy routes to the master", func() error {
		const probes = 6
		for range probes {
			c, err := testkit.Dial(addr, time.Second)
			if err != nil {
				return err
			}
			replies, err := c.Pipeline([]string{"AUTH", deployment.DataPassword}, []string{"ROLE"})
			_ = c.Close() // nothing was written, so the error is irrelevant
			if err != nil || len(replies[1].Elems) == 0 || string(replies[1].Elems[0].Text) != "master" {
				return fmt.Errorf("connection reached %v (%v)", replies, err) //nolint:errorlint // err may be nil
			}
		}
		return nil
	})
}

// P1, P8: clients behind HAProxy keep working after a handover and a master crash, and lose no
// writes. The test uses the configuration in docs/guides/clients.md, both with and without
// on-marked-down, which operators often omit. The clients keep using a connection as long as they
// get replies on it.
func TestClientsBehindHAProxyFollowTheMaster(t *testing.T) {
	t.Parallel()
	testkit.Need(t, "haproxy")
	s := deployment.StartHoldfast(t)
	stop := make(chan struct{})
	var wait sync.WaitGroup
	var counters []*workload.Counter
	var proxies []string
	for _, missing := range []string{"", "on-marked-down shutdown-sessions"} {
		config, addr := documentedProxy(t, s)
		startProxy(t, strings.Replace(config, missing, "", 1))
		waitProxyReady(t, addr)
		proxies = append(proxies, addr)
		k := &workload.Counter{Key: "without " + missing}
		counters = append(counters, k)
		wait.Go(func() { k.Run(t, &harness.NodeClient{Addr: addr, Password: deployment.DataPassword}, stop) })
	}
	waitProgress := func(what string) {
		for i, k := range counters {
			waitProxyReady(t, proxies[i]) // a replica would make progress too, by forwarding
			before := s.Counter(t, k.Key)
			testkit.Eventually(t, harness.Timeout, what+": progress on counter "+k.Key, func() error {
				now := s.Counter(t, k.Key)
				return testkit.Check(now > before+10, "counter = %d, was %d", now, before)
			})
		}
	}
	waitProgress("initially")
	s.Failover(t)
	waitProgress("after a handover")
	at := s.WaitSettled(t)
	s.Machines[at].Kill()
	s.WaitMaster(t, at)
	waitProgress("after a crash")
	close(stop)
	wait.Wait()
	for _, k := range counters {
		if n := s.Counter(t, k.Key); n < k.Done || n > k.Done+k.Unknown {
			t.Errorf("%s: counter = %d after %d acknowledged increments and %d in doubt", k.Key, n, k.Done, k.Unknown)
		}
	}
}
