package cluster

import (
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/peerconn"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// ErrForeignCluster is why a node stops whose directory belongs to another cluster than its peers.
var ErrForeignCluster = errors.New("the data directory belongs to another cluster than the peers do; if those have lost their disks, it may have the only copy of the data: keep it; " +
	"if \"holdfast recover\" was run by mistake, empty this directory and start the node anew: see docs/runbook.md")

// ErrDuplicate is why a node stops whose id another live process has.
var ErrDuplicate = errors.New("another process with this node's id is alive")

// ErrRemoved is why a node stops that is not a member of its cluster any more.
var ErrRemoved = errors.New("this node was removed from its cluster; to take it in again empty its data directory and start it with join")

// patience is for how long peers must refuse a node as a duplicate until it stops. A process that
// has just ended must not keep its successor out.
const patience = 3 * time.Second

// admission is what peers decided about this node: whether they accept its connections. Only
// refusals by nodes that know the secret count. It is safe for concurrent use.
type admission struct {
	mu         sync.Mutex
	clusters   map[string]string        // by peer that refuses this node: the other cluster it belongs to
	duplicates map[string]time.Duration // by peer: since when (clock.Mono) it refuses this node as a duplicate
}

func newAdmission() admission {
	return admission{clusters: map[string]string{}, duplicates: map[string]time.Duration{}}
}

func (a *admission) accepted(peer string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.clusters, peer)
	delete(a.duplicates, peer)
}

// refused records a refusal. It returns why this node must stop: more than half of the nodes are in
// one other cluster, or a peer still sees another process with this node's id.
func (a *admission) refused(peer string, r *peerconn.RejectedError, nodes int) error {
	now := clock.Mono()
	a.mu.Lock()
	defer a.mu.Unlock()
	switch r.Verdict {
	case peerconn.WrongCluster:
		a.clusters[peer] = r.Cluster
		together := 0
		for _, c := range a.clusters {
			if c == r.Cluster {
				together++
			}
		}
		if together > nodes/2 {
			return ErrForeignCluster
		}
	case peerconn.Duplicate:
		since, known := a.duplicates[peer]
		if !known {
			a.duplicates[peer] = now
		} else if now-since > patience {
			return fmt.Errorf("%w: node %s sees it", ErrDuplicate, peer)
		}
	default:
	}
	return nil
}

// notAdmitted logs why a dial failed, and stops the node if it must not be part of this cluster.
func (n *network) notAdmitted(p *peer, addr string, err error) {
	var r *peerconn.RejectedError
	own := n.store.ClusterID()
	if errors.As(err, &r) && r.Verdict == peerconn.UnknownNode && r.Authenticated && r.Cluster != "" && r.Cluster == own {
		n.doubted.Store(true) // this node was removed, or the other one is behind; a leader knows
		n.host.log.Debug("another node does not know this one", "node", p.id, "addr", addr)
		return
	}
	if !errors.As(err, &r) || r.Transient() {
		n.host.log.Debug("no connection", "node", p.id, "addr", addr, "err", err)
		return
	}
	if r.Verdict != peerconn.UnknownNode || r.Cluster != "" { // otherwise it has just been added, and does not know yet
		n.host.limited.Log("dial "+p.id, slog.LevelWarn, "another node refuses this one", "node", p.id, "addr", addr, "reason", r.Error())
	}
	if !r.Authenticated {
		return
	}
	why := n.admission.refused(p.id, r, len(n.roster.others())+1)
	if errors.Is(why, ErrForeignCluster) {
		why = fmt.Errorf("%w (ours is %s, theirs %s)", why, own, r.Cluster)
	}
	if why != nil {
		n.host.fail(why)
	}
}
