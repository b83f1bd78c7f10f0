// Package lineage protects committed entries from a disk that has been reverted to an earlier
// state, which Raft assumes never happens. Each node keeps a summary of its committed log and
// compares it with those of its peers. The package treats commands as opaque. See
// docs/adr/0076-reverted-disks.md.
package lineage

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/host"
	"github.com/holdfast/holdfast/internal/consensus/peernet"
	"github.com/holdfast/holdfast/internal/consensus/roster"
	"github.com/holdfast/holdfast/internal/sys/wake"
)

// ErrLostWrites is returned when a node stops because the leader's log conflicts with entries that
// the node knows to be committed.
var ErrLostWrites = errors.New("this node has acknowledged writes that the rest of the cluster has lost, probably because a disk was reverted to a snapshot. " +
	"Keep this node's data directory, which may be the only copy of those writes (see holdfast runbook lost-writes)")

var errConflict = errors.New("the nodes have conflicting committed entries")

// Config holds what a Guard needs from the rest of the node.
type Config struct {
	Host   *host.Host
	Store  *datadir.Dir
	Roster *roster.Roster
	Net    *peernet.Network
	Dir    string // the data directory; unused if the node is ephemeral
	// Applied returns the index of the last command that the state machine has applied or restored.
	Applied func() uint64
}

// Guard decides which votes and entries would endanger committed entries. It is safe for concurrent
// use.
type Guard struct {
	cfg Config

	surveyWanted chan struct{}
	saveWanted   chan struct{}
	surveyed     chan struct{} // see Surveyed

	mu struct {
		sync.Mutex
		history   history
		conflicts map[string]conflict // by node ID
		// reports holds the last report of each peer that is not in conflicts.
		reports map[string]*Report
		// lost holds the peers that have seen this node with entries that it no longer has, each
		// with the last such index.
		lost map[string]uint64
		// rejectedLeader is a leader whose entries were rejected since the last survey, or "".
		rejectedLeader string
	}
}

// conflict describes a node whose history contradicts this node's.
type conflict struct {
	// JoinIndex is the node's join index when the conflict was found. Rebuilding the node changes
	// it, which ends the conflict.
	JoinIndex uint64 `json:"joined"`
	// Orphaned is set if the node had been removed before the conflict was found, so that its
	// removal was not a choice of history. Dismiss clears it.
	Orphaned bool `json:"orphaned,omitempty"`
}

// Open loads the node's history. It must be called before Raft starts.
func Open(cfg Config) (*Guard, error) {
	g := &Guard{
		cfg:          cfg,
		surveyWanted: make(chan struct{}, 1),
		saveWanted:   make(chan struct{}, 1),
		surveyed:     make(chan struct{}),
	}
	g.mu.conflicts = map[string]conflict{}
	g.mu.reports = map[string]*Report{}
	g.mu.lost = map[string]uint64{}

	if err := g.load(); err != nil {
		return nil, fmt.Errorf("load the log history: %w", err)
	}
	return g, nil
}

// Recording returns a state machine that adds each command to the history and then passes it to
// fsm. The commands must have their checksums.
func (g *Guard) Recording(fsm raft.FSM) raft.FSM { return recordingFSM{fsm, g} }

type recordingFSM struct {
	raft.FSM
	guard *Guard
}

// Apply implements raft.FSM.
func (f recordingFSM) Apply(e *raft.Log) any {
	g := f.guard
	previous := g.cfg.Applied()

	g.mu.Lock()
	newTerm := e.Term > g.mu.history.head().Term
	g.mu.history = g.mu.history.extend(e, previous)
	g.mu.Unlock()

	// If the term had two leaders, Raft may have committed different entries on different nodes.
	if newTerm {
		g.RequestSurvey()
	}
	return f.FSM.Apply(e)
}

