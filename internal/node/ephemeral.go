package node

import (
	"context"
	"errors"
	"fmt"
	"net"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store/slotmap"
)

// Harness holds the parts of an ephemeral node that package holdfasttest controls. No directive can
// set them, so nothing else can form an ephemeral cluster.
type Harness struct {
	// Time is the clock from which cluster time is derived. Both of its readings may jump ahead of
	// Config.Clock, by the same amount. Config.Clock still times elections and leases.
	Time clock.Clock

	// Peers lists all nodes of the cluster. It and the fields below are zero for a single node.
	Peers  []datadir.Peer
	Secret string
	Dial   func(ctx context.Context, network, addr string) (net.Conn, error)
}

// ErrEphemeral is returned by operations that need a data directory.
var ErrEphemeral = errors.New(`an ephemeral node has no data directory; remove the "ephemeral" directive`)

// checkNotDurable returns an error if an ephemeral node was given the config file of a durable one.
// It would serve that node's clients as an empty master, possibly alongside the cluster's real one.
func checkNotDurable(c *config.Config) error {
	if c.File == "" {
		return nil
	}
	if id := datadir.StoredID(c.Dir); id != "" {
		return fmt.Errorf(`ephemeral: the data directory %s belongs to the durable node %s; `+
			`remove "ephemeral", or use a separate config file with another dir`, c.Dir, id)
	}
	return nil
}

// makeEphemeral disables the features that an ephemeral node lacks. h may be nil.
func (b *base) makeEphemeral(c *raftnode.Config, h *Harness) {
	b.log.Warn("running in ephemeral mode: nothing is persisted, and all data is lost when the node stops")
	b.table.RejectDurable()
	// The configured secret is dropped because durable nodes may share it. Without a secret, the
	// Raft port stays closed.
	c.Secret, c.Password, c.Advertise = "", "", ""
	if h != nil {
		c.Peers, c.Secret, c.Dial = h.Peers, h.Secret, h.Dial
	}
}

// save takes the snapshot for SHUTDOWN SAVE.
func (n *Node) save(ctx context.Context) error {
	if n.settings.Config().Ephemeral {
		return ErrEphemeral
	}
	return foregroundSaver{n.raft.Compactor()}.Snapshot(ctx)
}

// Abort is like Close, but a master does not hand over first.
func (i *Instance) Abort() error {
	i.node.stopper.now.Store(true)
	return i.Close()
}

// State is a node's view of its cluster.
type State struct {
	Master string // the ID of the node that is reported to Sentinel clients as master, or ""
	// Quorum reports whether the node is in contact with a quorum, and Reachable is the number of
	// other nodes that it is in contact with.
	Quorum    bool
	Reachable int
	Writable  bool   // the node accepts writes
	Moving    bool   // the node is handing over
	Applied   uint64 // the last applied log index
	Time      int64  // cluster time in ms; 0 if unknown
}

// State returns the node's current view of its cluster.
func (i *Instance) State() State {
	n := i.node
	role := n.roles.State()
	s := State{
		Quorum: role.View.Quorum, Writable: n.roles.IsMaster(), Applied: n.fsm.Applied(),
		Moving: role.HandingOver(),
	}
	if v := n.discovery.Describe(&role.View); v.MasterKnown && n.discovery.StableView() != nil {
		s.Master = v.Master
	}
	for _, p := range role.View.Peers {
		if p.Contact {
			s.Reachable++
		}
	}
	if n.fsm.TimeKnown() {
		s.Time = n.fsm.Now()
	}
	return s
}

// SlotMap returns the node's slot map, or nil if the cluster is not sharded.
func (i *Instance) SlotMap() *slotmap.State { return i.node.state.SlotMap() }

// HandOver makes the best candidate the master, as RAFT TRANSFER does.
func (i *Instance) HandOver(ctx context.Context) error { return i.node.membership.Transfer(ctx, "") }

// ExpireAll removes all expired keys. It must be called on the master.
func (i *Instance) ExpireAll(ctx context.Context) error { return i.node.proposer.ExpireAll(ctx) }
