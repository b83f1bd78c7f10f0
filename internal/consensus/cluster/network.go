package cluster

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"net"
	"sync/atomic"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/peerconn"
	"github.com/holdfast/holdfast/internal/sys/wake"
)

// Connection kinds. Their values are part of the wire protocol.
const (
	kindBootstrap = "form"   // one exchange of bootstrap states
	kindRaft      = "raft"   // Raft RPCs
	kindProbe     = "probe"  // long-lived; term probes and pings
	kindMember    = "member" // one membership request
	kindRelease   = "yield"  // a leader reports that it has released its lease
	kindSecret    = "secret" // a leader sends its secret set
)

// network dials peers and decides which nodes may connect. It is safe for concurrent use.
type network struct {
	host     *host
	store    *datadir.Dir
	roster   *roster
	leader   *leadership
	endpoint *peerconn.Endpoint

	instance     [16]byte // random ID of this process
	admission    admission
	maybeRemoved atomic.Bool   // a peer has rejected this node as unknown
	applicants   lastApplicant // the last empty node that asked to join while this node was empty
}

var _ peerconn.Node = (*network)(nil)

func newNetwork(r *roster) *network {
	n := &network{host: r.host, store: r.store, roster: r, leader: r.leader, admission: newAdmission()}
	rand.Read(n.instance[:])
	n.endpoint = peerconn.New(peerconn.Config{Node: n, Dial: n.dialTCP, TLS: n.host.cfg.TLS, Log: n.host.limited})
	return n
}

func (n *network) handle(kind string, h func(*peerconn.Conn)) error {
	return n.endpoint.Handle(kind, func(c *peerconn.Conn) {
		n.learnAddr(c)
		if p := n.roster.peer(c.Remote.From); p != nil {
			wake.Notify(p.link.redial)
		}
		h(c)
	})
}

func (n *network) dialTCP(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := n.host.cfg.Dial(ctx, network, addr)
	if err == nil {
		n.learnAddr(conn)
	}
	return conn, err
}

// Keys returns the handshake keys that this node accepts.
func (n *network) Keys() [][]byte { return n.store.Secrets.Keys() }

func (n *network) closed() bool { return n.endpoint.Addr() == nil }

// Rejected logs an inbound connection that this node has rejected.
func (n *network) Rejected(from net.Addr, hello *peerconn.Hello, r *peerconn.RejectedError) {
	if r.Transient() || r.Verdict == peerconn.UnknownNode && n.store.ClusterID() == "" {
		return // UnknownNode is expected while the dialer adds this node to its cluster
	}
	key := r.Error() + peerconn.HostOf(from.String())
	// Add only known IDs to the key, since forged ones could flood the log.
	if n.roster.peer(hello.From) != nil {
		key += hello.From
	}
	n.host.limited.LogAttempt(key, slog.LevelWarn, "rejected peer connection",
		"from", from, "node", hello.From, "kind", hello.Kind, "reason", r.Error())
}

// Hello describes this node in handshakes.
func (n *network) Hello() peerconn.Hello {
	h := peerconn.Hello{
		From:            n.host.cfg.NodeID,
		Cluster:         n.store.ClusterID(),
		Addr:            n.host.advertisedAddr(),
		ElectionTimeout: n.host.cfg.ElectionTimeout,
		Instance:        n.instance,
	}
	if n.host.cfg.Gossip != nil {
		h.Gossip = n.host.cfg.Gossip.Local()
	}
	return h
}

// MergeGossip merges the gossip of an authenticated node. If anything is new, it forces the other
// nodes to reconnect so that they receive it too.
func (n *network) MergeGossip(hello *peerconn.Hello) error {
	if n.host.cfg.Gossip == nil || hello.Cluster == "" || hello.Cluster != n.store.ClusterID() {
		return nil
	}
	changed, err := n.host.cfg.Gossip.Merge(hello.Gossip)
	if changed {
		n.endpoint.DisconnectAll()
	}
	return err
}

