package cluster

import (
	"context"
	"errors"
	"fmt"

	"github.com/holdfast/holdfast/internal/consensus/peerconn"
)

// answers are a node's answers to questions about membership (see questions.go).
type answers struct {
	*Membership
	master func() string // the node that may be named as master, "" if there is none
}

// reply is the answer to a question of a node that has proved the secret.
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

// entering is what an empty node says that asks to be added.
type entering struct {
	joins bool   // it was started to join
	claim string // the cluster in which it had a seat, as a master has said
	seat  string // the member that callers have found missing at its address
}

// replyToEmpty adds an empty node that was started to join, or that had a seat in this cluster.
func (a *answers) replyToEmpty(ctx context.Context, said *peerconn.Hello, e *entering) []byte {
	if said.Cluster != "" {
		return refused(errors.New("the node belongs to a cluster already"))
	}
	own, seat := a.net.store.ClusterID(), a.seat(ctx, said, e.seat)
	switch {
	case e.joins || e.claim == own:
	case seat != "":
		// The node stores this before its old place is removed. If this leader fails in between,
		// the next one finds no trace of the place.
		return peerconn.AppendString([]byte{sayClaim}, own)
	case e.seat != "":
		return a.replyToStranger(ctx, e.seat)
	default:
		return refused(fmt.Errorf("%s is no member: RAFT ADD %s %s on the master takes it in", said.From, said.From, said.Addr))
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

// replyToStranger answers an empty node that was called in the place of a member, and that this node
// has not found there. If the member is elsewhere, the caller was behind. Otherwise the empty node may
// be the member without its disk, and must not begin a cluster.
func (a *answers) replyToStranger(ctx context.Context, seat string) []byte {
	if p := a.roster.peer(seat); p != nil {
		if _, err := a.form.ask(ctx, p); err != nil {
			return refused(fmt.Errorf("%s is missing, and the master has not found this node in its place", seat))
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
