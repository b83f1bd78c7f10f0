package leadership

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/host"
	"github.com/holdfast/holdfast/internal/consensus/roster"
	"github.com/holdfast/holdfast/internal/testkit/idlenode"
)

const ms = time.Millisecond

// at returns a timestamp in which all clocks read d.
func at(d time.Duration) timestamp { return timestamp{d, d, d} }

// leaseFixture holds n1's 80 ms lease. Its peers are n2 to n5.
type leaseFixture struct {
	*Lease
	peers []*roster.Peer
}

func newLeaseFixture(t *testing.T) *leaseFixture {
	t.Helper()
	n := idlenode.New(t)
	l := &leaseFixture{Lease: &Lease{host: n.Host, roster: n.Roster, length: leaseLength(idlenode.Election)}}
	l.voters(7)
	l.peers = n.Roster.Others()
	return l
}

// acked records an acknowledgment from the node with number n, such as 2 for n2.
func (l *leaseFixture) acked(n int, term uint64, sent timestamp) {
	l.recordAck(l.peers[n-2], term, sent)
}

// voters makes the roster's quorum consist of one configuration per mask, and returns it. In a
// mask, n1 is bit 0, n2 is bit 1, and so on. The other nodes are nonvoters.
func (l *leaseFixture) voters(masks ...uint64) *roster.Quorum {
	l.roster.OnTruncate(1)
	for i, mask := range masks {
		c := idlenode.Voters("n1", "n2", "n3", "n4", "n5")
		for bit := range c.Servers {
			if mask&(1<<bit) == 0 {
				c.Servers[bit].Suffrage = raft.Nonvoter
			}
		}
		l.roster.OnConfiguration(uint64(i+1), c)
	}
	return l.roster.Quorum()
}

// P2: a lease starts at the send time of the append whose acknowledgment completes a quorum.
func TestLeaseStartsAtQuorumSendTime(t *testing.T) {
	for name, c := range map[string]struct {
		voters []uint64
		acks   map[int]int // send time in ms of the append that each node acknowledged
		until  int         // expiry time in ms; 0 if there is no lease
	}{
		"none of three":                      {[]uint64{7}, nil, 0},
		"one of three":                       {[]uint64{7}, map[int]int{2: 10}, 90},
		"two of three, newest counts":        {[]uint64{7}, map[int]int{2: 10, 3: 30}, 110},
		"one of five":                        {[]uint64{31}, map[int]int{2: 10}, 0},
		"two of five, older counts":          {[]uint64{31}, map[int]int{2: 10, 4: 30}, 90},
		"four of five, second newest counts": {[]uint64{31}, map[int]int{2: 10, 3: 20, 4: 30, 5: 40}, 110},
		"only nonvoters":                     {[]uint64{7}, map[int]int{4: 10, 5: 10}, 0},
		"leader is a nonvoter, one of two":   {[]uint64{6}, map[int]int{2: 10}, 0},
		"leader is a nonvoter, both":         {[]uint64{6}, map[int]int{2: 10, 3: 30}, 90},
		"two configurations, one satisfied":  {[]uint64{7, 25}, map[int]int{2: 10, 3: 30}, 0},
		"two configurations, both":           {[]uint64{7, 25}, map[int]int{2: 10, 4: 30}, 90},
		"no configuration":                   {nil, map[int]int{2: 10}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLeaseFixture(t)
			q := l.voters(c.voters...)
			for n, sent := range c.acks {
				l.acked(n, 3, at(time.Duration(sent)*ms))
			}
			l.renew(q, l.peers)
			end := time.Duration(c.until) * ms
			if got := l.validAt(at(end-1), 3, q); got != (c.until > 0) {
				t.Errorf("valid just before expiry: %v", got)
			}
			if l.validAt(at(end), 3, q) {
				t.Error("lease is valid at its expiry time")
			}
		})
	}
}

