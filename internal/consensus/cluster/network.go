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

// The kinds of connections between nodes.
const (
	kindForm   = "form"   // one exchange of formation states
	kindRaft   = "raft"   // raft's requests
	kindProbe  = "probe"  // term probes and pings, for as long as both nodes live
	kindMember = "member" // one question about membership
	kindYield  = "yield"  // a leader says that it has given up its lease
	kindSecret = "secret" // a leader sends the secrets between nodes
)

// network connects this node to its peers and decides which nodes may connect. It is safe for
// concurrent use.
type network struct {
	host     *host
	store    *datadir.Dir
	roster   *roster
	leader   *leadership
	endpoint *peerconn.Endpoint

	instance  [16]byte // random; identifies this process
	admission admission
	doubted   atomic.Bool // another node does not know this one any more
	askers    askers      // empty nodes that have asked this empty one
}

var _ peerconn.Node = (*network)(nil)

func newNetwork(r *roster) *network {
	n := &network{host: r.host, store: r.store, roster: r, leader: r.leader, admission: newAdmission()}
	rand.Read(n.instance[:])
	n.endpoint = peerconn.New(peerconn.Config{Node: n, Dial: n.dialTCP, TLS: n.host.cfg.TLS, Log: n.host.limited})
	return n
}

// handle registers the handler for inbound connections of a kind.
func (n *network) handle(kind string, h func(*peerconn.Conn)) error {
	return n.endpoint.Handle(kind, func(c *peerconn.Conn) {
		n.seeOwn(c)
		if p := n.roster.peer(c.Remote.From); p != nil {
			wake.Notify(p.link.again)
		}
		h(c)
	})
}

// dialTCP opens a connection and learns this node's address from it.
func (n *network) dialTCP(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := n.host.cfg.Dial(ctx, network, addr)
	if err == nil {
		n.seeOwn(conn)
	}
	return conn, err
}

// Keys returns the handshake keys that this node accepts.
func (n *network) Keys() [][]byte { return n.store.Secrets.Keys() }

// closed reports whether no other node can connect.
func (n *network) closed() bool { return n.endpoint.Addr() == nil }

// Rejected logs a rejected inbound connection.
func (n *network) Rejected(from net.Addr, said *peerconn.Hello, r *peerconn.RejectedError) {
	if r.Transient() || r.Verdict == peerconn.UnknownNode && n.store.ClusterID() == "" {
		return // in the second case the other one adds this node to its cluster
	}
	key := r.Error() + peerconn.HostOf(from.String())
	if n.roster.peer(said.From) != nil { // anybody can invent other names
		key += said.From
	}
	n.host.limited.LogAttempt(key, slog.LevelWarn, "refused a connection from another node",
		"from", from, "node", said.From, "kind", said.Kind, "reason", r.Error())
}

// Hello is what this node says of itself.
func (n *network) Hello() peerconn.Hello {
	h := peerconn.Hello{
		From:            n.host.cfg.NodeID,
		Cluster:         n.store.ClusterID(),
		Addr:            n.host.announced(),
		ElectionTimeout: n.host.cfg.ElectionTimeout,
		Instance:        n.instance,
	}
	if n.host.cfg.Gossip != nil {
		h.Gossip = n.host.cfg.Gossip.Local()
	}
	return h
}

// MergeGossip merges the gossip of an authenticated node. If it is new, the other nodes are made to
// reconnect, so that they receive it too.
func (n *network) MergeGossip(said *peerconn.Hello) error {
	if n.host.cfg.Gossip == nil || said.Cluster == "" || said.Cluster != n.store.ClusterID() {
		return nil
	}
	changed, err := n.host.cfg.Gossip.Merge(said.Gossip)
	if changed {
		n.endpoint.DisconnectAll()
	}
	return err
}

