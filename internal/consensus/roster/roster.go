// Package roster tracks which nodes belong to the cluster. It derives the peers and the quorum from
// Raft configurations, and performs no network I/O.
package roster

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/host"
)

// Member is a node in the latest Raft configuration.
type Member struct {
	ID    string
	Addr  string // Raft address in the configuration
	Voter bool   // counts toward quorums
}

// Roster derives the peers and the quorum from Raft configurations. It is safe for concurrent use.
type Roster struct {
	host   *host.Host
	store  *datadir.Dir
	static []datadir.Peer

	peers  atomic.Pointer[peerSet] // nodes to connect to
	quorum atomic.Pointer[Quorum]  // nil until there is a configuration

	mu   sync.Mutex // serializes updates of peers and quorum
	bits bitAllocator
}

// peerSet is an immutable set of peers. Nodes that remain members keep their *Peer across sets.
type peerSet struct {
	byID map[string]*Peer
	list []*Peer // sorted by ID
}

// New returns a roster without peers. static is the configured peer list, sorted by ID.
func New(h *host.Host, store *datadir.Dir, static []datadir.Peer) *Roster {
	r := &Roster{host: h, store: store, static: static}
	r.peers.Store(&peerSet{})
	return r
}

// Quorum returns the current quorum, or nil if there is no configuration yet. It returns the same
// pointer until a configuration is adopted or dropped.
func (r *Roster) Quorum() *Quorum { return r.quorum.Load() }

// Latest returns the latest configuration, which may be uncommitted. It is zero if there is none.
func (r *Roster) Latest() Configuration { return r.Quorum().latest() }

// Peer returns the peer with the given ID, or nil.
func (r *Roster) Peer(id string) *Peer { return r.peers.Load().byID[id] }

// Others returns the peers sorted by ID. The slice must not be modified.
func (r *Roster) Others() []*Peer { return r.peers.Load().list }

// CurrentPeers returns the peers in the latest configuration. Unlike Others, it omits nodes whose
// removal is not yet known to be committed, which after a restart includes every node removed since
// the last snapshot. It returns all peers while this node is Replaying. The slice must not be
// modified.
func (r *Roster) CurrentPeers() []*Peer {
	latest := r.Latest()
	if len(latest.Members) == 0 || r.Replaying() {
		return r.Others()
	}
	return slices.DeleteFunc(slices.Clone(r.Others()), func(p *Peer) bool {
		_, member := Find(latest.Members, p.ID)
		return !member
	})
}

// Replaying reports whether this node lacks the configuration that added it to the cluster.
func (r *Roster) Replaying() bool { return r.Latest().Index < r.store.Identity().JoinIndex }

// Addresses returns the address to dial for each peer.
func (r *Roster) Addresses() (addrs []string) {
	for _, p := range r.Others() {
		addrs = append(addrs, p.Address())
	}
	return addrs
}

// Members returns the members of the latest configuration, sorted by ID.
func (r *Roster) Members() []Member { return r.Latest().Members }

// NeedsOthers reports whether the latest configuration has more than one voter, in which case this
// node cannot form a quorum alone.
func (r *Roster) NeedsOthers() bool { return len(r.Latest().Voters) >= 2 }

// StallLimit is how long a log append may take before it counts as hung.
const StallLimit = 2 * time.Second

// DiskHangs reports whether a log append is taking so long that another node should take over as
// leader. It is always false on a sole voter, which waits for its disk as Redis does, because no
// node could take over.
func (r *Roster) DiskHangs() bool { return r.store.Logs.Stalled(StallLimit) && r.NeedsOthers() }

// bitAllocator assigns quorum mask bits round-robin. A bit is reused only after all other bits have
// been assigned, by which time no probe round refers to its previous owner.
type bitAllocator struct{ last int }

const maskBits = 64

// next returns an unused bit other than SelfBit. If none is left, it returns 0, which never counts
// toward a quorum.
func (p *bitAllocator) next(used uint64) uint64 {
	if used|SelfBit == math.MaxUint64 {
		return 0
	}
	for {
		p.last = (p.last + 1) % maskBits
		if bit := uint64(1) << p.last; bit != SelfBit && used&bit == 0 {
			return bit
		}
	}
}

// setPeers replaces the set of nodes to connect to. The caller must hold r.mu.
func (r *Roster) setPeers(members []Member) {
	old, next := r.peers.Load(), &peerSet{byID: map[string]*Peer{}}
	var used uint64
	for _, p := range old.list {
		used |= p.Bit
	}
	for _, m := range members {
		if m.ID == r.host.ID || next.byID[m.ID] != nil {
			continue
		}
		p := old.byID[m.ID]
		if p == nil || p.Bit == 0 {
			p = r.newPeer(m, r.bits.next(used))
			used |= p.Bit
		}
		p.setConfiguredAddr(m.Addr)
		next.byID[p.ID] = p
		next.list = append(next.list, p)
	}
	slices.SortFunc(next.list, func(a, b *Peer) int { return strings.Compare(a.ID, b.ID) })
	r.peers.Store(next)
}

