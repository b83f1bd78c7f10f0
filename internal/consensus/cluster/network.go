package cluster

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/sys/rawio"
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

const (
	dialTimeout = 500 * time.Millisecond
	keepAlive   = 5 * time.Second
	userTimeout = 2000 // ms until unacknowledged bytes end a connection
)

// session is a connection whose peer has proved its id.
type session struct {
	net.Conn
	peer *peer // nil if this node does not know it, as some kinds allow
	said hello // by the peer
}

// network connects this node with the others. Every connection begins with a handshake. It is safe
// for concurrent use.
type network struct {
	*host
	store  *storage
	roster *roster
	leader *leadership

	listener  *listener // nil if no other node can come
	secrets   *keyring
	instance  [16]byte // drawn by this process
	admission admission
	doubted   atomic.Bool // another node does not know this one any more
	askers    askers      // empty nodes that have asked this empty one

	mu       sync.RWMutex
	handlers map[string]func(*session) // by kind
}

func newNetwork(r *roster) *network {
	n := &network{
		host: r.host, store: r.store, roster: r, leader: r.leader,
		secrets: r.store.secrets, admission: newAdmission(), handlers: map[string]func(*session){},
	}
	rand.Read(n.instance[:])
	return n
}

// handle has connections of a kind, at most 16 characters, served by h. A kind can be set once.
func (n *network) handle(kind string, h func(*session)) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if _, taken := n.handlers[kind]; taken || kind == "" || len(kind) > maxKind {
		return fmt.Errorf("connection kind %q is taken or not valid", kind)
	}
	n.handlers[kind] = h
	return nil
}

func (n *network) handler(kind string) func(*session) {
	n.mu.RLock()
	defer n.mu.RUnlock()
	return n.handlers[kind]
}

// closed reports whether no other node can connect.
func (n *network) closed() bool { return n.listener == nil }

// accept serves connections until the socket is closed.
func (n *network) accept(ctx context.Context, socket net.Listener) {
	for {
		conn, err := socket.Accept()
		if err != nil {
			if ctx.Err() != nil || errors.Is(err, net.ErrClosed) {
				return
			}
			n.logRepeated("accept", slog.LevelWarn, "cannot accept a connection from another node", "err", err)
			if !clock.Pause(ctx, 50*time.Millisecond) {
				return
			}
			continue
		}
		conn = tuned(conn)
		if !n.listener.keep(conn) {
			return
		}
		if n.listener.beginHandshake(conn) {
			n.logRepeated("handshakes", slog.LevelWarn, "too many handshakes at once: closed the oldest", "newest_from", conn.RemoteAddr())
		}
		n.wg.Go(func() { n.receive(conn) })
	}
}

// receive shakes hands and calls the handler of the connection's kind.
func (n *network) receive(raw net.Conn) {
	conn := n.secureIn(&acceptedConn{raw, n.listener})
	said, err := shakeIn(conn, n.secrets.keys.Load().accepted, n.hello(), n.judge)
	n.listener.endHandshake(raw)
	if err == nil {
		err = n.mergeGossip(&said)
	}
	if err != nil {
		n.logRefusal(conn, &said, err)
		closeConn(conn)
		return
	}
	if !n.listener.proved(raw, said.key) || !n.secrets.keys.Load().accept(said.key) { // the secret may have ended meanwhile
		closeConn(conn)
		return
	}
	n.seeOwn(conn)
	p := n.roster.peer(said.from)
	if p != nil {
		wake.Notify(p.link.again)
	}
	n.handler(said.kind)(&session{conn, p, said})
}

