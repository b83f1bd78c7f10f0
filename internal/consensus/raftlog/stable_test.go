package raftlog

import (
	"errors"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func mustStable(t *testing.T, dir string) *Stable {
	t.Helper()
	s, err := OpenStable(dir, nil, func(error) {})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// read returns the vote through the raft.StableStore interface.
func (s *Stable) read(t *testing.T) (term uint64, candidate string) {
	t.Helper()
	term, err := s.GetUint64([]byte(keyVoteTerm))
	if err != nil {
		t.Fatal(err)
	}
	c, err := s.Get([]byte(keyVoteCandidate))
	if err != nil {
		t.Fatal(err)
	}
	return term, string(c)
}

// Raft stores a vote in two steps. A crash between them leaves the old vote intact and never pairs
// the new term with the old candidate.
func TestVoteIsStoredAtomically(t *testing.T) {
	dir := t.TempDir()
	s := mustStable(t, dir)
	must(t, s.SetUint64([]byte(keyTerm), 5))
	must(t, s.SetUint64([]byte(keyVoteTerm), 4))
	must(t, s.Set([]byte(keyVoteCandidate), []byte("n1")))
	must(t, s.SetUint64([]byte(keyVoteTerm), 5)) // crash after this step
	must(t, s.Close())

	s = mustStable(t, dir)
	if term, cand := s.read(t); term != 4 || cand != "n1" {
		t.Fatalf("vote is %d for %q, want the old one", term, cand)
	}
	must(t, s.SetUint64([]byte(keyVoteTerm), 5))
	must(t, s.Set([]byte(keyVoteCandidate), []byte("n2")))
	if term, cand := s.read(t); term != 5 || cand != "n2" {
		t.Errorf("vote is %d for %q", term, cand)
	}
	must(t, s.Close())
	s = mustStable(t, dir)
	defer s.Close()
	if term, cand := s.read(t); term != 5 || cand != "n2" {
		t.Errorf("after reopening the vote is %d for %q", term, cand)
	}
}

func TestCurrentTermIsDurableOnReturn(t *testing.T) {
	dir := t.TempDir()
	s := mustStable(t, dir)
	must(t, s.SetUint64([]byte(keyTerm), 41))
	must(t, s.Close())
	s = mustStable(t, dir)
	defer s.Close()
	if term, err := s.GetUint64([]byte(keyTerm)); err != nil || term != 41 {
		t.Errorf("term %d, %v", term, err)
	}
}

// A vote ahead of the current term is impossible, so the store refuses to open.
func TestVoteAheadOfTermIsRejected(t *testing.T) {
	dir := t.TempDir()
	s := mustStable(t, dir)
	must(t, s.SetUint64([]byte(keyTerm), 3))
	must(t, s.SetUint64([]byte(keyVoteTerm), 9))
	must(t, s.Set([]byte(keyVoteCandidate), []byte("n1")))
	must(t, s.Close())
	if _, err := OpenStable(dir, nil, func(error) {}); err == nil || !strings.Contains(err.Error(), "term") {
		t.Errorf("got %v", err)
	}
}

// An election costs one sync for the term and one for the vote. Storing the same value again needs
// no sync. Neither write changes the lease promise.
func TestTermAndVoteCostOneSyncEach(t *testing.T) {
	dir := t.TempDir()
	s := mustStable(t, dir)
	must(t, s.SetLeasePromise(250))
	syncs := 0
	s.Synced = func(time.Duration) { syncs++ }
	for range 2 {
		must(t, s.SetUint64([]byte(keyTerm), 3))
		must(t, s.SetUint64([]byte(keyVoteTerm), 3))
		must(t, s.Set([]byte(keyVoteCandidate), []byte("n1")))
	}
	if syncs != 2 {
		t.Errorf("%d syncs, want 2", syncs)
	}
	must(t, s.Close())
	s = mustStable(t, dir)
	defer s.Close()
	if got, want := s.state(), (hardState{3, vote{3, "n1"}, 250}); got != want {
		t.Errorf("got %v, want %v", got, want)
	}
}

// A truncated stable file is an error. It must not make the node believe that it never voted (P1).
func TestTruncatedStableFileIsRejected(t *testing.T) {
	dir := t.TempDir()
	must(t, mustStable(t, dir).Close())
	for _, size := range []int64{hardStateBytes, crc32.Size, 0} {
		must(t, os.Truncate(filepath.Join(dir, stableFile), size))
		if _, err := OpenStable(dir, nil, func(error) {}); !errors.Is(err, ErrCorrupt) {
			t.Errorf("%d bytes: got %v", size, err)
		}
	}
}

// A failure to store the term stops the node and terminates Raft's goroutine, which would otherwise
// panic.
func TestFailedTermStopsTheNode(t *testing.T) {
	var failed error
	s, err := OpenStable(t.TempDir(), nil, func(err error) { failed = err })
	must(t, err)
	must(t, s.Close()) // every write fails from here on
	s.started.Store(true)
	returned, ended := false, make(chan struct{})
	go func() {
		defer close(ended)
		_ = s.SetUint64([]byte(keyTerm), 2)
		returned = true
	}()
	<-ended
	if returned || failed == nil {
		t.Errorf("returned %v, failed with %v", returned, failed)
	}
	if err := s.Set([]byte(keyVoteCandidate), []byte("n1")); err == nil {
		t.Error("a failed vote write returned no error")
	}
}

// After one failed write all later ones fail, even if the disk recovers, because its contents are
// unknown (P1).
func TestNothingIsStoredAfterAFailure(t *testing.T) {
	dir := t.TempDir()
	s := mustStable(t, dir)
	must(t, s.SetUint64([]byte(keyTerm), 2))
	must(t, s.Close())
	if s.SetUint64([]byte(keyTerm), 3) == nil {
		t.Fatal("a write to a closed file succeeded")
	}
	back, err := openRecordFile(filepath.Join(dir, stableFile), nil)
	must(t, err)
	s.mu.file = back
	defer s.Close()
	must(t, s.SetUint64([]byte(keyVoteTerm), 2)) // only buffered
	if s.Set([]byte(keyVoteCandidate), []byte("n1")) == nil || s.SetUint64([]byte(keyTerm), 3) == nil || s.SetLeasePromise(1) == nil {
		t.Error("a write succeeded after a failure")
	}
	if term, cand := s.read(t); term != 0 || cand != "" {
		t.Errorf("vote is %d for %q", term, cand)
	}
}
