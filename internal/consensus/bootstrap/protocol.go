package bootstrap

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
	"github.com/holdfast/holdfast/internal/consensus/peernet"
	"github.com/holdfast/holdfast/internal/consensus/roster"
)

// Membership requests may be sent to any node. A follower just redirects them to the leader. The
// leader confirms its leadership with a fresh probe round before it responds.

// Request types.
const (
	reqJoin        = 'E' // followed by a joinRequest, whose fields from member on are optional
	reqCheckMember = 'M'
	reqReachable   = 'S' // checks that the node is reachable
)

// Response types.
const (
	respRedirect  = 'e' // followed by the leader's ID and address, or two empty strings
	respAdded     = 'a' // followed by a joinResponse
	respOK        = 'k'
	respRejected  = 'r' // followed by the reason
	respNotMember = 's'
	respVacancy   = 'v' // the node is not a member, but the cluster has fewer voters than expected
	respRejoin    = 'c' // followed by the cluster ID; the former member may ask to rejoin
	respOtherName = 'n' // followed by one of the master's names, none of which the node has
)

// joinResponse is the leader's response to a node that it has added.
type joinResponse struct {
	cluster     string
	term, index uint64 // the leader's term, and the index of the configuration that added the node
	members     []roster.Member
}

func (e *joinResponse) encode() []byte {
	b := peerconn.AppendString([]byte{respAdded}, e.cluster)
	b = binary.BigEndian.AppendUint64(b, e.term)
	b = binary.BigEndian.AppendUint64(b, e.index)
	b = append(b, byte(len(e.members))) // at most maxNodes
	for _, m := range e.members {
		b = peerconn.AppendString(peerconn.AppendString(b, m.ID), m.Addr)
	}
	return b
}

func parseJoinResponse(f *peerconn.Decoder) (joinResponse, error) {
	e := joinResponse{cluster: f.Str(), term: f.Uint64(), index: f.Uint64()}
	count := int(f.Byte())
	for i := 0; i < count && !f.Failed(); i++ {
		e.members = append(e.members, roster.Member{ID: f.Str(), Addr: f.Str()})
	}
	if !f.Done() || count > maxNodes || e.cluster == "" || len(e.cluster) > peerconn.MaxClusterID || e.index == 0 || e.term == 0 {
		return joinResponse{}, peerconn.ErrMalformed
	}
	for _, m := range e.members {
		if !peerconn.ValidID(m.ID) || !peerconn.ValidAddr(m.Addr) {
			return joinResponse{}, peerconn.ErrMalformed
		}
	}
	return e, nil
}

const memberTimeout = 15 * time.Second

func (f *Bootstrapper) request(ctx context.Context, addr, id string, request []byte) (peerconn.Decoder, error) {
	conn, err := f.net.Connect(ctx, addr, id, peernet.KindMember)
	if err != nil {
		return peerconn.Decoder{}, err
	}
	if err := f.host.Hooks.Partitioned(conn.Remote.From); err != nil {
		_ = conn.Close()
		return peerconn.Decoder{}, err
	}
	response, err := conn.Request(ctx, memberTimeout, request)
	return peerconn.NewDecoder(response), err
}

// checkReachable returns an error if this node cannot connect back to a request's sender. An
// unreachable node would never receive any entries.
func (f *Bootstrapper) checkReachable(ctx context.Context, hello *peerconn.Hello) error {
	_, err := f.request(ctx, hello.Addr, hello.From, []byte{reqReachable})
	// An empty node rejects the request, which still proves that it is reachable.
	if r := (*peerconn.RejectedError)(nil); err == nil || errors.As(err, &r) && r.Verdict != peerconn.WrongNode {
		return nil
	}
	return fmt.Errorf("the master cannot connect to this node: %s", describeFailure(hello.Addr, err))
}

// describeFailure formats an error from the node at addr. It omits the local address, whose port
// differs on each attempt, so that repeated errors compare equal.
func describeFailure(addr string, err error) string {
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
// returns the response type and a decoder for the payload. If no leader responds, the error lists
// each node's failure.
func (f *Bootstrapper) requestLeader(ctx context.Context, addrs []string, request []byte) (response byte, rest peerconn.Decoder, err error) {
	type target struct{ addr, id string }
	var queue []target
	for _, a := range addrs {
		queue = append(queue, target{a, peerconn.AnyNode})
	}
	var failures []string
	for tried := map[target]bool{}; len(queue) > 0; queue = queue[1:] {
		to := queue[0]
		if tried[to] || len(tried) > 2*maxNodes {
			continue
		}
		tried[to] = true
		rest, err := f.request(ctx, to.addr, to.id, request)
		if err != nil {
			failures = append(failures, describeFailure(to.addr, err))
			continue
		}
		switch response := rest.Byte(); response {
		case respRedirect:
			id, addr := rest.Str(), rest.Str()
			if rest.Done() && peerconn.ValidID(id) && peerconn.ValidAddr(addr) {
				queue = slices.Insert(queue, 1, target{addr, id})
			} else {
				failures = append(failures, to.addr+": no confirmed master")
			}
		case respRejected:
			return response, rest, errors.New(rest.Str())
		default:
			return response, rest, nil
		}
	}
	return 0, peerconn.Decoder{}, errors.New(strings.Join(failures, "; "))
}
