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

// How nodes ask about membership. A question can go to any node. One that does not lead answers
// only where the leader is. A leader answers after a round, begun for this question, has confirmed
// it.

// The questions.
const (
	askEnter  = 'E' // see entering; the seat may be left out
	askVote   = 'V'
	askMember = 'M'
	askSpeaks = 'S' // whether the node answers
)

// The answers.
const (
	sayElsewhere = 'e' // id and address of the leader, or "" twice
	sayAdded     = 'a' // see entry
	sayOK        = 'k'
	sayRefused   = 'r' // why
	sayStranger  = 's' // the node is no member
	sayClaim     = 'c' // the cluster's id: the asking node's id is that of a member, so it may ask to be added
)

// entry is what a node must know that was added to a cluster.
type entry struct {
	cluster     string
	term, index uint64 // the leader's term; the configuration that has the node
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

// memberBound is how long a question about membership may take.
const memberBound = 15 * time.Second

// ask sends a question to the node at addr. It must be the one with the given id, unless that is
// peerconn.AnyNode.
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

// reaches returns why this node cannot connect to another one that has asked it something, nil if it
// can. One that is never reached would get no entry of the log.
func (n *network) reaches(ctx context.Context, said *peerconn.Hello) error {
	_, err := n.ask(ctx, said.Addr, said.From, []byte{askSpeaks})
	if r := (*peerconn.RejectedError)(nil); err == nil || errors.As(err, &r) && r.Verdict != peerconn.WrongNode { // an empty node refuses the question
		return nil
	}
	return fmt.Errorf("the master cannot connect to this node: %s", failure(said.Addr, err))
}

// failure says what has failed with the node at addr. It leaves out the address of this side, whose
// port differs with each attempt: a repeated error must be recognized.
func failure(addr string, err error) string {
	op, ok := errors.AsType[*net.OpError](err)
	switch {
	case !ok:
		return addr + ": " + err.Error()
	case op.Op == "dial":
		return "the raft port " + addr + " is not reached, is it open in the firewall? (" + op.Err.Error() + ")"
	}
	return addr + ": " + op.Err.Error()
}

// askLeader asks the nodes at addrs one after another until a leader has answered. It returns the
// answer and what follows its first byte. The error has what each node has said.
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
				said = append(said, to.addr+": no master is confirmed")
			}
		case sayRefused:
			return answer, f, errors.New(f.Str())
		default:
			return answer, f, nil
		}
	}
	return 0, peerconn.Decoder{}, errors.New(strings.Join(said, "; "))
}
