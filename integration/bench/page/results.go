package page

// Labels of the systems. The suffixes follow the name of a product.
const (
	Holdfast     = "Holdfast"
	WithStandby  = " with a standby"
	WithPolicy   = " with a policy"
	WithSentinel = " + Sentinel"
	Always       = ", always"
	AlwaysWait   = ", always + WAIT"
)

// ChurnCycles is the number of times that the churn workload repeats its sequence of value sizes.
const ChurnCycles = 6

// Results holds the measurements of any number of sections. Rows are in display order.
type Results struct {
	Runs        map[string]Run `json:"runs"` // by section
	Throughput  []Throughput   `json:"throughput,omitempty"`
	Latency     []Latency      `json:"latency,omitempty"`
	Memory      []Memory       `json:"memory,omitempty"`
	Collection  *Collection    `json:"collection,omitempty"` // part of the memory section
	Connections []Connections  `json:"connections,omitempty"`
	Failover    []Failover     `json:"failover,omitempty"`
	Partition   []Partition    `json:"partition,omitempty"`
	Expiry      []Timeline     `json:"expiry,omitempty"`
	Churn       []Timeline     `json:"churn,omitempty"`

	Streams      []Throughput `json:"streams,omitempty"`
	StreamMemory []Memory     `json:"stream_memory,omitempty"` // part of the streams section
	Policies     []Throughput `json:"policies,omitempty"`
}

// Throughput is the result of one system for one command and pipeline depth. The figures are those
// of the round with the median throughput.
type Throughput struct {
	System    string `json:"system"`
	Command   string `json:"command"`
	Pipeline  int    `json:"pipeline"`
	PerSecond int    `json:"per_second"`
	P99       int64  `json:"p99_us"`
	MasterCPU int    `json:"master_cpu_ns"`     // per command
	Rounds    []int  `json:"rounds"`            // commands per second in every round
	Problem   string `json:"problem,omitempty"` // why the result is not comparable
}

// Latency is the result of offering commands at a fixed mean rate.
type Latency struct {
	System   string `json:"system,omitempty"`
	Command  string `json:"command,omitempty"`
	Offered  int    `json:"offered_per_second"`
	Commands int64  `json:"commands"`
	Elapsed  int64  `json:"elapsed_us"` // until the last reply
	P50      int64  `json:"p50_us"`
	P99      int64  `json:"p99_us"`
	Max      int64  `json:"max_us"`
}

// Memory is the resident memory of one server with one dataset.
type Memory struct {
	System   string `json:"system"`
	Dataset  string `json:"dataset"`
	Keys     int    `json:"keys"`
	Resident int64  `json:"resident_bytes"`
	Peak     int64  `json:"peak_bytes"`
}

// Collection is Holdfast's GET latency before and during a garbage collection.
type Collection struct {
	Keys   int     `json:"keys"`
	Before Latency `json:"before"`
	During Latency `json:"during"`
}

// Connections is the resident memory that an idle connection adds to a server.
type Connections struct {
	System   string `json:"system"`
	Pipeline int    `json:"pipeline"` // depth of the last pipeline on each connection
	Count    int    `json:"count"`
	Each     int64  `json:"bytes_each"`
	Purged   int64  `json:"bytes_each_after_purge"`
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

// Timeline is the memory usage of one server over time.
type Timeline struct {
	System  string   `json:"system"`
	Samples []Sample `json:"samples"`
}

// Sample is the memory usage of a server at one time.
type Sample struct {
	Millis        int64   `json:"at_ms"`
	Keys          int64   `json:"keys"`
	Resident      int64   `json:"resident_bytes"`
	Fragmentation float64 `json:"mem_fragmentation_ratio"`
}
