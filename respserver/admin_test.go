package respserver_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/holdfast/holdfast/internal/frontend/adminapi"
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/respserver"
	"github.com/holdfast/holdfast/store/primacy"
)

// fakeMembers records the secrets it is given. All of its changes return err.
type fakeMembers struct {
	secrets []string
	err     error
}

func (f *fakeMembers) Status() []adminapi.Pair                { return nil }
func (f *fakeMembers) Members() []adminapi.MemberState        { return nil }
func (f *fakeMembers) Remove(context.Context, string) error   { return f.err }
func (f *fakeMembers) Transfer(context.Context, string) error { return f.err }

func (f *fakeMembers) ChangeSecret(_ context.Context, secret string, _ ...string) ([]string, error) {
	f.secrets = append(f.secrets, secret)
	return nil, f.err
}

func TestRaftSnapshot(t *testing.T) {
	t.Parallel()
	start(t).dial(t).want("RAFT SNAPSHOT", "OK")
}

type staticUsers struct{ users *acl.Users }

func (c staticUsers) Users() *acl.Users { return c.users }

// P7: A denied RAFT SECRET does not leak the secret in the error, ACL LOG or CLIENT LIST.
func TestDeniedSecretIsNotLeaked(t *testing.T) {
	t.Parallel()
	f := &fakeMembers{}
	user, err := acl.Default().With("-raft|secret")
	if err != nil {
		t.Fatal(err)
	}
	p := start(t, withAdmin(t, adminapi.Config{Members: f}), func(c *respserver.Config) { c.Users = staticUsers{acl.NewUsers(user)} }).dial(t)
	for _, line := range []string{"RAFT SECRET planted", "CLIENT LIST", "ACL LOG"} {
		got := p.do(line)
		if strings.Contains(got, "planted") || len(f.secrets) > 0 {
			t.Errorf("%s: %s", line, got)
		}
		if strings.HasPrefix(line, "RAFT") && !strings.HasPrefix(got, "!NOPERM") {
			t.Errorf("got %s, want NOPERM", got)
		}
	}
}

// If FAILOVER ABORT cancels a handover while a RAFT command is waiting for it, the command's
// outcome is known and the connection stays open.
func TestAbortedHandoverIsNotInDoubt(t *testing.T) {
	t.Parallel()
	f := &fakeMembers{err: fmt.Errorf("nothing was changed: %w", context.Canceled)}
	p := start(t, withAdmin(t, adminapi.Config{Members: f})).dial(t)
	p.want("RAFT REMOVE n1", "!ERR nothing was changed: context canceled")
	p.want("RAFT TRANSFER", "!ERR nothing was changed: context canceled")
}

// P5: An in-doubt membership change gets the same reply as an in-doubt write and closes the
// connection.
func TestUnknownChangeIsInDoubt(t *testing.T) {
	t.Parallel()
	f := &fakeMembers{err: resp.ErrInDoubt}
	p := start(t, withAdmin(t, adminapi.Config{Members: f})).dial(t)
	p.want("RAFT REMOVE n2", "!"+resp.ErrInDoubt.Error())
	p.wantClosed()
}

// fakeImporter replies with the arguments that it receives.
type fakeImporter struct {
	adminapi.Importer
	adminapi.Peer
}

func (fakeImporter) Start(_ context.Context, from adminapi.ImportSource, _ adminapi.Options) (string, error) {
	return "the source is " + from.Addr, nil
}

func (fakeImporter) Status(context.Context) []adminapi.Pair {
	return []adminapi.Pair{{Name: "phase", Value: "following"}}
}

// P1: During an import, clients can read, and writes fail with an explanation.
func TestWritesAreRejectedDuringImport(t *testing.T) {
	t.Parallel()
	var state atomic.Pointer[primacy.State]
	admin := adminapi.Config{Importer: fakeImporter{}, Peer: fakeImporter{}}
	p := start(t, withAdmin(t, admin), func(c *respserver.Config) { c.Primacy = state.Load }).dial(t)
	p.want("SET k v", "OK")
	p.want("IMPORT START old:1", "OK, but the source is old:1")
	state.Store(&primacy.State{Phase: primacy.Following, Peer: primacy.Peer{Kind: primacy.Redis, Addr: "old:1"}})
	p.want("IMPORT STATUS", "[phase following]")
	p.want("SET k other", "!"+resp.ErrImporting.Error())
	p.want("GET k", "v")
	p.want("ROLE", "[slave old :1 connected :1]")
}
