package respserver

import (
	"slices"
	"strings"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// Clients of Redis Cluster come through ports of their own, see ServeCluster. There they find one
// database and one shard, which owns all slots. A node that is not the master sends them to it.

// Shard knows where clients of Redis Cluster find the master.
type Shard interface {
	// MasterAddr is the address of the master, host:port, "" if none is known. While a master is
	// elected or announced it waits for that one, for a bounded time. secure is for clients with TLS.
	MasterAddr(secure bool) string
}

// refuseElsewhere: the keys are in several slots, or the master has them. It concerns clients of Redis
// Cluster only.
func refuseElsewhere(c *client, e *entry, args [][]byte) error {
	if !c.cluster {
		return nil
	}
	slot, err := c.slot(e, args)
	if err != nil || slot == command.NoSlot || c.state.role.serves() && !c.seg.lost || c.readsHere(e) {
		return err
	}
	c.settle() // replies to earlier commands must not wait for a master
	err = c.moved(slot)
	if c.state.role = c.srv.cfg.Roles.Role(); c.state.role.serves() {
		return nil // this node has become the master meanwhile
	}
	return err
}

// refuseClustered: a client of Redis Cluster has one database, and its commands find no keys by
// patterns.
func refuseClustered(c *client, e *entry, args [][]byte) error {
	if !c.cluster {
		return nil
	}
	return e.spec.Clustered(args)
}

// slot is that of the keys of a command, or of all commands of the transaction that it ends.
func (c *client) slot(e *entry, args [][]byte) (int, error) {
	switch {
	case !e.commits:
		return slotOf(e, args)
	case c.tx == nil:
		return command.NoSlot, nil
	}
	return c.tx.slot, c.tx.crossed
}

// slotOf is the slot of the keys of a command. A script may touch keys that it does not name, and any
// slot leads to the master.
func slotOf(e *entry, args [][]byte) (int, error) {
	slot, err := e.spec.Slot(args)
	if slot == command.NoSlot && e.spec.Do.Script != nil {
		slot = 0
	}
	return slot, err
}

// readsHere reports whether a replica carries out the command. Clients want that after READONLY, and
// for shard channels.
func (c *client) readsHere(e *entry) bool {
	switch {
	case e.spec.Has(command.FlagPubSub):
		return true
	case !c.card.readOnly.Load():
		return false
	case e.commits:
		return !slices.ContainsFunc(c.tx.queue, func(q call) bool { return q.Spec.IsWrite() })
	}
	return !e.spec.IsWrite()
}

// moved is the error that sends the client to the master.
func (c *client) moved(slot int) error {
	if addr := c.srv.cfg.Shard.MasterAddr(c.Secure()); addr != "" {
		return resp.Moved(slot, addr)
	}
	return resp.ErrClusterDown
}

// redirected is what a client of Redis Cluster gets in place of an error by which this node has
// refused a command because it is not the master any more. Such a command was not carried out.
func (c *client) redirected(s *step) resp.Value {
	if !s.void {
		return s.reply
	}
	if text := resp.Error(s.reply.Bytes()); text != resp.ErrReadOnly && text != resp.ErrMasterDown {
		return s.reply
	}
	slot := command.NoSlot
	if s.tx != nil {
		slot = s.tx.slot
	} else if s.call.entry != nil {
		slot, _ = slotOf(s.call.entry, s.call.Args) // it was checked before
	}
	if slot == command.NoSlot {
		return s.reply
	}
	return resp.Err(c.moved(slot))
}

// redirects reports whether an error is for the library of a client of Redis Cluster, which reads its
// first word.
func redirects(err error) bool {
	switch code, _, _ := strings.Cut(err.Error(), " "); code {
	case "MOVED", "CROSSSLOT", "CLUSTERDOWN":
		return true
	}
	return false
}

// stays reports whether the connection can stay open when this node ceases to be the master: the
// client is sent to the next one by MOVED. Three kinds of clients must go. One that reads from replicas
// could take an older state for a newer one. A command that may wait for ever must end. And who keeps
// what it has read must not do so on a node that is cut off; but after a planned move this node still
// reports what changes.
func (c *client) stays() bool {
	if c.card.follows.Load() != nil { // it needs no master
		return true
	}
	if !c.cluster || c.card.readOnly.Load() || c.life.is(stateBlocked) {
		return false
	}
	return c.pushes.inbox.Load() == nil || c.srv.drain.retiring.Load()
}
