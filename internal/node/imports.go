package node

import (
	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/migrate/importer"
	"github.com/holdfast/holdfast/internal/migrate/psyncclient"
	"github.com/holdfast/holdfast/store"
)

// importSource returns the connection settings for the source server at addr. Like a Redis replica,
// each node takes the credentials from its own configuration, so the password is never stored in
// the Raft log.
func (b *base) importSource(addr string) *psyncclient.Server {
	c := b.settings.Config()
	return &psyncclient.Server{
		Addr: addr, User: c.MasterUser, Password: c.NodePassword(), Dial: b.certs.Dialer(c),
	}
}

// endsOutage reports whether, as far as this node knows, the cluster has lacked a master for long
// enough that its peer may have taken over.
func (b *base) endsOutage() bool {
	s := b.roles.State()
	return s.LastMaster == "" || b.clock.Boot()-s.LastReported >= importer.LostAfter
}

type importerHost struct{ n *Node }

func (h importerHost) IsMaster() bool                      { return h.n.roles.Role().Master }
func (h importerHost) NotMaster(op string) error           { return h.n.membership.NotMaster(op) }
func (h importerHost) ID() string                          { return h.n.clusterID() }
func (h importerHost) Term() uint64                        { return h.n.raft.View().Term }
func (h importerHost) Submit(b *command.Batch)             { h.n.proposer.Submit(b) }
func (h importerHost) Now() int64                          { return h.n.fsm.Now() }
func (h importerHost) View(db int, fn func(*store.Reader)) { h.n.fsm.View(db, fn) }
func (h importerHost) History() string                     { return h.n.replication.History() }

func (h importerHost) Master() (store.Member, bool) {
	v := h.n.raft.View()
	master, ok := h.n.members.Lookup(&v, v.Leader)
	return master.Member, ok && v.Leader != ""
}
