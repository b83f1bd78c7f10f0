package node

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/cluster"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// nodePassword is the password from which the secret between nodes is made if there is no
// cluster-secret. Replicas of Redis log in with masterauth, so it is the same on all nodes.
func nodePassword(c *config.Config) string { return cmp.Or(c.MasterAuth, c.RequirePass) }

var errNoSecret = errors.New("this node has no cluster-secret, masterauth or requirepass: give the new secret with the command")

// ChangeSecret changes the secret between the nodes.
func (m membership) ChangeSecret(ctx context.Context, secret string) (waitsFor []string, err error) {
	c := m.n.settings.Config()
	if secret = cmp.Or(secret, c.ClusterSecret); secret == "" {
		if nodePassword(c) == "" {
			return nil, errNoSecret
		}
		secret = cluster.DeriveSecret(nodePassword(c))
	}
	waitsFor, err = m.n.raft.ChangeSecret(ctx, secret)
	switch {
	case errors.Is(err, cluster.ErrSecretUnknown):
		m.n.log.Warn("outcome of a change of the secret between nodes unknown", "err", err)
		return nil, resp.ErrInDoubt
	case errors.Is(err, cluster.ErrNotMaster):
		return nil, m.elsewhere("change the secret between the nodes")
	}
	return waitsFor, err
}

// secretText is what RAFT STATUS shows of the secret between nodes.
func secretText(n *cluster.Node) string {
	changing, waitsFor := n.SecretChange()
	switch {
	case n.Secret() == "":
		return "none"
	case !changing:
		return "set"
	case len(waitsFor) == 0:
		return "changing"
	}
	return "changing: waiting for " + strings.Join(waitsFor, ", ")
}
