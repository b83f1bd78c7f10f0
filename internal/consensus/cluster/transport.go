package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/peerconn"
	"github.com/holdfast/holdfast/internal/consensus/raftlog"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

const (
	rpcTimeout  = 5 * time.Second
	rpcPool     = 4       // idle connections per peer
	rpcBytes    = 8 << 20 // of commands in one append; a larger command is sent alone
	resumeWait  = 10 * time.Second
	resumeTries = rpcPool + 1 // every pooled connection may have gone stale
	stallLimit  = 2 * time.Second
	heartbeats  = 2               // per election timeout, from a leader that sends nothing else
	calm        = 2 * time.Second // without entries to a peer until its heartbeats are delayed
)

// streams carries raft's requests over connections that have shaken hands. raft names a peer by its
// id alone: its address is looked up at every dial.
type streams struct {
	net   *network
	inbox chan net.Conn
	ctx   context.Context // ends when raft needs no more connections
	end   context.CancelFunc
}

var _ raft.StreamLayer = (*streams)(nil)

func newStreams(n *network) *streams {
	s := &streams{net: n, inbox: make(chan net.Conn)}
	s.ctx, s.end = context.WithCancel(context.Background())
	return s
}

// deliver hands a connection of another node to raft, which then owns it.
func (s *streams) deliver(c *peerconn.Conn) {
	select {
	case s.inbox <- c:
	case <-s.ctx.Done():
		closeConn(c)
	}
}

// Accept waits for a connection of another node.
func (s *streams) Accept() (net.Conn, error) {
	select {
	case c := <-s.inbox:
		return c, nil
	case <-s.ctx.Done():
		return nil, net.ErrClosed
	}
}

// Close ends Accept. The listening sockets belong to the network.
func (s *streams) Close() error {
	s.end()
	return nil
}

// Addr is this node as raft names it.
func (s *streams) Addr() net.Addr { return nodeAddr(s.net.host.cfg.NodeID) }

// Dial opens a connection to the peer with the given id.
func (s *streams) Dial(id raft.ServerAddress, _ time.Duration) (net.Conn, error) {
	p := s.net.roster.peer(string(id))
	if p == nil {
		return nil, fmt.Errorf("node %s is not a member", id)
	}
	c, err := s.net.dial(s.net.host.ctx, p, kindRaft)
	if err != nil {
		return nil, err // never a nil session in an interface
	}
	p.answersRaft(c.Remote.Instance)
	return s.net.endpoint.Track(c.Conn)
}

// nodeAddr names a node where raft wants an address.
type nodeAddr string

// Network is a name for the log.
func (nodeAddr) Network() string { return "holdfast" }

// String is the node's id.
func (a nodeAddr) String() string { return string(a) }

// byID has raft dial ids. The addresses in its configurations are only shown to people.
type byID struct{}

// ServerAddr returns the id.
func (byID) ServerAddr(id raft.ServerID) (raft.ServerAddress, error) {
	return raft.ServerAddress(id), nil
}

// transport is raft's network transport with the corrections that it needs.
type transport struct {
	*raft.NetworkTransport
	host     *host
	streams  *streams
	store    *datadir.Dir
	roster   *roster
	leader   *leadership
	delivery *delivery
	commits  *commits
	lease    *lease
	pledge   *pledge
	election *electionTimer
	elected  *atomic.Uint64 // the last term in which this node was a candidate because of a handover
}

var (
	_ raft.Transport   = (*transport)(nil)
	_ raft.WithPreVote = (*transport)(nil)
	_ raft.WithClose   = (*transport)(nil)
)

