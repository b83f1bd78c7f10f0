package holdfasttest

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
)

const (
	waitTimeout  = time.Minute
	pollInterval = time.Millisecond
)

// poll calls try until it returns nil. On timeout, poll returns the last error.
func poll(try func(ctx context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	return pollUntil(ctx, try)
}

func pollUntil(ctx context.Context, try func(ctx context.Context) error) error {
	for {
		err := try(ctx)
		if err == nil {
			return nil
		}
		if !clock.Sleep(ctx, pollInterval) {
			return fmt.Errorf("timed out: %w", err)
		}
	}
}

// settle waits until the cluster has settled and returns its master, or nil if there can be none.
func (c *Cluster) settle(op string) (master *Node) {
	c.t.Helper()
	c.check(op, poll(func(ctx context.Context) (err error) {
		master, err = c.settled(ctx)
		return err
	}))
	return master
}

// reachable returns the running nodes that n can reach, including n itself if it is running.
func (c *Cluster) reachable(n *Node) []*Node {
	return slices.DeleteFunc(c.Nodes(), func(other *Node) bool {
		return !other.running() || !c.links.connected(n.raftAddr(), other.raftAddr())
	})
}

// settled returns an error unless every node's view matches the actual state of the network. If
// there is a master, settled waits for the replicas to catch up and returns the master.
func (c *Cluster) settled(ctx context.Context) (*Node, error) {
	var master *Node
	for _, n := range c.nodes {
		if !n.running() {
			continue
		}
		s, group := n.instance.State(), c.reachable(n)
		i := slices.IndexFunc(group, func(m *Node) bool { return m.id == s.Master })
		switch majority := len(group) > len(c.nodes)/2; {
		case s.Reachable != len(group)-1 || s.Quorum != majority:
			return nil, fmt.Errorf("%s is in contact with %d other nodes instead of %d", n.id, s.Reachable, len(group)-1)
		case !majority && (s.Master != "" || s.Writable):
			return nil, fmt.Errorf("%s has not noticed that it has lost the quorum", n.id)
		case !majority:
			continue
		case i < 0 || master != nil && master != group[i] || s.Moving || s.Writable != (n == group[i]) || s.Time == 0:
			return nil, fmt.Errorf("%s does not know the current master", n.id)
		}
		if err := n.instance.Ready(ctx); err != nil {
			return nil, fmt.Errorf("%s: %w", n.id, err)
		}
		master = group[i]
	}
	if master == nil {
		return nil, nil
	}
	if err := c.awaitReplicas(ctx, master); err != nil {
		return nil, err
	}
	return master, nil
}

// awaitReplicas waits until the reachable replicas have applied what the master has applied now,
// and then confirms that it is still the master.
func (c *Cluster) awaitReplicas(ctx context.Context, master *Node) error {
	index := master.instance.State().Applied
	err := pollUntil(ctx, func(context.Context) error {
		for _, n := range c.reachable(master) {
			if n.instance.State().Applied < index {
				return fmt.Errorf("%s has not caught up", n.id)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return master.instance.VerifyMaster(ctx)
}

// shiftedClock is the system clock plus an offset. All nodes of a cluster share one, so their time
// advances simultaneously, even across a partition. It is safe for concurrent use.
type shiftedClock struct {
	system clock.System
	offset atomic.Int64
}

var _ clock.Clock = (*shiftedClock)(nil)

func (s *shiftedClock) shift() time.Duration    { return time.Duration(s.offset.Load()) }
func (s *shiftedClock) advance(d time.Duration) { s.offset.Add(int64(d)) }
func (s *shiftedClock) WallMilli() int64        { return s.system.WallMilli() + s.shift().Milliseconds() }
func (s *shiftedClock) Boot() time.Duration     { return s.system.Boot() + s.shift() }
func (s *shiftedClock) Exact() time.Duration    { return s.system.Exact() + s.shift() }
