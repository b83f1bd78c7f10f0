package membership

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/leadership"
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/consensus/rotation"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

var errNoSecret = errors.New("no new secret given, and this node has no cluster-secret, masterauth or requirepass to use instead; pass the secret as an argument")

// ChangeSecret rotates the cluster secret and returns the nodes that the rotation is still waiting
// for. Unless trusted is empty, it must list all members.
func (m *Manager) ChangeSecret(ctx context.Context, secret string, trusted ...string) (pending []string, err error) {
	c := m.cfg.Settings.Config()
	if secret = cmp.Or(secret, c.ClusterSecret); secret == "" {
		if c.NodePassword() == "" {
			return nil, errNoSecret
		}
		secret = datadir.DeriveSecret(c.NodePassword())
	}
	pending, err = m.cfg.Raft.Rotation().Rotate(ctx, secret, trusted...)
	switch {
	case errors.Is(err, rotation.ErrSecretUnknown):
		m.cfg.Log.Warn("outcome of cluster secret change is unknown", "err", err)
		return nil, resp.ErrInDoubt
	case errors.Is(err, leadership.ErrNotMaster):
		return nil, m.NotMaster("change the cluster secret")
	}
	return pending, err
}

func secretText(n *raftnode.Node) string {
	changing, pending := n.Rotation().Status()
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
