package status

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/holdfast/holdfast/store"
	"github.com/holdfast/holdfast/store/primacy"
)

// Primacy describes the cluster's relationship to its peer, which is another cluster of a standby
// pair or the source of an import. The fields that it shares with primacy.State and store.Import
// have the same meaning.
type Primacy struct {
	Phase        string `json:"phase"`
	Epoch        uint64 `json:"epoch"`
	HoldsEpoch   bool   `json:"holds-epoch"`
	Confirmed    bool   `json:"confirmed"`
	Unreplicated bool   `json:"unreplicated"`
	Resuming     bool   `json:"resuming"`
	Reason       string `json:"reason"`
	Peer         Peer   `json:"peer"`
	// Problem is what the master reports to be wrong with the relationship, or "".
	Problem string `json:"problem"`

	// The remaining fields are set only while the cluster replicates from its peer.

	// Behind is the replication lag in ms. It is nil while the cluster has no complete copy.
	Behind   *int64   `json:"behind-ms"`
	Halted   string   `json:"halted"`
	Findings []string `json:"findings"`
}

// Peer describes the other side of an import or a standby pair.
type Peer struct {
	Kind       string `json:"kind"` // PeerCluster, PeerRedis, or "" if there is no peer
	Address    string `json:"address"`
	NoFence    bool   `json:"no-fence"`    // Redis cannot be made to reject writes
	NoRollback bool   `json:"no-rollback"` // Redis cannot replicate from this cluster
}

// Values of Peer.Kind.
const (
	PeerCluster = "holdfast"
	PeerRedis   = "redis"
)

// StandbyLink is a standby cluster that replicates from a node.
type StandbyLink struct {
	Host   string `json:"host"`
	Behind int64  `json:"behind-bytes"` // bytes not acknowledged yet
}

// maxStandbyLag is the replication lag at which a standby counts as degraded.
const maxStandbyLag = 30 * second

// DescribePrimacy combines the replicated records with the master's current problem. now is the
// cluster time in ms. The result is nil if s is nil.
func DescribePrimacy(s *primacy.State, progress *store.Import, problem string, now int64) *Primacy {
	if s == nil {
		return nil
	}
	p := &Primacy{
		Phase: s.Phase.String(), Epoch: s.Epoch, HoldsEpoch: s.HoldsEpoch, Confirmed: s.Confirmed,
		Unreplicated: s.Unreplicated, Resuming: s.Resuming, Reason: s.Reason, Problem: problem,
		Peer: Peer{
			Address: s.Peer.Addr,
			NoFence: s.Peer.Limits&primacy.NoFence != 0, NoRollback: s.Peer.Limits&primacy.NoRollback != 0,
		},
	}
	switch {
	case s.Peer.Kind.IsRedis():
		p.Peer.Kind = PeerRedis
	case s.Peer.Kind == primacy.Holdfast:
		p.Peer.Kind = PeerCluster
	}
	if !s.Replicating() || progress == nil {
		return p
	}
	p.Halted = progress.Halted
	p.Findings = strings.FieldsFunc(progress.Findings, func(r rune) bool { return r == '\n' })
	if s.Phase != primacy.Syncing && !progress.Copying && progress.CompleteUntil != 0 {
		p.Behind = new(max(0, now-progress.CompleteUntil))
	}
	return p
}

func (p *Primacy) in(phase primacy.Phase) bool { return p != nil && p.Phase == phase.String() }

// HasProblem reports whether the peer cannot be reached or has not been fenced, or replication has
// halted. Lag and preflight findings do not count. The receiver may be nil.
func (p *Primacy) HasProblem() bool {
	return p != nil && (p.Problem != "" || p.Halted != "" || p.in(primacy.Primary) && !p.Confirmed)
}

// peerSection marks the checks whose runbook section depends on the kind of peer.
const peerSection = ""

func (p *Primacy) section() string {
	return p.pick("migration-problems", "standby-problems")
}

// pick returns the first text if the peer is Redis, and the second otherwise.
func (p *Primacy) pick(redis, cluster string) string {
	if p != nil && p.Peer.Kind == PeerRedis {
		return redis
	}
	return cluster
}

func (p *Primacy) peer() string { return p.pick("Redis at ", "the cluster at ") + p.Peer.Address }

