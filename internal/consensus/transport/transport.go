// Package transport carries Raft's RPCs between nodes. It is the only place where they can be
// delayed, altered or refused, so it contains the workarounds for bugs in hashicorp/raft.
package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/host"
	"github.com/holdfast/holdfast/internal/consensus/leadership"
	"github.com/holdfast/holdfast/internal/consensus/lineage"
	"github.com/holdfast/holdfast/internal/consensus/peerconn"
	"github.com/holdfast/holdfast/internal/consensus/peernet"
	"github.com/holdfast/holdfast/internal/consensus/probe"
	"github.com/holdfast/holdfast/internal/consensus/raftlog"
	"github.com/holdfast/holdfast/internal/consensus/roster"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/sys/wake"
)

const (
	rpcPool     = 4       // idle connections per peer
	rpcBytes    = 8 << 20 // command bytes per append; a larger command is sent alone
	resumeWait  = 10 * time.Second
	resumeTries = rpcPool + 1 // every pooled connection may have gone stale
	heartbeats  = 2           // heartbeats per election timeout when the leader is idle
	// idleAfter is how long a peer must go without being sent entries before its heartbeats are
	// delayed.
	idleAfter = 2 * time.Second
)

// Config holds the components that a Transport uses.
type Config struct {
	Host     *host.Host
	Store    *datadir.Dir
	Roster   *roster.Roster
	Net      *peernet.Network
	Prober   *probe.Prober
	Lease    *leadership.Lease
	Promise  *leadership.Promise
	Lineage  *lineage.Guard
	Delivery *Delivery
	Election *ElectionTimer
	Logger   hclog.Logger
}

// Transport wraps Raft's network transport with workarounds and lease accounting.
type Transport struct {
	*raft.NetworkTransport
	Config
	streams *streamLayer
	commits *commitNotifier
	inbound chan raft.RPC // the RPCs that Raft may process
}

var (
	_ raft.Transport   = (*Transport)(nil)
	_ raft.WithPreVote = (*Transport)(nil)
	_ raft.WithClose   = (*Transport)(nil)
)

// New starts a transport. Raft closes it at shutdown.
func New(cfg Config) *Transport {
	s := &streamLayer{cfg: &cfg, inbox: make(chan net.Conn)}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return &Transport{
		NetworkTransport: raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
			ServerAddressProvider: byID{},
			Logger:                cfg.Logger,
			Stream:                s,
			MaxPool:               rpcPool,
			// With more than one RPC in flight, replication may never resume after an error
			// (hashicorp/raft#612).
			MaxRPCsInFlight:         1,
			Timeout:                 peernet.RPCTimeout,
			MsgpackUseNewTimeFormat: true,
		}),
		Config: cfg, streams: s, commits: newCommitNotifier(), inbound: make(chan raft.RPC),
	}
}

// SetHeartbeatHandler ignores the handler, which disables Raft's heartbeat fast path. That path
// changes the term and state outside the main loop and can make logs diverge (hashicorp/raft#695).
//
// It also starts the stores, because Raft calls it at the right moment: after reading its state and
// before starting its goroutines.
func (t *Transport) SetHeartbeatHandler(func(raft.RPC)) { t.Store.Start() }

// Consumer returns the channel of inbound RPCs. An append with an entry that was corrupted in
// transit is rejected before it reaches the channel, so that the leader resends it. Raft would
// otherwise trust the corrupt entry's term and truncate its own log.
func (t *Transport) Consumer() <-chan raft.RPC {
	t.Host.Tasks.Go(func() {
		if !wake.Wait(t.Host.Ctx, t.Lineage.Surveyed()) {
			return
		}
		for {
			select {
			case rpc := <-t.NetworkTransport.Consumer():
				if err := checkRequest(rpc.Command); err != nil {
					t.Host.Limited.Log("corrupt request", slog.LevelWarn, "rejected entries that were corrupted in transit", "err", err)
					rpc.Respond(&raft.AppendEntriesResponse{}, err)
					continue
				}
				if t.intercept(rpc) {
					continue
				}
				select {
				case t.inbound <- rpc:
				case <-t.Host.Ctx.Done():
					rpc.Respond(nil, host.ErrStopped)
					return
				}
			case <-t.Host.Ctx.Done():
				return
			}
		}
	})
	return t.inbound
}

