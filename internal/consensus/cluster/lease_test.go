package cluster

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

const ms = time.Millisecond

// at returns a timestamp in which both clocks read d.
func at(d time.Duration) timestamp { return timestamp{d, d} }

// leaseFixture holds an 80 ms lease and four peers, n2 to n5.
type leaseFixture struct {
	lease
	peers []*peer
}

func newLeaseFixture() *leaseFixture {
	l := &leaseFixture{peers: []*peer{{id: "n2", bit: 2}, {id: "n3", bit: 4}, {id: "n4", bit: 8}, {id: "n5", bit: 16}}}
	l.length = leaseLength(100 * ms)
	return l
}

// acked records an acknowledgment from the node with number n, such as 2 for n2.
func (l *leaseFixture) acked(n int, term uint64, sent timestamp) {
	l.recordAck(l.peers[n-2], term, sent)
}

// voters returns a quorum with one voter set per mask. In a mask, n1 is bit 0, n2 is bit 1, and so
// on.
func voters(masks ...uint64) *quorum {
	q := &quorum{}
	for i, mask := range masks {
		s := voterSet{index: uint64(i + 1), mask: mask}
		for ; mask != 0; mask &= mask - 1 {
			s.voters++
		}
		q.sets = append(q.sets, s)
	}
	return q
}

// P2: a lease starts at the send time of the append whose acknowledgment completes a quorum.
func TestLeaseStartsAtQuorumSendTime(t *testing.T) {
	for name, c := range map[string]struct {
		q     *quorum
		acks  map[int]int // send time in ms of the append that each node acknowledged
		until int         // expiry time in ms; 0 if there is no lease
	}{
		"none of three":                      {voters(7), nil, 0},
		"one of three":                       {voters(7), map[int]int{2: 10}, 90},
		"two of three, newest counts":        {voters(7), map[int]int{2: 10, 3: 30}, 110},
		"one of five":                        {voters(31), map[int]int{2: 10}, 0},
		"two of five, older counts":          {voters(31), map[int]int{2: 10, 4: 30}, 90},
		"four of five, second newest counts": {voters(31), map[int]int{2: 10, 3: 20, 4: 30, 5: 40}, 110},
		"only nonvoters":                     {voters(7), map[int]int{4: 10, 5: 10}, 0},
		"leader is a nonvoter, one of two":   {voters(6), map[int]int{2: 10}, 0},
		"leader is a nonvoter, both":         {voters(6), map[int]int{2: 10, 3: 30}, 90},
		"two configurations, one satisfied":  {voters(7, 25), map[int]int{2: 10, 3: 30}, 0},
		"two configurations, both":           {voters(7, 25), map[int]int{2: 10, 4: 30}, 90},
		"no configuration":                   {&quorum{}, map[int]int{2: 10}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLeaseFixture()
			for n, sent := range c.acks {
				l.acked(n, 3, at(time.Duration(sent)*ms))
			}
			l.renew(c.q, l.peers)
			end := time.Duration(c.until) * ms
			if got := l.validAt(at(end-1), 3, c.q); got != (c.until > 0) {
				t.Errorf("valid just before expiry: %v", got)
			}
			if l.validAt(at(end), 3, c.q) {
				t.Error("lease is valid at its expiry time")
			}
		})
	}
}

// P2: a lease expires as soon as either clock reaches the expiry time.
func TestLeaseExpiresByEitherClock(t *testing.T) {
	l, q := newLeaseFixture(), voters(7)
	l.acked(2, 3, at(10*ms))
	l.renew(q, l.peers)
	for now, want := range map[timestamp]bool{
		{89 * ms, 89 * ms}:       true,
		{time.Hour, 20 * ms}:     false, // suspended machine or clock jump
		{20 * ms, time.Hour}:     false,
		{-time.Hour, 100 * ms}:   false, // the boot clock jumped back
		{-time.Hour, 89 * ms}:    true,
		{90 * ms, 89 * ms}:       false,
		{89 * ms, 90 * ms}:       false,
		{time.Hour, time.Hour}:   false,
		{100 * ms, -1 * ms}:      false,
		{0, 0}:                   true,
		{10 * ms, 10*ms + 79*ms}: true,
	} {
		if got := l.validAt(now, 3, q); got != want {
			t.Errorf("at %v: %v", now, got)
		}
	}
	l.acked(2, 3, timestamp{-time.Hour, 50 * ms}) // sent after the jump
	l.renew(q, l.peers)
	if l.validAt(timestamp{60 * ms, 60 * ms}, 3, q) || !l.validAt(timestamp{10*ms - time.Hour, 60 * ms}, 3, q) {
		t.Error("the next append did not adopt the clock jump")
	}
}

