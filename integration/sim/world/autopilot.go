//go:build linux

package world

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/holdfast/holdfast/integration/internal/verify"
	"github.com/holdfast/holdfast/internal/ha/status"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// autopilotEvery selects the seeds of autopilotScenario: its multiples, unless they are sharded.
const autopilotEvery = 7

// minDowntime is how long a voter must have been unreachable when autopilot removes it. The
// documented 20 s are reduced by the age of a status reply and the drift of a clock.
const minDowntime = 15 * time.Second

// autopilotScenario is a cluster that has expected-voters set, and whose operator changes the
// membership only by starting and stopping nodes.
var autopilotScenario = &scenario{
	name:      "autopilot",
	adjust:    func(p *plan) { p.nodes, p.autopilot = max(p.nodes, 3), true },
	workloads: singleCluster.workloads,
	start: func(w *world) verify.Target {
		return w.startCluster("n", fmt.Sprint("expected-voters ", w.plan.nodes)).target
	},
	faults: []*fault{
		{name: "long partition", inject: func(f *injection) {
			a, b := f.split()
			f.begin("%s | %s", names(a), names(b))
			f.duration += 25 * time.Second
			f.sever(f.linksBetween(hostsOf(a...), hostsOf(b...)))
		}},
		{name: "dead node replaced", inject: exclusive(func(f *injection) {
			old := f.victim()
			f.begin("%s", old.ID)
			f.shrink(func() {
				f.losePower(old)
				f.hold()
				f.awaitVote(f.join())
			}, old)
		})},
		{name: "running node replaced", inject: exclusive(func(f *injection) {
			old := f.victim()
			f.begin("%s", old.ID)
			f.shrink(func() {
				spare := f.join()
				f.hold()
				f.awaitSpare(spare)
				old.stop()
			}, old)
		})},
		{name: "cluster grown and shrunk", inject: exclusive(growAndShrink)},
		{name: "removed node rejoins", inject: exclusive(rejoin)},
	},
}

// checkRemoval is called when autopilot decides to remove a node.
func (c *cluster) checkRemoval(id string) {
	c.Count("path: autopilot removed a voter")
	switch down := clock.Mono() - c.completeAt; {
	case !c.surplus:
		c.Violation("autopilot", id+" is being removed, but it was not replaced and expected-voters was not lowered")
	case down < minDowntime:
		c.Violation("autopilot", fmt.Sprintf("%s is being removed, but it responded %v ago", id, down))
	}
}

func (c *cluster) expectVoters(n int) error {
	return c.admin("CONFIG", "SET", "expected-voters", strconv.Itoa(n))
}

// members returns the master's view of the members.
func (c *cluster) members() ([]status.Node, error) {
	st, err := c.masterStatus()
	if err != nil {
		return nil, err
	}
	return st.Nodes, nil
}

func (s *server) in(members []status.Node) (status.Node, bool) {
	if i := slices.IndexFunc(members, func(n status.Node) bool { return n.ID == s.ID }); i >= 0 {
		return members[i], true
	}
	return status.Node{}, false
}

// shrink calls change, which must stop the given servers and leave that many surplus nodes. It
// waits until autopilot has removed that number, and retires the servers that it chose. Autopilot
// chooses other servers if a fault has made them unreachable for longer.
func (c *cluster) shrink(change func(), stopped ...*server) {
	c.surplus = true
	change()
	var members []status.Node
	c.eventually("autopilot to remove the surplus voters", func() (err error) {
		members, err = c.settledMembers()
		return err
	})
	for _, s := range c.servers {
		if _, member := s.in(members); !member {
			c.servers = c.except(s)
			s.crash()
		} else if slices.Contains(stopped, s) {
			s.release()
		}
	}
	c.surplus = false
}

// settledMembers returns the members if they are committed voters of the planned number.
func (c *cluster) settledMembers() ([]status.Node, error) {
	before, err := c.members()
	if err != nil || len(before) != c.plan.nodes {
		return nil, cmp.Or(err, fmt.Errorf("there are %d members", len(before)))
	}
	if countVoters(before) < len(before) {
		return nil, errors.New("a seat is vacant")
	}
	if err := c.expectVoters(c.plan.nodes); err != nil { // commits all earlier entries
		return nil, err
	}
	after, err := c.members()
	if err == nil && !slices.EqualFunc(before, after, func(a, b status.Node) bool { return a.ID == b.ID }) {
		err = errors.New("the members are changing")
	}
	return after, err
}

// awaitVote waits until s has taken the seat of another node.
func (c *cluster) awaitVote(s *server) {
	c.eventually(s.ID+" to become a voter", func() error {
		members, err := c.members()
		if voters := countVoters(members); voters > c.plan.nodes {
			c.Violation("autopilot", fmt.Sprintf("there are %d voters, but expected-voters is %d", voters, c.plan.nodes))
		}
		if n, _ := s.in(members); err == nil && !n.Votes {
			return errors.New("it has no vote")
		}
		return err
	})
}

// awaitSpare waits until s has joined and all members are ready, so that a voter may be stopped.
func (c *cluster) awaitSpare(s *server) {
	c.eventually(s.ID+" and the voters to be ready", func() error {
		members, err := c.members()
		if _, joined := s.in(members); !joined {
			return cmp.Or(err, errors.New("it has not joined"))
		}

		for _, n := range members {
			if !n.Responding || n.Unchecked || !n.Ready {
				return errors.New(n.ID + " is not ready")
			}
		}
		return nil
	})
}

func countVoters(members []status.Node) (voters int) {
	for _, n := range members {
		if n.Votes {
			voters++
		}
	}
	return voters
}

func growAndShrink(f *injection) {
	f.begin("to %d nodes", f.plan.nodes+2)
	f.eventually("expected-voters to be raised", func() error { return f.expectVoters(f.plan.nodes + 2) })
	f.join()
	f.join()
	f.eventually("the new nodes to become voters", f.complete)
	f.hold()
	first := f.victim()
	second := pick(f.rand, f.except(first)...)
	f.shrink(func() {
		f.eventually("expected-voters to be lowered", func() error { return f.expectVoters(f.plan.nodes) })
		first.stop()
		second.stop()
	}, first, second)
}

// rejoin removes a node while it is down. It then starts the node with its data directory.
func rejoin(f *injection) {
	s := f.victim()
	f.begin("%s", s.ID)
	s.crash()
	f.eventually(s.ID+" to be removed", func() error {
		return succeededOr(f.admin("RAFT", "REMOVE", s.ID), s.ID+" is not a member")
	})
	f.hold()
	s.listMember()
	s.mayFail++ // it restarts to discard its data
	s.release()
	awaitFreshStatus()
	f.eventually(s.ID+" to rejoin", f.complete)
	s.mayFail--
}
