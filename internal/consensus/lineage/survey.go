package lineage

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/peerconn"
	"github.com/holdfast/holdfast/internal/consensus/peernet"
	"github.com/holdfast/holdfast/internal/consensus/roster"
	"github.com/holdfast/holdfast/internal/sys/wake"
)

// In a survey, a node exchanges reports with all its peers. It does so at startup, whenever a peer
// reconnects or a term is added to the history, and once per election timeout while there is no
// leader. A stable cluster needs none.

// minExchangeTimeout is how long a peer may take to respond before it counts as unreachable, unless
// the contact window is longer.
const minExchangeTimeout = time.Second

// RequestSurvey schedules a survey. It does not block.
func (g *Guard) RequestSurvey() { wake.Notify(g.surveyWanted) }

// Surveyed returns a channel that is closed once Raft has started and all reachable peers have been
// surveyed. Until then, Raft must not process requests.
func (g *Guard) Surveyed() <-chan struct{} { return g.surveyed }

// RunSurveys runs until ctx is done. It stops the node with ErrLostWrites if the cluster's leader
// has a conflicting history. After a survey that ends without a leader, it calls leaderless with
// the reports by node ID, including this node's own. Conflicting nodes are omitted.
func (g *Guard) RunSurveys(ctx context.Context, leaderless func(reports map[string]*Report)) {
	markSurveyed := sync.OnceFunc(func() { close(g.surveyed) })
	for {
		// The roster is incomplete until Raft has started. An earlier survey is still useful,
		// because it informs the peers while this node is loading its snapshot.
		started := g.cfg.Host.Raft() != nil
		result := g.survey(ctx)

		if result.outvotedBy != "" && !g.hasLeader() {
			g.cfg.Host.Fail(fmt.Errorf("conflict with node %s: %w", result.outvotedBy, ErrLostWrites))
			return
		}
		if started && !result.premature {
			markSurveyed()
		}
		if started && !g.hasLeader() {
			leaderless(result.reports)
		}

		if !g.awaitSurvey(ctx) {
			return
		}
	}
}

// awaitSurvey blocks until the next survey is due. It returns false if ctx is done first.
func (g *Guard) awaitSurvey(ctx context.Context) bool {
	const ticksPerTimeout = 3
	for ticks := 1; ; ticks++ {
		select {
		case <-ctx.Done():
			return false
		case <-g.surveyWanted:
			return true
		case <-g.cfg.Host.PingTick.Next():
			if ticks >= ticksPerTimeout && !g.hasLeader() {
				return true
			}
		}
	}
}

// hasLeader reports whether this node leads, or follows a leader whose history it shares.
func (g *Guard) hasLeader() bool {
	r := g.cfg.Host.Raft()
	if r == nil {
		return false
	}
	_, id := r.LeaderWithID()

	g.mu.Lock()
	defer g.mu.Unlock()
	_, conflicting := g.mu.conflicts[string(id)]
	return id != "" && !conflicting
}

type surveyResult struct {
	reports    map[string]*Report
	outvotedBy string // a conflicting node that leads or has a leader, or ""
	// premature is set if a peer still considers this node's previous process alive. That peer is
	// reachable, and will respond in a moment.
	premature bool
}

func (g *Guard) survey(ctx context.Context) surveyResult {
	if !g.cfg.Store.Identity().HasCluster() {
		return surveyResult{}
	}
	peers := g.cfg.Roster.CurrentPeers()
	result := surveyResult{reports: map[string]*Report{g.cfg.Host.ID: g.report("")}}

	g.mu.Lock()
	rejected := g.mu.rejectedLeader
	g.mu.rejectedLeader = ""
	maps.DeleteFunc(g.mu.reports, func(id string, _ *Report) bool {
		return !slices.ContainsFunc(peers, func(p *roster.Peer) bool { return p.ID == id })
	})
	g.mu.Unlock()

	reports, errs := make([]*Report, len(peers)), make([]error, len(peers))
	var exchanges sync.WaitGroup
	for i, p := range peers {
		exchanges.Go(func() { reports[i], errs[i] = g.exchange(ctx, p, "") })
	}
	exchanges.Wait()

	for i, p := range peers {
		switch err := errs[i]; {
		case err == nil:
			result.reports[p.ID] = reports[i]
		case errors.Is(err, errConflict) && reports[i].hasLeader:
			result.outvotedBy = p.ID
		case rejectedWith(err, peerconn.Duplicate):
			result.premature = true
		}
	}

	// The leader may be unknown to this node, or run a release that sends no reports.
	if rejected != "" && result.reports[rejected] == nil {
		result.outvotedBy = rejected
	}
	return result
}

func rejectedWith(err error, verdict peerconn.Verdict) bool {
	r, ok := errors.AsType[*peerconn.RejectedError](err)
	return ok && r.Verdict == verdict && r.Authenticated
}

