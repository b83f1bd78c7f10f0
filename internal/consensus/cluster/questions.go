package cluster

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/peerconn"
)

// Membership requests may be sent to any node. A follower only redirects to the leader. The leader
// responds after a fresh probe round has confirmed it.

// Request types.
const (
	askEnter  = 'E' // see joinRequest; the member is optional
	askVote   = 'V'
	askMember = 'M'
	askSpeaks = 'S' // checks that the node is reachable
)

// Response types.
const (
	sayElsewhere = 'e' // the leader's ID and address, or two empty strings
	sayAdded     = 'a' // see joinResponse
	sayOK        = 'k'
	sayRefused   = 'r' // followed by the reason
	sayStranger  = 's'
	sayClaim     = 'c' // the cluster ID; the node used to be a member and may ask to rejoin
)

// joinResponse is the leader's response to a node that it has added.
type entry struct {
	cluster     string
	term, index uint64 // the leader's term; the configuration that added the node
	members     []Member
}

func (e *entry) encode() []byte {
	b := peerconn.AppendString([]byte{sayAdded}, e.cluster)
	b = binary.BigEndian.AppendUint64(b, e.term)
	b = binary.BigEndian.AppendUint64(b, e.index)
	b = append(b, byte(len(e.members))) // at most maxNodes
	for _, m := range e.members {
		b = peerconn.AppendString(peerconn.AppendString(b, m.ID), m.Addr)
	}
	return b
}

func parseEntry(f *peerconn.Decoder) (entry, error) {
	e := entry{cluster: f.Str(), term: f.Uint64(), index: f.Uint64()}
	count := int(f.Byte())
	for i := 0; i < count && !f.Failed(); i++ {
		e.members = append(e.members, Member{ID: f.Str(), Addr: f.Str()})
	}
	if !f.Done() || count > maxNodes || e.cluster == "" || len(e.cluster) > peerconn.MaxClusterID || e.index == 0 || e.term == 0 {
		return entry{}, peerconn.ErrMalformed
	}
	for _, m := range e.members {
		if !peerconn.ValidID(m.ID) || !validAddr(m.Addr) {
			return entry{}, peerconn.ErrMalformed
		}
	}
	return e, nil
}

// memberTimeout limits a membership request.
const memberBound = 15 * time.Second

// request sends a membership request to the node at addr, which must have the given ID unless that
// is AnyNode.
func (n *network) ask(ctx context.Context, addr, id string, question []byte) (peerconn.Decoder, error) {
	conn, err := n.connect(ctx, addr, id, kindMember)
	if err != nil {
		return peerconn.Decoder{}, err
	}
	if err := n.host.hooks.cut(conn.Remote.From); err != nil {
		closeConn(conn)
		return peerconn.Decoder{}, err
	}
	answer, err := conn.Request(ctx, memberBound, question)
	return peerconn.NewDecoder(answer), err
}

// checkReachable returns an error if this node cannot connect back to the sender of a request,
// which would then never receive any entries.
func (n *network) reaches(ctx context.Context, said *peerconn.Hello) error {
	_, err := n.ask(ctx, said.Addr, said.From, []byte{askSpeaks})
	// An empty node rejects the request.
	if r := (*peerconn.RejectedError)(nil); err == nil || errors.As(err, &r) && r.Verdict != peerconn.WrongNode {
		return nil
	}
	return fmt.Errorf("the master cannot connect to this node: %s", failure(said.Addr, err))
}

// describeFailure formats an error from the node at addr. It omits the local address, whose port
// differs on each attempt, so that repeated errors compare equal.
func failure(addr string, err error) string {
	op, ok := errors.AsType[*net.OpError](err)
	switch {
	case !ok:
		return addr + ": " + err.Error()
	case op.Op == "dial":
		return "cannot reach the Raft port " + addr + "; check the firewall (" + op.Err.Error() + ")"
	}
	return addr + ": " + op.Err.Error()
}

// requestLeader tries the nodes at addrs in turn, following redirects, until a leader responds. It
// returns the response type and a decoder for the rest. The error lists each node's failure.
func (n *network) askLeader(ctx context.Context, addrs []string, question []byte) (answer byte, f peerconn.Decoder, err error) {
	type place struct{ addr, id string }
	var queue []place
	for _, a := range addrs {
		queue = append(queue, place{a, peerconn.AnyNode})
	}
	var said []string
	for asked := map[place]bool{}; len(queue) > 0; queue = queue[1:] {
		to := queue[0]
		if asked[to] || len(asked) > 2*maxNodes {
			continue
		}
		asked[to] = true
		f, err := n.ask(ctx, to.addr, to.id, question)
		if err != nil {
			said = append(said, failure(to.addr, err))
			continue
		}
		switch answer := f.Byte(); answer {
		case sayElsewhere:
			id, addr := f.Str(), f.Str()
			if f.Done() && peerconn.ValidID(id) && validAddr(addr) {
				queue = slices.Insert(queue, 1, place{addr, id})
			} else {
				said = append(said, to.addr+": no confirmed master")
			}
		case sayRefused:
			return answer, f, errors.New(f.Str())
		default:
			return answer, f, nil
		}
	}
	return 0, peerconn.Decoder{}, errors.New(strings.Join(said, "; "))
}
