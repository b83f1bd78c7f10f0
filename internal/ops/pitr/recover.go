package pitr

import (
	"errors"
	"fmt"
	"strings"

	"github.com/holdfast/holdfast/internal/consensus/cluster"
)

// Recover makes a node that is stopped a cluster of its own. It is the way out when a majority of
// the cluster's disks is lost for good. It changes nothing unless accept is the cluster's present
// id. The report says what it has found or done, for people.
func Recover(c cluster.Config, accept string) (report string, err error) {
	found, err := cluster.Recover(c, accept)
	switch {
	case errors.Is(err, cluster.ErrNoConsent):
		return proposal(c.Dir, c.NodeID, &found), err
	case err != nil:
		return "", err
	}
	return fmt.Sprintf(`%s is a cluster of its own now: %s, from entry %d in term %d on.
Start it. Empty the directories of all other nodes, and start them. Those that have peers in their
settings do not join by themselves: send this node RAFT ADD ID HOST:PORT, with their raft-port.
`, c.NodeID, found.Cluster, found.Index, found.Term), nil
}

// proposal says what recovery would mean.
func proposal(dir, id string, found *cluster.Recovery) string {
	var members []string
	for _, m := range found.Members {
		members = append(members, m.ID)
	}
	damage := ""
	if found.Had > found.Index {
		damage = fmt.Sprintf(`
DAMAGED: a snapshot cannot be read. This node had the log up to entry %d. What is left ends with
entry %d, and all writes behind that are missing, also those for which clients got OK. Use another
node if its log goes further, or a backup.
`, found.Had, found.Index)
	}
	return fmt.Sprintf(`%s holds node %s of cluster %s, with the log up to entry %d of term %d.
The members are %s.
%s
Recovery makes this node the only member. Writes that the log here lacks are lost, even if clients
got OK for them. Writes that it has are kept, even if they were never acknowledged.

Do it only if a majority of the members cannot come back:
1. Stop the nodes that are left.
2. Run this command on each of them, without consent.
3. Choose the node whose last entry has the highest term, and among those the highest entry.
4. Empty the directories of all others before you start them: they can never be part of this cluster
   again with the data they have.

To consent, add --accept-loss=%s
`, dir, id, found.Cluster, found.Index, found.Term, strings.Join(members, ", "), damage, found.Consent())
}
