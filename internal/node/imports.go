package node

import (
	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/migrate/importer"
	"github.com/holdfast/holdfast/internal/redis/respclient"
	"github.com/holdfast/holdfast/store"
)

// remoteServer returns the connection settings for a source or shard at addr. Like a Redis replica,
// each node takes the credentials from its own configuration, so the password is never stored in
// the Raft log.
func (b *base) remoteServer(addr string) *respclient.Server {
	c := b.settings.Config()
	return &respclient.Server{
		Addr: addr, User: c.MasterUser, Password: c.NodePassword(), Dial: b.certs.Dialer(c),
	}
}

// endsOutage reports whether, as far as this node knows, the cluster has lacked a master for long
// enough that its peer may have taken over.
func (b *base) endsOutage() bool {
	s := b.roles.State()
	return s.LastMaster == "" || b.clock.Boot()-s.LastReported >= importer.LostAfter
}

type clusterHost struct{ n *Node }

func (h clusterHost) IsMaster() bool                      { return h.n.roles.Role().Master }
func (h clusterHost) NotMaster(op string) error           { return h.n.membership.NotMaster(op) }
func (h clusterHost) ID() string                          { return h.n.clusterID() }
func (h clusterHost) Term() uint64                        { return h.n.raft.View().Term }
func (h clusterHost) Submit(b *command.Batch)             { h.n.proposer.Submit(b) }
func (h clusterHost) Now() int64                          { return h.n.fsm.Now() }
func (h clusterHost) View(db int, fn func(*store.Reader)) { h.n.fsm.View(db, fn) }
func (h clusterHost) History() string                     { return h.n.replication.History() }

func (h clusterHost) Master() (store.Member, bool) {
	v := h.n.raft.View()
	master, ok := h.n.members.Lookup(&v, v.Leader)
	return master.Member, ok && v.Leader != ""
}
