// Package peernet connects a node to the members of its cluster. It decides whether to admit a
// connection once package peerconn has authenticated it.
package peernet

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"net"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/host"
	"github.com/holdfast/holdfast/internal/consensus/peerconn"
	"github.com/holdfast/holdfast/internal/consensus/roster"
	"github.com/holdfast/holdfast/internal/sys/wake"
)

// Connection kinds. Their values are part of the wire protocol.
const (
	KindBootstrap = "form"    // one exchange of bootstrap states
	KindRaft      = "raft"    // Raft RPCs
	KindProbe     = "probe"   // long-lived; term probes and pings
	KindMember    = "member"  // one membership request
	KindRelease   = "yield"   // a leader reports that it has released its lease
	KindSecret    = "secret"  // a leader sends its secret set
	KindNotice    = "call"    // one notice; accepted from nodes of any cluster
	KindEntries   = "entries" // one request for old log entries
	KindLineage   = "lineage" // one exchange of log histories; unknown to release 0.1.0
)

// RPCTimeout is how long a Raft RPC may go without progress.
const RPCTimeout = 5 * time.Second

// Config configures a Network. Only Dial is required.
type Config struct {
	Advertise   string // this node's address; if empty, it is learned from connections
	Dial        func(ctx context.Context, network, addr string) (net.Conn, error)
	TLS         peerconn.TLS
	Gossip      Gossip
	ReadReplica bool   // this node never becomes a voter
	AddrLearned func() // called when this node learns its address from a connection
	// PeerConnected is called with a peer's advertised address and the source of its connection.
	PeerConnected func(advertised string, from net.Addr)
}

// Network dials peers and decides which nodes may connect. It is safe for concurrent use.
type Network struct {
	Endpoint *peerconn.Endpoint // the caller opens, serves and closes its listeners
	Instance [16]byte           // random ID of this process

	host   *host.Host
	store  *datadir.Dir
	roster *roster.Roster
	cfg    Config

	admission    admission
	maybeRemoved atomic.Bool // a peer has rejected this node as unknown
	applicants   applicants
	learnedAddr  atomic.Pointer[string] // this node's address as learned from connections
}

var _ peerconn.Node = (*Network)(nil)

// New returns a Network that is not listening yet.
func New(h *host.Host, store *datadir.Dir, r *roster.Roster, cfg Config) *Network {
	n := &Network{host: h, store: store, roster: r, cfg: cfg, admission: newAdmission()}
	n.applicants = applicants{maxAge: gracePeriod(h.ElectionTimeout), seen: map[string]time.Duration{}}
	rand.Read(n.Instance[:])
	n.Endpoint = peerconn.New(peerconn.Config{Node: n, Dial: n.dialTCP, TLS: cfg.TLS, Log: h.Limited})
	return n
}

// Handle registers the handler for a connection kind. The handler owns the connection.
func (n *Network) Handle(kind string, h func(*peerconn.Conn)) error {
	return n.Endpoint.Handle(kind, func(c *peerconn.Conn) {
		n.learnAddr(c)
		if p := n.roster.Peer(c.Remote.From); p != nil {
			if n.cfg.PeerConnected != nil {
				n.cfg.PeerConnected(p.AdvertisedAddr(), c.RemoteAddr())
			}
			wake.Notify(p.Dialed)
		}
		h(c)
	})
}

func (n *Network) dialTCP(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := n.cfg.Dial(ctx, network, addr)
	if err == nil {
		n.learnAddr(conn)
	}
	return conn, err
}

// Keys returns the handshake keys that this node accepts.
func (n *Network) Keys() [][]byte { return n.store.Secrets.Keys() }

// Closed reports whether this node has no Raft port, so that no other node can connect.
func (n *Network) Closed() bool { return n.Endpoint.Addr() == nil }

// Rejected logs an inbound connection that this node has rejected.
func (n *Network) Rejected(from net.Addr, hello *peerconn.Hello, r *peerconn.RejectedError) {
	if r.Transient() || r.Verdict == peerconn.UnknownNode && n.store.ClusterID() == "" {
		return // UnknownNode is expected while the dialer adds this node to its cluster
	}
	key := r.Error() + peerconn.HostOf(from.String())
	// Add only known IDs to the key, since forged ones could flood the log.
	if n.roster.Peer(hello.From) != nil {
		key += hello.From
	}
	n.host.Limited.LogAttempt(key, slog.LevelWarn, "rejected peer connection",
		"from", from, "node", hello.From, "kind", hello.Kind, "reason", r.Error())
}

// Hello describes this node in handshakes.
func (n *Network) Hello() peerconn.Hello {
	h := peerconn.Hello{
		From:            n.host.ID,
		Cluster:         n.store.ClusterID(),
		Addr:            n.AdvertisedAddr(),
		ElectionTimeout: n.host.ElectionTimeout,
		Instance:        n.Instance,
		ReadReplica:     n.cfg.ReadReplica,
	}
	if n.cfg.Gossip != nil {
		h.Gossip = n.cfg.Gossip.Local()
	}
	return h
}

// MergeGossip merges the gossip of an authenticated node. If anything is new, it forces the other
// nodes to reconnect so that they receive it too.
func (n *Network) MergeGossip(hello *peerconn.Hello) error {
	if n.cfg.Gossip == nil || hello.Cluster == "" || hello.Cluster != n.store.ClusterID() {
		return nil
	}
	changed, err := n.cfg.Gossip.Merge(hello.Gossip)
	if changed {
		n.Endpoint.DisconnectAll()
	}
	return err
}

