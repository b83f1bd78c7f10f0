package cluster

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
)

// Member is one node of raft's latest configuration.
type Member struct {
	ID    string
	Addr  string // host:port of its raft port, as the configuration has it
	Voter bool   // it counts for majorities; others only follow
}

// roster is who the other nodes are and which of them make a majority, by raft's configurations. It
// is safe for concurrent use.
type roster struct {
	host    *host
	store   *datadir.Dir
	leader  *leadership
	newLink func(*peer) *link

	peers  atomic.Pointer[peers]  // nodes to connect to
	quorum atomic.Pointer[quorum] // nil until there is a configuration

	mu     sync.Mutex // held while peers and quorum change
	places places
}

// peers are the other nodes. They never change: a new configuration makes a new value, in which
// nodes that stay keep their *peer.
type peers struct {
	byID map[string]*peer
	list []*peer // in the order of ids
}

func newRoster(s *datadir.Dir, l *leadership, newLink func(*peer) *link) *roster {
	r := &roster{host: l.host, store: s, leader: l, newLink: newLink}
	r.peers.Store(&peers{})
	return r
}

func (r *roster) peer(id string) *peer { return r.peers.Load().byID[id] }

// others are the nodes in the order of ids. They must not be changed.
func (r *roster) others() []*peer { return r.peers.Load().list }

func (r *roster) addresses() (addrs []string) {
	for _, p := range r.others() {
		addrs = append(addrs, p.address())
	}
	return addrs
}

// members are the nodes of the latest configuration, in the order of ids.
func (r *roster) members() []Member { return r.quorum.Load().latest().members }

// needsOthers reports whether every majority has another node in it. raft counts by the latest
// configuration.
func (r *roster) needsOthers() bool { return r.quorum.Load().latest().voters >= 2 }

// diskHangs reports whether an append to this node's log takes so long that another node should
// lead. A sole voter waits for its disk, as Redis does, because no node could take over.
func (r *roster) diskHangs() bool { return r.store.Logs.Hangs(stallLimit) && r.needsOthers() }

// places are the bits of masks. They are assigned in turn, and one is used again only after all
// others were. Then no round is left that knew its last owner.
type places struct{ last int }

const placeCount = 64

// next is a bit that is not in used and not selfBit. If there is none it is 0, which never counts.
func (p *places) next(used uint64) uint64 {
	if used|selfBit == math.MaxUint64 {
		return 0
	}
	for {
		p.last = (p.last + 1) % placeCount
		if bit := uint64(1) << p.last; bit != selfBit && used&bit == 0 {
			return bit
		}
	}
}

// connect makes members the nodes to connect to. The lock is held.
func (r *roster) connect(members []Member) {
	old, next := r.peers.Load(), &peers{byID: map[string]*peer{}}
	var used uint64
	for _, p := range old.list {
		used |= p.bit
	}
	for _, m := range members {
		if m.ID == r.host.cfg.NodeID || next.byID[m.ID] != nil {
			continue
		}
		p := old.byID[m.ID]
		if p == nil || p.bit == 0 {
			p = r.newPeer(m, r.places.next(used))
			used |= p.bit
		}
		p.configured(m.Addr)
		next.byID[p.id] = p
		next.list = append(next.list, p)
	}
	slices.SortFunc(next.list, func(a, b *peer) int { return strings.Compare(a.id, b.id) })
	r.peers.Store(next)
}

// newPeer makes a peer that is not in the roster yet.
func (r *roster) newPeer(m Member, bit uint64) *peer {
	p := &peer{id: m.ID, bit: bit}
	p.mu.listed = m.Addr
	for _, entry := range r.host.cfg.Peers {
		if entry.ID == m.ID {
			p.static, p.mu.listed = true, entry.Addr
		}
	}
	p.link = r.newLink(p)
	return p
}

