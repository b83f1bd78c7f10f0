package cluster

import (
	"context"
	"errors"
	"fmt"

	"github.com/holdfast/holdfast/internal/consensus/peerconn"
)

// memberServer handles membership requests; see member_protocol.go.
type memberServer struct {
	*Membership
	master func() string // returns the confirmed master, or ""
}

func (a *memberServer) handle(hello *peerconn.Hello, request []byte) []byte {
	ctx, cancel := context.WithTimeout(a.host.ctx, memberTimeout)
	defer cancel()
	f := peerconn.NewDecoder(request)
	op := f.Byte()
	switch op {
	case reqReachable:
		return []byte{respOK}
	case reqJoin, reqPromote, reqCheckMember:
		if _, err := a.confirmedTerm(ctx); err != nil {
			return a.redirect()
		}
	default:
		return rejection(peerconn.ErrMalformed)
	}
	switch op {
	case reqJoin:
		return a.handleJoin(ctx, hello, &joinRequest{joins: f.Byte() == 1, formerCluster: f.Str(), member: f.Str()})
	case reqPromote:
		if err := a.Promote(ctx, hello.From); err != nil {
			return rejection(err)
		}
	default:
		if _, member := find(a.roster.members(), hello.From); !member {
			return []byte{respNotMember}
		}
	}
	return []byte{respOK}
}

type joinRequest struct {
	joins         bool   // the node is configured or was invited to join
	formerCluster string // the cluster whose master has recognized the node as a former member
	// member is the ID of the member that a notice said was expected at the node's address.
	member string
}

// handleJoin adds an empty node that wants to join this cluster or used to be a member of it.
func (a *memberServer) handleJoin(ctx context.Context, hello *peerconn.Hello, e *joinRequest) []byte {
	if hello.Cluster != "" {
		return rejection(errors.New("the node already belongs to a cluster"))
	}
	own, former := a.net.store.ClusterID(), a.formerMember(ctx, hello, e.member)
	switch {
	case e.joins || e.formerCluster == own:
	case former != "":
		// Have the node persist the cluster ID before its old membership is removed. Otherwise, if
		// this leader failed after removing the node but before adding it again, the next leader
		// could not tell that the node had been a member.
		return peerconn.AppendString([]byte{respRejoin}, own)
	case e.member != "":
		return a.handleUnverified(ctx, e.member)
	default:
		return rejection(fmt.Errorf("%s is not a member: run RAFT ADD %s %s on the master to add it", hello.From, hello.From, hello.Addr))
	}
	if err := a.net.checkReachable(ctx, hello); err != nil {
		return rejection(err)
	}
	added, err := a.readmit(ctx, hello, former)
	if err != nil {
		return rejection(err)
	}
	return added.encode()
}

// handleUnverified responds to an empty node that received a notice naming the member former,
// although the node was not found at that member's address. If the member is reachable elsewhere,
// the notice was stale. Otherwise the node may be that member after a disk wipe, so it must not
// bootstrap a cluster.
func (a *memberServer) handleUnverified(ctx context.Context, former string) []byte {
	if p := a.roster.peer(former); p != nil {
		if _, err := a.bootstrap.query(ctx, p); err != nil {
			return rejection(fmt.Errorf("this node may be member %s with an empty disk, but the master could not verify this at the member's address", former))
		}
	}
	return []byte{respNotMember}
}

func rejection(err error) []byte {
	text := err.Error()
	return peerconn.AppendString([]byte{respRejected}, text[:min(len(text), maxAddr)])
}

func (a *memberServer) redirect() []byte {
	var id, addr string
	if p := a.roster.peer(a.master()); p != nil {
		id, addr = p.id, p.advertisedAddr()
	}
	return peerconn.AppendString(peerconn.AppendString([]byte{respRedirect}, id), addr)
}
