package membership

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/holdfast/holdfast/internal/consensus/cluster"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

var errNoSecret = errors.New("this node has no cluster-secret, masterauth or requirepass: give the new secret with the command")

// ChangeSecret changes the secret between the nodes.
func (m *Manager) ChangeSecret(ctx context.Context, secret string) (pending []string, err error) {
	c := m.cfg.Settings.Config()
	if secret = cmp.Or(secret, c.ClusterSecret); secret == "" {
		if c.NodePassword() == "" {
			return nil, errNoSecret
		}
		secret = cluster.DeriveSecret(c.NodePassword())
	}
	pending, err = m.cfg.Raft.ChangeSecret(ctx, secret)
	switch {
	case errors.Is(err, cluster.ErrSecretUnknown):
		m.cfg.Log.Warn("outcome of a change of the secret between nodes unknown", "err", err)
		return nil, resp.ErrInDoubt
	case errors.Is(err, cluster.ErrNotMaster):
		return nil, m.NotMaster("change the secret between the nodes")
	}
	return pending, err
}

// secretText is what RAFT STATUS shows of the secret between nodes.
func secretText(n *cluster.Node) string {
	changing, pending := n.SecretChange()
	switch {
	case n.Secret() == "":
		return "none"
	case !changing:
		return "set"
	case len(pending) == 0:
		return "changing"
	}
	return "changing: waiting for " + strings.Join(pending, ", ")
}