// MayVote returns an error if this node must not vote for a candidate, which may be the node
// itself. last is the position of the candidate's last entry.
func (g *Guard) MayVote(candidate string, last host.Position) error {
	select {
	case <-g.surveyed:
	default:
		if len(g.cfg.Roster.Others()) > 0 {
			return errors.New("this node has not compared its log with its peers yet")
		}
	}

	if g.Reverted() {
		return errors.New("this node has lost entries that it acknowledged, and has not caught up yet")
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	if _, known := g.mu.conflicts[candidate]; known {
		return errConflict
	}

	// This rule needs no record of which node acknowledged what, so it also works after all nodes
	// have restarted. It delays no legitimate election: while all disks are intact, a candidate
	// that lacks a committed entry cannot win anyway (Raft thesis, section 3.6).
	if last.Compare(g.committedLocked()) < 0 {
		return errors.New("the candidate lacks entries that a peer knows to be committed")
	}
	return nil
}

// committedLocked returns the last position that a peer has reported as committed.
func (g *Guard) committedLocked() (last host.Position) {
	for _, r := range g.mu.reports {
		if head := r.history.head(); head.Compare(last) > 0 {
			last = head
		}
	}
	return last
}

// Reverted reports whether this node has lost entries that it had acknowledged, and has not caught
// up since. Such a node does not vote.
func (g *Guard) Reverted() bool {
	commit := g.cfg.Host.Committed()

	g.mu.Lock()
	defer g.mu.Unlock()
	for id, index := range g.mu.lost {
		// The node may have lost more than this peer has seen, so it must reach all peers' heads.
		if commit >= max(index, g.committedLocked().Index) {
			delete(g.mu.lost, id)
		}
	}
	return len(g.mu.lost) > 0
}

// Conflicts returns the sorted IDs of the nodes whose committed entries contradict this node's. A
// node is listed, across restarts, until it is rebuilt, removed or dismissed.
func (g *Guard) Conflicts() (ids []string) {
	members := g.cfg.Roster.Members()

	g.mu.Lock()
	defer g.mu.Unlock()
	for id, c := range g.mu.conflicts {
		if _, member := roster.Find(members, id); member || c.Orphaned {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// CheckAppend returns an error if Raft must not process a, because the sender's log conflicts with
// an entry that this node knows to be committed. Raft must have started.
func (g *Guard) CheckAppend(a *raft.AppendEntriesRequest) error {
	return g.checkLeader(string(a.ID), a.Term, host.Position{Term: a.PrevLogTerm, Index: a.PrevLogEntry}, a.Entries)
}

// CheckSnapshot is like CheckAppend for a snapshot. The request says little about the log that the
// snapshot replaces, so the sender must call Compare first.
func (g *Guard) CheckSnapshot(s *raft.InstallSnapshotRequest) error {
	return g.checkLeader(string(s.ID), s.Term, host.Position{Term: s.LastLogTerm, Index: s.LastLogIndex}, nil)
}

// checkLeader checks a leader whose log has an entry at previous, followed by the given entries.
func (g *Guard) checkLeader(id string, term uint64, previous host.Position, entries []*raft.Log) error {
	commit := g.cfg.Host.Committed()

	g.mu.Lock()
	_, known := g.mu.conflicts[id]
	head := g.mu.history.head()
	g.mu.Unlock()

	if !known {
		differs := excludes(previous, head) || g.replacesCommitted(entries, head, max(commit, head.Index))
		// A deposed leader may well have entries that were never committed, and Raft rejects its
		// requests. Read the term last, so that it is no older than the commit index.
		if !differs || term < g.cfg.Host.Raft().CurrentTerm() {
			return nil
		}
		g.recordConflict(id, g.lastJoinIndex(id))
	}

	g.mu.Lock()
	g.mu.rejectedLeader = id
	g.mu.Unlock()
	wake.Notify(g.surveyWanted)
	return errConflict
}

// replacesCommitted reports whether any of the entries differs from the local log, which is
// committed up to the given index.
func (g *Guard) replacesCommitted(entries []*raft.Log, head host.Position, commit uint64) bool {
	for _, e := range entries {
		if e.Index > commit {
			break // the common case, which reads nothing
		}
		if excludes(host.Position{Term: e.Term, Index: e.Index}, head) {
			return true
		}

		// The checksum covers the term. Raft cannot replace an entry that has been compacted, and
		// it stops the node if an entry is unreadable.
		var local raft.Log
		err := g.cfg.Store.Logs.ReadRetained(e.Index, &local)
		if err == nil && !bytes.Equal(local.Extensions, e.Extensions) {
			return true
		}
	}
	return false
}

func (g *Guard) lastJoinIndex(id string) uint64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	if r := g.mu.reports[id]; r != nil {
		return r.JoinIndex
	}
	return 0
}

// recordConflict also discards what the node has reported, because that describes another log.
func (g *Guard) recordConflict(id string, joinIndex uint64) {
	removed := g.cfg.Roster.Peer(id) == nil

	g.mu.Lock()
	old, known := g.mu.conflicts[id]
	g.mu.conflicts[id] = conflict{JoinIndex: joinIndex, Orphaned: old.Orphaned || removed && !known}
	delete(g.mu.reports, id)
	delete(g.mu.lost, id)
	g.mu.Unlock()

	if !known {
		g.cfg.Host.Log.Error("acknowledged writes were lost: a peer's committed log conflicts with this node's (see holdfast runbook lost-writes)", "node", id)
		wake.Notify(g.saveWanted)
		wake.Notify(g.surveyWanted)
	}
}
