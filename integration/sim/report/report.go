// Package report defines the result that a simulation run passes to the driver.
package report

import "time"

// Aborted takes the place of a guarantee if a run has no result, because the simulator failed or
// its process was killed or ran out of real time. Such a run is not a violation.
const Aborted = "aborted"

// Panicked takes the place of a guarantee if a node or the simulator itself panicked. Such a run
// fails, but does not count as catching a mutant.
const Panicked = "panic"

// Run is the result of one seed.
type Run struct {
	Seed  uint64
	World string   // the settings drawn from the seed
	Steps []string // the workloads and faults drawn from the seed, including omitted ones

	Guarantee string // the guarantee that was violated, such as "P2"; "" if the run passed
	Violation string

	Trace     uint64 // a hash of all events and their times
	Simulated time.Duration
	Counts    map[string]int  // how often faults, rare paths and checks occurred
	Failovers []time.Duration // write outages after the failure of a master
}
