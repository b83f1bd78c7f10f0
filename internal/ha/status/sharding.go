package status

import "fmt"

// Sharding describes the deployment that a shard belongs to, as the reporting node sees it.
type Sharding struct {
	ID     string  `json:"shard"`  // "" if the cluster has not joined a deployment
	Shards []Shard `json:"shards"` // sorted by ID
	Slots  int     `json:"slots"`  // served by this shard
	// Offline is set if this shard cannot serve any slot. It then knows nothing about the others,
	// so Unserved counts only its own slots, or all slots if it has not joined.
	Offline  bool           `json:"offline"`
	Unserved int            `json:"unserved-slots"`
	Problems []ShardProblem `json:"problems,omitempty"` // most urgent first
}

// Shard describes one shard of the deployment.
type Shard struct {
	ID        string    `json:"id"`
	Condition Condition `json:"condition"`
	Slots     int       `json:"slots"` // assigned to the shard, even if it is unavailable
	// The remaining fields are zero while the shard is unavailable.
	Master  string `json:"master"` // host:port
	Nodes   int    `json:"nodes"`
	NodesUp int    `json:"nodes-up"`
}

// ShardProblem is a problem with any shard of the deployment.
type ShardProblem struct {
	Runbook string `json:"runbook"` // one of the sections below
	Advice  string `json:"advice"`
}

// Runbook sections for a ShardProblem.
const (
	ShardNeedsRepair = "shard-needs-repair"
	ShardUnavailable = "shard-unavailable"
	MigrationStalled = "slot-migration-stalled"
	ShardsDiffer     = "shards-differ"
)

// Advice returns the advice for the first problem in a runbook section, or "". s may be nil.
func (s *Sharding) Advice(section string) string {
	for i := 0; s != nil && i < len(s.Problems); i++ {
		if s.Problems[i].Runbook == section {
			return s.Problems[i].Advice
		}
	}
	return ""
}

func shardProblem(section string) func(c *Cluster) string {
	return func(c *Cluster) string { return c.Sharding.Advice(section) }
}

// shardOutage is like shardProblem, but reports only the most urgent problem, and only if clients
// cannot access some keys.
func shardOutage(section string) func(c *Cluster) string {
	return func(c *Cluster) string {
		s := c.Sharding
		if s.Advice(section) == "" || s.Problems[0].Runbook != section || !s.Offline && s.Unserved == 0 {
			return ""
		}
		return "SLOTS NOT SERVED: " + s.Advice(section)
	}
}

// describe appends a sentence about a healthy shard to text. s may be nil.
func (s *Sharding) describe(text string) string {
	if s == nil {
		return text
	}
	return fmt.Sprintf("%s It serves %d slots as shard %s.", text, s.Slots, s.ID)
}