func newTransport(n *Node) *transport {
	s := newStreams(n.net)
	return &transport{
		streams: s,
		NetworkTransport: raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
			ServerAddressProvider:   byID{},
			Logger:                  n.hclog,
			Stream:                  s,
			MaxPool:                 rpcPool,
			MaxRPCsInFlight:         1, // with more a follower may never resume after one error (hashicorp/raft#612)
			Timeout:                 rpcTimeout,
			MsgpackUseNewTimeFormat: true,
		}),
		host:     n.host,
		store:    n.store,
		roster:   n.roster,
		leader:   n.leadership,
		delivery: n.delivery,
		commits:  n.commits,
		lease:    n.lease,
		pledge:   n.pledge,
		election: n.election,
		elected:  &n.views.transferred,
	}
}

// SetHeartbeatHandler ignores raft's short cut for heartbeats, so that they go through its main
// loop like all requests. The short cut changes term and state outside that loop, and logs can
// diverge (hashicorp/raft#695). raft calls this after it has read its state and before it starts
// its goroutines.
func (t *transport) SetHeartbeatHandler(func(raft.RPC)) { t.store.Start() }

// Consumer is where raft takes the requests of other nodes from. A request with an entry that was
// changed on its way is refused, and the leader sends it again. raft would take the term of such an
// entry for the leader's word, and cut off its own log.
func (t *transport) Consumer() <-chan raft.RPC {
	checked := make(chan raft.RPC)
	t.host.wg.Go(func() {
		for {
			select {
			case rpc := <-t.NetworkTransport.Consumer():
				if err := checkRequest(rpc.Command); err != nil {
					t.host.limited.Log("damaged request", slog.LevelWarn, "refused entries that were changed on their way", "err", err)
					rpc.Respond(&raft.AppendEntriesResponse{}, err)
					continue
				}
				if t.intercept(rpc) {
					continue
				}
				select {
				case checked <- rpc:
				case <-t.host.ctx.Done():
					rpc.Respond(nil, errClosed)
					return
				}
			case <-t.host.ctx.Done():
				return
			}
		}
	})
	return checked
}

// intercept prepares raft for a request, and reports whether it has answered the request itself.
func (t *transport) intercept(rpc raft.RPC) (answered bool) {
	switch request := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		t.skipReplaced(request)
	case *raft.TimeoutNowRequest: // starts a campaign without a pre-vote
		t.election.extend()
	case *raft.RequestPreVoteRequest:
		// This node is storing a term or vote, so an election is in progress. raft would grant the
		// pre-vote after the sync, and the second candidate would split the vote.
		if t.store.Stable.Writing() {
			rpc.Respond(&raft.RequestPreVoteResponse{Term: request.Term}, nil)
			return true
		}
	}
	return false
}

func checkRequest(command any) error {
	request, ok := command.(*raft.AppendEntriesRequest)
	if !ok {
		return nil
	}
	for i, e := range request.Entries {
		if err := raftlog.Check(e, request.Entries[0].Index+uint64(i)); err != nil {
			return fmt.Errorf("entry %d: %w", e.Index, err)
		}
	}
	return nil
}

// skipReplaced leaves out of an append what a snapshot has replaced in this node's log. A leader repeats an
// append if the answer was lost, for instance because the disk took too long. If the log has been cut in the
// meantime, or began with that append, raft would miss the entry before it and refuse. The leader would then
// send its snapshot. As that is older than this node's state, the node would get nothing until the next one.
func (t *transport) skipReplaced(a *raft.AppendEntriesRequest) {
	if r := t.leader.raftNode(); a.PrevLogEntry == 0 || r != nil && a.PrevLogEntry == r.LastIndex() {
		return // as usual
	}
	if first, err := t.store.Logs.FirstIndex(); err == nil {
		beginAt(a, first)
	}
}

// beginAt leaves out what comes before the first entry of a log, 0 if that is empty. All of it was committed,
// so every leader has the same, and raft need not compare it.
func beginAt(a *raft.AppendEntriesRequest, first uint64) {
	if a.PrevLogEntry >= first {
		return
	}
	last := a.PrevLogEntry + uint64(len(a.Entries))
	a.LeaderCommitIndex = min(a.LeaderCommitIndex, last) // the rest of the log was not compared
	a.Entries = a.Entries[min(first-1, last)-a.PrevLogEntry:]
	a.PrevLogEntry, a.PrevLogTerm = 0, 0
}