// intercept inspects an inbound RPC before Raft receives it. It returns true if it has already
// responded, in which case Raft must not see the RPC.
func (t *Transport) intercept(rpc raft.RPC) (responded bool) {
	switch request := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		if err := t.Lineage.CheckAppend(request); err != nil {
			rpc.Respond(&raft.AppendEntriesResponse{}, err)
			return true
		}
		t.skipCompacted(request)

	case *raft.InstallSnapshotRequest:
		if err := t.Lineage.CheckSnapshot(request); err != nil {
			// Unread data would be decoded as the next RPC.
			_, _ = io.Copy(io.Discard, rpc.Reader)
			rpc.Respond(&raft.InstallSnapshotResponse{}, err)
			return true
		}

	case *raft.TimeoutNowRequest: // starts a campaign without a pre-vote
		t.Election.Extend()

	case *raft.RequestVoteRequest:
		if !t.admitCandidate(&request.RPCHeader, host.Position{Term: request.LastLogTerm, Index: request.LastLogIndex}) {
			rpc.Respond(&raft.RequestVoteResponse{Term: request.Term}, nil)
			return true
		}

	case *raft.RequestPreVoteRequest:
		// If this node is storing a term or vote, an election is in progress. Raft would grant the
		// pre-vote after the sync, and the second candidate would split the vote.
		if t.Store.Stable.Writing() || !t.admitCandidate(&request.RPCHeader, host.Position{Term: request.LastLogTerm, Index: request.LastLogIndex}) {
			rpc.Respond(&raft.RequestPreVoteResponse{Term: request.Term}, nil)
			return true
		}
	}
	return false
}