// Admit decides whether to accept an authenticated dialer.
func (n *Network) Admit(h peerconn.Hello) peerconn.Verdict {
	own := n.store.ClusterID()
	p := n.roster.Peer(h.From)
	clusters := checkClusters(own, h.Cluster, h.Kind)
	switch {
	// A standalone node may have the same ID as a member, so notices are exempt.
	case h.From == n.host.ID && h.Kind != KindNotice:
		return peerconn.SameID
	case h.To != n.host.ID && (h.To != peerconn.AnyNode || h.Kind != KindMember && h.Kind != KindNotice):
		return peerconn.WrongNode
	case p == nil && !acceptsUnknown(&h, own):
		return peerconn.UnknownNode
	case clusters != peerconn.Accepted:
		if own == "" && h.Cluster == "" && h.Kind == KindMember && !h.ReadReplica {
			n.applicants.record(h.From)
		}
		return clusters
	// A notice may come from a node of another cluster that has the same ID as a member.
	case p != nil && !foreign(own, h.Cluster) && !p.RecordHello(&h, n.host.Clock.Boot(), n.host.ContactWindow()):
		return peerconn.Duplicate
	case (h.Kind == KindSecret || h.Kind == KindRaft || h.Kind == KindProbe || h.Kind == KindMember) && n.host.Raft() == nil:
		return peerconn.NotReady
	}
	return peerconn.Accepted
}

// acceptsUnknown reports whether a node that is not in the roster may connect. Any authenticated
// node may send membership requests and notices. Raft RPCs and log histories are accepted from any
// node of the cluster, because a lagging node may not have the configuration that added the leader.
func acceptsUnknown(h *peerconn.Hello, own string) bool {
	switch h.Kind {
	case KindMember, KindNotice:
		return true
	case KindRaft, KindLineage:
		return own != "" && h.Cluster == own
	}
	return false
}

// Connect opens an authenticated connection to the node at addr. That node must have the given ID,
// unless id is peerconn.AnyNode.
func (n *Network) Connect(ctx context.Context, addr, id, kind string) (*peerconn.Conn, error) {
	to := peerconn.Target{Addr: addr, ID: id, Kind: kind}
	if kind == KindRaft {
		to.ProgressTimeout = RPCTimeout
	}
	c, err := n.Endpoint.Dial(ctx, to)
	if err != nil {
		return nil, err
	}
	// Repeat the acceptor's check from its point of view, with the remote cluster ID as its own.
	if v := checkClusters(c.Remote.Cluster, n.store.ClusterID(), kind); v != peerconn.Accepted {
		err = &peerconn.RejectedError{Verdict: v, Authenticated: true, Cluster: c.Remote.Cluster}
	} else {
		err = n.MergeGossip(&c.Remote)
	}
	if err != nil {
		_ = c.Close()
		return nil, err
	}
	return c, nil
}

// Dial opens an authenticated connection to a peer and records the outcome.
func (n *Network) Dial(ctx context.Context, p *roster.Peer, kind string) (*peerconn.Conn, error) {
	if err := n.host.Hooks.Partitioned(p.ID); err != nil {
		return nil, err
	}
	addr := p.Address()
	conn, err := n.Connect(ctx, addr, p.ID, kind)
	p.RecordDial(err)
	if err == nil && !p.RecordHello(&conn.Remote, n.host.Clock.Boot(), n.host.ContactWindow()) {
		_ = conn.Close()
		err = fmt.Errorf("two processes have the node ID %s", p.ID)
		n.host.Limited.Log("two "+p.ID, slog.LevelWarn, "two processes have the same node ID", "node", p.ID, "addr", addr)
	}
	if err != nil {
		n.DialFailed(p, addr, err)
		return nil, err
	}
	n.admission.accepted(p)
	return conn, nil
}

// Responder returns a handler that answers one request per connection.
func (n *Network) Responder(response func(hello *peerconn.Hello, request []byte) []byte) func(*peerconn.Conn) {
	return func(c *peerconn.Conn) {
		err := c.Respond(func(request []byte) []byte { return response(&c.Remote, request) })
		if err != nil {
			n.host.Log.Debug("failed to send response to peer", "node", c.Remote.From, "kind", c.Remote.Kind, "err", err)
		}
	}
}

// checkClusters returns the verdict based on the cluster IDs alone, where "" means no cluster. A
// missing ID is never a mismatch, because a bootstrapping node may acquire its ID during the
// handshake. A node that has no cluster may send membership requests to a node that has one.
func checkClusters(own, other, kind string) peerconn.Verdict {
	switch {
	case kind == KindNotice:
	case foreign(own, other):
		return peerconn.WrongCluster
	case (own == "" || other == "") && kind != KindBootstrap && (own == "" || kind != KindMember):
		return peerconn.NoCluster
	}
	return peerconn.Accepted
}

// foreign reports whether two nodes are known to belong to different clusters.
func foreign(own, other string) bool { return own != "" && other != "" && own != other }

// Gossip is state that a node must receive before it exchanges anything else with a peer, including
// log entries. It is sent in the handshake. Implementations must be safe for concurrent use.
type Gossip interface {
	// Local returns this node's state, encoded in at most 2 KiB.
	Local() []byte
	// Merge merges the state of an authenticated node in the same cluster and reports whether any
	// of it was new. If Merge returns an error, the connection is rejected.
	Merge(remote []byte) (changed bool, err error)
}