// logRefusal logs why an inbound connection was closed.
func (n *network) logRefusal(conn net.Conn, said *hello, err error) {
	var r *refusal
	host := remoteHost(conn)
	if n.logDistrust("from another node", host, err) {
		return
	}
	if !errors.As(err, &r) {
		n.logAttempt("handshake "+host, slog.LevelInfo, "a connection to the raft port failed its handshake", "from", conn.RemoteAddr(), "err", err)
		return
	}
	if r.passes() || r.verdict == unknownNode && n.store.clusterID() == "" {
		return // in the second case the other one adds this node to its cluster
	}
	key := r.Error() + host
	if n.roster.peer(said.from) != nil { // anybody can invent other names
		key += said.from
	}
	n.logAttempt(key, slog.LevelWarn, "refused a connection from another node",
		"from", conn.RemoteAddr(), "node", said.from, "kind", said.kind, "reason", r.Error())
}

// remoteHost is the address from which a connection was opened.
func remoteHost(conn net.Conn) string { return hostOf(conn.RemoteAddr().String()) }

// hostOf is an address without its port, if it has one.
func hostOf(addr string) string {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return addr
	}
	return host
}

// hello is what this node says of itself.
func (n *network) hello() hello {
	h := hello{
		from:     n.cfg.NodeID,
		cluster:  n.store.clusterID(),
		announce: n.announced(),
		election: n.cfg.ElectionTimeout,
		instance: n.instance,
	}
	if n.cfg.Gossip != nil {
		h.gossip = n.cfg.Gossip.Local()
	}
	return h
}

// mergeGossip merges the gossip of an authenticated node. If it is new, the other nodes are made to
// reconnect, so that they receive it too.
func (n *network) mergeGossip(said *hello) error {
	if n.cfg.Gossip == nil || said.cluster == "" || said.cluster != n.store.clusterID() {
		return nil
	}
	changed, err := n.cfg.Gossip.Merge(said.gossip)
	if changed && !n.closed() {
		n.listener.closeOthers(func([]byte) bool { return false })
	}
	return err
}

// judge decides about a dialer that knows the secret.
func (n *network) judge(h hello) verdict {
	own := n.store.clusterID()
	p := n.roster.peer(h.from)
	clusters := compare(own, h.cluster, h.kind)
	switch {
	case h.from == n.cfg.NodeID && h.kind != kindCall: // a lone node may have the id of a member
		return ownID
	case h.to != n.cfg.NodeID && (h.to != anyNode || h.kind != kindMember && h.kind != kindCall):
		return wrongNode
	case p == nil && !acceptsStranger(&h, own):
		return unknownNode
	case clusters != accepted:
		if own == "" && h.cluster == "" && h.kind == kindMember {
			n.askers.saw(h.from)
		}
		return clusters
	case p != nil && !p.meet(&h, n.cfg.Clock.Boot(), n.window()):
		return duplicate
	case n.handler(h.kind) == nil:
		return unknownKind
	case (h.kind == kindSecret || h.kind == kindRaft || h.kind == kindProbe || h.kind == kindMember) && n.leader.raftNode() == nil:
		return notServingYet
	}
	return accepted
}

// acceptsStranger reports whether a node that this one does not know may connect. Every node that
// knows the secret may ask about membership. raft's requests are accepted from every node of the
// cluster: this node may be behind, and learns only from the leader that the leader is a member.
// raft itself ignores candidates that are not members.
func acceptsStranger(h *hello, own string) bool {
	return h.kind == kindMember || h.kind == kindCall || h.kind == kindRaft && own != "" && h.cluster == own
}

// connect dials addr and shakes hands with the node with the given id, or anyNode. If that one does
// not know the secret, it tries the others that this node has.
func (n *network) connect(ctx context.Context, addr, id, kind string) (conn net.Conn, said hello, err error) {
	for _, key := range n.secrets.keys.Load().accepted {
		conn, said, err = n.connectWith(ctx, key, addr, hello{to: id, kind: kind})
		if r := (*refusal)(nil); !errors.As(err, &r) || r.verdict != badSecret {
			break
		}
	}
	return conn, said, err
}

