package transport

import (
	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/host"
)

// Raft has no API to change its term or a follower's log, so this node sends itself an append that
// names no leader. The request is dropped if Raft is busy, and the callers then try again later.

// AdoptTerm makes Raft a follower in the given term, unless it has reached that term already. It
// does not block, and may have no effect.
func (t *Transport) AdoptTerm(term uint64) {
	t.sendToSelf(&raft.AppendEntriesRequest{Term: term})
}

// AppendLocally is like AdoptTerm for the term of e, but also appends e, provided that the log
// still ends at last. The caller must ensure that the term can have no leader.
func (t *Transport) AppendLocally(last host.Position, e *raft.Log) {
	if t.Host.LastEntry() != last {
		return
	}
	t.sendToSelf(&raft.AppendEntriesRequest{Term: e.Term, PrevLogEntry: last.Index, PrevLogTerm: last.Term, Entries: []*raft.Log{e}})
}

func (t *Transport) sendToSelf(a *raft.AppendEntriesRequest) {
	if t.Host.Raft().CurrentTerm() >= a.Term {
		return
	}

	a.ProtocolVersion = raft.ProtocolVersionMax
	select {
	case t.inbound <- raft.RPC{Command: a, RespChan: make(chan raft.RPCResponse, 1)}:
	default:
	}
}
