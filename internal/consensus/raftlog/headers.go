package raftlog

import "github.com/hashicorp/raft"

// Raft limits the entries that it keeps in memory by number, not by size: up to 8,192 wait for the
// state machine, and 64 for each follower. A node that replays its log or applies entries slowly
// could therefore hold gigabytes. To prevent this, Raft gets only the headers of commands, and the
// state machine and the transport load each command when they need it.

// Headers is the view of a Log that Raft uses.
type Headers struct{ *Log }

// GetLog is like Log.GetLog, but omits a command's data and checksum. Log.Load restores them.
func (h Headers) GetLog(index uint64, into *raft.Log) error {
	err := h.get(index, into, false)
	if into.Type == raft.LogCommand {
		into.Data, into.Extensions = nil, nil
	}
	return err
}

// Load completes an entry that was read from Headers. It returns raft.ErrLogNotFound if the entry
// has since been removed or replaced. The caller must not modify the data.
func (l *Log) Load(e *raft.Log) error {
	if e.Type != raft.LogCommand || e.Data != nil {
		return nil
	}
	term := e.Term
	if err := l.GetLog(e.Index, e); err != nil || e.Term == term {
		return err
	}
	return raft.ErrLogNotFound
}

// Loading returns a state machine that loads each entry and then passes it to fsm.
func (l *Log) Loading(fsm raft.FSM) raft.FSM { return &loadingFSM{FSM: fsm, log: l} }

type loadingFSM struct {
	raft.FSM
	log   *Log
	entry raft.Log // a copy, because Raft keeps its own until the whole batch has been applied
}

// Apply implements raft.FSM. Raft never removes a committed entry before it has been applied, so a
// missing entry stops the node.
func (f *loadingFSM) Apply(header *raft.Log) any {
	f.entry = *header
	defer func() { f.entry = raft.Log{} }()
	if err := f.log.Load(&f.entry); err != nil {
		return f.log.failRead(header.Index, err)
	}
	return f.FSM.Apply(&f.entry)
}
