//go:build linux

package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/holdfast/holdfast/integration/bench/page"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

const (
	zoneRoundTrip = time.Millisecond
	// activityTimeout is how long a snapshot or a rebuild may take.
	activityTimeout = 5 * time.Minute
)

// scenario is one measurement of page views.
type scenario struct {
	Name       string // for -scenarios; package page refers to these names
	Label      string
	Rate       int  // page views per second
	Users      int  // each clicks every Users/Rate seconds on average
	Shared     int  // number of shared connections, or 0 for a pool
	Express    bool // a real application sends the commands
	TouchAfter bool
}

// zones is a system in three availability zones, and the scenarios that run on it in turn.
type zones struct {
	System           system
	Sessions         int // loaded before the first scenario
	Scenarios        []scenario
	Warmup, Duration time.Duration

	Results []page.Views

	cluster *testkit.Cluster // nil for Redis
	servers running
}

// allZones returns every scenario at full scale.
func allZones(o options) []zones {
	const (
		rate, users               = 1000, 50_000
		expressRate, expressUsers = 200, 2000
		gigabyte                  = 1_000_000_000 / sessionBytes
	)

	// Redis is at its best if it never touches a disk.
	inMemory := o.system(redis)
	inMemory.Args = []string{"--appendonly", "no"}

	return []zones{
		{System: inMemory, Sessions: users, Scenarios: []scenario{
			{Name: "redis", Label: "pool", Rate: rate, Users: users},
			{Name: "express-redis", Label: "Express", Rate: expressRate, Users: expressUsers, Express: true},
		}},
		{System: o.system(holdfast), Sessions: users, Scenarios: []scenario{
			{Name: "idle", Label: "nearly idle", Rate: 50, Users: users},
			{Name: "pool", Label: "pool", Rate: rate, Users: users},
			{Name: "shared", Label: "two shared connections", Rate: rate, Users: users, Shared: 2},
			{Name: "express", Label: "Express", Rate: expressRate, Users: expressUsers, Express: true},
			{Name: "touch-10s", Label: "TOUCHAFTER, frequent clicks", Rate: rate, Users: 10 * rate, TouchAfter: true},
			{Name: "touch-30s", Label: "TOUCHAFTER, occasional clicks", Rate: rate, Users: 30 * rate, TouchAfter: true},
			{Name: "touch-50s", Label: "TOUCHAFTER, rare clicks", Rate: rate, Users: 50 * rate, TouchAfter: true},
			{Name: "express-touch", Label: "Express, TOUCHAFTER", Rate: expressRate, Users: expressUsers, Express: true, TouchAfter: true},
		}},
		{System: o.system(quorum), Sessions: users, Scenarios: []scenario{
			{Name: "quorum", Label: "pool", Rate: rate, Users: users},
		}},
		{System: o.system(holdfast), Sessions: gigabyte, Scenarios: []scenario{
			{Name: "load", Label: "loading 1 GB"},
			{Name: "quiet", Label: "1 GB, quiet", Rate: rate, Users: gigabyte},
			{Name: "snapshot", Label: "1 GB, during a snapshot", Rate: rate, Users: gigabyte},
			{Name: "backup", Label: "1 GB, during a backup", Rate: rate, Users: gigabyte},
			{Name: "rebuild", Label: "1 GB, during a rebuild", Rate: rate, Users: gigabyte},
		}},
	}
}

func scenarioNames() (names []string) {
	for _, z := range allZones(options{}) {
		for _, s := range z.Scenarios {
			names = append(names, s.Name)
		}
	}
	return names
}

// measureViews measures the latency of page views in three availability zones.
func measureViews(o options) (r page.Results, err error) {
	if os.Geteuid() != 0 {
		return r, errors.New("the model of network volumes requires root")
	}

	for _, z := range allZones(o) {
		z.Scenarios = slices.DeleteFunc(z.Scenarios, func(s scenario) bool { return !o.selected("scenarios", s.Name) })
		if len(z.Scenarios) == 0 {
			continue
		}

		z.Warmup, z.Duration = o.warmup, o.duration
		z.Sessions = o.scaled(z.Sessions)
		for i, s := range z.Scenarios {
			z.Scenarios[i].Users = o.scaled(s.Users)
		}

		err := withHost(o.progress, func(h *host) {
			if slices.ContainsFunc(z.Scenarios, func(s scenario) bool { return s.Express }) {
				testkit.InstallNode(h, expressDir()) // the sandbox cannot reach a registry
			}
			h.must(sandbox(o.progress, task{Zones: &z}))
		})
		if err != nil {
			for _, s := range z.Scenarios {
				z.Results = append(z.Results, page.Views{Scenario: s.Name, Label: z.label(s), Problem: err.Error()})
			}
		}
		r.Views = append(r.Views, z.Results...)
	}
	return r, nil
}

