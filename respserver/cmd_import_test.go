package respserver_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/holdfast/holdfast/internal/frontend/adminapi"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/respserver"
)

// fakeImporter follows a Redis or not.
type fakeImporter struct{ follows bool }

func (f *fakeImporter) Barred() error {
	if f.follows {
		return resp.ErrFollows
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

// P1: while the cluster follows a Redis clients can read and not write, and they hear why.
func TestNobodyWritesWhileTheClusterFollowsARedis(t *testing.T) {
	f := &fakeImporter{}
	p := start(t, withAdmin(t, adminapi.Config{Importer: f}), func(c *respserver.Config) { c.WriteGuard = f.Barred }).dial(t)
	p.want("SET k v", "OK")
	p.want("IMPORT START old:1", "OK, but the source is {Addr:old:1 Name: Scan:false Cluster:false}")
	p.want("IMPORT STATUS", "[phase following]")
	p.want("SET k other", "!"+resp.ErrFollows.Error())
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
