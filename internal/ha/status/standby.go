package status

import "fmt"

// Standby describes the cluster's relationship to another cluster, usually in another data center,
// or to a Redis server from which it imports data.
type Standby struct {
	Role  string `json:"part"`  // one of the role constants below
	Other string `json:"other"` // addresses of the other cluster or the Redis server
	// Behind is this cluster's replication lag in ms. It is nil during the initial sync.
	Behind  *int64 `json:"behind-ms"`
	Copying bool   `json:"copying"` // the initial sync is running, so promotion is not possible
	Stopped bool   `json:"stopped"` // replication stopped because some data could not be applied
	// Ahead is how far cluster time is ahead of the other cluster's, in ms; 0 if it is behind.
	Ahead int64 `json:"clock-ahead-ms"`
}

// MaxAhead is how far, in ms, a standby's cluster time may be ahead of the primary's at promotion.
// It allows for a clock error of one second in each cluster. Expire times are based on the
// primary's clock, so sessions expire early if the standby is ahead.
const MaxAhead = 2 * maxClockSkew

// Values of Standby.Role.
const (
	Follower = "follower" // read-only standby of another cluster
	Importer = "importer" // read-only while importing from a Redis server
	Fenced   = "fenced"   // read-only because the other cluster has taken over
	Promoted = "promoted" // has taken over, but the old primary is not fenced yet
	Aborted  = "aborted"  // read-only: the import was aborted and Redis has the sessions
	Imported = "imported" // has taken over from a Redis server that is not fenced yet
)

// StandbyLink is a standby cluster that replicates from a node.
type StandbyLink struct {
	Host   string `json:"host"`
	Behind int64  `json:"behind-bytes"` // bytes not acknowledged yet
}

// maxStandbyLag is the replication lag at which a standby counts as degraded.
const maxStandbyLag = 30 * second

func aborted(c *Cluster) string {
	if c.Standby == nil || c.Standby.Role != Aborted {
		return ""
	}
	return fmt.Sprintf("WRITES REJECTED: the import from Redis at %s was aborted, so the sessions are on Redis. Point applications at Redis. Run \"holdfast import start\" to import again, or \"holdfast import abort\" to accept writes here without those sessions.", c.Standby.Other)
}

func fenced(c *Cluster) string {
	if c.Standby == nil || c.Standby.Role != Fenced {
		return ""
	}
	return fmt.Sprintf("WRITES REJECTED: the sessions have moved to the cluster at %s. Point applications at that cluster. Run \"holdfast standby start\" to turn this cluster into a standby, or \"holdfast standby promote\" to take over if the other cluster is lost.", c.Standby.Other)
}

func unfencedPrimary(c *Cluster) string {
	if c.Standby == nil || c.Standby.Role != Promoted {
		return ""
	}
	return fmt.Sprintf("The old primary at %s has not been fenced since this cluster was promoted, so it may still accept writes. Stop it, or run \"holdfast standby fence\" against it.", c.Standby.Other)
}

func unfencedSource(c *Cluster) string {
	if c.Standby == nil || c.Standby.Role != Imported {
		return ""
	}
	return fmt.Sprintf("The Redis server at %s has not responded since the cutover and may accept writes when it comes back. If it is gone for good, run \"holdfast import abort\" to stop tracking it.", c.Standby.Other)
}

func replicationStopped(c *Cluster) string {
	switch s := c.Standby; {
	case s == nil || !s.Stopped:
		return ""
	case s.Role == Importer:
		return fmt.Sprintf("This cluster is read-only, and its import from Redis at %s has stopped. See \"holdfast import status\" for the reason. Keep applications on Redis and run \"holdfast import abort\".", s.Other)
	default:
		return fmt.Sprintf("This standby is read-only and has stopped replicating from the cluster at %s. See \"holdfast standby status\" for the reason, then run \"holdfast standby stop\" and \"holdfast standby start\".", s.Other)
	}
}

func lagging(c *Cluster) string {
	if c.Standby == nil || c.Standby.Behind == nil || *c.Standby.Behind < maxStandbyLag {
		return ""
	}
	return fmt.Sprintf("This standby has been lagging behind the primary at %s%s. See \"holdfast standby status\" for the reason. If the primary is lost, run \"holdfast standby promote\" to take over.", c.Standby.Other, forDuration(*c.Standby.Behind))
}

func standbyClockAhead(c *Cluster) string {
	if c.Standby == nil || c.Standby.Ahead <= MaxAhead {
		return ""
	}
	return fmt.Sprintf("This standby's clock is %s of the primary at %s, so sessions would expire early after a promotion. Correct the clocks of both clusters.", formatSkew(c.Standby.Ahead), c.Standby.Other)
}

// healthyAdvice describes a healthy cluster. If it is read-only, the text says so first.
func (c *Cluster) healthyAdvice() string {
	text := "Healthy: "
	if c.Standby != nil {
		text = "This cluster is read-only: " + c.Standby.describe() + " "
	}
	text += c.toleranceText()
	for i := range c.Nodes {
		for _, s := range c.Nodes[i].Health.Standbys {
			text += fmt.Sprintf(" The standby at %s is %s behind.", s.Host, formatBytes(s.Behind))
		}
	}
	return text
}

// describe returns text that says which source the cluster replicates from and what to do next.
func (s *Standby) describe() string {
	switch {
	case s.Role == Importer && s.Copying:
		return fmt.Sprintf("it is copying keys from Redis at %s. Keep applications on Redis for now.", s.Other)
	case s.Role == Importer:
		return fmt.Sprintf("it is replicating from Redis at %s. Run \"holdfast import cutover\" when you are ready to switch applications to this cluster.", s.Other)
	case s.Copying:
		return fmt.Sprintf("it is copying keys from the cluster at %s to become its standby. Keep applications on the primary.", s.Other)
	default:
		return fmt.Sprintf("it is the standby of the cluster at %s, %s behind. To fail over or switch over, run \"holdfast standby promote\".", s.Other, formatDuration(*s.Behind))
	}
}
