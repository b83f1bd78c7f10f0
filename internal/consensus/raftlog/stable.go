package raftlog

import (
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/security/seal"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// Stable is a raft.StableStore for the term and vote. Raft stores a vote's term and candidate in
// two calls, and a crash between them would pair the new term with the old candidate. Stable
// therefore buffers the term and writes both values in the second call. Every change is durable on
// return and costs one sync. A Stable is safe for concurrent use.
type Stable struct {
	// MayVote, if set, can veto a vote by returning an error. It must be set before Raft starts.
	MayVote func(term uint64, candidate string) error
	// Synced, if set, is called with the duration of each write. It must be set before Raft starts
	// and must not call back into the Stable.
	Synced func(took time.Duration)

	stop    func(error)   // stops the node
	started atomic.Bool   // Raft's goroutines may be running
	writing atomic.Bool   // see Writing
	staged  atomic.Uint64 // buffered term of the next vote

	mu struct {
		sync.Mutex
		file   recordFile
		state  hardState // as stored on disk
		failed bool      // a write failed; no further writes are allowed
	}
}

// These are the keys that Raft uses. No other keys are supported.
const (
	keyTerm          = "CurrentTerm"
	keyVoteTerm      = "LastVoteTerm"
	keyVoteCandidate = "LastVoteCand"
)

func unknownKey(k []byte) error { return fmt.Errorf("stable store: unknown key %q", k) }

var _ raft.StableStore = (*Stable)(nil)

// OpenStable opens or creates the store in the Raft directory. It fails if the stored vote is for a
// term later than the current term, because a node always stores a term before voting in it. key is
// the data key from OpenKey. stop is called if a write fails.
func OpenStable(dir string, key *seal.Key, stop func(error)) (*Stable, error) {
	if key != nil {
		key = key.For(forVotes)
	}
	path := filepath.Join(dir, stableFile)
	file, err := openRecordFile(path, key)
	if err != nil {
		return nil, err
	}
	h, err := file.load()
	if err == nil && h.vote.term > h.term {
		err = fmt.Errorf("stored vote for term %d is ahead of the current term %d: the file was modified or replaced", h.vote.term, h.term)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", path, err), file.Close())
	}
	s := &Stable{stop: stop}
	s.mu.file, s.mu.state = file, h
	s.staged.Store(h.vote.term)
	return s, nil
}

// Start signals that Raft's goroutines may now call the store. From then on a failure to store the
// term terminates the calling goroutine, because Raft would panic on the error.
func (s *Stable) Start() { s.started.Store(true) }

func (s *Stable) state() hardState {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.state
}

// Term returns the current term.
func (s *Stable) Term() uint64 { return s.state().term }

// SetTerm stores the current term.
func (s *Stable) SetTerm(term uint64) error {
	err := s.update(func(h *hardState) { h.term = term })
	if err != nil && s.started.Load() {
		runtime.Goexit() // runs Raft's deferred calls
	}
	return err
}

// Vote returns the last vote. The term is 0 if this node has never voted.
func (s *Stable) Vote() (term uint64, candidate string) {
	v := s.state().vote
	return v.term, v.candidate
}

// LeasePromise returns the longest time, in milliseconds, for which this node may have promised a
// leader that it would not vote. It returns 0 if no promise is stored.
func (s *Stable) LeasePromise() uint64 { return s.state().promise }

// SetLeasePromise stores the value that LeasePromise returns.
func (s *Stable) SetLeasePromise(millis uint64) error {
	return s.update(func(h *hardState) { h.promise = millis })
}

// Writing reports whether a write is in progress. Unlike the other methods, it never blocks.
func (s *Stable) Writing() bool { return s.writing.Load() }

// Set stores a vote's candidate together with its buffered term. If MayVote vetoes the vote, Set
// returns the error without stopping the node.
func (s *Stable) Set(k, val []byte) error {
	if string(k) != keyVoteCandidate {
		return unknownKey(k)
	}
	if len(val) > maxCandidate {
		return fmt.Errorf("stable store: candidate name exceeds %d bytes", maxCandidate)
	}
	v := vote{s.staged.Load(), string(val)} // Raft stores both parts from one goroutine
	if s.MayVote != nil {
		if err := s.MayVote(v.term, v.candidate); err != nil {
			return err
		}
	}
	return s.update(func(h *hardState) { h.vote = v })
}

// Get returns the candidate that this node last voted for, or an empty slice if it has never voted.
func (s *Stable) Get(k []byte) ([]byte, error) {
	if string(k) != keyVoteCandidate {
		return nil, unknownKey(k)
	}
	return []byte(s.state().vote.candidate), nil
}

// SetUint64 stores the current term, or buffers a vote's term until Set stores the candidate.
func (s *Stable) SetUint64(k []byte, val uint64) error {
	switch string(k) {
	case keyVoteTerm:
		s.staged.Store(val)
		return nil
	case keyTerm:
		return s.SetTerm(val)
	}
	return unknownKey(k)
}

// GetUint64 returns the current term or the term of the last vote, or 0 if there is none.
func (s *Stable) GetUint64(k []byte) (uint64, error) {
	switch string(k) {
	case keyVoteTerm:
		return s.state().vote.term, nil
	case keyTerm:
		return s.Term(), nil
	}
	return 0, unknownKey(k)
}

// update applies a change to the state and writes the result if it differs. The first failed write
// stops the node and makes all later writes fail, because the disk's contents are unknown and the
// next sync may not report an error.
func (s *Stable) update(change func(h *hardState)) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	next := s.mu.state
	change(&next)
	if next == s.mu.state {
		return nil
	}
	start, err := clock.Mono(), errBroken
	if !s.mu.failed {
		s.writing.Store(true)
		err = s.mu.file.store(next)
		s.writing.Store(false)
	}
	if err != nil {
		s.mu.failed = true
		err = fmt.Errorf("store term or vote: %w", err)
		s.stop(err)
		return err
	}
	s.mu.state = next
	if s.Synced != nil {
		s.Synced(clock.Mono() - start)
	}
	return nil
}

// Close waits for a write in progress and closes the file.
func (s *Stable) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.file.Close()
}
