package peernet

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/peerconn"
	"github.com/holdfast/holdfast/internal/consensus/roster"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// ErrForeignCluster is returned when a node stops because its data directory belongs to a different
// cluster.
var ErrForeignCluster = errors.New("the data directory belongs to a different cluster than this node's peers. If the peers have lost their disks, keep this directory, because it may be the only copy of the data. " +
	"If \"holdfast recover\" was run on this node by mistake, empty this directory and restart the node (see holdfast runbook split-brain)")

// ErrDuplicate is returned when a node stops because another running process is using its ID.
var ErrDuplicate = errors.New("another process with this node's ID is running")

// MinGracePeriod is the minimum time that a node waits before it concludes that another process is
// a duplicate or is down.
const MinGracePeriod = 3 * time.Second

// gracePeriod returns how long a node tolerates being rejected as a duplicate, and how long it
// remembers a join request. The result exceeds both the contact window and the longest bootstrap
// polling interval for the given election timeout.
func gracePeriod(election time.Duration) time.Duration { return max(MinGracePeriod, 5*election) }

// admission tracks which peers reject this node's connections. Only authenticated rejections count.
// It is safe for concurrent use.
type admission struct {
	mu sync.Mutex
	// clusters maps each rejecting peer to the ID of the foreign cluster that it belongs to.
	clusters   map[*roster.Peer]string
	duplicates map[*roster.Peer]time.Duration // when each peer first reported a duplicate ID (clock.Mono)
}

func newAdmission() admission {
	return admission{clusters: map[*roster.Peer]string{}, duplicates: map[*roster.Peer]time.Duration{}}
}

func (a *admission) accepted(p *roster.Peer) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.clusters, p)
	delete(a.duplicates, p)
}

// rejected records a rejection. It returns an error if this node must stop, either because most
// nodes belong to the same foreign cluster or because a peer keeps seeing another process with this
// node's ID. Only rejections from the given members count: a removed peer may still be dialed, and
// its address may belong to another cluster by then.
func (a *admission) rejected(p *roster.Peer, r *peerconn.RejectedError, members []*roster.Peer) error {
	removed := func(p *roster.Peer) bool { return !slices.Contains(members, p) }
	if removed(p) {
		return nil
	}
	now := clock.Mono()
	a.mu.Lock()
	defer a.mu.Unlock()
	maps.DeleteFunc(a.clusters, func(p *roster.Peer, _ string) bool { return removed(p) })
	maps.DeleteFunc(a.duplicates, func(p *roster.Peer, _ time.Duration) bool { return removed(p) })
	switch r.Verdict {
	case peerconn.WrongCluster:
		a.clusters[p] = r.Cluster
		together := 0
		for _, c := range a.clusters {
			if c == r.Cluster {
				together++
			}
		}
		if nodes := len(members) + 1; together > nodes/2 {
			return ErrForeignCluster
		}
	case peerconn.Duplicate:
		// The other process may be this node's predecessor. If its connections were never closed,
		// the peer presumes it alive until the peer's own contact window has passed.
		since, known := a.duplicates[p]
		if !known {
			a.duplicates[p] = now
		} else if now-since > gracePeriod(r.ElectionTimeout) {
			return fmt.Errorf("%w: reported by node %s", ErrDuplicate, p.ID)
		}
	default:
	}
	return nil
}

// DialFailed logs a failed dial and stops the node if the error shows that it must not run.
func (n *Network) DialFailed(p *roster.Peer, addr string, err error) {
	var r *peerconn.RejectedError
	own := n.store.ClusterID()
	if errors.As(err, &r) && r.Verdict == peerconn.UnknownNode && r.Authenticated && r.Cluster != "" && r.Cluster == own {
		// Either this node was removed or the peer is out of date. Only the leader knows.
		n.maybeRemoved.Store(true)
		n.host.Log.Debug("peer does not recognize this node as a member", "node", p.ID, "addr", addr)
		return
	}
	if !errors.As(err, &r) || r.Transient() {
		n.host.Log.Debug("failed to connect to peer", "node", p.ID, "addr", addr, "err", err)
		return
	}
	// A newly added peer has no configuration yet, so its rejection is not worth a warning.
	if r.Verdict != peerconn.UnknownNode || r.Cluster != "" {
		n.host.Limited.Log("dial "+p.ID, slog.LevelWarn, "connection rejected by peer", "node", p.ID, "addr", addr, "reason", r.Error())
	}
	if !r.Authenticated {
		return
	}
	why := n.admission.rejected(p, r, n.roster.CurrentPeers())
	if errors.Is(why, ErrForeignCluster) {
		why = fmt.Errorf("%w (local cluster %s, peers' cluster %s)", why, own, r.Cluster)
	}
	if why != nil {
		n.host.Fail(why)
	}
}

// applicants tracks the prospective voters that have asked to join this node while both were empty.
// It is safe for concurrent use.
type applicants struct {
	maxAge time.Duration // how long a request is remembered

	mu   sync.Mutex
	seen map[string]time.Duration // time of each node's last request (clock.Mono)
}

func (a *applicants) record(id string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.expire()
	a.seen[id] = clock.Mono()
}

func (a *applicants) count() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.expire()
	return len(a.seen)
}

func (a *applicants) expire() {
	now := clock.Mono()
	maps.DeleteFunc(a.seen, func(_ string, at time.Duration) bool { return now-at >= a.maxAge })
}

// Applicants returns the number of empty nodes, other than read replicas, that have recently asked
// to join this node while this node was empty too.
func (n *Network) Applicants() int { return n.applicants.count() }

// MaybeRemoved reports whether a peer has rejected this node as unknown since the last call.
func (n *Network) MaybeRemoved() bool { return n.maybeRemoved.Swap(false) }
