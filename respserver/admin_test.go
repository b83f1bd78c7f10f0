package respserver_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/frontend/adminapi"
	"github.com/holdfast/holdfast/internal/redis/acl"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/respserver"
)

// fakeMembers records the secrets it is given. All of its changes return err.
type fakeMembers struct {
	secrets []string
	err     error
}

func (f *fakeMembers) Status() []adminapi.Pair                             { return nil }
func (f *fakeMembers) Members() []adminapi.MemberState                     { return nil }
func (f *fakeMembers) Change(context.Context, adminapi.MemberChange) error { return f.err }
func (f *fakeMembers) Transfer(context.Context, string) error              { return f.err }

func (f *fakeMembers) ChangeSecret(_ context.Context, secret string) ([]string, error) {
	f.secrets = append(f.secrets, secret)
	return nil, f.err
}

func TestRaftSnapshot(t *testing.T) { start(t).dial(t).want("RAFT SNAPSHOT", "OK") }

type staticUsers struct{ users *acl.Users }

func (c staticUsers) Users() *acl.Users { return c.users }

// P7: A denied RAFT SECRET does not leak the secret in the error, ACL LOG or CLIENT LIST.
func TestDeniedSecretIsNotLeaked(t *testing.T) {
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
	f := &fakeMembers{err: fmt.Errorf("nothing was changed: %w", context.Canceled)}
	p := start(t, withAdmin(t, adminapi.Config{Members: f})).dial(t)
	p.want("RAFT REMOVE n1", "!ERR nothing was changed: context canceled")
	p.want("RAFT TRANSFER", "!ERR nothing was changed: context canceled")
}

// P5: An in-doubt membership change gets the same reply as an in-doubt write and closes the
// connection.
func TestUnknownChangeIsInDoubt(t *testing.T) {
	f := &fakeMembers{err: resp.ErrInDoubt}
	p := start(t, withAdmin(t, adminapi.Config{Members: f})).dial(t)
	p.want("RAFT REMOVE n2", "!"+resp.ErrInDoubt.Error())
	p.wantClosed()
}

// fakeImporter blocks writes between Start and Abort.
type fakeImporter struct{ follows bool }

func (f *fakeImporter) checkWrite() error {
	if f.follows {
		return resp.ErrImporting
	}
	return nil
}

func (f *fakeImporter) Start(_ context.Context, from adminapi.ImportSource) (string, error) {
	f.follows = true
	return fmt.Sprintf("the source is %+v", from), nil
}

func (f *fakeImporter) Status(context.Context) []adminapi.Pair {
	return []adminapi.Pair{{Name: "phase", Value: "following"}}
}

func (f *fakeImporter) Cutover(_ context.Context, say adminapi.CutoverOptions) error {
	return fmt.Errorf("not yet %+v", say)
}

func (f *fakeImporter) Abort(context.Context) (string, error) {
	f.follows = false
	return "", nil
}

// P1: During an import, clients can read, and writes fail with an explanation.
func TestWritesAreRejectedDuringImport(t *testing.T) {
	f := &fakeImporter{}
	p := start(t, withAdmin(t, adminapi.Config{Importer: f}), func(c *respserver.Config) { c.WriteGuard = f.checkWrite }).dial(t)
	p.want("SET k v", "OK")
	p.want("IMPORT START old:1", "OK, but the source is {Addr:old:1 Name: Scan:false Cluster:false}")
	p.want("IMPORT STATUS", "[phase following]")
	p.want("SET k other", "!"+resp.ErrImporting.Error())
	p.want("GET k", "v")
	p.want("IMPORT CUTOVER", "!ERR not yet {Stopped:false AcceptLoss:false}")
	p.want("IMPORT CUTOVER stopped", "!ERR not yet {Stopped:true AcceptLoss:false}")
	p.want("IMPORT CUTOVER acceptloss", "!ERR not yet {Stopped:false AcceptLoss:true}")
	p.want("IMPORT CUTOVER now", "!"+resp.ErrSyntax.Error())
	p.want("IMPORT ABORT", "OK")
	p.want("SET k other", "OK")
	p.want("IMPORT START sentinel s:1 shop", "OK, but the source is {Addr:s:1 Name:shop Scan:false Cluster:false}")
	p.want("IMPORT START old:1 byscan", "OK, but the source is {Addr:old:1 Name: Scan:true Cluster:false}")
	p.want("IMPORT START cluster n:1", "OK, but the source is {Addr:n:1 Name: Scan:false Cluster:true}")
	p.want("IMPORT START s:1 shop", "!"+resp.ErrSyntax.Error())
}