// P2: a lease expires as soon as any clock reaches the expiry time.
func TestLeaseExpiresByAnyClock(t *testing.T) {
	l := newLeaseFixture(t)
	q := l.voters(7)
	l.acked(2, 3, at(10*ms))
	l.renew(q, l.peers)
	for now, want := range map[timestamp]bool{
		{20 * ms, 20 * ms, time.Hour}:  false, // resumed by a hypervisor
		{20 * ms, 20 * ms, -time.Hour}: false,
		{89 * ms, 89 * ms, 0}:          true,
		{time.Hour, 20 * ms, 0}:        false, // suspended machine or clock jump
		{20 * ms, time.Hour, 0}:        false,
		{-time.Hour, 100 * ms, 0}:      false, // the boot clock jumped back
		{-time.Hour, 89 * ms, 0}:       true,
		{90 * ms, 89 * ms, 0}:          false,
		{89 * ms, 90 * ms, 0}:          false,
		{time.Hour, time.Hour, 0}:      false,
		{100 * ms, -1 * ms, 0}:         false,
		{0, 0, 0}:                      true,
		{10 * ms, 10*ms + 79*ms, 0}:    true,
	} {
		if got := l.validAt(now, 3, q); got != want {
			t.Errorf("at %v: %v", now, got)
		}
	}
	l.acked(2, 3, timestamp{-time.Hour, 50 * ms, 0}) // sent after the jump
	l.renew(q, l.peers)
	if l.validAt(timestamp{60 * ms, 60 * ms, 0}, 3, q) || !l.validAt(timestamp{10*ms - time.Hour, 60 * ms, 0}, 3, q) {
		t.Error("the next append did not adopt the clock jump")
	}
}

// P2: a lease is invalid if any one of its conditions is not met.
func TestLeaseRequiresEveryCondition(t *testing.T) {
	var q *roster.Quorum
	now := at(20 * ms)
	for name, f := range map[string]func(l *leaseFixture) (term uint64, q *roster.Quorum){
		"later term":            func(*leaseFixture) (uint64, *roster.Quorum) { return 4, q },
		"earlier term":          func(*leaseFixture) (uint64, *roster.Quorum) { return 2, q },
		"configuration changed": func(l *leaseFixture) (uint64, *roster.Quorum) { return 3, l.voters(7) },
		"leases disabled":       func(l *leaseFixture) (uint64, *roster.Quorum) { l.length = 0; return 3, q },
		"withdrawn":             func(l *leaseFixture) (uint64, *roster.Quorum) { l.renew(nil, l.peers); return 3, q },
		"released":              func(l *leaseFixture) (uint64, *roster.Quorum) { l.release(host.Position{Term: 3}); return 3, q },
		"renewed after release": func(l *leaseFixture) (uint64, *roster.Quorum) {
			l.release(host.Position{Term: 3})
			l.acked(3, 3, now)
			l.renew(q, l.peers)
			return 3, q
		},
		"later term released": func(l *leaseFixture) (uint64, *roster.Quorum) {
			l.release(host.Position{Term: 5})
			l.release(host.Position{Term: 4})
			return 3, q
		},
		"voter removed": func(l *leaseFixture) (uint64, *roster.Quorum) { l.renew(q, l.peers[1:]); return 3, q },
	} {
		t.Run(name, func(t *testing.T) {
			l := newLeaseFixture(t)
			q = l.voters(7)
			l.acked(2, 3, at(10*ms))
			l.renew(q, l.peers)
			if !l.validAt(now, 3, q) {
				t.Fatal("lease is not valid initially")
			}
			if term, q := f(l); l.validAt(now, term, q) {
				t.Error("lease is still valid")
			}
		})
	}
}

// P2: an acknowledgment counts only in its own term.
func TestAcksCountOnlyInTheirTerm(t *testing.T) {
	l := newLeaseFixture(t)
	q := l.voters(7)
	l.acked(2, 3, at(10*ms))
	l.acked(3, 4, at(12*ms))
	l.acked(2, 3, at(50*ms)) // arrives late
	l.renew(q, l.peers)
	if l.validAt(at(20*ms), 3, q) || !l.validAt(at(91*ms), 4, q) || l.validAt(at(92*ms), 4, q) {
		t.Error("acknowledgments of different terms were mixed")
	}
	l.release(host.Position{Term: 3}) // releasing an earlier term has no effect
	if !l.validAt(at(20*ms), 4, q) {
		t.Error("releasing one term's lease released the next one's")
	}
}

// A late response does not shorten a lease that a later append has extended.
func TestLateResponseDoesNotShortenLease(t *testing.T) {
	l := newLeaseFixture(t)
	q := l.voters(7)
	l.acked(2, 3, at(30*ms))
	l.acked(2, 3, at(10*ms))
	l.renew(q, l.peers)
	if !l.validAt(at(109*ms), 3, q) {
		t.Error("shortened")
	}
}

// A sole voter needs no acknowledgments, but can release its lease like any leader.
func TestSoleVoterHasLease(t *testing.T) {
	l := newLeaseFixture(t)
	q := l.voters(1)
	if !l.validAt(at(time.Hour), 3, q) {
		t.Error("no lease")
	}
	l.release(host.Position{Term: 3})
	if l.validAt(at(time.Hour), 3, q) {
		t.Error("released lease is still valid")
	}
}