// errStalled is why a leader that cannot write sends nothing. raft itself would send heartbeats and
// empty appends while its own append hangs (hashicorp/raft#503), and the leader would look alive.
var errStalled = errors.New("nothing is sent: an append to this node's own log hangs")

// AppendEntries sends entries or a heartbeat.
func (t *transport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	p := t.roster.peer(string(id))
	if p == nil {
		return fmt.Errorf("node %s is not a member", id)
	}
	if err := t.refuses(p); err != nil {
		return err
	}
	if isHeartbeat(args) {
		t.delay(p, args.Term)
		return t.heartbeat(p, target, args, resp)
	}
	bound(args)
	if len(args.Entries) > 0 {
		p.busy.Store(int64(clock.Mono()))
	}
	err := t.send(p, target, args, resp)
	if err != nil {
		err = t.resume(p, target, args, resp, err)
	}
	if err == nil && resp.Success && len(args.Entries) > 0 {
		// raft counts this node for entries that may not be on its disk yet. It must not count the
		// other node before they are.
		err = t.store.Logs.Await(args.Entries[len(args.Entries)-1].Index)
	}
	if err == nil && resp.Success {
		t.agreed(p, args)
	}
	return err
}

// refuses says why this node must not send appends or heartbeats to a peer now, nil if it may.
// Without them the peer will stand for election.
func (t *transport) refuses(p *peer) error {
	if err := t.host.hooks.cut(p.id); err != nil {
		return err
	}
	switch r := t.leader.raftNode(); {
	case t.roster.diskHangs():
		return errStalled
	case r != nil && t.leader.gaveUp.Load() == r.CurrentTerm():
		return errUndelivered
	}
	return nil
}

// delay delays a heartbeat that the peer does not need, because it has just answered an append. A
// peer that gets entries answers nothing else until its disk has written them, so its last answer
// before should be recent. Therefore heartbeats to peers that lately got entries are not delayed.
// delay checks again with every beat of the node: a timer of its own that expires would cost more
// than the heartbeat.
func (t *transport) delay(p *peer, term uint64) {
	most := t.host.cfg.ElectionTimeout / heartbeats
	alone := time.NewTimer(most) // beats postpone it while the peer answers
	defer alone.Stop()
	for {
		now := clock.Mono()
		left := p.lastAnswer(term) + most - now
		if left <= 0 || now-time.Duration(p.busy.Load()) < calm {
			return
		}
		alone.Reset(left)
		select {
		case <-t.host.beat.Next():
		case <-alone.C:
		case <-t.host.ctx.Done():
			return
		}
		if r := t.leader.raftNode(); r == nil || r.State() != raft.Leader || r.CurrentTerm() != term {
			return
		}
	}
}

// send makes one request. Success renews this node's lease and counts as contact, as it does for
// raft on the other node. The kernel ends a connection on which nothing arrives for peerconn.UserTimeout. If
// that ends a request with entries while smaller ones were answered, the request was too large for
// the network.
func (t *transport) send(p *peer, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	c, began := t.lease.claim(p), clock.Mono()
	err := t.NetworkTransport.AppendEntries(raft.ServerID(p.id), target, args, resp)
	switch {
	case err == nil && resp.Success:
		p.answered(args.Term, began)
		t.lease.acknowledged(c, args.Term)
		if len(args.Entries) > 0 {
			p.reached(true, args.Term, 0)
		}
	case err != nil && len(args.Entries) > 0 && p.lastAnswer(args.Term)-began > peerconn.UserTimeout/2:
		t.delivery.failed(p, args.Term)
	}
	return err
}

// isHeartbeat distinguishes heartbeats from appends as raft does.
func isHeartbeat(a *raft.AppendEntriesRequest) bool {
	return a.PrevLogEntry == 0 && a.PrevLogTerm == 0 && len(a.Entries) == 0 && a.LeaderCommitIndex == 0
}

