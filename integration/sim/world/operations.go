//go:build linux

package world

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
)

// operations are the procedures of docs/guides, which an operator performs while other faults
// continue.
var operations = []*fault{
	{name: "handover", fits: replicated, inject: func(f *injection) {
		command := pick(f.rand, []string{"FAILOVER"}, []string{"RAFT", "TRANSFER"}, []string{"RAFT", "TRANSFER", f.victim().ID})
		f.begin("%s", strings.Join(command, " "))
		_ = f.admin(command...) // may be rejected
	}},
	{name: "snapshot", inject: func(f *injection) {
		s := f.victim()
		f.begin("%s", s.ID)
		_ = s.admin("BGSAVE") // the node may be down
	}},
	{name: "wiped disk", fits: replicated, inject: exclusive(wipeDisk)},
	{name: "node added and removed", fits: manual, inject: exclusive(func(f *injection) {
		f.begin("%s", f.join().ID)
		f.eventually("the new node to become a voter", f.complete)
		f.hold()
		f.remove(f.victim())
	})},
	{name: "read replica added and removed", inject: exclusive(readReplica)},
	{name: "rolling upgrade", fits: func(p *plan) bool { return p.oldRelease }, inject: exclusive(upgrade)},
}

func manual(p *plan) bool { return !p.autopilot }

// exclusive wraps an operation that must not overlap with another such operation. It starts only if
// every node is a ready voter, and ends when that is true again.
func exclusive(operation func(f *injection)) func(f *injection) {
	return func(f *injection) {
		if f.changing || f.wrongTime && !f.plan.wrongClocks {
			return
		}
		f.changing = true
		defer func() { f.changing = false }()
		if f.complete() == nil {
			operation(f)
			awaitFreshStatus()
			f.eventually("every node to be a ready voter after: "+f.name, f.complete)
		}
	}
}

// awaitFreshStatus waits until status, which is cached, reflects what has happened so far.
func awaitFreshStatus() { time.Sleep(2 * time.Second) }

// succeededOr returns err, unless its text shows that an earlier attempt has succeeded.
func succeededOr(err error, text string) error {
	if err != nil && strings.Contains(err.Error(), text) {
		return nil
	}
	return err
}

// eventually is like await for a condition that other faults may delay until they end.
func (w *world) eventually(what string, check func() error) {
	const afterFaults = 4 * time.Minute // for the longest fault, and for the recovery from it
	w.await("P8", what, max(0, w.faultsEnd-clock.Mono())+afterFaults, check)
}

func wipeDisk(f *injection) { f.takeDown((*server).wipe, f.victim()) }

// wipe is like losePower, but the disk is replaced with an empty one.
func (s *server) wipe() {
	s.host.PowerOff()
	s.crash()
	s.cluster.must(s.disk.Wipe())
	s.failure = nil
	s.listMember()
}

// listMember makes sure that the node's configuration lists another member, which an empty node
// needs to find its cluster.
func (s *server) listMember() {
	listed := func(other *server) bool {
		return strings.Contains(strings.Join(s.directives, " "), other.addr(raftPort))
	}
	if !slices.ContainsFunc(s.cluster.except(s), listed) {
		s.configureToJoin()
	}
}

func (s *server) configureToJoin() {
	var addrs []string
	for _, other := range s.cluster.except(s) {
		addrs = append(addrs, other.addr(raftPort))
	}
	s.directives = []string{"raft-announce " + s.addr(raftPort), "join " + strings.Join(addrs, ",")}
}

// join starts a new node that asks to join the cluster.
func (c *cluster) join(directives ...string) *server {
	s := c.addServer()
	s.oldRelease = slices.ContainsFunc(c.servers, func(s *server) bool { return s.oldRelease })
	s.configureToJoin()
	s.directives = append(s.directives, directives...)
	s.start()
	return s
}

// readReplica checks that a read replica gets no vote, even after it has lost its disk.
func readReplica(f *injection) {
	s := f.join("read-replica yes")
	f.begin("%s", s.ID)
	check := func() {
		f.hold()
		f.eventually(s.ID+" to catch up", func() error {
			members, err := f.members()
			n, _ := s.in(members)
			if n.Votes {
				f.Violation("autopilot", "the read replica "+s.ID+" is a voter")
			}
			if err == nil && (!n.Responding || n.Unchecked || !n.Ready) {
				return errors.New("it is not ready")
			}
			return err
		})
	}
	check()
	s.wipe()
	s.release()
	awaitFreshStatus()
	check()
	f.remove(s)
}

// remove repeats RAFT REMOVE until s is no longer a member. It then retires the server.
func (c *cluster) remove(s *server) {
	s.mayFail++ // a removed node exits with an error
	c.eventually(s.ID+" to be removed", func() error {
		return succeededOr(c.admin("RAFT", "REMOVE", s.ID), s.ID+" is not a member")
	})
	c.servers = c.except(s)
	s.crash()
}

// upgrade installs the new release on one node after another. A node of the old release stops if it
// receives an entry of the new apply level.
func upgrade(f *injection) {
	old := slices.DeleteFunc(slices.Clone(f.servers), func(s *server) bool { return !s.oldRelease })
	if len(old) == 0 {
		return
	}
	f.begin("%s", names(old))
	for _, s := range old {
		s.stop()
		s.oldRelease = false
		s.release()
		f.eventually(s.ID+" to return", func() error {
			_ = f.admin("APPEND", "upgrade", "x") // the outcome does not matter
			return f.complete()
		})
	}
	f.eventually("the apply level to be raised", func() error {
		_ = f.admin("APPEND", "upgrade", "x")
		reply, err := f.victim().query("INFO", "raft")
		if err == nil && !strings.Contains(string(reply.Text), "raft_apply_level:2") {
			return fmt.Errorf("INFO shows %q", reply.Text)
		}
		return err
	})
}
