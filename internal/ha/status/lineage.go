package status

import "fmt"

// ifNoMaster wraps advise so that it runs only if there is no master, and says so first.
func ifNoMaster(advise func(c *Cluster) string) func(c *Cluster) string {
	return func(c *Cluster) string {
		advice := advise(c)
		if c.Master != "" || advice == "" {
			return ""
		}
		return fmt.Sprintf("NO MASTER%s. %s", forDuration(c.NoMasterMillis), advice)
	}
}

func lostWrites(c *Cluster) string {
	for i := range c.Nodes {
		if n := &c.Nodes[i]; len(n.Health.Conflicts) > 0 {
			return fmt.Sprintf("LOST WRITES: acknowledged writes on %s are missing on %s, probably because a disk was reverted to a snapshot. "+
				"Keep all data directories until you have chosen which history to keep.", joinNames(n.Health.Conflicts, "and"), n.ID)
		}
	}
	return ""
}

func revertedDisk(c *Cluster) string {
	ids := c.nodeIDs(func(n *Node) bool { return n.Health.Reverted })
	if len(ids) == 0 {
		return ""
	}
	return fmt.Sprintf("The data on %s was reverted to an earlier state. A reverted node does not vote until it has caught up, "+
		"so make sure that all other nodes are running.", joinNames(ids, "and"))
}