// bound cuts the entries of an append after rpcBytes, because raft limits only their number. raft
// reads from the request what was sent, and continues behind it. The commit index is limited to the
// last entry too. raft reads it after it has chosen the entries, so it can belong to later ones. A
// follower would apply it to everything in its log, and so to entries of an earlier leader that
// were not compared yet.
func bound(a *raft.AppendEntriesRequest) {
	size := 0
	for i, e := range a.Entries {
		size += len(e.Data)
		if size > rpcBytes && i > 0 {
			a.Entries = a.Entries[:i]
			break
		}
	}
	a.LeaderCommitIndex = min(a.LeaderCommitIndex, a.PrevLogEntry+uint64(len(a.Entries)))
}

// resume repeats a failed append as soon as heartbeats reach the peer. raft waits longer after
// every failure, up to 10 s, and a peer that is back would get nothing meanwhile.
func (t *transport) resume(p *peer, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse, err error) error {
	ctx, cancel := context.WithTimeout(t.host.ctx, resumeWait)
	defer cancel()
	look := time.NewTicker(50 * time.Millisecond)
	defer look.Stop()
	for range resumeTries {
		for beat := p.beats.Next(); beat != nil; {
			select {
			case <-ctx.Done():
				return err
			case <-beat:
				beat = nil
			case <-look.C:
				if r := t.leader.raftNode(); r == nil || r.State() != raft.Leader || r.CurrentTerm() != args.Term {
					return err
				}
			}
		}
		*resp = raft.AppendEntriesResponse{}
		if err = t.send(p, target, args, resp); err == nil {
			return nil
		}
	}
	return err
}

// InstallSnapshot sends a snapshot.
func (t *transport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	if err := t.host.hooks.cut(string(id)); err != nil {
		return err
	}
	return t.NetworkTransport.InstallSnapshot(id, target, args, resp, data)
}

// RequestVote asks for a vote.
func (t *transport) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	t.election.campaigning(args.Term)
	if args.LeadershipTransfer {
		t.elected.Store(args.Term) // before this node can win
	}
	if err := t.host.hooks.cut(string(id)); err != nil {
		return err
	}
	if !args.LeadershipTransfer && t.delivery.abstains(clock.Mono()) {
		return errAbstains
	}
	if args.LeadershipTransfer && !t.pledge.stands(args.Term) {
		plain := *args // it is shared with the requests to others
		plain.LeadershipTransfer = false
		args = &plain
	}
	return insist(func() error { return t.NetworkTransport.RequestVote(id, target, args, resp) })
}

// TimeoutNow asks a peer to stand for election. From then on this node has no lease in this term,
// whether the peer gets the request or not.
func (t *transport) TimeoutNow(id raft.ServerID, target raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	if err := t.host.hooks.cut(string(id)); err != nil {
		return err
	}
	p := t.roster.peer(string(id))
	if p == nil {
		return fmt.Errorf("node %s is not a member", id)
	}
	if err := t.lease.yield(p); err != nil {
		return err
	}
	return insist(func() error { return t.NetworkTransport.TimeoutNow(id, target, args, resp) })
}

// RequestPreVote asks whether a vote would be given.
func (t *transport) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if err := t.host.hooks.cut(string(id)); err != nil {
		return err
	}
	if t.delivery.abstains(clock.Mono()) {
		return errAbstains
	}
	err := insist(func() error { return t.NetworkTransport.RequestPreVote(id, target, args, resp) })
	if err == nil && resp.Granted {
		t.election.extend()
	}
	return err
}

// insist repeats a request that fails at once. The pooled connections to a node that was restarted
// are stale, and an election that lost votes because of them would fail.
func insist(ask func() error) error {
	began := clock.Mono()
	for try := 1; ; try++ {
		err := ask()
		if err == nil || try == resumeTries || clock.Mono()-began > insistFor {
			return err
		}
	}
}

// insistFor is how long a request is repeated.
const insistFor = 50 * time.Millisecond
