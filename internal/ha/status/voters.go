package status

import "fmt"

const voterSection = "voter-count"

func (n *Node) joining() bool { return !n.Votes && !n.ReadReplica }

func joining(c *Cluster) string {
	ids := c.nodeIDs(func(n *Node) bool { return n.joining() && !c.isSpare(n) })
	if len(ids) == 0 {
		return ""
	}
	return ids[0] + " is joining and is not a voter yet. Let it finish before stopping another node."
}

// isSpare reports whether n is a learner that stays one because all seats are taken.
func (c *Cluster) isSpare(n *Node) bool {
	all, _, _ := c.voters()
	return n.joining() && n.Responding && c.Settings.ExpectedVoters > 0 && all >= c.Settings.ExpectedVoters
}

func awaitingSeat(c *Cluster) string {
	ids := c.nodeIDs(c.isSpare)
	if len(ids) == 0 {
		return ""
	}

	remedy := "Stop the node that it replaces, or raise the setting."
	if !c.Find(ids[0]).Ready {
		remedy = "Raise the setting, or wait until the node is ready before stopping the one that it replaces."
	}
	return fmt.Sprintf("%s is waiting for a seat. %s. %s", ids[0], c.describeVoters(), remedy)
}

// awaitingReplacement reports unresponsive voters if there are spares for all of them.
func awaitingReplacement(c *Cluster) string {
	down := c.nodeIDs(func(n *Node) bool { return n.Votes && n.stopped() })
	spares := c.nodeIDs(c.isSpare)
	if len(down) == 0 || len(spares) < len(down) {
		return ""
	}
	return fmt.Sprintf("No response from %s, which the master is about to replace with %s. "+
		"Let it finish before stopping another node.", joinNames(down, "and"), joinNames(spares[:len(down)], "and"))
}

// awaitingRemoval reports unresponsive voters if autopilot is about to remove all of them.
func awaitingRemoval(c *Cluster) string {
	_, up, _ := c.voters()
	down := c.nodeIDs(func(n *Node) bool { return n.Votes && n.stopped() })
	if c.Settings.ExpectedVoters == 0 || up < c.Settings.ExpectedVoters || len(down) == 0 {
		return ""
	}
	return fmt.Sprintf("No response from %s. %s, so the master is about to remove unresponsive voters. "+
		"Let it finish before stopping another node.", joinNames(down, "and"), c.describeVoters())
}

func unexpectedVoters(c *Cluster) string {
	switch all, _, _ := c.voters(); {
	case c.Settings.ExpectedVoters == 0:
	case all > c.Settings.ExpectedVoters:
		return c.describeVoters() + ". Stop the nodes that are to be removed, or raise the setting."
	case all < c.Settings.ExpectedVoters:
		return c.describeVoters() + ". Start the missing nodes, or lower the setting."
	}
	return ""
}

func (c *Cluster) describeVoters() string {
	all, _, _ := c.voters()
	return fmt.Sprintf("The number of voters is %d and expected-voters is %d", all, c.Settings.ExpectedVoters)
}

func votingReadReplica(c *Cluster) string {
	ids := c.nodeIDs(func(n *Node) bool { return n.Votes && n.ReadReplica })
	if len(ids) == 0 {
		return ""
	}
	return ids[0] + " has read-replica set, but it is a voter. Rebuild the node to make it a read replica, or remove the directive."
}
