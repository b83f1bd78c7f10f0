package bootstrap

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"regexp"
	"slices"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/peerconn"
	"github.com/holdfast/holdfast/internal/consensus/reconfig"
	"github.com/holdfast/holdfast/internal/consensus/roster"
)

// Server is a member's side of joining. It answers membership requests (see protocol.go) and sends
// notices (see notice.go). It is safe for concurrent use.
type Server struct {
	*Bootstrapper
	changer *reconfig.Changer
	master  func() string
}

// NewServer returns a Server. The master function returns the ID of the confirmed master, or "".
func NewServer(b *Bootstrapper, c *reconfig.Changer, master func() string) *Server {
	return &Server{Bootstrapper: b, changer: c, master: master}
}

// HandleRequest answers a membership request.
func (s *Server) HandleRequest(hello *peerconn.Hello, request []byte) []byte {
	ctx, cancel := context.WithTimeout(s.host.Ctx, memberTimeout)
	defer cancel()
	f := peerconn.NewDecoder(request)
	op := f.Byte()
	switch op {
	case reqReachable:
		return []byte{respOK}
	case reqJoin, reqCheckMember:
		if _, err := s.changer.ConfirmedTerm(ctx); err != nil {
			return s.redirect()
		}
	default:
		return rejection(peerconn.ErrMalformed)
	}
	if op == reqJoin {
		join := &joinRequest{joins: f.Byte() == 1, formerCluster: f.Str(), member: f.Str()}
		for f.More() {
			join.masterNames = append(join.masterNames, f.Str())
		}
		return s.handleJoin(ctx, hello, join)
	}
	switch _, member := roster.Find(s.roster.Members(), hello.From); {
	case member:
		return []byte{respOK}
	case s.changer.HasVacancy():
		return []byte{respVacancy}
	}
	return []byte{respNotMember}
}

type joinRequest struct {
	joins         bool   // the node is configured or was invited to join
	formerCluster string // the cluster whose master has recognized the node as a former member
	// member is the ID of the member that a notice said was expected at the node's address.
	member string
	// masterNames is the node's Config.MasterNames. Release 0.1.0 neither sends nor reads it.
	masterNames []string
}

// namesDiffer reports whether both lists are known and have no name in common.
func namesDiffer(a, b []string) bool {
	shared := slices.ContainsFunc(a, func(name string) bool { return slices.Contains(b, name) })
	return len(a) > 0 && len(b) > 0 && !shared
}

// handleJoin adds an empty node that wants to join this cluster or used to be a member of it.
func (s *Server) handleJoin(ctx context.Context, hello *peerconn.Hello, e *joinRequest) []byte {
	if hello.Cluster != "" {
		return rejection(errors.New("the node already belongs to a cluster"))
	}
	own, former := s.store.ClusterID(), s.formerMember(ctx, hello, e.member)
	asks := e.joins || e.formerCluster == own
	switch {
	case (asks || former != "") && namesDiffer(s.cfg.MasterNames, e.masterNames):
		return peerconn.AppendString([]byte{respOtherName}, s.cfg.MasterNames[0])
	case asks:
	case former != "":
		// Have the node persist the cluster ID before its old membership is removed. Otherwise, if
		// this leader failed after removing the node but before adding it again, the next leader
		// could not tell that the node had been a member.
		return peerconn.AppendString([]byte{respRejoin}, own)
	case e.member != "":
		return s.handleUnverified(ctx, e.member)
	default:
		return rejection(fmt.Errorf(`%s is not a member: set "join" on it to add it`, hello.From))
	}
	if err := s.checkReachable(ctx, hello); err != nil {
		return rejection(err)
	}

	// A rotation gives the new secret to every member, so the old one must not admit new members.
	checkSecret := func() error {
		if !hello.AuthenticatedWith(s.store.Secrets.Current().Latest()) {
			return errors.New("the cluster secret is being replaced: configure the new one on this node")
		}
		return nil
	}
	term, added, err := s.changer.Admit(ctx, hello.From, hello.Addr, former, checkSecret)
	if err != nil {
		return rejection(err)
	}
	response := joinResponse{cluster: own, term: term, index: added.Index}
	for _, m := range added.Members {
		if m.ID == s.host.ID {
			m.Addr = cmp.Or(s.net.AdvertisedAddr(), m.Addr) // the initial configuration may have no address
		}
		response.members = append(response.members, m)
	}
	return response.encode()
}

// handleUnverified responds to an empty node that received a notice naming the member former,
// although the node was not found at that member's address. If the member is reachable elsewhere,
// the notice was stale. Otherwise the node may be that member after a disk wipe, so it must not
// bootstrap a cluster.
func (s *Server) handleUnverified(ctx context.Context, former string) []byte {
	if p := s.roster.Peer(former); p != nil {
		if _, err := s.query(ctx, p); err != nil {
			return rejection(fmt.Errorf("this node may be member %s with an empty disk, but the master could not verify this at the member's address", former))
		}
	}
	return []byte{respNotMember}
}

func rejection(err error) []byte {
	text := err.Error()
	return peerconn.AppendString([]byte{respRejected}, text[:min(len(text), peerconn.MaxAddr)])
}

func (s *Server) redirect() []byte {
	var id, addr string
	if p := s.roster.Peer(s.master()); p != nil {
		id, addr = p.ID, p.AdvertisedAddr()
	}
	return peerconn.AppendString(peerconn.AppendString([]byte{respRedirect}, id), addr)
}

// formerMember returns the member ID that the empty node had before, or "" if it was not a member.
// It matches by ID or by address, and verifies an address match by sending a notice to that
// address. noticed is the member named in the notice that the node received.
func (s *Server) formerMember(ctx context.Context, hello *peerconn.Hello, noticed string) string {
	members := s.roster.Members()
	if _, member := roster.Find(members, hello.From); member {
		return hello.From
	}
	for _, old := range members {
		p := s.roster.Peer(old.ID)
		if p == nil || old.ID != noticed && old.Addr != hello.Addr && p.Address() != hello.Addr {
			continue
		}
		if state, err := s.notify(ctx, p, hello.From); err == nil && state.stage == datadir.StageEmpty {
			return old.ID
		}
	}
	return s.predecessor(members, hello)
}

// generatedID matches a node ID that was generated from a host name and a run ID.
var generatedID = regexp.MustCompile(`^(.+)-[0-9a-f]{8}$`)

// idHost returns the host name in a generated node ID, or "" for any other ID.
func idHost(id string) string {
	if match := generatedID.FindStringSubmatch(id); match != nil {
		return match[1]
	}
	return ""
}

// predecessor returns the unreachable voter that has the same host name and Raft port as the empty
// node, or "". A recreated pod keeps only its host name and port, and every dead voter left behind
// would make a quorum harder to reach. If several members share the host name, none of them
// matches.
func (s *Server) predecessor(members []roster.Member, hello *peerconn.Hello) string {
	host := idHost(hello.From)
	same := slices.DeleteFunc(slices.Clone(members), func(old roster.Member) bool {
		return idHost(old.ID) != host
	})
	if host == "" || len(same) != 1 || !same[0].Voter {
		return ""
	}
	_, oldPort, _ := net.SplitHostPort(same[0].Addr)
	_, newPort, _ := net.SplitHostPort(hello.Addr)
	p := s.roster.Peer(same[0].ID)
	if p == nil || oldPort != newPort || p.InContact() {
		return ""
	}
	return p.ID
}
