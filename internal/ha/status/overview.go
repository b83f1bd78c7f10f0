package status

import (
	"cmp"
	"slices"

	"github.com/holdfast/holdfast/internal/ha/mastership"
)

// Overview is the assessment shown on the status page. Unlike a Verdict, it covers every problem
// and every node.
type Overview struct {
	Overall  Condition            `json:"overall"`
	Problems []Verdict            `json:"problems"` // most severe first
	Warnings []Verdict            `json:"warnings"` // these do not affect Overall
	Nodes    map[string]Condition `json:"nodes"`    // by node ID
	Policies map[string]Condition `json:"policies"` // by session policy name
	Backup   Condition            `json:"backup"`
	Peer     Condition            `json:"peer"` // the import or standby pair

	Failovers []Change `json:"failovers"` // newest first
}

// Condition is the health of one part of the cluster.
type Condition struct {
	State State  `json:"state"`
	Label string `json:"label"` // a few words, such as "Catching up"
}

// State determines the color of a Condition.
type State string

// States of a Condition.
const (
	OK       State = "ok"
	Warning  State = "warning"
	Critical State = "critical"
	Unknown  State = "unknown"
	Off      State = "off" // the feature is not in use
)

var (
	unknown       = Condition{Unknown, "Unknown"}
	notConfigured = Condition{Off, "Not configured"}
)

// Overview assesses the cluster. It reports nothing as OK that the reporting node could not check.
func (c *Cluster) Overview() Overview {
	o := Overview{Problems: c.problems(), Nodes: map[string]Condition{}, Backup: c.backupCondition(), Peer: c.peerCondition()}
	o.Overall, o.Failovers = c.overallCondition(o.Problems), c.failovers()
	for i := range c.Nodes {
		o.Nodes[c.Nodes[i].ID] = c.nodeCondition(&c.Nodes[i])
	}
	o.Warnings, o.Policies = c.warnings(), map[string]Condition{}
	for i := range c.Policies {
		o.Policies[c.Policies[i].Name] = c.Policies[i].condition()
	}
	return o
}

// failovers returns the master changes, except for the oldest if it is not known to have replaced
// a master.
func (c *Cluster) failovers() []Change {
	list := append([]Change{}, c.Masters...)
	if last := len(list) - 1; last >= 0 && (list[last].Why == "" || list[last].Why == mastership.NoPredecessor) {
		return list[:last]
	}
	return list
}

// problems returns the verdict, followed by the most severe problem of each other runbook section.
// Without a master it returns only the verdict, because the later checks assume a working cluster.
func (c *Cluster) problems() []Verdict {
	list := []Verdict{c.Judge()}
	switch {
	case list[0].Level == Healthy:
		return []Verdict{}
	case c.Master == "" || noQuorum(c) != "":
		return list
	}
	for _, s := range checks {
		v := Verdict{s.level, s.advise(c), cmp.Or(s.section, c.Primacy.section())}
		listed := slices.ContainsFunc(list, func(o Verdict) bool { return o.Advice == v.Advice || o.Runbook == v.Runbook })
		if v.Advice != "" && !listed {
			list = append(list, v)
		}
	}
	return list
}

func (c *Cluster) overallCondition(problems []Verdict) Condition {
	switch {
	case c.ID == "":
		return Condition{Critical, "No cluster yet"}
	case noQuorum(c) != "":
		return Condition{Critical, "No quorum"}
	case c.Master == "":
		return Condition{Critical, "No master"}
	case len(problems) > 0 && problems[0].Level == NoService:
		return Condition{Critical, "Service disrupted"}
	case len(problems) > 0:
		return Condition{Warning, "Degraded"}
	}
	return Condition{OK, "Healthy"}
}

func (c *Cluster) nodeCondition(n *Node) Condition {
	h := &n.Health
	for _, s := range []struct {
		applies bool
		state   State
		label   string
	}{
		{n.Starting || n.Snapshot != nil, Warning, "Loading"},
		{!n.Responding, Critical, "Unreachable"},
		{n.Unchecked, Unknown, "Unknown"},
		{h.Paused != "", Critical, "Crash loop"},
		{h.Cert != nil && *h.Cert <= 0, Critical, "Certificate expired"},
		{c.ID == "", Warning, "Waiting for peers"},
		{noQuorum(c) != "", Critical, "No quorum"},
		{h.Blocked, Critical, "Writes stalled"},
		{h.Refuses == RefusesPaused, Critical, "Writes paused"},
		{h.Refuses != "", Critical, "Rejecting writes"},
		{c.Master == "", Warning, "No master"},
		{h.Differs, Warning, "Digest mismatch"},
		{n.joining(), Warning, "Joining"},
		{!n.Ready, Warning, "Catching up"},
		{len(h.Unresolved) > 0, Warning, "DNS failure"},
		{h.Low, Warning, "Low disk space"},
		{h.SlowSync > 0, Warning, "Slow disk"},
		{h.Clock != nil && max(*h.Clock, -*h.Clock) > maxClockSkew, Warning, "Clock skew"},
		{h.Cert != nil && *h.Cert <= certWarnSeconds, Warning, "Certificate expiring"},
	} {
		if s.applies {
			return Condition{s.state, s.label}
		}
	}
	return Condition{OK, "Healthy"}
}

// masterReported reports whether the facts that only the master knows are available.
func (c *Cluster) masterReported() bool { return c.Master != "" && !c.MasterUnchecked }

func (c *Cluster) backupCondition() Condition {
	switch b := c.masterBackup(); {
	case !c.masterReported():
		return unknown
	case len(c.nodeIDs(func(n *Node) bool { return n.Health.Backup != nil })) == 0:
		return notConfigured
	case b != nil && (b.Failing || b.Conflict):
		return Condition{Critical, "Failing"}
	case backupProblem(c) != "":
		return Condition{Warning, "Needs attention"}
	}
	return Condition{OK, "Up to date"}
}

func (c *Cluster) peerCondition() Condition {
	p := c.Primacy
	switch {
	case fenced(c) != "":
		return Condition{Critical, "Fenced"}
	case changingPrimary(c) != "":
		return Condition{Critical, "Switching over"}
	case !c.masterReported():
		return unknown
	case p == nil || p.Peer.Kind == "":
		return notConfigured
	case p.Halted != "":
		return Condition{Warning, "Halted"}
	case p.HasProblem() || len(p.Findings) > 0:
		return Condition{Warning, "Needs attention"}
	case lagging(c) != "":
		return Condition{Warning, "Lagging"}
	case copying(c) != "":
		return Condition{Warning, "Full sync"}
	case p.Behind != nil:
		return Condition{OK, "Replicating"}
	}
	return Condition{OK, p.pick("Cut over", "Primary")}
}