func (z *zones) label(s scenario) string { return z.System.Label + ", " + s.Label }

// run measures the scenarios, which requires a sandbox, and stores the results in z. A scenario
// that fails does not stop the others.
func (z *zones) run(h *host) {
	// The delay line and the schedule of page views each keep a processor while they sleep.
	runtime.GOMAXPROCS(runtime.NumCPU() + 2)

	z.start(h)
	z.settle(h)
	hasTouchAfter := info(h, testkit.MustDial(h, z.master()), "everything")[skippedField] != ""

	start := time.Now()
	pipe(h, z.master(), z.Sessions, commandSite{}.save)
	loadTime := time.Since(start)

	for _, s := range z.Scenarios {
		if s.TouchAfter && !hasTouchAfter {
			h.Logf("%-14s not measured, because the binary lacks TOUCHAFTER", s.Name)
			continue
		}

		result := page.Views{Scenario: s.Name, Label: z.label(s)}
		if s.Name == "load" {
			result.LoadedBytes, result.Millis = int64(z.Sessions)*sessionBytes, loadTime.Milliseconds()
		} else {
			err := withHost(h.out, func(h *host) { z.measure(h, s, &result) })
			if err != nil {
				result.Problem = err.Error()
			}
		}

		h.Logf("%v", result)
		z.Results = append(z.Results, result)
	}
}

// start starts the servers, each Holdfast node on its own network volume.
func (z *zones) start(h *host) {
	network := newDelayedNetwork(h, zoneRoundTrip)
	if z.System.Redis {
		z.servers = z.System.start(h, network)
		return
	}

	// The volumes are mounted first, so that they outlive the nodes.
	var dirs []string
	for range nodes {
		dir := h.TempDir()
		mountVolume(h, dir)
		dirs = append(dirs, filepath.Join(dir, "data"))
	}

	z.cluster = testkit.StartCluster(h, testkit.ClusterOptions{
		Size: nodes, Path: z.System.Path, Args: z.System.Args, Network: network,
		NodeArgs: func(i int) []string { return []string{"--dir", dirs[i]} },
	})
	for i, n := range z.cluster.Nodes {
		n.DataDir = dirs[i]
		z.servers.addrs = append(z.servers.addrs, n.Addr())
	}
}

// master returns the address of the master as of the last call to settle.
func (z *zones) master() string { return z.servers.addrs[z.servers.master] }

// settle waits until the servers and the machine have finished the work of earlier steps.
func (z *zones) settle(h *host) {
	if z.cluster != nil {
		z.servers.master = z.cluster.WaitHealthy(activityTimeout)
	}

	master := testkit.MustDial(h, z.master())
	testkit.Eventually(h, activityTimeout, "the replicas catch up", func() error {
		return z.System.checkReplicas(h, master, time.Second)
	})
	for _, addr := range z.servers.addrs {
		waitForSnapshot(h, testkit.MustDial(h, addr))
	}
	unix.Sync()
}

// measure runs a scenario. If the scenario fails, result has the samples up to that point.
func (z *zones) measure(h *host, s scenario, result *page.Views) {
	z.settle(h)
	master := testkit.MustDial(h, z.master())
	term := info(h, master, "raft")["raft_term"]

	var app site
	if s.Express {
		app = newExpressSite(h, z.master(), s.Users)
	} else {
		app = newCommandSite(h, z.master(), s.Shared)
	}
	if s.TouchAfter {
		z.enableTouchAfter(h, master, app, s)
	}
	activity := z.prepareActivity(h, master, s)

	warmup, cancel := context.WithTimeout(h.Context(), z.Warmup)
	defer cancel()
	h.must(visit(warmup, app, s.Users, s.Rate).firstError)

	var skippedBefore int
	if s.TouchAfter {
		skippedBefore = infoNumber(h, master, skippedField)
	}

	// Page views start only while the activity runs, so that quiet time does not dilute the p99.
	ctx, stop := context.WithCancel(h.Context())
	finished := make(chan visits)
	go func() { finished <- visit(ctx, app, s.Users, s.Rate) }()
	start := time.Now()
	err := withHost(h.out, activity)
	result.Millis = time.Since(start).Milliseconds()
	stop()
	v := <-finished

	result.Rate, result.Users, result.Express = s.Rate, s.Users, s.Express
	result.Count, result.Renewals = len(v.views), v.renewals
	result.Read, result.Write, result.View = summarize(v.reads), summarize(v.writes), summarize(v.views)

	h.must(err)
	h.must(testkit.Check(v.failed == 0, "%d page views had errors, starting with: %v", v.failed, v.firstError))
	h.must(testkit.Check(info(h, master, "raft")["raft_term"] == term, "the master changed"))
	if s.TouchAfter {
		result.Skipped = new(infoNumber(h, master, skippedField) - skippedBefore)
	}
}