// P2: a lease is invalid if any one of its conditions is not met.
func TestLeaseRequiresEveryCondition(t *testing.T) {
	q := voters(7)
	now := at(20 * ms)
	for name, f := range map[string]func(l *leaseFixture) (term uint64, q *quorum){
		"later term":            func(*leaseFixture) (uint64, *quorum) { return 4, q },
		"earlier term":          func(*leaseFixture) (uint64, *quorum) { return 2, q },
		"configuration changed": func(*leaseFixture) (uint64, *quorum) { return 3, voters(7) },
		"leases disabled":       func(l *leaseFixture) (uint64, *quorum) { l.length = 0; return 3, q },
		"withdrawn":             func(l *leaseFixture) (uint64, *quorum) { l.renew(nil, l.peers); return 3, q },
		"released":              func(l *leaseFixture) (uint64, *quorum) { l.release(3); return 3, q },
		"renewed after release": func(l *leaseFixture) (uint64, *quorum) {
			l.release(3)
			l.acked(3, 3, now)
			l.renew(q, l.peers)
			return 3, q
		},
		"later term released": func(l *leaseFixture) (uint64, *quorum) { l.release(5); l.release(4); return 3, q },
		"voter removed":       func(l *leaseFixture) (uint64, *quorum) { l.renew(q, l.peers[1:]); return 3, q },
	} {
		t.Run(name, func(t *testing.T) {
			l := newLeaseFixture()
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
	l, q := newLeaseFixture(), voters(7)
	l.acked(2, 3, at(10*ms))
	l.acked(3, 4, at(12*ms))
	l.acked(2, 3, at(50*ms)) // arrives late
	l.renew(q, l.peers)
	if l.validAt(at(20*ms), 3, q) || !l.validAt(at(91*ms), 4, q) || l.validAt(at(92*ms), 4, q) {
		t.Error("acknowledgments of different terms were mixed")
	}
	l.release(3) // releasing an earlier term has no effect
	if !l.validAt(at(20*ms), 4, q) {
		t.Error("releasing one term's lease released the next one's")
	}
}

// A late response does not shorten a lease that a later append has extended.
func TestLateResponseDoesNotShortenLease(t *testing.T) {
	l, q := newLeaseFixture(), voters(7)
	l.acked(2, 3, at(30*ms))
	l.acked(2, 3, at(10*ms))
	l.renew(q, l.peers)
	if !l.validAt(at(109*ms), 3, q) {
		t.Error("shortened")
	}
}

// A sole voter needs no acknowledgments, but can release its lease like any leader.
func TestSoleVoterHasLease(t *testing.T) {
	l, q := newLeaseFixture(), voters(1)
	if !l.validAt(at(time.Hour), 3, q) {
		t.Error("no lease")
	}
	l.release(3)
	if l.validAt(at(time.Hour), 3, q) {
		t.Error("released lease is still valid")
	}
}

// P2: for any election timeout, a lease timed by the slowest clock that the kernel allows expires
// before an election timeout timed by the fastest clock.
func TestLeaseToleratesClockDrift(t *testing.T) {
	const off = 0.1005
	for _, election := range []time.Duration{minElection, 50 * ms, 50*ms + 999*time.Microsecond, 250 * ms, 10 * time.Second} {
		lasts := float64(leaseLength(election)) / (1 - off)
		if others := float64(election.Truncate(ms)) / (1 + off); lasts > others || lasts < 0.95*others {
			t.Errorf("election timeout %v: lease and promise differ by %v", election, time.Duration(lasts-others))
		}
	}
}

// leaseNode returns n1 of a three-node cluster with an 80 ms lease. Both n2 and n3 have made the
// lease promise.
func leaseNode(t *testing.T) *Node {
	t.Helper()
	n, _ := idleNode(t)
	n.lease.length = leaseLength(n.cfg.ElectionTimeout)
	for i, id := range []string{"n2", "n3"} {
		n.roster.peer(id).recordPromise(peerPromise{process: [16]byte{byte(i + 1)}, election: n.cfg.ElectionTimeout})
		n.roster.peer(id).setRaftProcess([16]byte{byte(i + 1)})
	}
	return n
}

// renewed reports whether n1 has a lease in term 3 after n2 acknowledges an append. The meanwhile
// callback runs while the append is in flight.
func renewed(n *Node, meanwhile func(n2 *peer)) bool {
	p := n.roster.peer("n2")
	c := n.lease.claim(p)
	meanwhile(p)
	n.lease.acknowledged(c, 3)
	return n.lease.validAt(n.lease.now(), 3, n.roster.quorum.Load())
}

// P2: an acknowledgment counts only if the process that sent it is known to make the lease promise
// with the same election timeout.
func TestAcksFromUnknownProcessesDoNotCount(t *testing.T) {
	if n := leaseNode(t); !renewed(n, func(*peer) {}) {
		t.Fatal("no lease in the normal case")
	}
	if renewed(leaseNode(t), func(p *peer) {
		p.recordPromise(peerPromise{process: [16]byte{9}, election: 100 * ms})
		p.setRaftProcess([16]byte{9})
	}) {
		t.Error("acknowledgment counted although the process was replaced")
	}
	fine := peerPromise{process: [16]byte{1}, election: 100 * ms}
	other, slow := fine, fine
	other.process, slow.election = [16]byte{9}, 101*ms
	for name, f := range map[string]func(n2 *peer){
		"different Raft process":           func(p *peer) { p.setRaftProcess(other.process) },
		"different reporting process":      func(p *peer) { p.recordPromise(other) },
		"different election timeout":       func(p *peer) { p.recordPromise(slow) },
		"no Raft connection yet":           func(p *peer) { p.setRaftProcess([16]byte{}) },
		"no report and no Raft connection": func(p *peer) { p.recordPromise(peerPromise{}); p.setRaftProcess([16]byte{}) },
	} {
		t.Run(name, func(t *testing.T) {
			if renewed(leaseNode(t), f) {
				t.Error("acknowledgment counted after a change in flight")
			}
			n := leaseNode(t)
			f(n.roster.peer("n2"))
			if renewed(n, func(*peer) {}) {
				t.Error("acknowledgment counted after an earlier change")
			}
		})
	}
}

// There is no lease while any voter's promise is unknown or has a different election timeout.
func TestLeaseNeedsEveryVotersPromise(t *testing.T) {
	for want, reported := range map[string]peerPromise{
		"n3 has not responded yet":            {},
		"n3 has an election timeout of 250ms": {process: [16]byte{1}, election: 250 * ms},
		"":                                    {process: [16]byte{1}, election: 100 * ms},
	} {
		n := leaseNode(t)
		n.roster.peer("n3").recordPromise(reported)
		if got := n.lease.missingPromise(n.roster.quorum.Load()); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
		if got := renewed(n, func(*peer) {}); got != (want == "") {
			t.Errorf("%q: has lease = %v", want, got)
		}
	}
	n := leaseNode(t)
	n.roster.onConfiguration(2, raft.Configuration{Servers: []raft.Server{{ID: "n1"}, {ID: "n2"}, {ID: "n4"}}})
	if got := n.lease.missingPromise(n.roster.quorum.Load()); got != "n4 has not responded yet" {
		t.Errorf("a new voter: %q", got)
	}
	if got := n.lease.missingPromise(nil); got == "" {
		t.Error("missing configuration was not reported")
	}
}

// A ping response carries the peer's election timeout, which is how long it promises not to vote.
func TestPingsCarryLeasePromises(t *testing.T) {
	l, c := testLink(t)
	for election, want := range map[time.Duration]string{100 * ms: "", 250 * ms: "has an election timeout of 250ms"} {
		l.ping(c.Boot())
		respond(t, l, &report{election: election})
		if got := l.peer.missingPromise(100 * ms); got != want {
			t.Errorf("%v: got %q, want %q", election, got, want)
		}
	}
}
