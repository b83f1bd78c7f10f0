package node

import (
	"errors"
	"fmt"
	"strings"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/redis/acl"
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
	users := c.n.state.Users()
	if c.n.roles.Role().Loading {
		users = nil // the users may be stale while the node is loading
	}
	state := c.n.replicatedConfig(users)
	err := durable.UpdateFile(directives.File, func(text []byte) []byte { return c.Settings.Rewrite(text, state) })
	if err == nil && users != nil {
		c.n.users.SavedPolicies(state.Policies)
	}
	if err == nil && users != nil && directives.ACLFile == "" {
		c.n.users.Saved(users)
	}
	if err == nil && directives.SentinelConfig != "" {
		err = durable.UpdateFile(directives.SentinelConfig, c.RewriteSentinel)
	}
	if err != nil {
		return fmt.Errorf("Rewriting config file: %w", err) //nolint:staticcheck // Redis's wording
	}
	return nil
}

// replicatedConfig returns the replicated state that belongs in the configuration file.
func (n *Node) replicatedConfig(users *acl.Users) (k config.ClusterState) {
	if users != nil {
		k.Policies = n.state.Policies()
		for u := range users.All() {
			k.Users = append(k.Users, strings.Split(u.String(), " ")[1:])
		}
	}
	if secret := n.raft.Secret(); secret != n.settings.Config().ClusterSecret {
		k.ClusterSecret = secret
	}
	return k
}
