package status

import (
	"fmt"
	"strings"
)

// Progress is how much of a snapshot a node has loaded, in bytes.
type Progress struct {
	Loaded int64 `json:"loaded-bytes"`
	Total  int64 `json:"total-bytes"`
}

// stopped reports whether there is no sign that the node is running.
func (n *Node) stopped() bool { return !n.Responding && !n.Starting }

// describeLoading returns a sentence for each node that is loading, or "" if there is none.
func (c *Cluster) describeLoading() string {
	var sentences []string
	for i := range c.Nodes {
		switch n := &c.Nodes[i]; {
		case n.Snapshot != nil:
			percent := 100 * n.Snapshot.Loaded / max(1, n.Snapshot.Total)
			sentences = append(sentences,
				fmt.Sprintf("%s is loading its snapshot (%d%% of %s).", n.ID, percent, formatBytes(n.Snapshot.Total)))
		case n.Starting:
			sentences = append(sentences, n.ID+" is starting.")
		}
	}
	return strings.Join(sentences, " ")
}

func loading(c *Cluster) string {
	if text := c.describeLoading(); text != "" {
		return text + " Let loading finish before stopping another node."
	}
	return ""
}

// reporterLoading applies if the reporting node cannot know the state of the cluster yet.
func reporterLoading(c *Cluster) string {
	if n := c.Find(c.ReportedBy); n == nil || !n.Starting {
		return ""
	}
	return c.describeLoading() + " Wait, or ask another node for the status of the cluster."
}

// quorumLoading applies if there is no quorum, but there will be one without starting any node.
func quorumLoading(c *Cluster) string {
	_, up, needed := c.voters()
	running := c.nodeIDs(func(n *Node) bool { return n.Votes && !n.stopped() })
	if c.Quorum || up >= needed || len(running) < needed {
		return ""
	}
	return fmt.Sprintf("NO MASTER%s: %s Wait for loading to finish.", forDuration(c.NoMasterMillis), c.describeLoading())
}