// admitCandidate reports whether Raft may consider a candidate whose log ends at last. It may
// modify the header of the candidate's request.
func (t *Transport) admitCandidate(header *raft.RPCHeader, last host.Position) bool {
	candidate := string(header.ID)
	if err := t.Lineage.MayVote(candidate, last); err != nil {
		t.Host.Limited.Log("vote withheld", slog.LevelInfo, "vote withheld", "candidate", candidate, "err", err)
		return false
	}

	// Raft rejects a candidate that is not a voter in the local configuration. If this node has
	// missed the candidate's promotion, neither of them could ever win, which is why votes must not
	// depend on the configuration (Raft thesis, section 4.1). Raft uses the ID only for that check,
	// and records the vote by address.
	voters := t.Roster.Latest().Voters
	if len(voters) > 0 && !slices.Contains(voters, candidate) && last.Compare(t.Host.LastEntry()) > 0 {
		header.ID = []byte(voters[0])
	}
	return true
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

// skipCompacted removes the entries that a local snapshot covers from the append a. A leader
// resends an append if the response was lost, for example because of a slow disk. If the local log
// has since been truncated, or if it starts with that append, Raft would not find the previous
// entry and would reject the append. The leader would then send its snapshot, which is older than
// this node's state, and this node would receive nothing until the next snapshot.
func (t *Transport) skipCompacted(a *raft.AppendEntriesRequest) {
	if r := t.Host.Raft(); a.PrevLogEntry == 0 || r != nil && a.PrevLogEntry == r.LastIndex() {
		return // the common case
	}
	if first, err := t.Store.Logs.FirstIndex(); err == nil {
		trimBefore(a, first)
	}
}

// trimBefore removes from a the entries that precede first, the local log's first index (0 if the
// log is empty). Those entries are committed, so every leader has the same ones and Raft need not
// compare them.
func trimBefore(a *raft.AppendEntriesRequest, first uint64) {
	if a.PrevLogEntry >= first {
		return
	}
	last := a.PrevLogEntry + uint64(len(a.Entries))
	a.LeaderCommitIndex = min(a.LeaderCommitIndex, last) // the rest of the log is unverified
	a.Entries = a.Entries[min(first-1, last)-a.PrevLogEntry:]
	a.PrevLogEntry, a.PrevLogTerm = 0, 0
}

// errStalled is returned for appends while the leader's disk is hung. Raft would otherwise continue
// to send heartbeats and empty appends (hashicorp/raft#503), so the leader would appear healthy.
var errStalled = errors.New("append not sent: a write to the local log has stalled")

// AppendEntries sends entries or a heartbeat.
func (t *Transport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	p := t.Roster.Peer(string(id))
	if p == nil {
		return fmt.Errorf("node %s is not a member", id)
	}
	if err := t.checkMaySend(p); err != nil {
		return err
	}
	if isHeartbeat(args) {
		t.delayHeartbeat(p, args.Term)
		return t.heartbeat(p, target, args, resp)
	}
	if err := fillAppend(args, t.Store.Logs.Load); err != nil {
		return err
	}
	if len(args.Entries) > 0 {
		followerOf(p).lastEntries.Store(int64(clock.Mono()))
	}
	sent := clock.Mono()
	err := t.send(p, target, args, resp)
	if err != nil {
		err = t.resume(p, target, args, resp, err)
	}
	if err == nil && resp.Success && len(args.Entries) > 0 {
		// Raft counts the leader toward the quorum even before the entries are on its disk. Hold
		// back the peer's acknowledgment until the local write has finished.
		acked := clock.Mono()
		err = t.Store.Logs.Await(args.Entries[len(args.Entries)-1].Index)
		stored := clock.Mono()
		followerOf(p).disk.record(args.Term, stored, acked-sent, stored-acked)
	}
	if err == nil && resp.Success {
		t.appendSucceeded(p, args)
	}
	return err
}

// checkMaySend returns an error if this node must not send appends or heartbeats to p. When p
// receives neither, it eventually starts an election.
func (t *Transport) checkMaySend(p *roster.Peer) error {
	if err := t.Host.Hooks.Partitioned(p.ID); err != nil {
		return err
	}
	switch r := t.Host.Raft(); {
	case t.Roster.DiskHangs():
		return errStalled
	case r != nil && t.Host.SteppedDown(r.CurrentTerm()):
		return errUndelivered
	}
	return nil
}

// delayHeartbeat postpones a heartbeat that p does not need because it has just accepted an append.
// Heartbeats are not delayed for a peer that recently received entries: the peer cannot respond
// while it writes to disk, so its last response should be as recent as possible. The wait ends on
// the node's ping tick, because an extra timer wakeup would cost more than the heartbeat.
func (t *Transport) delayHeartbeat(p *roster.Peer, term uint64) {
	limit := t.Host.ElectionTimeout / heartbeats
	timer := time.NewTimer(limit) // rarely fires, because it is reset on every ping tick
	defer timer.Stop()
	for {
		now := clock.Mono()
		left := followerOf(p).lastSuccess(term) + limit - now
		if left <= 0 || now-time.Duration(followerOf(p).lastEntries.Load()) < idleAfter {
			return
		}
		timer.Reset(left)
		select {
		case <-t.Host.PingTick.Next():
		case <-timer.C:
		case <-t.Host.Ctx.Done():
			return
		}
		if r := t.Host.Raft(); r == nil || r.State() != raft.Leader || r.CurrentTerm() != term {
			return
		}
	}
}

// send performs one AppendEntries RPC. A successful RPC renews the lease and counts as contact with
// the peer, matching what Raft records on the peer's side. The kernel closes a connection that
// makes no progress for peerconn.UserTimeout. If that happens to an append with entries while
// smaller requests still succeed, send assumes that the network drops large packets.
func (t *Transport) send(p *roster.Peer, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	c, start := t.Lease.Claim(p), clock.Mono()
	err := t.NetworkTransport.AppendEntries(raft.ServerID(p.ID), target, args, resp)
	switch {
	case err == nil && resp.Success:
		followerOf(p).recordSuccess(args.Term, start)
		t.Lease.Acknowledged(c, args.Term)
		if len(args.Entries) > 0 {
			followerOf(p).recordDelivery(true, args.Term, 0)
		}
	case err != nil && len(args.Entries) > 0 && followerOf(p).lastSuccess(args.Term)-start > peerconn.UserTimeout/2:
		t.Delivery.failed(p, args.Term)
	}
	return err
}

// isHeartbeat reports whether a is a heartbeat rather than an append, using the same test as Raft.
func isHeartbeat(a *raft.AppendEntriesRequest) bool {
	return a.PrevLogEntry == 0 && a.PrevLogTerm == 0 && len(a.Entries) == 0 && a.LeaderCommitIndex == 0
}

// fillAppend loads the entries of an append and truncates it to rpcBytes, because Raft limits only
// the number of entries. This is safe because Raft checks the request afterward to see which
// entries were sent.
//
// fillAppend also caps the commit index at the last entry. Raft reads the commit index after
// choosing the entries, so a follower could otherwise commit unverified entries from an earlier
// leader.
func fillAppend(a *raft.AppendEntriesRequest, load func(*raft.Log) error) error {
	size := 0
	for i, e := range a.Entries {
		if err := load(e); err != nil {
			return fmt.Errorf("load log entry %d: %w", e.Index, err)
		}
		if size += len(e.Data); size > rpcBytes && i > 0 {
			a.Entries = slices.Delete(a.Entries, i, len(a.Entries))
			break
		}
	}
	a.LeaderCommitIndex = min(a.LeaderCommitIndex, a.PrevLogEntry+uint64(len(a.Entries)))
	return nil
}

// resume retries a failed append as soon as heartbeats reach the peer. Raft would back off for up
// to ten seconds, during which a returning peer would receive nothing.
func (t *Transport) resume(p *roster.Peer, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse, err error) error {
	ctx, cancel := context.WithTimeout(t.Host.Ctx, resumeWait)
	defer cancel()
	poll := time.NewTicker(50 * time.Millisecond)
	defer poll.Stop()
	for range resumeTries {
		for tick := followerOf(p).heartbeatOK.Next(); tick != nil; {
			select {
			case <-ctx.Done():
				return err
			case <-tick:
				tick = nil
			case <-poll.C:
				if r := t.Host.Raft(); r == nil || r.State() != raft.Leader || r.CurrentTerm() != args.Term {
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

// recipient returns the member to which an RPC is addressed, or an error if it cannot be sent.
func (t *Transport) recipient(id raft.ServerID) (*roster.Peer, error) {
	p := t.Roster.Peer(string(id))
	if p == nil {
		return nil, fmt.Errorf("node %s is not a member", id)
	}
	return p, t.Host.Hooks.Partitioned(p.ID)
}

// InstallSnapshot implements raft.Transport.
func (t *Transport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	p, err := t.recipient(id)
	if err != nil {
		return err
	}

	// The snapshot replaces the peer's whole log, which Raft does not compare with this node's.
	if err := t.Lineage.Compare(t.Host.Ctx, p); err != nil {
		return err
	}
	return t.NetworkTransport.InstallSnapshot(id, target, args, resp, data)
}

// RequestVote requests a vote, unless this node is abstaining.
func (t *Transport) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	t.Election.campaigning(args.Term, args.LeadershipTransfer) // before the election can be won
	if err := t.Host.Hooks.Partitioned(string(id)); err != nil {
		return err
	}
	if !args.LeadershipTransfer && t.Delivery.abstains(clock.Mono()) {
		return errAbstains
	}
	if args.LeadershipTransfer && !t.Promise.MayCampaign(args.Term, args.LastLogIndex) {
		plain := *args // args is shared with the requests to other peers
		plain.LeadershipTransfer = false
		args = &plain
	}
	return retryStale(func() error { return t.NetworkTransport.RequestVote(id, target, args, resp) })
}

// TimeoutNow asks a peer to campaign. It first releases the lease.
func (t *Transport) TimeoutNow(id raft.ServerID, target raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	p, err := t.recipient(id)
	if err != nil {
		return err
	}
	if err := t.Lease.Release(p); err != nil {
		return err
	}
	return retryStale(func() error { return t.NetworkTransport.TimeoutNow(id, target, args, resp) })
}

// RequestPreVote requests a pre-vote, unless this node is abstaining.
func (t *Transport) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if err := t.Host.Hooks.Partitioned(string(id)); err != nil {
		return err
	}
	if t.Delivery.abstains(clock.Mono()) {
		return errAbstains
	}
	if err := t.Lineage.MayVote(t.Host.ID, host.Position{Term: args.LastLogTerm, Index: args.LastLogIndex}); err != nil {
		return err
	}

	err := retryStale(func() error { return t.NetworkTransport.RequestPreVote(id, target, args, resp) })
	if err == nil && resp.Granted {
		t.Election.Extend()
	}
	return err
}

// retryStale retries a request if it fails immediately. Pooled connections to a restarted node are
// stale, and vote requests lost on them could make an election fail.
func retryStale(send func() error) error {
	start := clock.Mono()
	for try := 1; ; try++ {
		err := send()
		if err == nil || try == resumeTries || clock.Mono()-start > staleRetryTime {
			return err
		}
	}
}

const staleRetryTime = 50 * time.Millisecond
