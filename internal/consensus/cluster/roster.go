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

// Member is a node in the latest Raft configuration.
type Member struct {
	ID    string
	Addr  string // Raft address in the configuration
	Voter bool   // counts toward quorums
}

// roster derives the peers and the quorum from Raft configurations. It is safe for concurrent use.
type roster struct {
	host    *host
	store   *datadir.Dir
	leader  *leadership
	newLink func(*peer) *link

	peers  atomic.Pointer[peerSet] // nodes to connect to
	quorum atomic.Pointer[quorum]  // nil until there is a configuration

	mu   sync.Mutex // serializes updates of peers and quorum
	bits bitAllocator
}

// peerSet is an immutable set of peers. Nodes that remain members keep their *peer across sets.
type peerSet struct {
	byID map[string]*peer
	list []*peer // sorted by ID
}

func newRoster(s *datadir.Dir, l *leadership, newLink func(*peer) *link) *roster {
	r := &roster{host: l.host, store: s, leader: l, newLink: newLink}
	r.peers.Store(&peerSet{})
	return r
}

func (r *roster) peer(id string) *peer { return r.peers.Load().byID[id] }

// others returns the peers sorted by ID. The slice must not be modified.
func (r *roster) others() []*peer { return r.peers.Load().list }

// currentPeers returns the peers in the latest configuration. Unlike others, it omits nodes whose
// removal is not yet known to be committed, which after a restart includes every node removed since
// the last snapshot. It returns all peers until this node has a configuration at least as recent as
// the one that added it. The slice must not be modified.
func (r *roster) currentPeers() []*peer {
	latest := r.quorum.Load().latest()
	if len(latest.members) == 0 || latest.index < r.store.Identity().JoinIndex {
		return r.others()
	}
	return slices.DeleteFunc(slices.Clone(r.others()), func(p *peer) bool {
		_, member := find(latest.members, p.id)
		return !member
	})
}

func (r *roster) addresses() (addrs []string) {
	for _, p := range r.others() {
		addrs = append(addrs, p.address())
	}
	return addrs
}

// members returns the members of the latest configuration, sorted by ID.
func (r *roster) members() []Member { return r.quorum.Load().latest().members }

// needsOthers reports whether the latest configuration has more than one voter, in which case this
// node cannot form a quorum alone.
func (r *roster) needsOthers() bool { return r.quorum.Load().latest().voters >= 2 }

// diskHangs reports whether a log append is taking so long that another node should take over as
// leader. It is always false on a sole voter, which waits for its disk as Redis does, because no
// node could take over.
func (r *roster) diskHangs() bool { return r.store.Logs.Stalled(stallLimit) && r.needsOthers() }

// bitAllocator assigns quorum mask bits round-robin. A bit is reused only after all other bits have
// been assigned, by which time no probe round refers to its previous owner.
type bitAllocator struct{ last int }

const maskBits = 64

// next returns an unused bit other than selfBit. If none is left, it returns 0, which never counts
// toward a quorum.
func (p *bitAllocator) next(used uint64) uint64 {
	if used|selfBit == math.MaxUint64 {
		return 0
	}
	for {
		p.last = (p.last + 1) % maskBits
		if bit := uint64(1) << p.last; bit != selfBit && used&bit == 0 {
			return bit
		}
	}
}

// setPeers replaces the set of nodes to connect to. The caller must hold r.mu.
func (r *roster) setPeers(members []Member) {
	old, next := r.peers.Load(), &peerSet{byID: map[string]*peer{}}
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
			p = r.newPeer(m, r.bits.next(used))
			used |= p.bit
		}
		p.setConfiguredAddr(m.Addr)
		next.byID[p.id] = p
		next.list = append(next.list, p)
	}
	slices.SortFunc(next.list, func(a, b *peer) int { return strings.Compare(a.id, b.id) })
	r.peers.Store(next)
}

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

// seed fills the roster from the static peer list or the identity, for use until Raft starts.
func (r *roster) seed() {
	id := r.store.Identity()
	list := r.host.cfg.sortedPeers()
	if id.Stage != datadir.StageEmpty && (id.JoinIndex > 0 || !r.host.cfg.listed()) {
		list = id.Peers
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.setPeers(asMembers(list))
}

func asMembers(list []Peer) []Member {
	members := make([]Member, 0, len(list))
	for _, p := range list {
		members = append(members, Member{ID: p.ID, Addr: p.Addr})
	}
	return members
}

// adopt updates the quorum and the peers from a configuration. The caller must hold r.mu.
func (r *roster) adopt(set voterSet, commit uint64) {
	old := r.quorum.Load()
	next := old.with(set, commit)
	if r.replaced(old.latest(), set) {
		r.host.fail(fmt.Errorf("%w (a new node has replaced it)", ErrRemoved))
	}
	var members []Member
	for _, s := range slices.Backward(next.sets) { // the latest address wins
		members = append(members, s.members...)
	}
	if id := r.store.Identity(); set.index < id.JoinIndex {
		// This node is still replaying old configurations. The nodes that were members when it was
		// added are more likely to be reachable.
		members = append(members, asMembers(id.Peers)...)
	}
	r.setPeers(members)
	for i := range next.sets {
		next.sets[i].mask = r.mask(next.sets[i].ids)
	}
	r.quorum.Store(next)
	r.host.refreshView()
}

// replaced reports whether another node has taken over this node's ID. That is the case if, after
// this node joined, one configuration removed the ID and a later one added it again.
func (r *roster) replaced(before, after voterSet) bool {
	_, was := find(before.members, r.host.cfg.NodeID)
	_, is := find(after.members, r.host.cfg.NodeID)
	return is && !was && after.index > before.index && before.index > r.store.Identity().JoinIndex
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

// onConfiguration adopts a configuration that Raft is about to use.
func (r *roster) onConfiguration(index uint64, c raft.Configuration) {
	var commit uint64
	if node := r.leader.raftNode(); node != nil {
		commit = node.CommitIndex()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.adopt(newVoterSet(index, &c), commit)
}

// onTruncate drops the configurations at or after the given index, which are being truncated.
func (r *roster) onTruncate(first uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	old := r.quorum.Load()
	if old == nil || old.latest().index < first {
		return
	}
	r.quorum.Store(&quorum{slices.DeleteFunc(slices.Clone(old.sets), func(s voterSet) bool { return s.index >= first })})
}

// refresh drops obsolete configurations and adopts any configuration that arrived in a snapshot.
// Raft does not expose the index of its configuration, so the roster tracks configurations itself
// as they are appended, truncated or read at startup.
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

func (r *roster) adoptSnapshot() {
	list, err := r.store.Snapshots.List()
	if err != nil || len(list) == 0 {
		return // Raft reports the error when it needs the snapshot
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
