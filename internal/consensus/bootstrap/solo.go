package bootstrap

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/peerconn"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// Bootstrapping without a static peer list.
//
// An empty node may be new, or it may be a member that has lost its disk. In the second case,
// bootstrapping would create a second cluster. The node therefore first waits briefly for notices,
// which members keep sending to the addresses they know (see notice.go). If it receives one, it
// joins the sender's cluster and replaces its own former membership.
//
// With Config.Together, the node also waits until Config.Size nodes are known to be empty, since
// any other node may have the data and merely be slow to start. It then bootstraps a single-node
// cluster and adds the others, but serves no clients until a second node is a voter. Every write is
// therefore on two disks, and a node that has lost its disk cannot serve alone. See
// docs/adr/0032-growing.md.

type soloState struct {
	stage    datadir.Stage
	together bool          // Config.Together
	open     bool          // other nodes can connect to this node
	waited   time.Duration // how long this node has been listening for notices
	minWait  time.Duration // how long a connected member may take to send a notice
	empty    int           // this node and the empty nodes that want to join it as voters
	size     int           // Config.Size
}

// decideSolo returns the next stage of a node without a static peer list, or the reason to wait.
func decideSolo(o *soloState) (next datadir.Stage, wait string) {
	switch {
	// The decision to bootstrap was already made, in the previous step or before a restart.
	case o.stage == datadir.StageReady:
		return datadir.StageFormed, ""
	case o.together && !o.open:
		return "", "this node needs other nodes to bootstrap, but no node can connect because no cluster secret is configured"
	case o.open && o.waited < o.minWait:
		return "", "checking whether this node belongs to an existing cluster"
	case o.together && o.empty < o.size:
		return "", fmt.Sprintf(`waiting for empty nodes whose "replicaof" points to this node: %d of %d nodes are present, and a missing one may have the data. `+
			`If the cluster is to have a different size, set "expected-voters"`, o.empty, o.size)
	}
	return datadir.StageReady, ""
}

// noticeWait returns how long a node waits for notices before it bootstraps alone. It allows time
// for a member's pending dial to time out, and for the delay before that member dials again.
func (f *Bootstrapper) noticeWait() time.Duration {
	return peerconn.DialTimeout + 2*f.host.ElectionTimeout
}

func (f *Bootstrapper) needsSecond() bool { return f.cfg.Together || f.promoted }

func (f *Bootstrapper) stepSolo(ctx context.Context) error {
	id := f.store.Identity()
	if c := f.lastNotice.Load(); c != nil && id.Stage == datadir.StageEmpty {
		if c.isInvitation() {
			return f.join(ctx, c.addrs(), "cluster "+c.cluster+" has invited this node")
		}
		return f.join(ctx, c.addrs(), fmt.Sprintf("cluster %s lists this node's address as a member, but this node's data directory is empty: "+
			"waiting for the master to replace that member with this node", c.cluster))
	}
	o := soloState{
		stage: id.Stage, together: f.needsSecond(), open: !f.net.Closed(),
		waited: clock.Mono() - f.since, minWait: f.noticeWait(), empty: 1 + f.net.Applicants(), size: f.cfg.size(),
	}
	next, wait := decideSolo(&o)
	f.setWaiting(wait)
	switch next {
	case datadir.StageReady:
		return f.advance(datadir.StageReady, newClusterID())
	case datadir.StageFormed:
		return f.bootstrap()
	case datadir.StageEmpty, datadir.StageJoining: // keep waiting
	}
	return nil
}

func (f *Bootstrapper) stepJoin(ctx context.Context) error {
	if f.cfg.Discover == nil {
		return f.join(ctx, f.cfg.Join, "")
	}
	target, err := f.cfg.Discover(ctx)
	if target.Bootstrap && !f.promoted {
		f.since = clock.Mono() // restart the wait, since members may have just learned this address
	}
	if f.promoted = target.Bootstrap; f.promoted {
		return f.stepSolo(ctx)
	}
	addrs := target.Addrs
	// Prefer the members listed in a notice to the configured addresses, which may point to a node
	// that is gone or has also lost its disk.
	switch c := f.lastNotice.Load(); {
	case c == nil:
	case target.Cluster == "":
		addrs = c.addrs()
	case datadir.BaseID(target.Cluster) == datadir.BaseID(c.cluster):
		addrs = append(slices.Clip(addrs), c.addrs()...)
	}
	if len(addrs) > 0 {
		return f.join(ctx, addrs, target.Wait)
	}
	if err == nil {
		err = errors.New("no cluster found")
	}
	f.setJoining("waiting: " + err.Error())
	return nil
}

// checkDiscovered warns if a member's configuration points to a different cluster. The data
// directory takes precedence, because the configuration may be left over from Redis.
func (f *Bootstrapper) checkDiscovered(ctx context.Context) {
	target, err := f.cfg.Discover(ctx)
	if own := f.store.ClusterID(); err == nil && target.Cluster != "" && datadir.BaseID(target.Cluster) != datadir.BaseID(own) {
		f.host.Log.Warn("\"replicaof\" points to a node of a different cluster, but this node stays in its current cluster and keeps its data. "+
			"To move this node, run RAFT REMOVE on its master and empty its data directory", "cluster", own, "other", target.Cluster)
	}
}

// ownPeer returns this node's entry for a Raft configuration. Raft requires a non-empty address, so
// the node ID is used as a fallback.
func (f *Bootstrapper) ownPeer() datadir.Peer {
	return datadir.Peer{ID: f.host.ID, Addr: cmp.Or(f.net.AdvertisedAddr(), f.host.ID)}
}
