//go:build linux

package world

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/holdfast/holdfast/integration/internal/verify"
)

// plan is everything that a seed determines before the run starts.
type plan struct {
	settings
	scenario  *scenario
	workloads []verify.Definition
	faults    []plannedFault // in order of their start times
	drills    []orchestratorDrill
	duration  time.Duration // of the period in which faults start
	pace      int           // makes faults shorter and more frequent, above all the scenario's

	think   time.Duration // mean pause between a client's operations
	network time.Duration // mean one-way latency
	sync    time.Duration // mean duration of a disk sync
	preempt uint64        // see kernel.Run
	// wrongClocks allows clock faults that make cluster time inaccurate, such as on a majority.
	wrongClocks bool
}

// settings configures a cluster.
type settings struct {
	nodes                           int
	readMode, replicaMode, logStore string
	logKeep                         string
	digestEvery                     int
	snapshotBytes, trailingBytes    int64
	segmentBytes                    int
	encrypted                       bool
	autopilot                       bool // expected-voters is set
	lossy                           bool // reverted disks may lose writes and votes
	oldRelease                      bool // the nodes start at apply level 1
	maxMemory                       string
}

type plannedFault struct {
	*fault
	at, duration time.Duration
	seed         uint64 // for the fault's own choices, so that they survive shrinking
}

// pick returns one of the options. Repeating an option makes it more likely.
func pick[T any](r *rand.Rand, options ...T) T { return options[r.IntN(len(options))] }

func between(r *rand.Rand, low, high time.Duration) time.Duration {
	return low + time.Duration(r.Int64N(int64(high-low)))
}

// subset returns between one and limit of the options. Runs that omit most kinds of faults and
// workloads find more defects than runs that mix all of them (Groce et al., "Swarm Testing", 2012).
func subset[T any](r *rand.Rand, options []T, limit int) []T {
	options = slices.Clone(options)
	r.Shuffle(len(options), func(i, j int) { options[i], options[j] = options[j], options[i] })
	return options[:min(len(options), 1+r.IntN(limit))]
}

func newPlan(seed uint64) *plan {
	const (
		ms  = time.Millisecond
		KiB = 1 << 10
	)
	r := rand.New(rand.NewPCG(seed, 0))
	p := &plan{
		settings: settings{
			nodes:         pick(r, 1, 3, 3, 3, 3, 3, 3, 5),
			readMode:      pick(r, "quorum", "quorum", "lease", "lease", "local"),
			replicaMode:   pick(r, "redis", "forward"),
			logStore:      pick(r, "wal", "wal", "wal", "boltdb"),
			logKeep:       pick(r, "0s", "0s", "24h"),
			digestEvery:   pick(r, 100, 1000),
			snapshotBytes: pick[int64](r, 32*KiB, 128*KiB, 1024*KiB),
			trailingBytes: pick[int64](r, 2*KiB, 16*KiB, 256*KiB),
			segmentBytes:  pick(r, 32*KiB, 256*KiB),
			encrypted:     r.IntN(5) == 0,
			oldRelease:    r.IntN(4) == 0,
		},
		duration:    between(r, 100*time.Second, 270*time.Second),
		pace:        1,
		think:       pick(r, 100*ms, 300*ms, 300*ms, 1000*ms),
		network:     pick(r, ms/10, ms/2, 4*ms),
		sync:        pick(r, ms/5, 2*ms, 10*ms),
		preempt:     pick[uint64](r, 0, 8, 64),
		wrongClocks: r.IntN(6) == 0,
	}

	p.scenario = pick(r, scenarios()...)
	switch {
	case seed%shardedEvery == 0:
		p.scenario = shardScenario
	case seed%autopilotEvery == 0:
		p.scenario = autopilotScenario
	case seed%orchestratorEvery == 0:
		p.scenario = orchestratorScenario(r.IntN(2) == 0)
		if p.nodes <= 3 {
			p.drills = subset(r, orchestratorDrills, 6)
		}
	}
	if p.scenario.adjust != nil {
		p.scenario.adjust(p)
	}
	p.workloads = subset(r, p.scenario.workloads(p), 4)
	if p.maxMemory = "0"; p.runs("sessions") && !p.runs("digest") { // digest stores large values
		p.maxMemory = "2mb" // makes the sessions workload drop tombstones
	}
	p.scheduleFaults(r)
	return p
}

func (p *plan) runs(workload string) bool {
	return slices.ContainsFunc(p.workloads, func(d verify.Definition) bool { return d.Name == workload })
}

func (p *plan) scheduleFaults(r *rand.Rand) {
	unfit := func(f *fault) bool { return f.fits != nil && !f.fits(p) }
	kinds := slices.DeleteFunc(slices.Concat(processFaults, diskFaults, networkFaults, clockFaults, operations), unfit)
	kinds = append(subset(r, kinds, 8), slices.Repeat(subset(r, p.scenario.faults, 4), p.pace)...)
	if r.IntN(2) == 0 {
		kinds = append(kinds, subset(r, slices.DeleteFunc(slices.Clone(compoundFaults), unfit), 3)...)
	}
	if replicated(p) && r.IntN(2) == 0 {
		kinds = append(kinds, subset(r, races, 2)...)
	}
	gap := pick(r, 4*time.Second, 8*time.Second, 15*time.Second) / time.Duration(p.pace)
	for at := between(r, 0, gap); at < p.duration; at += between(r, 0, 2*gap) {
		// Some faults come in bursts, so that they hit a cluster that is still reacting.
		for range pick(r, 1, 1, 1, 2, 3) {
			duration := between(r, 0, pick(r, time.Second, 5*time.Second, 5*time.Second, 20*time.Second)) / time.Duration(p.pace)
			p.faults = append(p.faults, plannedFault{pick(r, kinds...), at + between(r, 0, time.Second), duration, r.Uint64()})
		}
	}
	slices.SortStableFunc(p.faults, func(a, b plannedFault) int { return cmp.Compare(a.at, b.at) })
}

// steps names the parts of the plan that shrinking can omit: the workloads, faults and drills.
func (p *plan) steps() (names []string) {
	for _, w := range p.workloads {
		names = append(names, "workload "+w.Name)
	}
	for _, f := range p.faults {
		names = append(names, fmt.Sprintf("%s at %.1fs for %.1fs", f.name, f.at.Seconds(), f.duration.Seconds()))
	}
	for _, d := range p.drills {
		names = append(names, "drill "+d.name)
	}
	return names
}

// omit removes the steps with the given indexes.
func (p *plan) omit(steps []int) {
	next := -1
	omitted := func() bool { next++; return slices.Contains(steps, next) }
	p.workloads = slices.DeleteFunc(p.workloads, func(verify.Definition) bool { return omitted() })
	p.faults = slices.DeleteFunc(p.faults, func(plannedFault) bool { return omitted() })
	p.drills = slices.DeleteFunc(p.drills, func(orchestratorDrill) bool { return omitted() })
}

func (p *plan) String() string {
	text := fmt.Sprintf("%s %+v think:%v network:%v sync:%v preempt:%d wrongClocks:%t",
		p.scenario.name, p.settings, p.think, p.network, p.sync, p.preempt, p.wrongClocks)
	return strings.NewReplacer("{", "", "}", "").Replace(text)
}
