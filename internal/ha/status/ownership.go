package status

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/holdfast/holdfast/store"
	"github.com/holdfast/holdfast/store/ownership"
)

// Ownership describes the cluster's relationship to its peer, which is another cluster of a standby
// pair or the source of an import. The fields that it shares with ownership.State and store.Import
// have the same meaning.
type Ownership struct {
	Phase        string `json:"phase"`
	Epoch        uint64 `json:"epoch"`
	Owner        bool   `json:"owner"`
	Confirmed    bool   `json:"confirmed"`
	Unreplicated bool   `json:"unreplicated"`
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

// DescribeOwnership combines the replicated records with the master's current problem. now is the
// cluster time in ms. The result is nil if s is nil.
func DescribeOwnership(s *ownership.State, progress *store.Import, problem string, now int64) *Ownership {
	if s == nil {
		return nil
	}
	o := &Ownership{
		Phase: s.Phase.String(), Epoch: s.Epoch, Owner: s.Owner, Confirmed: s.Confirmed,
		Unreplicated: s.Unreplicated, Reason: s.Reason, Problem: problem,
		Peer: Peer{
			Address: s.Peer.Addr,
			NoFence: s.Peer.Limits&ownership.NoFence != 0, NoRollback: s.Peer.Limits&ownership.NoRollback != 0,
		},
	}
	switch {
	case s.Peer.Kind.IsRedis():
		o.Peer.Kind = PeerRedis
	case s.Peer.Kind == ownership.Holdfast:
		o.Peer.Kind = PeerCluster
	}
	if !s.Replicating() || progress == nil {
		return o
	}
	o.Halted = progress.Halted
	o.Findings = strings.FieldsFunc(progress.Findings, func(r rune) bool { return r == '\n' })
	if s.Phase != ownership.Syncing && !progress.Copying && progress.CompleteUntil != 0 {
		o.Behind = new(max(0, now-progress.CompleteUntil))
	}
	return o
}

func (o *Ownership) in(phase ownership.Phase) bool { return o != nil && o.Phase == phase.String() }

// HasProblem reports whether the peer cannot be reached or has not been fenced, or replication has
// halted. Lag and preflight findings do not count. The receiver may be nil.
func (o *Ownership) HasProblem() bool {
	return o != nil && (o.Problem != "" || o.Halted != "" || o.in(ownership.Primary) && !o.Confirmed)
}

// peerSection marks the checks whose runbook section depends on the kind of peer.
const peerSection = ""

func (o *Ownership) section() string {
	return o.pick("migration-problems", "standby-problems")
}

// pick returns the first text if the peer is Redis, and the second otherwise.
func (o *Ownership) pick(redis, cluster string) string {
	if o != nil && o.Peer.Kind == PeerRedis {
		return redis
	}
	return cluster
}

func (o *Ownership) peer() string { return o.pick("Redis at ", "the cluster at ") + o.Peer.Address }

// command returns a quoted subcommand of "holdfast import" or "holdfast standby", depending on the
// kind of peer.
func (o *Ownership) command(args string) string {
	return `"holdfast ` + o.pick("import ", "standby ") + args + `"`
}

// promote returns the quoted command that makes this cluster the owner.
func (o *Ownership) promote(flags string) string {
	return o.command(o.pick("cutover", "promote") + flags)
}

func (o *Ownership) forcePromote() string {
	return o.promote(o.pick(" --accept-loss", " --accept-loss SECONDS"))
}

// problemText returns the problem as a sentence with a leading space, or "".
func (o *Ownership) problemText() string {
	if o.Problem == "" {
		return ""
	}
	return " " + sentence(o.Problem) + "."
}

func fenced(c *Cluster) string {
	o := c.Ownership
	if !o.in(ownership.Fenced) {
		return ""
	}
	return "FENCED: this cluster rejects reads and writes because " + o.Reason + "." + o.problemText() + " " + o.fenceRemedy()
}

func (o *Ownership) fenceRemedy() string {
	discard, warning := "", ""
	if o.Unreplicated {
		discard, warning = " --discard", "This cluster may hold writes that exist nowhere else, which --discard deletes. "
	}
	switch {
	case o.Peer.Kind == PeerRedis:
		return fmt.Sprintf(`This cluster is still unfencing %s. Keep applications on Redis. If Redis is lost, run "holdfast import finish".`, o.peer())
	case o.Owner:
		return `Run "holdfast standby unfence" to serve clients again.`
	case o.Peer.Kind == PeerCluster:
		return fmt.Sprintf(`%sPoint applications at %s, and run "holdfast standby start --from %s%s" to become its standby. If that cluster is lost, run %s.`,
			warning, o.peer(), o.Peer.Address, discard, o.forcePromote())
	}
	return fmt.Sprintf(`%sIf another server has the current data, run "holdfast standby start --from HOST:PORT --discard" or "holdfast import start%s" to copy it. Otherwise, run "holdfast standby unfence --accept-loss" to serve this cluster's data.`,
		warning, discard)
}

// changingOwner reports the phases in which neither side may accept writes.
func changingOwner(c *Cluster) string {
	switch o := c.Ownership; {
	case o.in(ownership.Promoting):
		return fmt.Sprintf("WRITES REJECTED: this cluster is taking over from %s, which must first be fenced and drained.%s Run %s to follow the progress.",
			o.peer(), o.problemText(), o.command("status"))
	case o.in(ownership.Releasing):
		return fmt.Sprintf(`FENCED: this cluster rejects reads and writes because it is rolling back to %s.%s Run "holdfast import rollback" to complete the rollback. If Redis is lost, run "holdfast import finish" and then "holdfast standby unfence --accept-loss".`,
			o.peer(), o.problemText())
	}
	return ""
}

func unfencedPeer(c *Cluster) string {
	o := c.Ownership
	if !o.in(ownership.Primary) || o.Confirmed {
		return ""
	}
	return fmt.Sprintf("This cluster has taken over, but %s has not been fenced and may still accept writes.%s %s If it is permanently lost, run %s.",
		o.peer(), o.problemText(),
		o.pick("Make it reachable from this cluster, or stop it.", `Make it reachable from this cluster, or run "holdfast standby fence" against it.`),
		o.command(o.pick("finish", "dissolve")))
}

func halted(c *Cluster) string {
	o := c.Ownership
	if o == nil || o.Halted == "" {
		return ""
	}
	advice := fmt.Sprintf("Replication from %s has halted: %s. Repeat %s with --discard to copy the data again", o.peer(),
		strings.TrimSuffix(o.Halted, "."), o.command("start"))
	if o.Behind == nil { // this cluster has no complete copy to keep
		return advice + "."
	}
	return advice + ", or run " + o.forcePromote() + " to keep this cluster's data."
}

func peerProblem(c *Cluster) string {
	o := c.Ownership
	if o == nil || o.Problem == "" {
		return ""
	}
	advice := fmt.Sprintf("%s needs attention: %s. Run %s for details.", o.pick("The import", "The standby pair"),
		strings.TrimSuffix(o.Problem, "."), o.command("status"))
	switch {
	case o.in(ownership.Primary):
		advice += fmt.Sprintf(" If %s is no longer needed, run %s.", o.peer(), o.command(o.pick("finish", "dissolve")))
	case o.Behind != nil:
		advice += fmt.Sprintf(" If %s is lost, run %s.", o.peer(), o.forcePromote())
	}
	return advice
}

func lagging(c *Cluster) string {
	o := c.Ownership
	if o == nil || o.Behind == nil || *o.Behind < maxStandbyLag {
		return ""
	}
	return fmt.Sprintf("This cluster is %s behind %s. Run %s for details. If the source is lost, run %s.",
		formatDuration(*o.Behind), o.peer(), o.command("status"), o.forcePromote())
}

func preflightFindings(c *Cluster) string {
	o := c.Ownership
	if o == nil || len(o.Findings) == 0 {
		return ""
	}
	return fmt.Sprintf("The preflight check blocks the %s: %s. Correct this, or override the check with %s.",
		o.pick("cutover", "promotion"), strings.TrimSuffix(strings.Join(o.Findings, " "), "."), o.promote(" --ignore-preflight"))
}

func copying(c *Cluster) string {
	o := c.Ownership
	if !o.in(ownership.Syncing) && (!o.in(ownership.Following) || o.Behind != nil) {
		return ""
	}
	return fmt.Sprintf("This cluster is copying the dataset from %s and cannot take over yet. Keep applications on the source. Run %s to follow the progress.",
		o.peer(), o.command("status"))
}

// NextStep tells the operator how to proceed from the current phase.
func (o *Ownership) NextStep() string {
	c := &Cluster{Ownership: o}
	switch {
	case o.in(ownership.Fenced):
		return o.fenceRemedy()
	case o.Halted == "" && len(o.Findings) > 0:
		return "Correct the preflight findings, or override them with " + o.promote(" --ignore-preflight") + "."
	case o.in(ownership.Following) && o.Halted == "" && o.Behind != nil:
		return fmt.Sprintf("Run %s to take over, or %s to stop replicating.", o.promote(""), o.command(o.pick("abort", "stop")))
	case o.in(ownership.Primary) && o.Confirmed:
		return o.pick(o.importAdvice(), `To remove or replace the standby, run "holdfast standby dissolve".`)
	}
	return cmp.Or(changingOwner(c), unfencedPeer(c), halted(c), copying(c), "This cluster has no import and no standby.")
}

// healthyAdvice describes a healthy cluster. If it is read-only, the text says so first.
func (c *Cluster) healthyAdvice() string {
	text, o := "Healthy: "+c.toleranceText(), c.Ownership
	switch {
	case o.in(ownership.Following):
		text = fmt.Sprintf("This cluster is read-only: it replicates from %s and is %s behind. Run %s to take over. %s",
			o.peer(), formatDuration(*o.Behind), o.promote(""), c.toleranceText())
	case o.in(ownership.Primary) && o.Peer.Kind == PeerRedis:
		text += " " + o.importAdvice()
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
func (o *Ownership) importAdvice() string {
	text := "This cluster has taken over from " + o.peer()
	if o.Peer.NoFence {
		text += ", which cannot be fenced, so keep applications away from Redis"
	}
	text += `. Run "holdfast import finish" to complete the migration`
	if !o.Peer.NoRollback {
		text += `, or "holdfast import rollback" to return to Redis`
	}
	return text + "."
}
