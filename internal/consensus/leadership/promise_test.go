package leadership

import (
	"bytes"
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/host"
	"github.com/holdfast/holdfast/internal/consensus/peerconn"
	"github.com/holdfast/holdfast/internal/consensus/raftlog"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/idlenode"
)

// P2: no vote is granted within an election timeout of startup or of the last leader contact, or
// while a previous process's promise may still be in effect.
func TestLeasePromiseForbidsVotes(t *testing.T) {
	const election = 100 * ms
	for name, c := range map[string]struct {
		first, now, silent time.Duration
		want               bool
	}{
		"no contact, long after startup":   {election, time.Second, time.Hour, false},
		"contact within the timeout":       {election, time.Hour, 99 * ms, true},
		"contact a timeout ago":            {election, time.Hour, election, false},
		"just started":                     {election, 99 * ms, time.Hour, true},
		"started a timeout ago":            {election, election, time.Hour, false},
		"inherited longer promise":         {time.Second, 999 * ms, time.Hour, true},
		"inherited longer promise expired": {time.Second, time.Second, time.Hour, false},
	} {
		p := &Promise{opened: time.Minute}
		p.mu.startup = c.first
		if got := p.forbids(time.Minute+c.now, c.silent, election); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

// P2: a handover waives the promise only for the term after the released lease, and only for the
// handover candidate.
func TestHandoverWaivesPromiseForOneTerm(t *testing.T) {
	p := &Promise{}
	if p.waived(vote{1, "n1"}, "n2", 20) || p.MayCampaign(2, 20) {
		t.Error("promise waived without a handover")
	}
	p.recordWaiver(host.Position{Term: 7, Index: 20})
	p.recordWaiver(host.Position{Term: 5, Index: 20}) // delayed message
	if p.MayCampaign(8, 21) || p.waived(vote{8, "n1"}, "n1", 21) {
		t.Error("promise waived although the log has grown past the waiver")
	}
	for term, want := range map[uint64]bool{6: false, 7: false, 8: true, 9: false} {
		if p.waived(vote{term, "n1"}, "n1", 20) != want || p.MayCampaign(term, 20) != want {
			t.Errorf("own vote in term %d: %v", term, !want)
		}
		if p.waived(vote{term, "n2"}, "n1", 20) {
			t.Errorf("promise waived for another candidate in term %d", term)
		}
	}
	p.RecordVoteRequest(&raft.RequestVoteRequest{RPCHeader: raft.RPCHeader{Addr: []byte("n3")}, Term: 8})
	if p.waived(vote{8, "n3"}, "n1", 20) {
		t.Error("promise waived for an ordinary election")
	}
	p.RecordVoteRequest(&raft.RequestVoteRequest{RPCHeader: raft.RPCHeader{Addr: []byte("n3")}, Term: 8, LeadershipTransfer: true})
	for v, want := range map[vote]bool{{8, "n3"}: true, {9, "n3"}: false, {8, "n4"}: false, {8, "n2"}: false} {
		if p.waived(v, "n1", 20) != want {
			t.Errorf("vote %v: %v", v, !want)
		}
	}
	p.RecordVoteRequest(&raft.RequestVoteRequest{Candidate: []byte("n4"), Term: 9, LeadershipTransfer: true}) //nolint:staticcheck // Raft's fallback
	if !p.waived(vote{9, "n4"}, "n1", 20) {
		t.Error("promise not waived for a candidate without an address")
	}
}

// A withheld vote is not stored, is not a storage failure, and can be granted later.
func TestWithheldVoteIsNotStored(t *testing.T) {
	s, err := raftlog.OpenStable(testkit.MemoryDir(t), nil, func(err error) { t.Errorf("reported as fatal: %v", err) })
	must(t, err)
	defer s.Close()
	var calls []vote
	withhold := true
	s.MayVote = func(term uint64, candidate string) error {
		calls = append(calls, vote{term, candidate})
		if withhold {
			return errPromised
		}
		return nil
	}
	stores := func(want error, v vote) { // stores a vote with the same calls as Raft
		t.Helper()
		must(t, s.SetUint64([]byte("LastVoteTerm"), v.term))
		if err := s.Set([]byte("LastVoteCand"), []byte(v.candidate)); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
	must(t, s.SetTerm(5))
	stores(errPromised, vote{5, "n2"})
	if term, candidate := s.Vote(); term != 0 || candidate != "" {
		t.Errorf("stored vote: term %d for %q", term, candidate)
	}
	withhold = false
	stores(nil, vote{6, "n3"})
	if term, candidate := s.Vote(); term != 6 || candidate != "n3" {
		t.Errorf("stored vote: term %d for %q", term, candidate)
	}
	if len(calls) != 2 || calls[0] != (vote{5, "n2"}) || calls[1] != (vote{6, "n3"}) {
		t.Errorf("MayVote was called for %v", calls)
	}
}

// restarted returns the promise of a new process with the given election timeout.
func restarted(t *testing.T, stable *raftlog.Stable, election time.Duration) *Promise {
	t.Helper()
	p := NewPromise(host.New(host.Config{ID: "n1", ElectionTimeout: election}))
	must(t, p.Load(stable))
	return p
}

// P2: a shorter election timeout takes effect only at the first vote, however often the node
// restarts. A longer one takes effect immediately.
func TestNewElectionTimeoutDoesNotShortenPromise(t *testing.T) {
	dir := testkit.MemoryDir(t)
	restart := func(election, want time.Duration, then func(p *Promise)) {
		t.Helper()
		stable, err := raftlog.OpenStable(dir, nil, func(err error) { t.Error(err) })
		must(t, err)
		defer stable.Close()
		p := restarted(t, stable, election)
		if got := p.mu.startup; got != want {
			t.Errorf("votes withheld for %v, want %v", got, want)
		}
		if then != nil {
			then(p)
		}
	}
	restart(300*ms, 300*ms, nil)
	restart(2*time.Second, 2*time.Second, nil)
	restart(100*ms, 2*time.Second, nil)
	restart(100*ms, 2*time.Second, func(p *Promise) {
		if !p.dropInherited(100*ms) || p.dropInherited(100*ms) {
			t.Error("the inherited promise was not dropped exactly once")
		}
		must(t, p.stable.SetLeasePromise(100)) // as MayVote does
	})
	restart(100*ms, 100*ms, nil)
}

// P2: the startup promise is measured from the time the directory was locked, because a previous
// process may have heard from a leader until then.
func TestPromiseStartsAtDirectoryLock(t *testing.T) {
	p := restarted(t, raftlog.MemoryStable(), 100*ms)
	p.opened = 0 // simulate a long wait for the lock
	before := clock.Mono()
	must(t, p.Load(p.stable))
	if p.opened < before || !p.forbids(before+99*ms, time.Hour, 100*ms) {
		t.Errorf("promise starts at %v, directory was locked at %v", p.opened, before)
	}
}

func TestNoVoteBeforeRaftRuns(t *testing.T) {
	p := restarted(t, raftlog.MemoryStable(), 100*ms)
	p.opened -= time.Hour
	if err := p.MayVote(3, "n2"); !errors.Is(err, errPromised) {
		t.Errorf("got %v", err)
	}
	if p.Withheld() != 1 {
		t.Error("withheld vote was not counted")
	}
}

// P7: a malformed release message closes the connection and has no effect.
func TestMalformedReleaseIsIgnored(t *testing.T) {
	n := idlenode.New(t)
	p := NewPromise(n.Host)
	for name, sent := range map[string][]byte{
		"nothing": nil, "short": {0, 3, 0, 0, 9}, "long": append([]byte{0, 9}, make([]byte, 9)...), "empty": {0, 0}, "truncated": {0, 8, 1, 2},
	} {
		near, far := net.Pipe()
		go func() {
			_, _ = near.Write(sent)
			_ = near.Close()
		}()
		n.Net.Responder(p.HandleRelease)(&peerconn.Conn{Conn: far, Remote: peerconn.Hello{From: "n2"}})
		if p.mu.waiver.Term != 0 {
			t.Errorf("%s: recorded a release for term %d", name, p.mu.waiver.Term)
		}
	}
	near, far := net.Pipe()
	got := make(chan []byte, 1)
	go func() {
		_, _ = near.Write([]byte{0, 8, 0, 0, 0, 0, 0, 0, 0, 7})
		response, _ := io.ReadAll(near)
		got <- response
	}()
	n.Net.Responder(p.HandleRelease)(&peerconn.Conn{Conn: far, Remote: peerconn.Hello{From: "n2"}})
	if response := <-got; !p.MayCampaign(8, 1<<40) || !bytes.Equal(response, []byte{0, 1, 1}) {
		t.Errorf("term %d, response %x", p.mu.waiver.Term, response)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
