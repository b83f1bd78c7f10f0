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

// Stable keeps raft's term and vote. raft writes a vote in two steps, and a crash between them
// would leave the new term with the old candidate. Here the first step is only remembered, and the
// second one writes both. Every change is durable when its method returns, at the cost of one
// sync. It is safe for concurrent use.
type Stable struct {
	// MayVote says why a vote must not be given; nil allows every vote. It is set before raft runs.
	MayVote func(term uint64, candidate string) error
	// Synced is called with the duration of each write. It may be nil, is set before raft runs, and
	// must not call the Stable.
	Synced func(took time.Duration)

	stop    func(error)   // stops the node
	started atomic.Bool   // raft's goroutines have started, or are about to
	writing atomic.Bool   // see Writing
	staged  atomic.Uint64 // the term of the next vote

	mu struct {
		sync.Mutex
		file   recordFile
		state  hardState // on disk
		failed bool      // a write has failed; nothing is written any more
	}
}

// The keys that raft uses. No others are supported.
const (
	keyTerm          = "CurrentTerm"
	keyVoteTerm      = "LastVoteTerm"
	keyVoteCandidate = "LastVoteCand"
)

func unknownKey(k []byte) error { return fmt.Errorf("stable store: unknown key %q", k) }

var _ raft.StableStore = (*Stable)(nil)

// OpenStable opens the store in raft's directory, or makes it. It refuses a vote that is ahead of
// the term, because a node stores a term before it votes in it. The values are encrypted with key,
// which OpenKey has returned. stop is called when a write fails.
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
		err = fmt.Errorf("there is a vote for term %d, but the current term is %d: this is not the state this node left", h.vote.term, h.term)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", path, err), file.Close())
	}
	s := &Stable{stop: stop}
	s.mu.file, s.mu.state = file, h
	s.staged.Store(h.vote.term)
	return s, nil
}

// Start says that raft's goroutines may call from now on. If the term cannot be stored, the
// goroutine that stores it ends, because raft would panic.
func (s *Stable) Start() { s.started.Store(true) }

func (s *Stable) state() hardState {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.state
}

// Term is the current term.
func (s *Stable) Term() uint64 { return s.state().term }

// SetTerm stores the current term.
func (s *Stable) SetTerm(term uint64) error {
	err := s.update(func(h *hardState) { h.term = term })
	if err != nil && s.started.Load() {
		runtime.Goexit() // raft's deferred calls are run
	}
	return err
}

// Vote is the last vote; its term is 0 if there was none.
func (s *Stable) Vote() (term uint64, candidate string) {
	v := s.state().vote
	return v.term, v.candidate
}

// LeasePromise returns the longest time, in milliseconds, for which this node may have promised a
// leader not to vote. It is 0 if none was stored.
func (s *Stable) LeasePromise() uint64 { return s.state().promise }

// SetLeasePromise stores what LeasePromise returns.
func (s *Stable) SetLeasePromise(millis uint64) error {
	return s.update(func(h *hardState) { h.promise = millis })
}

// Writing reports whether a write is in flight. Unlike the other methods, it never waits for one.
func (s *Stable) Writing() bool { return s.writing.Load() }

// Set stores the candidate of a vote together with its term. A vote that must not be given is
// refused with an error, and the node still runs.
func (s *Stable) Set(k, val []byte) error {
	if string(k) != keyVoteCandidate {
		return unknownKey(k)
	}
	if len(val) > maxCandidate {
		return fmt.Errorf("stable store: candidate name exceeds %d bytes", maxCandidate)
	}
	v := vote{s.staged.Load(), string(val)} // one goroutine of raft stores both parts
	if s.MayVote != nil {
		if err := s.MayVote(v.term, v.candidate); err != nil {
			return err
		}
	}
	return s.update(func(h *hardState) { h.vote = v })
}

// Get returns the candidate of the last vote, empty if there was none.
func (s *Stable) Get(k []byte) ([]byte, error) {
	if string(k) != keyVoteCandidate {
		return nil, unknownKey(k)
	}
	return []byte(s.state().vote.candidate), nil
}

// SetUint64 stores the current term. The term of a vote is remembered until its candidate comes.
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

// GetUint64 returns the current term or the term of the last vote, 0 if there is none.
func (s *Stable) GetUint64(k []byte) (uint64, error) {
	switch string(k) {
	case keyVoteTerm:
		return s.state().vote.term, nil
	case keyTerm:
		return s.Term(), nil
	}
	return 0, unknownKey(k)
}

// update changes the state and writes it, unless it is the same as before. The first write that
// fails stops the node and is the last one: the contents of the disk are unknown then, and the next
// sync may not report an error.
func (s *Stable) update(change func(h *hardState)) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	next := s.mu.state
	change(&next)
	if next == s.mu.state {
		return nil
	}
	began, err := clock.Mono(), errBroken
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
		s.Synced(clock.Mono() - began)
	}
	return nil
}

// Close closes the file, after a write that is in flight.
func (s *Stable) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.file.Close()
}
