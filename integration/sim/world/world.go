//go:build linux

// Package world is one simulation run. It draws a plan from the seed, starts production nodes on
// package kernel, and runs the workloads of package verify while it injects faults. It then ends
// the faults and checks that the cluster recovers in time.
package world

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/netip"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/holdfast/holdfast/integration/internal/verify"
	"github.com/holdfast/holdfast/integration/sim/kernel"
	"github.com/holdfast/holdfast/integration/sim/report"
	"github.com/holdfast/holdfast/internal/consensus/peerconn"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// runLimit is several times as long as the faults and all the waits for recovery that follow them.
const runLimit = 30 * time.Minute

// Options selects a run.
type Options struct {
	Seed     uint64
	Omit     []int     // indexes into report.Run.Steps
	Dir      string    // an empty directory on tmpfs
	Timeline io.Writer // may be nil
}

// Plan returns the description and the steps of a run without starting it.
func Plan(seed uint64) report.Run {
	p := newPlan(seed)
	return report.Run{Seed: seed, World: p.String(), Steps: p.steps()}
}

// Run simulates until the plan is complete or a guarantee is violated. It then calls exit, which
// must end the program.
func Run(opts Options, exit func(report.Run)) {
	p, result := newPlan(opts.Seed), Plan(opts.Seed)
	p.omit(opts.Omit)
	kernel.Run(opts.Seed, p.preempt, func(k *kernel.Kernel) {
		w := &world{recorder: newRecorder(result, opts.Timeline, exit), kernel: k, plan: p, dir: opts.Dir, oldReleases: map[*kernel.Process]bool{}}
		k.Latency = func() time.Duration { return jitter(p.network) }
		k.UserTimeouts = map[uint16]time.Duration{raftPort: peerconn.UserTimeout}
		w.installReleases()
		w.newClientHost().Start(w.run)
		time.Sleep(runLimit)
		w.Violation("hang", fmt.Sprintf("the run has not ended after %v of simulated time", runLimit))
	})
}

// jitter returns a random duration within half of mean on either side.
func jitter(mean time.Duration) time.Duration { return mean/2 + rand.N(mean) }

// world holds the state of a run. Its code runs on the operator's host, which faults never affect.
// Like package kernel, it needs no locks, but its state can change whenever it blocks.
type world struct {
	*recorder
	kernel *kernel.Kernel
	plan   *plan
	dir    string

	clusters    []*cluster
	pair        *pair          // nil unless the clusters are a standby pair
	shards      *deployment    // nil unless the clusters are shards
	clients     []*kernel.Host // one for each workload
	hosts       int            // number of client hosts, including the operator's
	faultsEnd   time.Duration  // when the last fault starts, by clock.Mono
	oldReleases map[*kernel.Process]bool
}

// A scenario is a deployment, with the faults and checks that are specific to it.
type scenario struct {
	name string
	// adjust changes settings that the scenario cannot use. It may be nil.
	adjust func(p *plan)
	// workloads returns the workloads whose guarantees hold in the scenario.
	workloads func(p *plan) []verify.Definition
	faults    []*fault
	// start starts the clusters, and returns what the workloads see of them.
	start func(w *world) verify.Target
	// settle runs when the faults have ended, and check after the workloads have checked their
	// results. Both may be nil.
	settle, check func(w *world)
}

// scenarios returns the scenarios to draw from. Repeating one makes it more likely.
func scenarios() []*scenario {
	return append(slices.Repeat([]*scenario{singleCluster}, 8), backupScenario(), backupScenario(), standbyScenario, disasterScenario)
}

var singleCluster = &scenario{
	name:      "cluster",
	workloads: func(*plan) []verify.Definition { return verify.All() },
	start:     func(w *world) verify.Target { return w.startCluster("n").target },
}

func (w *world) run() {
	target := w.plan.scenario.start(w)
	stopWorkloads, checkWorkloads := w.startWorkloads(target)
	w.injectFaults()
	w.Event("world", "all faults have ended")
	if settle := w.plan.scenario.settle; settle != nil {
		settle(w)
	}
	for _, c := range w.clusters {
		c.checkRecovery()
		c.runDrills()
	}
	stopWorkloads()
	checkWorkloads()
	if check := w.plan.scenario.check; check != nil {
		check(w)
	}
	for _, c := range w.clusters {
		c.checkDigests()
		c.shutDown()
	}
	w.finish()
}

func (w *world) newClientHost() *kernel.Host {
	w.hosts++
	return w.kernel.NewHost(netip.AddrFrom4([4]byte{203, 0, 113, byte(w.hosts)}))
}

func (w *world) newDisk(name string) *kernel.Disk {
	disk, err := w.kernel.NewDisk(filepath.Join(w.dir, name), func() time.Duration { return jitter(w.plan.sync) })
	w.must(err)
	return disk
}

// startWorkloads starts each workload on its own host.
func (w *world) startWorkloads(target verify.Target) (stop, check func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	var checks []func()
	for _, d := range w.plan.workloads {
		w.Count("workload: " + d.Name)
		workload, env := d.New(), verify.NewEnv(d.Name, target, w, w.plan.think, rand.Uint64())
		checks = append(checks, func() { workload.Check(env) })
		host := w.newClientHost()
		w.clients = append(w.clients, host)
		running.Add(1)
		host.Start(func() {
			defer running.Done()
			workload.Run(ctx, env)
		})
	}
	stop = func() { cancel(); running.Wait() }
	return stop, func() {
		for _, check := range checks {
			check()
		}
	}
}

// injectFaults starts each fault at its time, and returns when all of them have ended.
func (w *world) injectFaults() {
	start := clock.Mono()
	w.faultsEnd = start + w.plan.duration
	var active sync.WaitGroup
	for _, planned := range w.plan.faults {
		time.Sleep(start + planned.at - clock.Mono())
		r := rand.New(rand.NewPCG(planned.seed, 0))
		f := &injection{cluster: pick(r, w.clusters...), rand: r, name: planned.name, duration: planned.duration}
		active.Go(func() { planned.inject(f) })
	}
	time.Sleep(w.faultsEnd - clock.Mono())
	active.Wait()
}

// await polls until check returns nil. If that takes longer than limit, it reports a violation of
// the given guarantee.
func (w *world) await(guarantee, what string, limit time.Duration, check func() error) {
	for start := clock.Mono(); ; time.Sleep(200 * time.Millisecond) {
		err := check()
		if err == nil {
			return
		}
		if clock.Mono()-start > limit {
			w.Violation(guarantee, fmt.Sprintf("waited %v for %s: %v", limit.Round(time.Second), what, err))
		}
	}
}