// Admit decides whether to accept an authenticated dialer.
func (n *network) Admit(h peerconn.Hello) peerconn.Verdict {
	own := n.store.ClusterID()
	p := n.roster.peer(h.From)
	clusters := checkClusters(own, h.Cluster, h.Kind)
	switch {
	// A standalone node may have the same ID as a member, so notices are exempt.
	case h.From == n.host.cfg.NodeID && h.Kind != kindNotice:
		return peerconn.SameID
	case h.To != n.host.cfg.NodeID && (h.To != peerconn.AnyNode || h.Kind != kindMember && h.Kind != kindNotice):
		return peerconn.WrongNode
	case p == nil && !acceptsUnknown(&h, own):
		return peerconn.UnknownNode
	case clusters != peerconn.Accepted:
		if own == "" && h.Cluster == "" && h.Kind == kindMember {
			n.applicants.record(h.From)
		}
		return clusters
	case p != nil && !p.recordHello(&h, n.host.cfg.Clock.Boot(), n.host.contactWindow()):
		return peerconn.Duplicate
	case (h.Kind == kindSecret || h.Kind == kindRaft || h.Kind == kindProbe || h.Kind == kindMember) && n.leader.raftNode() == nil:
		return peerconn.NotReady
	}
	return peerconn.Accepted
}

// acceptsUnknown reports whether a node that is not in the roster may connect. Any authenticated
// node may send membership requests and notices. Raft RPCs are accepted from any node of the
// cluster, because a lagging node may not have the configuration that added the current leader.
// Raft itself ignores candidates that are not members.
func acceptsUnknown(h *peerconn.Hello, own string) bool {
	return h.Kind == kindMember || h.Kind == kindNotice || h.Kind == kindRaft && own != "" && h.Cluster == own
}

// connect opens an authenticated connection to the node at addr. That node must have the given ID,
// unless id is peerconn.AnyNode.
func (n *network) connect(ctx context.Context, addr, id, kind string) (*peerconn.Conn, error) {
	to := peerconn.Target{Addr: addr, ID: id, Kind: kind}
	if kind == kindRaft {
		to.ProgressTimeout = rpcTimeout
	}
	c, err := n.endpoint.Dial(ctx, to)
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
		closeConn(c)
		return nil, err
	}
	return c, nil
}

func (n *network) dial(ctx context.Context, p *peer, kind string) (*peerconn.Conn, error) {
	if err := n.host.hooks.partitioned(p.id); err != nil {
		return nil, err
	}
	addr := p.address()
	conn, err := n.connect(ctx, addr, p.id, kind)
	p.recordDial(err)
	if err == nil && !p.recordHello(&conn.Remote, n.host.cfg.Clock.Boot(), n.host.contactWindow()) {
		closeConn(conn)
		err = fmt.Errorf("two processes have the node ID %s", p.id)
		n.host.limited.Log("two "+p.id, slog.LevelWarn, "two processes have the same node ID", "node", p.id, "addr", addr)
	}
	if err != nil {
		n.dialFailed(p, addr, err)
		return nil, err
	}
	n.admission.accepted(p)
	return conn, nil
}

func (n *network) responder(response func(hello *peerconn.Hello, request []byte) []byte) func(*peerconn.Conn) {
	return func(c *peerconn.Conn) {
		err := c.Respond(func(request []byte) []byte { return response(&c.Remote, request) })
		if err != nil {
			n.host.log.Debug("failed to send response to peer", "node", c.Remote.From, "kind", c.Remote.Kind, "err", err)
		}
	}
}

// checkClusters returns the verdict based on the cluster IDs alone, where "" means no cluster. A
// missing ID is never a mismatch, because a bootstrapping node may acquire its ID during the
// handshake. A node that has no cluster may send membership requests to a node that has one.
func checkClusters(own, other, kind string) peerconn.Verdict {
	switch {
	case kind == kindNotice:
	case own != "" && other != "" && own != other:
		return peerconn.WrongCluster
	case (own == "" || other == "") && kind != kindBootstrap && (own == "" || kind != kindMember):
		return peerconn.NoCluster
	}
	return peerconn.Accepted
}

func closeConn(c net.Conn) { _ = c.Close() }