// P2: for any election timeout, a lease timed by the slowest clock that the kernel allows expires
// before an election timeout timed by the fastest clock.
func TestLeaseToleratesClockDrift(t *testing.T) {
	const off = 0.1005
	for _, election := range []time.Duration{20 * ms, 50 * ms, 50*ms + 999*time.Microsecond, 250 * ms, 10 * time.Second} {
		lasts := float64(leaseLength(election)) / (1 - off)
		if others := float64(election.Truncate(ms)) / (1 + off); lasts > others || lasts < 0.95*others {
			t.Errorf("election timeout %v: lease and promise differ by %v", election, time.Duration(lasts-others))
		}
	}
}

// promise is the part of a report that makes the lease promise.
func promise(process byte, election time.Duration) roster.Report {
	return roster.Report{Instance: [16]byte{process}, Election: election}
}

// promised returns the lease of a three-node cluster in which n2 and n3 have made the promise.
func promised(t *testing.T) *leaseFixture {
	t.Helper()
	l := newLeaseFixture(t)
	for i, p := range l.peers[:2] {
		p.RecordReport(promise(byte(i+1), 100*ms), 0, 1)
		l.Dialed(p, [16]byte{byte(i + 1)})
	}
	return l
}

// renewed reports whether n1 has a lease in term 3 after n2 acknowledges an append. The meanwhile
// callback runs while the append is in flight.
func (l *leaseFixture) renewed(meanwhile func(l *leaseFixture, n2 *roster.Peer)) bool {
	c := l.Claim(l.peers[0])
	meanwhile(l, l.peers[0])
	l.Acknowledged(c, 3)
	return l.validAt(c.sent, 3, l.roster.Quorum())
}

func nothing(*leaseFixture, *roster.Peer) {}

// P2: an acknowledgment counts only if the process that sent it is known to make the lease promise
// for at least the leader's election timeout.
func TestAcksFromUnknownProcessesDoNotCount(t *testing.T) {
	if !promised(t).renewed(nothing) {
		t.Fatal("no lease in the normal case")
	}
	if promised(t).renewed(func(l *leaseFixture, p *roster.Peer) {
		p.RecordReport(promise(9, 100*ms), 0, 1)
		l.Dialed(p, [16]byte{9})
	}) {
		t.Error("acknowledgment counted although the process was replaced")
	}
	for name, f := range map[string]func(l *leaseFixture, n2 *roster.Peer){
		"different Raft process":      func(l *leaseFixture, p *roster.Peer) { l.Dialed(p, [16]byte{9}) },
		"different reporting process": func(_ *leaseFixture, p *roster.Peer) { p.RecordReport(promise(9, 100*ms), 0, 1) },
		"shorter election timeout":    func(_ *leaseFixture, p *roster.Peer) { p.RecordReport(promise(1, 99*ms), 0, 1) },
		"no Raft connection yet":      func(_ *leaseFixture, p *roster.Peer) { roster.State[raftProcess](p).instance.Store(nil) },
		"no report and no Raft connection": func(_ *leaseFixture, p *roster.Peer) {
			p.RecordReport(roster.Report{}, 0, 0)
			roster.State[raftProcess](p).instance.Store(nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			if promised(t).renewed(f) {
				t.Error("acknowledgment counted after a change in flight")
			}
			l := promised(t)
			f(l, l.peers[0])
			if l.renewed(nothing) {
				t.Error("acknowledgment counted after an earlier change")
			}
		})
	}
}

// The promises of a quorum are enough, whatever the remaining voter has reported.
func TestLeaseNeedsOnlyQuorumOfPromises(t *testing.T) {
	for _, reported := range []roster.Report{{}, promise(2, 50*ms), promise(2, 250*ms)} {
		l := promised(t)
		l.peers[1].RecordReport(reported, 0, 1)
		if !l.renewed(nothing) {
			t.Errorf("no lease if n3 reports an election timeout of %v", reported.Election)
		}
	}
}

// P2: a released lease resumes only once an entry past the waiver is committed.
func TestLeaseResumesPastWaiver(t *testing.T) {
	l := newLeaseFixture(t)
	l.release(host.Position{Term: 3, Index: 20})
	for committed, want := range map[uint64]bool{19: true, 20: true, 21: false} {
		if got := l.isReleased(3, committed); got != want {
			t.Errorf("commit index %d: released = %v", committed, got)
		}
	}
}
