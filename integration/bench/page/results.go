package page

import (
	"fmt"
	"slices"
)

// Labels of the systems. The suffixes follow the name of a product.
const (
	Holdfast     = "Holdfast"
	Before       = " before"
	WithStandby  = " with a standby"
	WithQuorum   = ", quorum reads"
	WithSentinel = " + Sentinel"
	WithRewrites = ", rewrites on"
	Durable      = ", always + WAIT"
	CrossCheck   = ", redis-benchmark" // the load comes from redis-benchmark
)

// Results holds the measurements of any number of sections. Rows are in display order.
type Results struct {
	Runs       map[string]Run `json:"runs"` // by section
	Views      []Views        `json:"views,omitempty"`
	Throughput []Load         `json:"throughput,omitempty"`
	Latency    []Load         `json:"latency,omitempty"`
	Network    []Load         `json:"network,omitempty"`
	Sessions   []Percentiles  `json:"sessions,omitempty"`
	Growth     []Growth       `json:"growth,omitempty"`
	Memory     []Memory       `json:"memory,omitempty"`
	Failover   []Failover     `json:"failover,omitempty"`
	Partition  []Partition    `json:"partition,omitempty"`

	SessionFailures []string `json:"session_failures,omitempty"` // checks that the session workload failed
}

// Workload describes the load on a system.
type Workload struct {
	Command     string `json:"command"`
	Connections int    `json:"connections"`
	Pipeline    int    `json:"pipeline"`
	Offered     int    `json:"offered_per_second,omitempty"` // 0 for a closed loop
	Delay       int64  `json:"delay_us,omitempty"`           // added to the round trip between nodes
}

// Connections is the usual number of connections of a Workload.
const Connections = 50

// String returns the name of the workload in tables and messages.
func (w Workload) String() string {
	text := w.Command
	if w.Delay > 0 {
		text = fmt.Sprintf("%g ms: %s", ratio(w.Delay, 1000), text)
	}
	if w.Offered > 0 {
		text += " at " + count(w.Offered) + "/s"
	}
	if w.Connections == 1 {
		text += ", 1 connection"
	}
	if w.Pipeline > 1 {
		text += fmt.Sprintf(", pipeline %d", w.Pipeline)
	}
	return text
}

// Load holds the results of one system for one workload.
type Load struct {
	System string `json:"system"`
	Workload
	Rounds  []Sample `json:"rounds"`
	Problem string   `json:"problem,omitempty"` // why a round is missing
}

// Sample is the result of one round. Latency is that of a whole pipeline.
type Sample struct {
	PerSecond int64 `json:"per_second"`
	P50       int64 `json:"p50_us"`
	P99       int64 `json:"p99_us"`
	MasterCPU int64 `json:"master_cpu_ns"`           // per command
	ClientCPU int64 `json:"client_cpu_ns"`           // per command
	RoundTrip int64 `json:"round_trip_us,omitempty"` // between idle nodes
}

func perSecond(s Sample) int64 { return s.PerSecond }
func p50(s Sample) int64       { return s.P50 }
func p99(s Sample) int64       { return s.P99 }
func masterCPU(s Sample) int64 { return s.MasterCPU }
func clientCPU(s Sample) int64 { return s.ClientCPU }

// spread is the median and the range of some figures.
type spread struct{ median, low, high int64 }

// spreadOf returns the spread of the values, which is zero if there are none.
func spreadOf(values []int64) spread {
	v := slices.Sorted(slices.Values(values))
	if len(v) == 0 {
		return spread{}
	}
	return spread{(v[(len(v)-1)/2] + v[len(v)/2]) / 2, v[0], v[len(v)-1]}
}

// of returns the spread of one figure over the rounds.
func (l Load) of(figure func(Sample) int64) spread {
	var values []int64
	for _, s := range l.Rounds {
		values = append(values, figure(s))
	}
	return spreadOf(values)
}

// PerSecond returns the median number of commands per second, or 0 if there are no rounds.
func (l Load) PerSecond() int64 { return l.of(perSecond).median }

// lookup returns the results of a system for a workload. They have no rounds if there are none.
func lookup(loads []Load, system string, w Workload) Load {
	return find(loads, func(l Load) bool { return l.System == system && l.Workload == w })
}

// Percentiles is the latency of a class of commands in the session workload.
type Percentiles struct {
	Name     string   `json:"name"`
	Commands int64    `json:"commands"`
	Micros   [4]int64 `json:"p50_p99_p999_max_us"`
}

// Memory is the resident memory of both servers with one dataset.
type Memory struct {
	Type     string   `json:"type"`
	Size     int      `json:"mean_bytes"`
	Count    int      `json:"count"`
	Holdfast Resident `json:"holdfast"`
	Redis    Resident `json:"redis"`
}

// Resident is the resident memory of a server in bytes.
type Resident struct {
	Busy int64 `json:"busy_bytes"` // immediately after the last write
	Idle int64 `json:"idle_bytes"` // a few seconds later
}

// Growth is the CPU time in nanoseconds of one case, on a small and on a large value.
type Growth struct {
	Data     string `json:"data"` // the command that built the value
	Case     string `json:"case"`
	Holdfast [2]int `json:"holdfast_ns"`
	Redis    [2]int `json:"redis_ns"` // zero if Redis lacks a command
}

// Failover is a system's write outage after each of several crashes of its master.
type Failover struct {
	System string  `json:"system"`
	Millis []int64 `json:"outages_ms"`
}

// Partition is the number of writes that a system acknowledged and lost in a partition.
type Partition struct {
	System       string `json:"system"`
	Acknowledged int    `json:"acknowledged"`
	Lost         int    `json:"lost"`
}
