package migration_test

import (
	"testing"

	"github.com/holdfast/holdfast/internal/testkit/deployment"
)

// recreateServer starts a server from its original config file and without data, as a container
// runtime does. Directives are added to the file.
func (s *redisSource) recreateServer(i int, directives string) {
	s.t.Helper()
	p := &s.Machines[i].Processes[serverProcess]
	if (*p).Running() {
		(*p).Kill9()
	}
	*p = deployment.NewRedisProcess(s.t, "redis-server", i, s.configs[i]+directives)
	(*p).Start()
}

// P3, P8: if Redis and its Sentinels restart from their original files after a cutover, the cluster
// keeps serving and fences Redis again. A rollback is still possible afterward.
func TestRedisRestartedFromOriginalFilesIsFencedAgain(t *testing.T) {
	t.Parallel()
	redis, h := startRedisSource(t, 3, nil), startImportTarget(t, 1)
	h.follow(redis.flags()...)
	h.runCleanly("cutover")
	book := startWriteBook(t, h.master().Addr())
	for _, m := range redis.Machines {
		m.Kill()
	}

	redis.launchSentinels()
	h.await("problem", "the old Sentinels send applications to "+redis.addr())
	for i := range redis.Machines {
		redis.recreateServer(i, "")
	}
	redis.awaitNamed(h.master().Addr())
	checkRejectsWrites(t, redis.addr())
	h.awaitStatus("the cluster is a confirmed primary", func(s map[string]string) bool {
		return s["phase"] == "primary" && s["confirmed"] == "yes" && s["problem"] == ""
	})
	book.check(h.master().Addr())

	h.runCleanly("rollback")
	checkBook(t, redis.addr(), bookKey, book.acknowledged)
}

// P3: the cluster also fences a server that was a replica at the cutover and restarts as a master,
// and it reports a restarted server that no longer accepts its password.
func TestEveryRestartedRedisServerIsFencedOrReported(t *testing.T) {
	t.Parallel()
	redis, h := startRedisSource(t, 3, nil), startImportTarget(t, 1)
	h.follow(redis.flags()...)
	h.runCleanly("cutover")
	redis.recreateServer(1, "replicaof no one\n")
	redis.awaitMinReplicas(fenceReplicas)

	h.await("peer", redis.Machines[1].Data)
	redis.recreateServer(1, "requirepass changed\n")
	h.await("problem", "WRONGPASS")
	waitWritable(t, h.master().Addr())
}
