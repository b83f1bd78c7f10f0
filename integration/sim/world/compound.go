//go:build linux

package world

import (
	"fmt"
	"strings"
	"time"
)

// compoundFaults are sequences of faults aimed at states that independent faults rarely reach.
var compoundFaults = []*fault{
	{name: "quorum shift", inject: func(f *injection) { f.shiftQuorum(f.victim(), f.losePower) }},
	{name: "quorum shift with a wiped disk", fits: replicated, inject: exclusive(func(f *injection) {
		f.shiftQuorum(f.victim(), (*server).wipe)
	})},
	{name: "quorum shift after a crash", inject: shiftQuorumAfterCrash},
	{name: "election interrupted", fits: replicated, inject: interruptElection},
	{name: "replica left behind", fits: replicated, inject: leaveBehind},
}

// shiftQuorum lets a bare majority commit writes, and then replaces it with a second majority that
// overlaps it in only one node, the pivot. The pivot has a slow disk and is stopped right after an
// acknowledgment, so the write survives only if the pivot had synced it (P1).
func (f *injection) shiftQuorum(pivot *server, stop func(s *server)) {
	const slow = 50 * time.Millisecond
	others, key := f.except(pivot), fmt.Sprint("shift:", f.rand.Uint64())
	f.rand.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	before, after := others[:len(others)/2], others[len(others)/2:]
	f.begin("from [%s] to [%s] through %s", names(before), names(after), pivot.ID)
	heal := cut(f.linksBetween(hostsOf(after...), append(hostsOf(before...), pivot.host)))
	time.Sleep(between(f.rand, time.Second, 3*time.Second))
	pivot.disk.Delay += slow
	acknowledged := f.admin("INCR", key) == nil
	for _, s := range before {
		f.losePower(s)
	}
	stop(pivot)
	pivot.disk.Delay -= slow
	heal()
	pivot.release()
	time.Sleep(failoverLimit)
	if m := f.master(); m != nil && acknowledged && !f.plan.lossy { // P1 has an exception for reverts
		if reply, err := m.query("INCR", key); err == nil && reply.Int() != 2 {
			f.Violation("P1", fmt.Sprintf("two increments of %s were acknowledged, but %s returned %v", key, m.ID, reply))
		}
	}
	f.hold()
	for _, s := range before {
		s.release()
	}
}

// shiftQuorumAfterCrash picks a pivot that has just restarted with unsynced files in the page
// cache. The load before the crash makes it create log segments.
func shiftQuorumAfterCrash(f *injection) {
	writes := 16
	go func() {
		for writes > 0 && f.fill(f.plan.segmentBytes/4) {
			writes--
		}
	}()
	s := f.duringSync()
	if writes = 0; s != nil {
		s.crash()
		s.release()
		f.shiftQuorum(s, f.losePower)
	}
}

// fill makes the log grow by the given size without growing the dataset. It reports whether the
// write was acknowledged.
func (c *cluster) fill(size int) bool {
	m := c.master()
	if m == nil {
		return false
	}
	_, err := m.query("SET", "absent", strings.Repeat("x", size), "XX")
	return err == nil
}

// interruptElection crashes the master, isolates its successor as soon as it wins the election, and
// restarts the voters, which must then remember their votes.
func interruptElection(f *injection) {
	m := f.master()
	if m == nil {
		return
	}
	m.crash()
	winner := f.elections.next(failoverLimit)
	m.release()
	if winner == nil {
		return
	}
	f.begin("%s has won", winner.ID)
	voters := f.except(winner)
	for _, s := range voters {
		f.losePower(s)
		s.release()
	}
	f.sever(f.linksBetween(hostsOf(winner), hostsOf(voters...)))
}

// leaveBehind cuts a replica off until the master has compacted the entries that it lacks. Its
// clients stay connected while it installs the snapshot.
func leaveBehind(f *injection) {
	m := f.master()
	if m == nil || len(f.servers) < 2 {
		return
	}
	s := pick(f.rand, f.except(m)...)
	f.begin("%s", s.ID)
	defer cut(f.linksBetween(hostsOf(s), hostsOf(f.except(s)...)))()
	f.hold()
	f.compactLog()
}

// compactLog tries to make the master discard all entries that it has now.
func (c *cluster) compactLog() {
	const writes = 16 // more than the minimum number of entries that compaction retains
	for range writes {
		if !c.fill(2 * int(c.plan.trailingBytes) / writes) {
			return
		}
	}
	_ = c.admin("RAFT", "SNAPSHOT") // one may already be in progress
}
