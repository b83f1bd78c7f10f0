package migration_test

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/integration/internal/clientlib"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/deployment"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// P1, P8: an ioredis application moves from Redis to Holdfast, back to Redis, and to Holdfast
// again. The operator follows docs/guides/migrate.md, and all nodes are restarted after each step.
// In full test runs, the operator also takes 15 s between steps. The application makes progress
// throughout, no acknowledged write is lost or applied twice, and Redis can fail over after the
// rollback.
func TestMigrationRoundTripUnderLoad(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	redis, h := startRedisSource(t, 3, nil), startImportTarget(t, 3)
	ioredis := clientlib.Build(t, []clientlib.Library{{Name: "ioredis 5", Dir: "node", Args: []string{"ioredis-book.js"}, Interval: 10 * time.Millisecond}})[0]
	app := clientlib.StartClient(t, ioredis, "first", redis.Sentinels(), deployment.DefaultCredentials)
	progress := func(when string) {
		t.Helper()
		after := testkit.Now()
		testkit.Eventually(t, clientlib.RecoveryTimeout, "writes "+when, func() error { return app.CheckResumed(after, 10) })
	}
	step := func(phase string, args ...string) {
		t.Helper()
		if out := h.run(args...); out != "OK" && args[0] != "status" || strings.Contains(out, "preflight:") {
			t.Errorf("import %s: %s", args[0], out)
		}
		progress("after " + args[0])
		h.killNodes()
		h.startNodes()
		testkit.Pause(t.Context(), harness.Pick(0, 15*time.Second))
		h.await("phase", phase)
		progress("after " + args[0] + " and a restart")
	}
	start := append([]string{"start"}, redis.flags()...)

	progress("before the import")
	step("following", start...)
	step("following", "status")
	step("primary", "cutover")
	step("fenced", "rollback")
	master := redis.failOver()
	progress("after the Redis failover")
	checkBook(t, master, "first", app.Acknowledged())
	redis.WaitHealthy(t)

	step("following", start...)
	step("primary", "cutover")
	redis.awaitMinReplicas(fenceReplicas)
	first := app // the application is redeployed with the addresses of the cluster's Sentinel ports
	app = clientlib.StartClient(t, ioredis, "second", h.Sentinels(), deployment.DefaultCredentials)
	progress("through the cluster's Sentinel ports")
	first.Quit(t)
	step("standalone", "finish")
	app.Quit(t)
	checkBook(t, h.master().Addr(), "first", first.Acknowledged())
	checkBook(t, h.master().Addr(), "second", app.Acknowledged())
	t.Logf("%d acknowledged writes", len(first.Acknowledged())+len(app.Acknowledged()))
}