// begin fills the roster until raft's configuration is known: from the list of peers, or from the
// identity.
func (r *roster) begin() {
	id := r.store.Identity()
	list := r.host.cfg.sortedPeers()
	if id.Stage != datadir.StageEmpty && (id.Joined > 0 || !r.host.cfg.listed()) {
		list = id.Peers
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.connect(asMembers(list))
}

func asMembers(list []Peer) []Member {
	members := make([]Member, 0, len(list))
	for _, p := range list {
		members = append(members, Member{ID: p.ID, Addr: p.Addr})
	}
	return members
}

// adopt uses a configuration: for majorities, and for the nodes to connect to. The lock is held.
func (r *roster) adopt(set voterSet, commit uint64) {
	old := r.quorum.Load()
	next := old.with(set, commit)
	if r.replaced(old.latest(), set) {
		r.host.fail(fmt.Errorf("%w (it was removed and a new node has taken its place)", ErrRemoved))
	}
	var members []Member
	for _, s := range slices.Backward(next.sets) { // the latest address counts
		members = append(members, s.members...)
	}
	if id := r.store.Identity(); set.index < id.Joined {
		// This node still reads old configurations. The members at the time it was added are more
		// likely to be there.
		members = append(members, asMembers(id.Peers)...)
	}
	r.connect(members)
	for i := range next.sets {
		next.sets[i].mask = r.mask(next.sets[i].ids)
	}
	r.quorum.Store(next)
	r.host.look()
}

// replaced reports whether this node's log has a configuration without it and then one with its id,
// and its directory is older than both: another node has its place.
func (r *roster) replaced(before, after voterSet) bool {
	_, was := find(before.members, r.host.cfg.NodeID)
	_, is := find(after.members, r.host.cfg.NodeID)
	return is && !was && after.index > before.index && before.index > r.store.Identity().Joined
}

func (r *roster) mask(ids []string) (m uint64) {
	for _, id := range ids {
		if id == r.host.cfg.NodeID {
			m |= selfBit
		} else if p := r.peer(id); p != nil {
			m |= p.bit
		}
	}
	return m
}

// configured adopts a configuration that raft is about to use.
func (r *roster) configured(index uint64, c raft.Configuration) {
	var commit uint64
	if node := r.leader.raftNode(); node != nil {
		commit = node.CommitIndex()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.adopt(newVoterSet(index, &c), commit)
}

// cut forgets configurations from index first on, which are about to be cut off the log.
func (r *roster) cut(first uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	old := r.quorum.Load()
	if old == nil || old.latest().index < first {
		return
	}
	r.quorum.Store(&quorum{slices.DeleteFunc(slices.Clone(old.sets), func(s voterSet) bool { return s.index >= first })})
}

// refresh forgets configurations that do not count any more, and adopts one that came with a
// snapshot. raft does not say at which index its configuration is: the roster sees those in the log
// when they are appended, cut off, or read at the start.
func (r *roster) refresh(node *raft.Raft) {
	latest := r.quorum.Load().latest()
	if !latest.usedBy(node) {
		r.adoptSnapshot()
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	old, commit := r.quorum.Load(), node.CommitIndex()
	if newest := old.latest(); len(old.with(newest, commit).sets) != len(old.sets) {
		r.adopt(newest, commit)
	}
}

// adoptSnapshot adopts the configuration of the latest snapshot, if it is newer than the known
// ones.
func (r *roster) adoptSnapshot() {
	list, err := r.store.Snapshots.List()
	if err != nil || len(list) == 0 {
		return // an error shows when raft needs the snapshot
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if m := list[0]; m.ConfigurationIndex > r.quorum.Load().latest().index {
		r.adopt(newVoterSet(m.ConfigurationIndex, &m.Configuration), m.Index)
	}
}

func membersOf(c *raft.Configuration) []Member {
	list := make([]Member, 0, len(c.Servers))
	for _, s := range c.Servers {
		list = append(list, Member{ID: string(s.ID), Addr: string(s.Address), Voter: s.Suffrage == raft.Voter})
	}
	slices.SortFunc(list, func(a, b Member) int { return strings.Compare(a.ID, b.ID) })
	return list
}

func find(members []Member, id string) (Member, bool) {
	i := slices.IndexFunc(members, func(m Member) bool { return m.ID == id })
	if i < 0 {
		return Member{}, false
	}
	return members[i], true
}
