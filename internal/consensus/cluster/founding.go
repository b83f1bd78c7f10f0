package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/peerconn"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// How a node without a list of others begins.
//
// It looks like a node that is started for the first time, but it may be one that has lost its
// disk. If it formed a cluster again, there would be two. So it listens for a moment before it
// decides: members of a cluster go on calling the addresses that they know, and tell the node that
// answers there (see calls.go). A node that is called enters the caller's cluster in place of the
// member that it was.
//
// With Config.Together the moment is not enough: such a node waits until a second empty node asks
// to join it. It then forms the cluster with itself as the only member and adds the second node. It
// serves nobody before that one has a vote. So from the first write on everything is on two disks,
// and no node that has lost its disk can serve alone. docs/adr/0032-growing.md has the argument.

// outlook is what a node without a list of others knows when it decides whether to form a cluster.
type outlook struct {
	stage    datadir.Stage
	together bool          // Config.Together
	open     bool          // other nodes can connect
	listened time.Duration // since others could call
	enough   time.Duration // in which every member in contact would have called
	second   string        // an empty node that asks to enter, "" if there is none
}

// found is the rule: the next stage that the node may enter, or what it waits for.
func found(o *outlook) (next datadir.Stage, wait string) {
	switch {
	case o.stage == datadir.StageReady: // the rest was decided before
		return datadir.StageFormed, ""
	case o.together && !o.open:
		return "", "this node forms its cluster together with a second one, but without a cluster secret no other node can come"
	case o.open && o.listened < o.enough:
		return "", "listening for a cluster that knows this node"
	case o.together && o.second == "":
		return "", "waiting for a second node, whose replicaof names this one: a first master that has lost its disk must not begin anew alone"
	}
	return datadir.StageReady, ""
}

// listenFor is how long a node listens before it forms a cluster alone. A member dials again half an
// election timeout after a failure, which it may notice late.
func (h *host) listenFor() time.Duration { return peerconn.DialTimeout + 2*h.cfg.ElectionTimeout }

// asker is an empty node that wants to enter a cluster, and has asked this node.
type asker struct {
	id   string
	seen time.Duration // clock.Mono
}

// askers remembers who has asked last. It is safe for concurrent use.
type askers struct{ last atomic.Pointer[asker] }

func (a *askers) saw(id string) { a.last.Store(&asker{id, clock.Mono()}) }

// present is an empty node that has asked within the last while.
func (a *askers) present(while time.Duration) string {
	if last := a.last.Load(); last != nil && clock.Mono()-last.seen < while {
		return last.id
	}
	return ""
}

// needsSecond reports whether this node may bootstrap a cluster only with a second empty node.
func (f *formation) needsSecond() bool { return f.host.cfg.Together || f.promoted }

// begin takes the next step of a node without a list of others.
func (f *formation) begin(ctx context.Context) error {
	id := f.store.Identity()
	if c := f.caller.Load(); c != nil && id.Stage == datadir.StageEmpty {
		if c.invites() {
			return f.join(ctx, c.addrs(), "cluster "+c.cluster+" has invited this node")
		}
		return f.join(ctx, c.addrs(), fmt.Sprintf("cluster %s has a member at this node's address, and this node's data directory is empty: "+
			"the master must first remove that member and add this node", c.cluster))
	}
	o := outlook{
		stage: id.Stage, together: f.needsSecond(), open: !f.net.closed(),
		listened: clock.Mono() - f.since, enough: f.host.listenFor(), second: f.net.askers.present(patience),
	}
	next, wait := found(&o)
	f.setWaiting(wait)
	switch next {
	case datadir.StageReady:
		if o.second != "" {
			f.host.log.Info("a second node is there: forming a cluster", "node", o.second)
		}
		return f.advance(datadir.StageReady, newClusterID())
	case datadir.StageFormed:
		return f.bootstrap()
	case datadir.StageEmpty, datadir.StageJoining: // it waits
	}
	return nil
}

// enter asks the cluster that this node should join to add it.
func (f *formation) enter(ctx context.Context) error {
	if f.host.cfg.Find == nil {
		return f.join(ctx, f.host.cfg.Join, "")
	}
	place, err := f.host.cfg.Find(ctx)
	if place.Bootstrap && !f.promoted {
		f.since = clock.Mono() // existing members may learn this node's address only now
	}
	if f.promoted = place.Bootstrap; f.promoted {
		return f.begin(ctx)
	}
	addrs := place.Addrs
	// If members of a cluster count on a node here, they know more than the settings: those may name a
	// node that is gone, or one that has lost its disk as well.
	switch c := f.caller.Load(); {
	case c == nil:
	case place.Cluster == "":
		addrs = c.addrs()
	case datadir.BaseID(place.Cluster) == datadir.BaseID(c.cluster):
		addrs = append(slices.Clip(addrs), c.addrs()...)
	}
	switch {
	case len(addrs) > 0:
		return f.join(ctx, addrs, place.Wait)
	case err == nil:
		err = errors.New("no cluster is known")
	}
	f.setJoining("waiting: " + err.Error())
	return nil
}

// compare warns if the settings of a member name another cluster than its own. What is in the
// directory counts: the settings may be those with which Redis was started once.
func (f *formation) compare(ctx context.Context) {
	place, err := f.host.cfg.Find(ctx)
	if own := f.store.ClusterID(); err == nil && place.Cluster != "" && datadir.BaseID(place.Cluster) != datadir.BaseID(own) {
		f.host.log.Warn("replicaof names a node of another cluster: this node stays in its own, and keeps its data; "+
			"to move it, remove it with RAFT REMOVE on its master and empty its data directory", "cluster", own, "other", place.Cluster)
	}
}

// founding reports whether this node has formed its cluster and waits for the second voter. Until
// then it leads the log and adds nodes, but serves nobody.
func (r *roster) founding() bool {
	return r.store.Identity().Together && r.quorum.Load().latest().voters < 2
}

// Bootstrapping reports whether this node has created a cluster that has never served clients
// because it still waits for its second voter.
func (n *Node) Bootstrapping() bool { return n.raftNode() != nil && n.roster.founding() }
