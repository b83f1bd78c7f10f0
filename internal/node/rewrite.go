package node

import (
	"errors"
	"fmt"
	"strings"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/ha/clusterconf"
	"github.com/holdfast/holdfast/internal/ha/users"
	"github.com/holdfast/holdfast/internal/sys/durable"
)

var errNoFile = errors.New("The server is running without a config file") //nolint:staticcheck // Redis's wording

// Rewrite implements CONFIG REWRITE. In addition to the changed directives, it writes the ACL
// users, the session policies and the cluster secret, which a node needs to rejoin after losing its
// disk.
func (c configCommand) Rewrite() error {
	directives := c.Config()
	if directives.File == "" {
		return errNoFile
	}
	c.n.rewriteMu.Lock()
	defer c.n.rewriteMu.Unlock()
	cluster := c.n.reconciler.Cluster()
	if c.n.roles.Role().Loading {
		cluster.Users = nil // the users may be stale while the node is loading
	}
	state := c.n.replicatedConfig(cluster)
	err := durable.UpdateFile(directives.File, func(text []byte) []byte { return c.Settings.Rewrite(text, state) })
	if err == nil && cluster.Users != nil {
		c.n.rewritten(cluster)
	}
	if err == nil && directives.SentinelConfig != "" {
		err = durable.UpdateFile(directives.SentinelConfig, c.RewriteSentinel)
	}
	if err != nil {
		return fmt.Errorf("Rewriting config file: %w", err) //nolint:staticcheck // Redis's wording
	}
	return nil
}

// rewritten tells the cluster what the configuration specifies after CONFIG REWRITE, so that the
// next restart does not take the rewritten lines for an edit.
func (n *Node) rewritten(cluster clusterconf.Values) {
	if reread, ok := n.rereadFiles(); ok {
		n.reconciler.Saved(cluster, reread)
	}
}

// rereadFiles returns what this node's config file and ACL file specify now. It returns false if
// they cannot be read, or if the node has no config file.
func (n *Node) rereadFiles() (clusterconf.Values, bool) {
	c, configured, err := n.loadFiles()
	if err != nil {
		n.log.Debug("failed to reread the configuration", "err", err)
		return clusterconf.Values{}, false
	}
	return configuredValues(c, configured), true
}

func configuredValues(c *config.Config, configured users.Configured) clusterconf.Values {
	return clusterconf.Values{Settings: c.Replicated(), Users: configured.Data(c.RequirePass), Policies: c.SessionPolicies}
}

// replicatedConfig returns the replicated state that belongs in the configuration file.
func (n *Node) replicatedConfig(cluster clusterconf.Values) (k config.ClusterState) {
	if cluster.Users != nil {
		k.Policies, k.Directives = cluster.Policies, n.reconciler.Overridden()
		for u := range cluster.Users.All() {
			k.Users = append(k.Users, strings.Split(u.String(), " ")[1:])
		}
	}
	if secret := n.raft.Secret(); secret != n.settings.Config().ClusterSecret {
		k.ClusterSecret = secret
	}
	return k
}
