package respserver

import (
	"slices"
	"strings"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// Redis Cluster clients connect through separate ports; see ServeCluster. They see one database,
// and nodes other than the master redirect them with MOVED.

// Shard locates the master for Redis Cluster clients.
type Shard interface {
	// MasterAddr returns the master's host:port, or "" if it is unknown. It waits briefly for an
	// election to finish and for the winner to advertise its address. secure selects the TLS port.
	MasterAddr(secure bool) string
}

// checkSlot validates the hash slots of a Redis Cluster client's command. It returns an error if
// the keys span several slots, or a redirection if the command must run on the master.
func checkSlot(c *client, e *entry, args [][]byte) error {
	if spans := c.srv.spansShards(e.spec); spans && c.tx != nil {
		return resp.ErrSpansShards
	} else if spans || !c.cluster {
		return nil
	}
	slot, err := c.slot(e, args)
	if err == nil && slot != command.NoSlot && !c.state.role.Loading && !c.srv.serves(slot) {
		c.runSegment()
		return redirectToShard(c, slot)
	}
	if err != nil || slot == command.NoSlot || !c.redirects() || c.replicaMayServe(e) {
		return err
	}
	c.runSegment() // finish earlier commands first, because finding the master may block
	err = c.movedError(slot)
	c.loadRole()
	if !c.redirects() {
		return nil // this node became master in the meantime
	}
	return err
}

// redirects reports whether the node sends a Redis Cluster client to the master. Forwarding would
// be correct too, but most libraries would then never learn that the master has changed.
func (c *client) redirects() bool { return !c.state.role.Master && !c.state.role.HandingOver }

// checkClusterRules rejects commands that Redis Cluster forbids, such as those that access keys by
// pattern or use a database other than 0.
func checkClusterRules(c *client, e *entry, args [][]byte) error {
	if !c.cluster {
		return nil
	}
	return e.spec.ClusterCheck(args)
}

// slot returns the hash slot of a command's keys, or of the whole transaction for EXEC.
func (c *client) slot(e *entry, args [][]byte) (int, error) {
	switch {
	case !e.isExec:
		return c.srv.slotOf(e, args)
	case c.tx == nil:
		return command.NoSlot, nil
	}
	return c.tx.slot, c.tx.slotErr
}

// slotOf returns the hash slot of a command's keys. A script or command that may access keys
// without naming any gets a slot that this shard serves, so that a MOVED reply leads to the master.
// A removed shard also redirects Pub/Sub commands, because no other shard would receive its
// messages, and its users are no longer kept up to date.
func (s *Server) slotOf(e *entry, args [][]byte) (int, error) {
	slot, err := e.spec.Slot(args)
	if slot != command.NoSlot {
		return slot, err
	}
	switch m := s.slotMap(); {
	case e.spec.Do.Script == nil && !e.spec.Has(command.FlagImplicitKeys) && (m == nil || !m.Removed || e.spec.Channels == command.NoChannels):
	case m == nil || m.Removed:
		slot = 0
	case !m.Served().IsZero():
		slot = m.Served().First()
	}
	return slot, err
}

// replicaMayServe reports whether a replica may execute e. Replicas serve shard channel commands
// and, after READONLY, reads.
func (c *client) replicaMayServe(e *entry) bool {
	switch {
	case e.spec.Has(command.FlagPubSub):
		return true
	case !c.info.readOnly.Load():
		return false
	case e.isExec:
		return !slices.ContainsFunc(c.tx.queue, func(q call) bool { return q.Spec.IsWrite() })
	}
	return !e.spec.IsWrite()
}

func (c *client) movedError(slot int) error {
	if addr := c.srv.cfg.Shard.MasterAddr(c.Secure()); addr != "" {
		return resp.Moved(slot, addr)
	}
	return resp.ErrClusterDown
}

// redirectReply returns the step's reply for a Redis Cluster client. If the command was rejected
// because the node is no longer master or the slot has moved, the error becomes a redirection.
func (c *client) redirectReply(s *step) resp.Value {
	if !s.reply.IsError() {
		return s.reply
	}
	text := resp.Error(s.reply.Bytes())
	moved := text == resp.ErrSlotMoving && c.srv.slotMap() != nil
	if !moved && (!s.rejected || text != resp.ErrReadOnly && text != resp.ErrNoMaster) {
		return s.reply
	}
	slot := command.NoSlot
	if s.tx != nil {
		slot = s.tx.slot
	} else if s.call.entry != nil {
		slot, _ = c.srv.slotOf(s.call.entry, s.call.Args) // already validated
	}
	if slot == command.NoSlot {
		return s.reply
	}
	if moved {
		return resp.Err(redirectToShard(c, slot))
	}
	return resp.Err(c.movedError(slot))
}

// isRedirect reports whether err has a prefix that Redis Cluster client libraries act on.
func isRedirect(err error) bool {
	switch code, _, _ := strings.Cut(err.Error(), " "); code {
	case "MOVED", "CROSSSLOT", "CLUSTERDOWN", "TRYAGAIN":
		return true
	}
	return false
}

// survivesStepDown reports whether the connection may stay open when the node stops being master.
// Redis replicas can replicate from any node, and MOVED redirects Redis Cluster clients unless they
// have sent READONLY or are blocked.
func (c *client) survivesStepDown() bool {
	return c.info.psync.Load() != nil || c.cluster && !c.info.readOnly.Load() && !c.lc.is(stateBlocked)
}
