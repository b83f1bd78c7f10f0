package adminapi_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"

	"github.com/holdfast/holdfast/internal/frontend/adminapi"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// fakeMembers records every change and returns the error set by setErr.
type fakeMembers struct {
	mu        sync.Mutex
	removed   []string
	transfers []string
	secrets   []string
	pending   []string
	err       error
}

func (f *fakeMembers) Status() []adminapi.Pair {
	return []adminapi.Pair{{Name: "node", Value: "n1"}, {Name: "term", Value: "7"}}
}

func (f *fakeMembers) Members() []adminapi.MemberState {
	return []adminapi.MemberState{
		{ID: "n1", Addr: "h:1", Role: "leader", Self: true, Contact: true, Applied: 9},
		{ID: "n2", Addr: "h:2", Role: "learner", Age: 1500, Applied: 8, Acked: 7},
	}
}

func (f *fakeMembers) Remove(_ context.Context, id string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.removed = append(f.removed, id)
	return f.err
}

func (f *fakeMembers) Transfer(_ context.Context, id string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.transfers = append(f.transfers, id)
	return f.err
}

func (f *fakeMembers) ChangeSecret(_ context.Context, secret string, trusted ...string) ([]string, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.secrets = append(f.secrets, secret)
	f.secrets = append(f.secrets, trusted...)
	return f.pending, f.err
}

func (f *fakeMembers) setErr(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.err = err
}

// The RAFT command reports the node's status and passes membership changes through unmodified.
// Errors are prefixed with ERR.
func TestRaftReportsAndChangesMembers(t *testing.T) {
	f := &fakeMembers{}
	p := newConn(t, adminapi.Config{Members: f, StatusJSON: func(context.Context) []byte { return []byte("{}") }})
	p.want("RAFT STATUS", "[node n1 term 7]")
	p.want("RAFT STATUS json", "{}")
	p.want("RAFT STATUS XML", "!"+resp.ErrSyntax.Error())
	p.want("RAFT STATUS JSON JSON", "!"+resp.Arity("raft|status").Error())
	p.want("RAFT MEMBERS", "[[id n1 addr h:1 role leader self yes contact yes last-contact-ms :0 applied :9 acked :0] "+
		"[id n2 addr h:2 role learner self no contact no last-contact-ms :1500 applied :8 acked :7]]")
	p.want("RAFT REMOVE n1", "OK")
	if !slices.Equal(f.removed, []string{"n1"}) {
		t.Errorf("removed: %q", f.removed)
	}
	p.want("RAFT TRANSFER", "OK")
	p.want("RAFT TRANSFER n2", "OK")
	if !slices.Equal(f.transfers, []string{"", "n2"}) {
		t.Errorf("transfers: %q", f.transfers)
	}
	f.setErr(errors.New("n9 is not a member"))
	p.want("RAFT TRANSFER n9", "!ERR n9 is not a member")
	p.want("RAFT TRANSFER n2 n9", "!"+resp.Arity("raft|transfer").Error())
	p.want("RAFT REMOVE n9", "!ERR n9 is not a member")
	p.want("RAFT SNAPSHOT", "OK")
}

// RAFT SECRET takes an optional secret and lists the nodes that have not received it yet.
func TestRaftSecret(t *testing.T) {
	f := &fakeMembers{}
	p := newConn(t, adminapi.Config{Members: f})
	p.want("RAFT SECRET", "OK")
	p.want("RAFT SECRET new", "OK")
	p.want("RAFT SECRET listed members n1 n2", "OK")
	p.want("RAFT SECRET listed MEMBERS", "!"+resp.Arity("raft|secret").Error())
	f.pending = []string{"n2", "n3"}
	p.want("RAFT SECRET newer", "OK, but the old secret stays valid until these nodes have the new one: n2, n3")
	p.want("RAFT SECRET a b", "!"+resp.Arity("raft|secret").Error())
	if !slices.Equal(f.secrets, []string{"", "new", "listed", "n1", "n2", "newer"}) {
		t.Errorf("secrets: %q", f.secrets)
	}
	f.setErr(errors.New("only the master can change it"))
	p.want("RAFT SECRET new", "!ERR only the master can change it")
}