// Compare exchanges reports with p. It returns nil if the two histories agree, or if p runs release
// 0.1.0, which keeps no history.
func (g *Guard) Compare(ctx context.Context, p *roster.Peer) error {
	_, err := g.exchange(ctx, p, "")
	// Release 0.1.0 rejects a dialer that it does not know before it looks at the kind.
	if rejectedWith(err, peerconn.UnknownKind) || rejectedWith(err, peerconn.UnknownNode) {
		return nil
	}
	return err
}

// Dismiss tells all reachable members that the operator has given up the history of a node that is
// no longer a member. It reports whether any of them was still listing that node in Conflicts.
func (g *Guard) Dismiss(ctx context.Context, id string) bool {
	if !peerconn.ValidID(id) {
		return false
	}

	found := g.dismiss(id)
	for _, p := range g.cfg.Roster.CurrentPeers() {
		if !p.InContact() {
			continue
		}
		if r, err := g.exchange(ctx, p, id); err == nil && r.dismiss == id {
			found = true
		}
	}
	return found
}

// dismiss keeps the conflict itself, so that it is not found again when the node restarts.
func (g *Guard) dismiss(id string) (found bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	c := g.mu.conflicts[id]
	if c.Orphaned {
		g.mu.conflicts[id] = conflict{JoinIndex: c.JoinIndex}
	}
	return c.Orphaned
}

// exchange returns p's report, even if the error is errConflict.
func (g *Guard) exchange(ctx context.Context, p *roster.Peer, dismiss string) (*Report, error) {
	if err := g.cfg.Host.Hooks.Partitioned(p.ID); err != nil {
		return nil, err
	}
	timeout := max(minExchangeTimeout, g.cfg.Host.ContactWindow())
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	conn, err := g.cfg.Net.Connect(ctx, p.Address(), p.ID, peernet.KindLineage)
	if err != nil {
		return nil, err
	}

	request := g.report(p.ID)
	request.dismiss = dismiss
	response, err := conn.Request(ctx, timeout, request.encode())
	if err != nil {
		return nil, err
	}

	r, err := parseReport(response)
	if err != nil {
		return nil, err
	}
	return r, g.receive(p.ID, r)
}

// HandleReport records a peer's report and responds with this node's. It returns nil if the request
// is malformed.
func (g *Guard) HandleReport(from *peerconn.Hello, request []byte) []byte {
	r, err := parseReport(request)
	if err != nil || g.cfg.Host.Hooks.Partitioned(from.From) != nil {
		return nil
	}

	_ = g.receive(from.From, r) // the response tells the peer about a conflict
	response := g.report(from.From)
	if g.dismiss(r.dismiss) {
		response.dismiss = r.dismiss
	}
	return response.encode()
}

// report returns this node's report for the given recipient.
func (g *Guard) report(to string) *Report {
	r := &Report{
		Last:          g.cfg.Host.LastEntry(),
		Configuration: g.cfg.Roster.Latest().Index,
		JoinIndex:     g.cfg.Store.Identity().JoinIndex,
		Reverted:      g.Reverted(),
		hasLeader:     g.hasLeader(),
	}
	r.Term, _ = g.cfg.Host.ElectedTerm()
	if p := g.cfg.Roster.Peer(to); p != nil {
		r.stored = p.Stored()
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	r.history = slices.Clone(g.mu.history)
	if c, known := g.mu.conflicts[to]; known {
		r.conflict, r.conflictJoinIndex = true, c.JoinIndex
	}
	return r
}

// receive records a peer's report, or returns errConflict.
func (g *Guard) receive(id string, r *Report) error {
	// A conflict that either side has recorded stands until one of the nodes has been rebuilt, even
	// if the spans that proved it have since been dropped.
	own := g.report(id)
	recorded := own.conflict && own.conflictJoinIndex == r.JoinIndex || r.conflict && r.conflictJoinIndex == own.JoinIndex
	if recorded || own.history.contradicts(r.history) {
		g.recordConflict(id, r.JoinIndex)
		return errConflict
	}

	// Entries before JoinIndex were stored by this node's predecessor, which has been removed. The
	// applied index is briefly ahead of Raft's last index while a snapshot is being installed.
	last := max(own.Last.Index, own.JoinIndex, g.cfg.Applied())
	reverted := own.Term > 0 && r.stored > last

	g.mu.Lock()
	delete(g.mu.conflicts, id)
	g.mu.reports[id] = r
	if reverted {
		g.mu.lost[id] = r.stored
	}
	g.mu.Unlock()

	if reverted && !own.Reverted {
		g.cfg.Host.Log.Warn("this node has lost entries that it acknowledged, probably because its disk was reverted; it will not vote until it has caught up",
			"reported_by", id, "acknowledged", r.stored, "last_index", last)
	}
	return nil
}
