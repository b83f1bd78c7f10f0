package adminapi

import "context"

// Members reports and changes the cluster membership. A change that fails with resp.ErrInDoubt may
// still take effect.
type Members interface {
	// Status returns the fields of RAFT STATUS. It may block to query other nodes.
	Status() []Pair
	// Members returns all members, sorted by ID. It must be cheap.
	Members() []MemberState
	// Remove removes a member and waits until the change is committed.
	Remove(ctx context.Context, id string) error
	// Transfer hands leadership to the given node, or to any node if id is empty. It waits until
	// the target is master.
	Transfer(ctx context.Context, id string) error
	// ChangeSecret rotates the cluster secret. If secret is empty, the configured secret is used.
	// ChangeSecret returns the nodes that have not received the new secret yet; the old one remains
	// valid until they have.
	// Unless trusted is empty, it must list all members.
	ChangeSecret(ctx context.Context, secret string, trusted ...string) (pending []string, err error)
}

// MemberState is the local node's view of a member.
type MemberState struct {
	ID, Addr string // Addr is the Raft address
	Role     string // leader, voter or learner
	Self     bool
	Contact  bool   // the member is reachable, or is the local node
	Age      int64  // milliseconds since the member last responded
	Applied  uint64 // applied index that the member last reported
	Acked    uint64 // highest acknowledged log index; 0 unless the local node is the leader
}