// skippedField is the INFO field that counts the renewals that TOUCHAFTER has skipped.
const skippedField = "session_renewals_skipped"

// infoNumber returns a numeric field of INFO.
func infoNumber(h *host, c *testkit.Client, field string) int {
	n, err := strconv.Atoi(info(h, c, "everything")[field])
	h.must(testkit.Check(err == nil, "INFO has no number for %s", field))
	return n
}

// enableTouchAfter sets a policy until h is closed, and gives the sessions the TTLs that they would
// have in the steady state. With new sessions, every renewal of the first minute would be skipped.
func (z *zones) enableTouchAfter(h *host, master *testkit.Client, app site, s scenario) {
	idLength := strconv.Itoa(len(app.key(0)) - len(sessionPrefix))
	master.MustDo(h, "SESSION", "POLICY", "SET", "web", "PREFIX", sessionPrefix, "IDLENGTH", idLength,
		"TOMBSTONE", "0", "TOUCHAFTER", wholeSeconds(touchAfter))
	h.Cleanup(func() { _, _ = master.Do("SESSION", "POLICY", "DEL", "web") })

	// The policy skips neither pass: the first extends the TTLs by far, the second shortens them.
	pipe(h, z.master(), s.Users, func(user int) []string {
		return []string{"EXPIRE", app.key(user), wholeSeconds(2 * sessionTTL)}
	})
	random := newRandom()
	interval := time.Duration(s.Users) * time.Second / time.Duration(s.Rate)
	pipe(h, z.master(), s.Users, func(user int) []string {
		ttl := sessionTTL - steadyAge(random, interval)
		return []string{"PEXPIRE", app.key(user), strconv.FormatInt(ttl.Milliseconds(), 10)}
	})
}

// prepareActivity returns the function during which a scenario's page views are measured.
func (z *zones) prepareActivity(h *host, master *testkit.Client, s scenario) func(*host) {
	switch s.Name {
	case "snapshot":
		return func(h *host) {
			master.MustDo(h, "BGSAVE")
			waitForSnapshot(h, master)
		}
	case "backup":
		target := h.TempDir()
		return func(h *host) { h.run(z.System.Path, "backup", "save", target, "--server", z.master()) }
	case "rebuild":
		return z.prepareRebuild(h, master)
	default:
		return func(h *host) { testkit.Pause(h.Context(), z.Duration) }
	}
}

// waitForSnapshot waits until a server is not taking a snapshot, and fails if the last one failed.
func waitForSnapshot(h *host, c *testkit.Client) {
	var fields map[string]string
	testkit.Eventually(h, activityTimeout, "the snapshot finishes", func() error {
		fields = info(h, c, "persistence")
		return testkit.Check(fields["rdb_bgsave_in_progress"] == "0", "still in progress")
	})
	h.must(testkit.Check(fields["rdb_last_bgsave_status"] == "ok", "the snapshot failed"))
}

// prepareRebuild kills a replica and deletes its data. The returned function restarts the replica
// and waits until it is a voter again.
func (z *zones) prepareRebuild(h *host, master *testkit.Client) func(*host) {
	replica := z.cluster.Nodes[(z.servers.master+1)%nodes]
	replica.Kill9()
	h.must(os.RemoveAll(replica.DataDir))
	lost := infoNumber(h, master, "raft_applied_index")

	// The master's snapshot is usually hours old, and therefore no longer in the page cache.
	masterDir := z.cluster.Nodes[z.servers.master].DataDir
	h.run("find", masterDir, "-type", "f", "-exec", "dd", "if={}", "iflag=nocache", "count=0", ";")

	return func(h *host) {
		replica.Start()

		// The role alone proves nothing, because the master lists the replica as a voter until it
		// learns that the data is gone.
		testkit.Eventually(h, activityTimeout, "the replica has the data", func() error {
			reply, err := harness.Query(replica, "INFO", "raft")
			applied, _ := strconv.Atoi(testkit.ParseInfo(string(reply.Text))["raft_applied_index"])
			return errors.Join(err, testkit.Check(applied >= lost, "applied %d of %d entries", applied, lost))
		})
		testkit.Eventually(h, activityTimeout, "the replica is a voter", func() error {
			roles, err := harness.MemberRoles(z.master())
			return errors.Join(err, testkit.Check(roles[replica.ID] == "voter", "the members are %v", roles))
		})
	}
}
