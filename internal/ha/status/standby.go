package status

import "fmt"

// Standby is the part that a cluster has beside another one, usually in another data centre, or beside a Redis
// whose data it takes over.
type Standby struct {
	Part  string `json:"part"`  // one of those below
	Other string `json:"other"` // addresses of the other cluster, or of the Redis
	// Behind is for how long a follower may lack writes of the other cluster, ms; nil during the first copy.
	Behind  *int64 `json:"behind-ms"`
	Copying bool   `json:"copying"` // it cannot take over yet: the keys are not complete
	Stopped bool   `json:"stopped"` // it has met something that it cannot take over
	// Ahead is how far cluster time is ahead of that in the other cluster, ms; 0 if it is behind.
	Ahead int64 `json:"clock-ahead-ms"`
}

// MaxAhead is how far cluster time may be ahead of that in the other cluster when a standby takes over, ms: each may be
// wrong by a second. Deadlines are instants of the other one's time, so sessions end so much earlier.
const MaxAhead = 2 * wrongClock

// The parts.
const (
	Follower = "follower" // it takes no writes
	Importer = "importer" // it takes no writes: it follows a Redis
	Fenced   = "fenced"   // it takes no writes any more: the sessions are in the other cluster
	Promoted = "promoted" // it has taken over, and the other one has not heard of that
	Aborted  = "aborted"  // it takes no writes: the sessions are in a Redis whose import was aborted
	Imported = "imported" // it has taken over from a Redis that cannot be told to refuse writes
)

// Copy is a standby that follows a node.
type Copy struct {
	Host   string `json:"host"`
	Behind int64  `json:"behind-bytes"` // that it has not acknowledged yet
}

// longBehind is for how long a follower may lack writes before something is to be done.
const longBehind = 30 * second

func aborted(c *Cluster) string {
	if c.Standby == nil || c.Standby.Part != Aborted {
		return ""
	}
	return fmt.Sprintf("WRITES ARE REFUSED: the import from the Redis at %s was aborted, and that has the sessions. Lead applications there. \"holdfast import start\" begins another import, and \"holdfast import abort\" has this cluster take writes without them.", c.Standby.Other)
}

func fenced(c *Cluster) string {
	if c.Standby == nil || c.Standby.Part != Fenced {
		return ""
	}
	return fmt.Sprintf("WRITES ARE REFUSED: the sessions are now in the cluster at %s. Lead applications there. \"holdfast standby start\" makes this cluster the standby of that one. If that one is lost, \"holdfast standby promote\" has this one take over.", c.Standby.Other)
}

func unheard(c *Cluster) string {
	if c.Standby == nil || c.Standby.Part != Promoted {
		return ""
	}
	return fmt.Sprintf("The cluster at %s has not heard that this one has taken over, and may accept writes as well. Stop it, or send it \"holdfast standby fence\".", c.Standby.Other)
}

func unreached(c *Cluster) string {
	if c.Standby == nil || c.Standby.Part != Imported {
		return ""
	}
	return fmt.Sprintf("The Redis at %s has not answered since this cluster took over, and may accept writes when it returns. If it exists no more, \"holdfast import abort\" has this cluster forget it.", c.Standby.Other)
}

func stopped(c *Cluster) string {
	switch s := c.Standby; {
	case s == nil || !s.Stopped:
		return ""
	case s.Part == Importer:
		return fmt.Sprintf("This cluster takes no writes, and its import from the Redis at %s has stopped. \"holdfast import status\" says why. Leave applications with the Redis, and send \"holdfast import abort\".", s.Other)
	default:
		return fmt.Sprintf("This standby takes no writes, and does not follow the cluster at %s any more. \"holdfast standby status\" says why. Send it \"holdfast standby stop\", and \"holdfast standby start\".", s.Other)
	}
}

func lagging(c *Cluster) string {
	if c.Standby == nil || c.Standby.Behind == nil || *c.Standby.Behind < longBehind {
		return ""
	}
	return fmt.Sprintf("This standby has not had all writes of the cluster at %s%s. \"holdfast standby status\" says why. If that cluster is lost, \"holdfast standby promote\" has this one take over.", c.Standby.Other, since(*c.Standby.Behind))
}

func hurried(c *Cluster) string {
	if c.Standby == nil || c.Standby.Ahead <= MaxAhead {
		return ""
	}
	return fmt.Sprintf("The time of this standby is %s of that of the cluster at %s, so sessions would end early after a promotion. Set the clocks of both right.", offset(c.Standby.Ahead), c.Standby.Other)
}

// calm is what to say if nothing is wrong. If clients cannot write here, it says so first.
func (c *Cluster) calm() string {
	text := "All is well: "
	if c.Standby != nil {
		text = "This cluster takes no writes: " + c.Standby.follows() + " "
	}
	text += c.wellness()
	for i := range c.Nodes {
		for _, s := range c.Nodes[i].Health.Standbys {
			text += fmt.Sprintf(" The standby at %s is %s behind.", s.Host, size(s.Behind))
		}
	}
	return text
}

// follows says whom the cluster follows, and what can be done.
func (s *Standby) follows() string {
	switch {
	case s.Part == Importer && s.Copying:
		return fmt.Sprintf("it copies the keys of the Redis at %s. Leave applications there meanwhile.", s.Other)
	case s.Part == Importer:
		return fmt.Sprintf("it follows the Redis at %s. When applications can be moved, \"holdfast import cutover\" has it take over.", s.Other)
	case s.Copying:
		return fmt.Sprintf("it copies the keys of the cluster at %s, to be its standby. Leave applications there.", s.Other)
	default:
		return fmt.Sprintf("it is the standby of the cluster at %s, and %s behind. If that one is lost, or is to be stopped, \"holdfast standby promote\" has this one take over.", s.Other, span(*s.Behind))
	}
}
