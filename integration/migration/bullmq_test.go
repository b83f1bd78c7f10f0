package migration_test

import (
	"testing"

	"github.com/holdfast/holdfast/integration/internal/clientlib"
	"github.com/holdfast/holdfast/internal/testkit"
)

// P1, P8: a Redis deployment that is running a BullMQ queue is migrated to the cluster as described
// in docs/guides/migrate.md. Jobs of every kind keep completing, every acknowledged job completes
// once, and QueueEvents continues on the cluster where it left off on Redis.
func TestBullMQMigratesUnderLoad(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	for _, library := range clientlib.BullMQPackages {
		t.Run(library, func(t *testing.T) {
			t.Parallel()
			redis, h := startRedisSource(t, 3, nil), startImportTarget(t, 3)
			app := clientlib.StartBullMQ(t, library, redis.Sentinels(), h.Sentinels())
			app.WaitProgress(t, "on Redis")

			h.runCleanly(append([]string{"start"}, redis.flags()...)...)
			h.await("phase", "following")
			app.WaitProgress(t, "during the import")

			h.runCleanly("cutover")
			app.WaitProgress(t, "after the cutover")
			if out, err := h.command("status").CombinedOutput(); err != nil {
				t.Errorf("holdfast status: %s (%v)", out, err)
			}

			app.Redeploy(t)
			h.runCleanly("finish")
			for _, m := range redis.Machines {
				m.Kill()
			}
			app.WaitProgress(t, "without Redis")
			app.Finish(t)
		})
	}
}