// command returns a quoted subcommand of "holdfast import" or "holdfast standby", depending on the
// kind of peer.
func (p *Primacy) command(args string) string {
	return `"holdfast ` + p.pick("import ", "standby ") + args + `"`
}

// promote returns the quoted command that makes this cluster the primary.
func (p *Primacy) promote(flags string) string {
	return p.command(p.pick("cutover", "promote") + flags)
}

func (p *Primacy) forcePromote() string {
	return p.promote(p.pick(" --accept-loss", " --accept-loss SECONDS"))
}

// problemText returns the problem as a sentence with a leading space, or "".
func (p *Primacy) problemText() string {
	if p.Problem == "" {
		return ""
	}
	return " " + sentence(p.Problem) + "."
}

func fenced(c *Cluster) string {
	p := c.Primacy
	if !p.in(primacy.Fenced) {
		return ""
	}
	return "FENCED: this cluster rejects reads and writes because " + p.Reason + "." + p.problemText() + " " + p.fenceRemedy()
}

func (p *Primacy) fenceRemedy() string {
	discard, warning := "", ""
	if p.Unreplicated {
		discard, warning = " --discard", "This cluster may hold writes that exist nowhere else, which --discard deletes. "
	}
	switch {
	case p.Peer.Kind == PeerRedis:
		return fmt.Sprintf(`This cluster is still unfencing %s. Keep applications on Redis. If Redis is lost, run "holdfast import finish".`, p.peer())
	case p.Reason == primacy.ReasonCreated:
		return `Run "holdfast standby start --from HOST:PORT" to copy the primary's data. To serve clients without that data, run "holdfast standby unfence --accept-loss".`
	case p.HoldsEpoch:
		return `Run "holdfast standby unfence" to serve clients again.`
	case p.Peer.Kind == PeerCluster:
		return fmt.Sprintf(`%sPoint applications at %s, and run "holdfast standby start --from %s%s" to become its standby. If that cluster is lost, run %s.`,
			warning, p.peer(), p.Peer.Address, discard, p.forcePromote())
	}
	return fmt.Sprintf(`%sIf another server has the current data, run "holdfast standby start --from HOST:PORT --discard" or "holdfast import start%s" to copy it. Otherwise, run "holdfast standby unfence --accept-loss" to serve this cluster's data.`,
		warning, discard)
}

// changingPrimary reports the phases in which neither side may accept writes.
func changingPrimary(c *Cluster) string {
	switch p := c.Primacy; {
	case p.in(primacy.Primary) && p.Resuming:
		return fmt.Sprintf("This cluster is recovering from an outage and serves no clients until %s confirms that it has not taken over. Without a response, service resumes in a few seconds. Run %s to follow the progress.",
			p.peer(), p.command("status"))
	case p.in(primacy.Promoting):
		return fmt.Sprintf("WRITES REJECTED: this cluster is taking over from %s, which must first be fenced and drained.%s Run %s to follow the progress.",
			p.peer(), p.problemText(), p.command("status"))
	case p.in(primacy.Releasing):
		return fmt.Sprintf(`FENCED: this cluster rejects reads and writes because it is rolling back to %s.%s Run "holdfast import rollback" to complete the rollback. If Redis is lost, run "holdfast import finish" and then "holdfast standby unfence --accept-loss".`,
			p.peer(), p.problemText())
	}
	return ""
}

func unfencedPeer(c *Cluster) string {
	p := c.Primacy
	if !p.in(primacy.Primary) || p.Confirmed {
		return ""
	}
	return fmt.Sprintf("This cluster has taken over, but %s has not been fenced and may still accept writes.%s %s If it is permanently lost, run %s.",
		p.peer(), p.problemText(),
		p.pick("Make it reachable from this cluster, or stop it.", `Make it reachable from this cluster, or run "holdfast standby fence" against it.`),
		p.command(p.pick("finish", "dissolve")))
}

func halted(c *Cluster) string {
	p := c.Primacy
	if p == nil || p.Halted == "" {
		return ""
	}
	advice := fmt.Sprintf("Replication from %s has halted: %s. Repeat %s with --discard to copy the data again", p.peer(),
		strings.TrimSuffix(p.Halted, "."), p.command("start"))
	if p.Behind == nil { // this cluster has no complete copy to keep
		return advice + "."
	}
	return advice + ", or run " + p.forcePromote() + " to keep this cluster's data."
}

