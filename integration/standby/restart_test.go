package standby_test

import (
	"context"
	"errors"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// forbidClients acts as an application that keeps trying every node. Until the returned function is
// called, it fails the test if a node accepts a write or serves a key. Nodes that were already
// running may serve keys, as any replica does without a master.
func (s *site) forbidClients() (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var all sync.WaitGroup
	for _, n := range s.Nodes {
		lines := []string{"SET lost v", "GET session"}
		if n.Running() {
			lines = lines[:1]
		}
		for _, line := range lines {
			all.Go(func() {
				for ; ctx.Err() == nil; testkit.Pause(ctx, 5*time.Millisecond) {
					c, err := testkit.Dial(n.Addr(), harness.Timeout) //nolint:contextcheck // Dial has its own timeout
					if err != nil {
						continue
					}
					r, err := c.Do(strings.Fields(line)...)
					if _ = c.Close(); err == nil {
						s.t.Errorf("%s: %s = %s", n.ID, line, r)
						return
					}
				}
			})
		}
	}
	stop = func() { cancel(); all.Wait() }
	s.t.Cleanup(stop)
	return stop
}

// P1, P3: an old primary that returns after a forced promotion serves no client, whether all of its
// nodes were down or only a majority.
func TestReturningPrimaryAsksItsStandbyFirst(t *testing.T) {
	t.Parallel()
	for name, survivors := range map[string]int{"all nodes": 0, "majority": 1} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, b := startSite(t, 3), startSite(t, 1)
			a.do("SET session ann")
			b.follow(a)
			master := a.master()
			for _, n := range a.Nodes {
				if n != master {
					n.Kill9()
				}
			}
			if survivors == 0 {
				master.Kill9()
			} else { // an entry that only the survivor has makes it the next master
				_, _ = a.query(master, "SET", "uncommitted", "v")
			}
			a.inbound.cut() // only the old primary's own request can fence it
			b.operate(forcePromote)
			b.do("DEL session")

			stop := a.forbidClients()
			for _, n := range a.Nodes { // only a bare majority, which cannot bypass the survivor
				if !n.Running() && len(a.Alive()) < 2 {
					n.Start()
				}
			}
			a.waitField("phase", "fenced")
			stop()
			a.expectFenced()
		})
	}
}

// P8: a primary that restarts resumes if its standby confirms the epoch, and also if the standby is
// down.
func TestRestartedPrimaryResumes(t *testing.T) {
	t.Parallel()
	const timedOut = "without a response from the peer"
	a, b := startPair(t)
	a.kill()
	a.start()
	a.expect("GETSET session bob", "ann")
	if a.Nodes[0].LogContains(timedOut) {
		t.Error("the primary ignored the standby's response")
	}

	b.kill()
	a.kill()
	a.start()
	a.expect("GETSET session eve", "bob")
	eventually(t, "the timeout is logged", func() error {
		return testkit.Check(a.Nodes[0].LogContains(timedOut), "not yet")
	})
}

// guide runs the disaster recovery guide with two sites as its clusters A and B.
type guide struct {
	t    *testing.T
	text string
	a, b *site
}

// block returns the first code block after the given text.
func (g guide) block(after string) string {
	g.t.Helper()
	_, block, _ := strings.Cut(harness.Between(g.t, g.text, after, "   ```\n"), "```")
	_, block, _ = strings.Cut(block, "\n") // the language
	return strings.TrimSpace(block)
}

// run runs the command of a step, and answers any prompt with yes.
func (g guide) run(step string) {
	g.t.Helper()
	line, server, _ := strings.Cut(strings.TrimPrefix(g.block(step), "holdfast "), " --server ")
	line = regexp.MustCompile(`10\.0\.0\.\d:6379`).ReplaceAllString(line, g.a.addr)
	line = regexp.MustCompile(`10\.1\.0\.\d:6379`).ReplaceAllString(line, g.b.addr)
	target := map[string]*site{"10.0.0.1:6379": g.a, "10.1.0.1:6379": g.b}[server]
	if out, err := target.run(line, "yes\n"); err != nil {
		g.t.Fatalf("%s: holdfast %s: %v", step, line, errors.Join(err, errors.New(out)))
	}
}

// P3: the guide's procedures work as written, and an empty cluster that replaces a lost one serves
// no client at the old addresses, even after a restart.
func TestGuideReplacesLostPrimary(t *testing.T) {
	t.Parallel()
	g := guide{t: t, text: harness.ReadRepoFile(t, "docs/guides/disaster-recovery.md")}
	opts := testkit.ClusterOptions{Args: strings.Fields("--" + g.block("an empty cluster B.**") + " --requirepass secret")}
	g.a, g.b = newSite(t, opts), newSite(t, opts)
	for _, s := range []*site{g.a, g.b} {
		s.password = "secret"
		s.start()
	}
	g.a.refuse("standby unfence", "created as a standby")
	g.a.operate("standby unfence --accept-loss")
	g.a.do("SET session ann")
	g.run("**Start replication.**")
	g.b.waitCurrent()

	g.a.kill()
	if err := os.RemoveAll(g.a.Nodes[0].DataDir); err != nil {
		t.Fatal(err)
	}
	g.run("2. **Promote B.**")
	g.a, g.b = g.b, g.a
	g.run("**Dissolve the pair on the primary,**")
	stop := g.b.forbidClients()
	for range 2 {
		g.b.kill()
		g.b.start()
		g.b.expectFenced()
		g.b.waitVerdict("created as a standby")
		sentinel := testkit.MustDial(t, g.b.Nodes[0].SentinelAddr())
		if r, _ := sentinel.Do("SENTINEL", "GET-MASTER-ADDR-BY-NAME", testkit.MasterName); len(r.Elems) > 0 {
			t.Errorf("the Sentinel port names %s", r)
		}
	}
	stop()
	g.run("**Start replication.**")
	g.b.waitField("phase", "following")

	g.run("1. **Promote B.**")
	g.run("3. **Make A the standby.**")
	g.b.kill()
	g.b.start() // the directive does not affect an existing cluster
	g.b.expect("GETSET session bob", "ann")
	g.a.waitReply("GET session", "bob")
}
