package respserver

import (
	"cmp"
	"context"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/frontend/aclapi"
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/pubsub"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/store/slotmap"
)

// Package command rejects a call whose slot the shard does not serve. This file turns that
// rejection into a redirection, and anticipates it so that most such calls never reach the log.

// Mesh gives access to the other shards of the deployment.
type Mesh interface {
	// SlotMap returns the slot map, or nil if the cluster is not sharded. It must be cheap.
	SlotMap() *slotmap.State
	// Changed returns a channel that is closed when the slot map may have changed.
	Changed() <-chan struct{}
	// PeerAddr is like Shard.MasterAddr for another shard, but never waits or returns "".
	PeerAddr(p *slotmap.Peer, secure bool) string
	// Gather executes a command with command.FlagImplicitKeys on all shards.
	Gather(ctx context.Context, c *command.Call, u *acl.User) resp.Value
}

// adoptionWait is how long a pipeline waits for released slots to be adopted.
const adoptionWait = 2 * time.Second

func (s *Server) slotMap() *slotmap.State {
	if s.cfg.Mesh == nil {
		return nil
	}
	return s.cfg.Mesh.SlotMap()
}

// serves reports whether the cluster serves a slot. A fenced shard serves none, because CLUSTERDOWN
// makes clients ask the other shards for its successor, whereas READONLY does not.
func (s *Server) serves(slot int) bool {
	m := s.slotMap()
	return m == nil || m.Serves(slot) && s.primacy().IsPrimary()
}

// spansShards reports whether a command runs on all shards.
func (s *Server) spansShards(spec *command.Spec) bool {
	if !spec.Has(command.FlagImplicitKeys) {
		return false
	}
	m := s.slotMap()
	return m != nil && !m.Removed
}

// redirectToShard returns the error for a command whose slot this shard was not serving.
func redirectToShard(c *client, slot int) error {
	mesh := c.srv.cfg.Mesh
	for {
		changed, m := mesh.Changed(), mesh.SlotMap()
		switch peer := m.Peer(m.Table.At(slot).Shard); {
		case m.Offline(), !c.srv.primacy().IsPrimary(), peer == nil && !m.Holds(slot):
			return resp.ErrSlotUnserved
		case peer != nil:
			return resp.Moved(slot, mesh.PeerAddr(peer, c.Secure()))
		case m.Serves(slot):
			return c.movedError(slot)
		}
		c.state.waitDeadline = cmp.Or(c.state.waitDeadline, now()+adoptionWait)
		if !c.Await(changed, c.state.waitDeadline-now()) {
			return resp.ErrSlotMoving
		}
	}
}

// Await waits until event is closed and returns true. It returns false when the timeout expires or
// the connection or server closes. The wait does not count as execution time.
func (c *client) Await(event <-chan struct{}, timeout time.Duration) bool {
	started, t := now(), time.NewTimer(timeout)
	defer t.Stop()
	defer func() { c.blockedFor += now() - started }()
	select {
	case <-event:
		return true
	case <-t.C:
	case <-c.lc.ctx.Done():
	case <-c.srv.serveContext().Done():
	}
	return false
}

// runOnAllShards executes a command for which spansShards is true.
func runOnAllShards(c *client, s *step) {
	if !c.runSegmentBefore(s.call.entry, s.muted) {
		return
	}
	started, call := now(), s.call // a copy, so that no other command's step escapes to the heap
	reply := c.srv.cfg.Mesh.Gather(c.lc.ctx, &call.Call, c.Rules())
	c.countSingle(&call, reply, now()-started)
	c.logLateDenial(&call, reply, aclapi.AtTopLevel)
	c.sendReply(reply, s.muted)
}

// SlotMapChanged must be called after each log entry or snapshot that changes the slot map. As
// Redis does, it unsubscribes clients from the shard channels of slots that have moved away. It
// does not block.
func (s *Server) SlotMapChanged(prev, cur *slotmap.State) {
	if cur.Joined() && cur.Removed && prev.Joined() && !prev.Removed {
		s.CloseTracking() // includes the subscribers; see slotOf
	}
	if prev.Served().Minus(cur.Served()).IsZero() {
		return
	}
	s.mu.Lock() // a registered client keeps the server from finishing its wait for tasks
	defer s.mu.Unlock()
	for _, c := range s.mu.clients {
		if c.info.subs[pubsub.ToShard].Load() > 0 {
			s.tasks.conns.Go(func() { c.pushes.send(func() { dropMovedChannels(c) }) })
		}
	}
}

// dropMovedChannels ends the client's subscriptions to shard channels that are served elsewhere.
// The caller must hold the reply lock.
func dropMovedChannels(c *client) {
	m, sub, k := c.srv.slotMap(), c.info.topics.Load(), &topicKinds[pubsub.ToShard]
	if m == nil || sub == nil {
		return
	}
	_ = c.srv.cfg.Messages.Settle(c.lc.ctx) // fails only if the connection is closed
	for _, name := range sub.Names(k.Kind) {
		if !m.Serves(slotmap.SlotOf(name)) {
			sub.Unsubscribe(k.Kind, name)
			c.pushes.deliver(sub, nil)
			k.confirm(c, k.drop, resp.BulkString(name))
		}
	}
}