// Admit decides about a dialer that knows the secret.
func (n *network) Admit(h peerconn.Hello) peerconn.Verdict {
	own := n.store.ClusterID()
	p := n.roster.peer(h.From)
	clusters := compare(own, h.Cluster, h.Kind)
	switch {
	case h.From == n.host.cfg.NodeID && h.Kind != kindCall: // a lone node may have the id of a member
		return peerconn.SameID
	case h.To != n.host.cfg.NodeID && (h.To != peerconn.AnyNode || h.Kind != kindMember && h.Kind != kindCall):
		return peerconn.WrongNode
	case p == nil && !acceptsStranger(&h, own):
		return peerconn.UnknownNode
	case clusters != peerconn.Accepted:
		if own == "" && h.Cluster == "" && h.Kind == kindMember {
			n.askers.saw(h.From)
		}
		return clusters
	case p != nil && !p.meet(&h, n.host.cfg.Clock.Boot(), n.host.window()):
		return peerconn.Duplicate
	case (h.Kind == kindSecret || h.Kind == kindRaft || h.Kind == kindProbe || h.Kind == kindMember) && n.leader.raftNode() == nil:
		return peerconn.NotReady
	}
	return peerconn.Accepted
}

// acceptsStranger reports whether a node that this one does not know may connect. Every node that
// knows the secret may ask about membership. raft's requests are accepted from every node of the
// cluster: this node may be behind, and learns only from the leader that the leader is a member.
// raft itself ignores candidates that are not members.
func acceptsStranger(h *peerconn.Hello, own string) bool {
	return h.Kind == kindMember || h.Kind == kindCall || h.Kind == kindRaft && own != "" && h.Cluster == own
}

// connect opens an authenticated connection to the node at addr, which must have the given ID
// unless that is peerconn.AnyNode.
func (n *network) connect(ctx context.Context, addr, id, kind string) (*peerconn.Conn, error) {
	to := peerconn.Target{Addr: addr, ID: id, Kind: kind}
	if kind == kindRaft {
		to.ProgressTimeout = rpcTimeout
	}
	c, err := n.endpoint.Dial(ctx, to)
	if err != nil {
		return nil, err
	}
	if v := compare(c.Remote.Cluster, n.store.ClusterID(), kind); v != peerconn.Accepted { // as the other node judges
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

// dial opens a connection to a peer, which has proved its id.
func (n *network) dial(ctx context.Context, p *peer, kind string) (*peerconn.Conn, error) {
	if err := n.host.hooks.cut(p.id); err != nil {
		return nil, err
	}
	addr := p.address()
	conn, err := n.connect(ctx, addr, p.id, kind)
	p.dialed(err)
	if err == nil && !p.meet(&conn.Remote, n.host.cfg.Clock.Boot(), n.host.window()) {
		closeConn(conn)
		err = fmt.Errorf("two processes have the id %s", p.id)
		n.host.limited.Log("two "+p.id, slog.LevelWarn, "two processes have the id of one node", "node", p.id, "addr", addr)
	}
	if err != nil {
		n.notAdmitted(p, addr, err)
		return nil, err
	}
	n.admission.accepted(p.id)
	return conn, nil
}

// answering serves connections on which one question comes.
func (n *network) answering(answer func(said *peerconn.Hello, question []byte) []byte) func(*peerconn.Conn) {
	return func(c *peerconn.Conn) {
		err := c.Respond(func(question []byte) []byte { return answer(&c.Remote, question) })
		if err != nil {
			n.host.log.Debug("cannot answer a question", "node", c.Remote.From, "kind", c.Remote.Kind, "err", err)
		}
	}
}

// compare judges by clusters alone; "" is none. A node that is forming may say that it has none,
// and belong to one a moment later when it judges; that does not make the other one a stranger. A
// node without a cluster may ask one that has one about membership.
func compare(own, other, kind string) peerconn.Verdict {
	switch {
	case kind == kindCall:
	case own != "" && other != "" && own != other:
		return peerconn.WrongCluster
	case (own == "" || other == "") && kind != kindForm && (own == "" || kind != kindMember):
		return peerconn.NoCluster
	}
	return peerconn.Accepted
}

// closeConn closes a connection that is no longer needed, so the error is irrelevant.
func closeConn(c net.Conn) { _ = c.Close() }
