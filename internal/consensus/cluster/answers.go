package cluster

import (
	"context"
	"errors"
	"fmt"

	"github.com/holdfast/holdfast/internal/consensus/peerconn"
)

// memberServer handles membership requests; see member_protocol.go.
type answers struct {
	*Membership
	master func() string // returns the confirmed master, or ""
}

// handle returns the response to a request from an authenticated node.
func (a *answers) reply(said *peerconn.Hello, question []byte) []byte {
	ctx, cancel := context.WithTimeout(a.host.ctx, memberBound)
	defer cancel()
	f := peerconn.NewDecoder(question)
	op := f.Byte()
	switch op {
	case askSpeaks:
		return []byte{sayOK}
	case askEnter, askVote, askMember:
		if _, err := a.confirmed(ctx); err != nil {
			return a.elsewhere()
		}
	default:
		return refused(peerconn.ErrMalformed)
	}
	switch op {
	case askEnter:
		return a.replyToEmpty(ctx, said, &entering{joins: f.Byte() == 1, claim: f.Str(), seat: f.Str()})
	case askVote:
		if err := a.Promote(ctx, said.From); err != nil {
			return refused(err)
		}
	default:
		if _, member := find(a.roster.members(), said.From); !member {
			return []byte{sayStranger}
		}
	}
	return []byte{sayOK}
}

// joinRequest is an empty node's request to be added.
type entering struct {
	joins bool   // the node is configured or was invited to join
	claim string // the cluster in which, according to a master, it was a member
	seat  string // the member that notices reported missing at the node's address
}

// handleJoin adds an empty node that wants to join, or that used to be a member of this cluster.
func (a *answers) replyToEmpty(ctx context.Context, said *peerconn.Hello, e *entering) []byte {
	if said.Cluster != "" {
		return refused(errors.New("the node already belongs to a cluster"))
	}
	own, seat := a.net.store.ClusterID(), a.seat(ctx, said, e.seat)
	switch {
	case e.joins || e.claim == own:
	case seat != "":
		// The node persists this before its old membership is removed, because a new leader would
		// find no trace of that membership if this one failed in between.
		return peerconn.AppendString([]byte{sayClaim}, own)
	case e.seat != "":
		return a.replyToStranger(ctx, e.seat)
	default:
		return refused(fmt.Errorf("%s is not a member: run RAFT ADD %s %s on the master to add it", said.From, said.From, said.Addr))
	}
	if err := a.net.reaches(ctx, said); err != nil {
		return refused(err)
	}
	added, err := a.readmit(ctx, said, seat)
	if err != nil {
		return refused(err)
	}
	return added.encode()
}

// handleUnverified responds to an empty node that was notified at a member's address, but that the
// leader did not find there. If the member is reachable elsewhere, the notice was stale. Otherwise
// the node may be that member with a wiped disk, and must not bootstrap a cluster.
func (a *answers) replyToStranger(ctx context.Context, seat string) []byte {
	if p := a.roster.peer(seat); p != nil {
		if _, err := a.form.ask(ctx, p); err != nil {
			return refused(fmt.Errorf("%s is unreachable, and the master did not find this node at that member's address", seat))
		}
	}
	return []byte{sayStranger}
}

func refused(err error) []byte {
	text := err.Error()
	return peerconn.AppendString([]byte{sayRefused}, text[:min(len(text), maxAddr)])
}

func (a *answers) elsewhere() []byte {
	p := a.roster.peer(a.master())
	if p == nil {
		return peerconn.AppendString(peerconn.AppendString([]byte{sayElsewhere}, ""), "")
	}
	return peerconn.AppendString(peerconn.AppendString([]byte{sayElsewhere}, p.id), p.announced())
}