func (n *network) connectWith(ctx context.Context, key []byte, addr string, to hello) (net.Conn, hello, error) {
	limited, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	conn, err := n.cfg.Dial(limited, "tcp", addr)
	if err != nil {
		return nil, hello{}, err
	}
	conn = tuned(conn)
	n.seeOwn(conn)
	if to.kind == kindRaft {
		conn = patient(conn) // below TLS, where a write that was cut short can be continued
	}
	conn = n.secureOut(conn, addr)
	own := n.hello()
	own.kind, own.to = to.kind, to.to
	stop := context.AfterFunc(ctx, func() { closeConn(conn) })
	defer stop()
	said, err := shakeOut(conn, key, own)
	if err == nil {
		if v := compare(said.cluster, n.store.clusterID(), to.kind); v != accepted { // as the other node judges
			err = &refusal{verdict: v, proved: true, cluster: said.cluster}
		} else {
			err = n.mergeGossip(&said)
		}
	}
	if err != nil {
		n.logDistrust("to another node", addr, err)
		closeConn(conn)
		return nil, hello{}, err
	}
	return conn, said, nil
}

// dial opens a connection to a peer, which has proved its id.
func (n *network) dial(ctx context.Context, p *peer, kind string) (*session, error) {
	if err := n.hooks.cut(p.id); err != nil {
		return nil, err
	}
	addr := p.address()
	conn, said, err := n.connect(ctx, addr, p.id, kind)
	p.dialed(err)
	if err == nil && !p.meet(&said, n.cfg.Clock.Boot(), n.window()) {
		closeConn(conn)
		err = fmt.Errorf("two processes have the id %s", p.id)
		n.logRepeated("two "+p.id, slog.LevelWarn, "two processes have the id of one node", "node", p.id, "addr", addr)
	}
	if err != nil {
		n.notAdmitted(p, addr, err)
		return nil, err
	}
	n.admission.accepted(p.id)
	return &session{conn, p, said}, nil
}

// exchange sends a question and returns the answer. It closes the connection, after bound or when ctx
// ends at the latest.
func exchange(ctx context.Context, conn net.Conn, bound time.Duration, question []byte) ([]byte, error) {
	defer closeConn(conn)
	ctx, cancel := context.WithTimeout(ctx, bound)
	defer cancel()
	defer context.AfterFunc(ctx, func() { closeConn(conn) })()
	if err := writeFrame(conn, question); err != nil {
		return nil, err
	}
	return readFrame(conn, make([]byte, maxFrame))
}

// answering serves connections on which one question comes.
func (n *network) answering(answer func(said *hello, question []byte) []byte) func(*session) {
	return func(c *session) {
		defer closeConn(c)
		inTime := limit(c)
		question, err := readFrame(c, make([]byte, maxFrame))
		if !inTime() || err != nil {
			return
		}
		reply := answer(&c.said, question)
		defer limit(c)()
		if err := writeFrame(c, reply); err != nil {
			n.log.Debug("cannot answer a question", "node", c.said.from, "kind", c.said.kind, "err", err)
		}
	}
}

// compare judges by clusters alone; "" is none. A node that is forming may say that it has none,
// and belong to one a moment later when it judges; that does not make the other one a stranger. A
// node without a cluster may ask one that has one about membership.
func compare(own, other, kind string) verdict {
	switch {
	case kind == kindCall:
	case own != "" && other != "" && own != other:
		return wrongCluster
	case (own == "" || other == "") && kind != kindForm && (own == "" || kind != kindMember):
		return unformed
	}
	return accepted
}

// tuned is a connection between nodes with its options set.
func tuned(conn net.Conn) net.Conn {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return conn
	}
	_ = tcp.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: keepAlive, Interval: keepAlive, Count: 3}) // it works without
	socket, err := rawio.NewSocket(tcp)
	if err != nil {
		return conn
	}
	_ = socket.Control(func(fd uintptr) { // it works without
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, userTimeout) // it works without
	})
	return &quietConn{conn, socket}
}