func (r *Roster) newPeer(m Member, bit uint64) *Peer {
	p := &Peer{ID: m.ID, Bit: bit, Dialed: make(chan struct{}, 1), host: r.host}
	p.mu.listed = m.Addr
	for _, entry := range r.static {
		if entry.ID == m.ID {
			p.static, p.mu.listed = true, entry.Addr
		}
	}
	return p
}

// Seed fills the roster from the static peer list or the identity, for use until Raft starts.
func (r *Roster) Seed() {
	id := r.store.Identity()
	list := r.static
	if id.Stage != datadir.StageEmpty && (id.JoinIndex > 0 || len(r.static) <= 1) {
		list = id.Peers
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.setPeers(asMembers(list))
}

func asMembers(list []datadir.Peer) []Member {
	members := make([]Member, 0, len(list))
	for _, p := range list {
		members = append(members, Member{ID: p.ID, Addr: p.Addr})
	}
	return members
}

// adopt updates the quorum and the peers from a configuration. The caller must hold r.mu.
func (r *Roster) adopt(set Configuration, commit uint64) {
	old := r.Quorum()
	next := old.with(set, commit)
	if r.replaced(old.latest(), set) {
		r.host.Fail(fmt.Errorf("%w (a new node has replaced it)", ErrRemoved))
	}
	var members []Member
	for _, s := range slices.Backward(next.sets) { // the latest address wins
		members = append(members, s.Members...)
	}
	if id := r.store.Identity(); set.Index < id.JoinIndex {
		// This node is still replaying old configurations. The nodes that were members when it was
		// added are more likely to be reachable.
		members = append(members, asMembers(id.Peers)...)
	}
	r.setPeers(members)
	for i := range next.sets {
		next.sets[i].mask = r.mask(next.sets[i].Voters)
	}
	r.quorum.Store(next)
	r.host.RefreshView()
}

// replaced reports whether another node has taken over this node's ID. That is the case if, after
// this node joined, one configuration removed the ID and a later one added it again.
func (r *Roster) replaced(before, after Configuration) bool {
	_, was := Find(before.Members, r.host.ID)
	_, is := Find(after.Members, r.host.ID)
	return is && !was && after.Index > before.Index && before.Index > r.store.Identity().JoinIndex
}

func (r *Roster) mask(ids []string) (m uint64) {
	for _, id := range ids {
		if id == r.host.ID {
			m |= SelfBit
		} else if p := r.Peer(id); p != nil {
			m |= p.Bit
		}
	}
	return m
}

// OnConfiguration adopts a configuration that Raft is about to use.
func (r *Roster) OnConfiguration(index uint64, c raft.Configuration) {
	commit := r.host.Committed()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.adopt(newConfiguration(index, &c), commit)
}

// OnTruncate updates the roster before Raft removes the entries from the given index on.
func (r *Roster) OnTruncate(first uint64) {
	r.dropConfigurations(first)

	// Raft also truncates the log after installing a snapshot. Refresh would not notice that
	// snapshot if an earlier configuration had the same members.
	r.AdoptSnapshot()
}

// dropConfigurations drops the configurations at or after the given index.
func (r *Roster) dropConfigurations(first uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	old := r.Quorum()
	if old == nil || old.latest().Index < first {
		return
	}
	r.quorum.Store(&Quorum{slices.DeleteFunc(slices.Clone(old.sets), func(s Configuration) bool { return s.Index >= first })})
}

// Refresh drops obsolete configurations and adopts any configuration that arrived in a snapshot.
// Raft does not expose the index of its configuration, so the roster tracks configurations itself
// as they are appended, truncated or read at startup.
func (r *Roster) Refresh(node *raft.Raft) {
	latest := r.Latest()
	if !latest.UsedBy(node) {
		r.AdoptSnapshot()
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	old, commit := r.Quorum(), node.CommitIndex()
	if newest := old.latest(); len(old.with(newest, commit).sets) != len(old.sets) {
		r.adopt(newest, commit)
	}
}

// AdoptSnapshot adopts the configuration in the newest snapshot if it is newer than the latest one.
func (r *Roster) AdoptSnapshot() {
	list, err := r.store.Snapshots.List()
	if err != nil || len(list) == 0 {
		return // Raft reports the error when it needs the snapshot
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if m := list[0]; m.ConfigurationIndex > r.Latest().Index {
		r.adopt(newConfiguration(m.ConfigurationIndex, &m.Configuration), m.Index)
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

// Find returns the member with the given ID and whether there is one.
func Find(members []Member, id string) (Member, bool) {
	i := slices.IndexFunc(members, func(m Member) bool { return m.ID == id })
	if i < 0 {
		return Member{}, false
	}
	return members[i], true
}

// ErrRemoved is returned when a node stops because it is no longer a member of its cluster.
var ErrRemoved = errors.New(`this node was removed from its cluster; to add it again, empty its data directory and restart it with "peers" or "join" set`)

// AwaitsSecond reports whether this node has bootstrapped a cluster and is waiting for a second
// voter. While waiting, it acts as leader and adds nodes, but serves no clients.
func (r *Roster) AwaitsSecond() bool {
	return r.store.Identity().AwaitsSecond && len(r.Latest().Voters) < 2
}