func peerProblem(c *Cluster) string {
	p := c.Primacy
	if p == nil || p.Problem == "" {
		return ""
	}
	advice := fmt.Sprintf("%s needs attention: %s. Run %s for details.", p.pick("The import", "The standby pair"),
		strings.TrimSuffix(p.Problem, "."), p.command("status"))
	switch {
	case p.in(primacy.Primary):
		advice += fmt.Sprintf(" If %s is no longer needed, run %s.", p.peer(), p.command(p.pick("finish", "dissolve")))
	case p.Behind != nil:
		advice += fmt.Sprintf(" If %s is lost, run %s.", p.peer(), p.forcePromote())
	}
	return advice
}

func lagging(c *Cluster) string {
	p := c.Primacy
	if p == nil || p.Behind == nil || *p.Behind < maxStandbyLag {
		return ""
	}
	return fmt.Sprintf("This cluster is %s behind %s. Run %s for details. If the source is lost, run %s.",
		formatDuration(*p.Behind), p.peer(), p.command("status"), p.forcePromote())
}

func preflightFindings(c *Cluster) string {
	p := c.Primacy
	if p == nil || len(p.Findings) == 0 {
		return ""
	}
	return fmt.Sprintf("The preflight check blocks the %s: %s. Correct this, or override the check with %s.",
		p.pick("cutover", "promotion"), strings.TrimSuffix(strings.Join(p.Findings, " "), "."), p.promote(" --ignore-preflight"))
}

func copying(c *Cluster) string {
	p := c.Primacy
	if !p.in(primacy.Syncing) && (!p.in(primacy.Following) || p.Behind != nil) {
		return ""
	}
	return fmt.Sprintf("This cluster is copying the dataset from %s and cannot take over yet. Keep applications on the source. Run %s to follow the progress.",
		p.peer(), p.command("status"))
}

// NextStep tells the operator how to proceed from the current phase.
func (p *Primacy) NextStep() string {
	c := &Cluster{Primacy: p}
	switch {
	case p.in(primacy.Fenced):
		return p.fenceRemedy()
	case p.Halted == "" && len(p.Findings) > 0:
		return "Correct the preflight findings, or override them with " + p.promote(" --ignore-preflight") + "."
	case p.in(primacy.Following) && p.Halted == "" && p.Behind != nil:
		return fmt.Sprintf("Run %s to take over, or %s to stop replicating.", p.promote(""), p.command(p.pick("abort", "stop")))
	case p.in(primacy.Primary) && p.Confirmed && !p.Resuming:
		return p.pick(p.importAdvice(), `To remove or replace the standby, run "holdfast standby dissolve".`)
	}
	return cmp.Or(changingPrimary(c), unfencedPeer(c), halted(c), copying(c), "This cluster has no import and no standby.")
}

// healthyAdvice describes a healthy cluster. If it is read-only, the text says so first.
func (c *Cluster) healthyAdvice() string {
	text, p := "Healthy: "+c.Sharding.describe(c.toleranceText()), c.Primacy
	switch {
	case p.in(primacy.Following):
		text = fmt.Sprintf("This cluster is read-only: it replicates from %s and is %s behind. Run %s to take over. %s",
			p.peer(), formatDuration(*p.Behind), p.promote(""), c.toleranceText())
	case p.in(primacy.Primary) && p.Peer.Kind == PeerRedis:
		text += " " + p.importAdvice()
	}
	for i := range c.Nodes {
		for _, s := range c.Nodes[i].Health.Standbys {
			lag := "up to date"
			if s.Behind > 0 {
				lag = formatBytes(s.Behind) + " behind"
			}
			text += fmt.Sprintf(" The standby at %s is %s.", s.Host, lag)
		}
	}
	return text
}

// importAdvice describes the choices after a cutover.
func (p *Primacy) importAdvice() string {
	text := "This cluster has taken over from " + p.peer()
	if p.Peer.NoFence {
		text += ", which cannot be fenced, so keep applications away from Redis"
	}
	text += `. Run "holdfast import finish" to complete the migration`
	if !p.Peer.NoRollback {
		text += `, or "holdfast import rollback" to return to Redis`
	}
	return text + "."
}
