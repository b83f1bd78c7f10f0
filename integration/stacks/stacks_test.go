package stacks_test

import (
	"flag"
	"os"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

var (
	stackFilter = flag.String("stacks", "", "run only the stacks that match this regular expression")
	faultFilter = flag.String("faults", "", "inject only the faults that match this regular expression")
	withRedis   = flag.Bool("redis", true, "also run the stacks on Redis")
	rewrite     = flag.Bool("rewrite", false, "write the results to the client guide")
)

func TestMain(m *testing.M) { os.Exit(testkit.MainUnlessShort(m)) }

// Titles of recipes in the client guide.
const (
	springCluster = "Spring Boot in cluster mode"
	springIndexed = "Spring Boot: indexed repository"
)

// Settings that the client guide does not show.
const (
	springReplicaReads = "spring.data.redis.lettuce.read-from=replica-preferred"
	djangoReplicaReads = `CACHES["default"]["OPTIONS"]["CLIENT_CLASS"] = "django_redis.client.SentinelClient"`
	redisPyRetries     = `client = sentinel.master_for("mymaster", redis_class=RetryingRedis)`
	redisPyCluster     = `from redis import RedisCluster
client = RedisCluster("10.0.0.1", 7000, username="app", password=password)`
)

// The libraries show the same symptoms with Redis.
var (
	// Without retries, Django logs a user out after any error.
	djangoLogsOut = exceptions{loggedOut: {crash, partition, rollingRestart, cutover, rollback}}
	// redis-rs notices that a former master has closed a connection only when a command fails.
	redisRsFails = exceptions{failed: {failover}}
	// In cluster mode, Lettuce holds a command for a dead node until its one-minute timeout.
	lettuceWaits = exceptions{waited: {crash}}
)

var sentinelStacks = []stack{
	{name: "Spring Boot 3.5", program: spring(3), recipes: []string{"Spring Boot"}},
	{name: "Spring Boot 3.5, indexed", program: spring(3), recipes: []string{"Spring Boot", springIndexed}},
	{name: "Spring Boot 4.2", program: spring(4), recipes: []string{"Spring Boot"}},
	{name: "Spring Boot 4.2, indexed", program: spring(4), recipes: []string{"Spring Boot", springIndexed}},
	{name: "Spring Boot 4.2, replica reads", program: spring(4), recipes: []string{"Spring Boot"}, extra: springReplicaReads},
	{name: "Lettuce 7.9", program: java("LettuceDriver")},
	{name: "Lettuce 7.9, replica reads", program: java("LettuceDriver", "replicaPreferred")},
	{name: "Jedis 8.0", program: java("JedisDriver")},
	{name: "Redisson 4.8", program: java("RedissonDriver")},
	{name: "Redisson 4.8, locks", program: java("RedissonDriver", "lock")},
	{name: "redis-py 8.2", program: redisPy, recipes: []string{"redis-py"}},
	{name: "redis-py 8.2, retries", program: redisPy, recipes: []string{"redis-py", "redis-py: retries"}, extra: redisPyRetries, neverFails: true},
	{name: "Django 5.2", program: django, recipes: []string{"Django"}, except: djangoLogsOut},
	{name: "Django 5.2, replica reads", program: django, recipes: []string{"Django"}, extra: djangoReplicaReads, except: djangoLogsOut},
	{name: "Django 5.2, retries", program: django, recipes: []string{"Django", "redis-py: retries", "Django: retries"}, neverFails: true},
	{name: "Flask-Session 0.8", program: flask, recipes: []string{"redis-py"}},
	{name: "Celery 5.7", program: celery, recipes: []string{"Django"}},
	{name: "redis-rs 1.8", program: rust("redis-rs"), except: redisRsFails},
	{name: "fred 10.1", program: rust("fred")},
}

// django-redis, Flask-Session and Celery have no cluster mode.
var clusterStacks = []stack{
	{name: "Spring Boot 3.5", program: spring(3), recipes: []string{springCluster}, except: lettuceWaits},
	{name: "Spring Boot 3.5, indexed", program: spring(3), recipes: []string{springCluster, springIndexed}, except: lettuceWaits},
	{name: "Spring Boot 3.5, refresh", program: spring(3), recipes: []string{springCluster, "Spring Boot: topology refresh"}},
	{name: "Spring Boot 4.2", program: spring(4), recipes: []string{springCluster}, except: lettuceWaits},
	{name: "Spring Boot 4.2, indexed", program: spring(4), recipes: []string{springCluster, springIndexed}, except: lettuceWaits},
	{name: "Lettuce 7.9", program: java("LettuceDriver"), except: lettuceWaits},
	{name: "Jedis 8.0", program: java("JedisDriver")},
	{name: "Redisson 4.8", program: java("RedissonDriver")},
	{name: "Redisson 4.8, locks", program: java("RedissonDriver", "lock")},
	{name: "redis-py 8.2", program: redisPy, extra: redisPyCluster},
	{name: "redis-rs 1.8", program: rust("redis-rs")},
	{name: "fred 10.1", program: rust("fred")},
}

var secureStacks = []stack{
	{name: "Spring Boot", program: spring(4), recipes: []string{"Spring Boot", "Spring Boot: TLS"}},
	{name: "Django", program: django, recipes: []string{"Django", "redis-py: retries", "Django: retries", "Django: TLS"}},
	{name: "Celery", program: celery, recipes: []string{"Django", "Django: TLS"}},
}

// P1, P8: with the settings in the client guide, Spring Boot, Django and Celery work on the cluster
// from the security guide. This is the only test in the package that "make ci" runs.
func TestSecureCluster(t *testing.T) {
	if !sandbox(t, secureStacks) {
		return
	}

	s := startSecureHoldfast(t, newNetwork(t))
	startTrial(t, s, secureStacks).run(t, harness.Pick([]*fault{failover, crash}, clusterFaults))
}

// P1, P2, P8: Sentinel clients recover from every fault.
func TestSentinelMode(t *testing.T) {
	compare(t, sentinelStacks, startHoldfast, startRedisSentinel)
}

// P1, P2, P8: Redis Cluster clients recover from every fault.
func TestClusterMode(t *testing.T) {
	compare(t, clusterStacks, startHoldfastInClusterMode, startRedisCluster)
}

// P1: applications that use the old Sentinels follow a cutover and a rollback.
func TestMigration(t *testing.T) {
	skipUnlessFull(t)
	if !sandbox(t, sentinelStacks) {
		return
	}

	faults := []*fault{cutover, rollback}
	migration := startTrial(t, startImport(t, newNetwork(t)), sentinelStacks)
	migration.run(t, faults)
	publish(t, faults, migration)
}

// compare runs the stacks through the same faults on Holdfast and on Redis.
func compare(t *testing.T, stacks []stack, holdfast, redis func(*testing.T, *network) *system) {
	t.Helper()
	skipUnlessFull(t)
	if !sandbox(t, stacks) {
		return
	}

	n := newNetwork(t)
	var trials []*trial
	runOn := func(name string, start func(*testing.T, *network) *system) {
		t.Run(name, func(t *testing.T) {
			tr := startTrial(t, start(t, n), stacks)
			trials = append(trials, tr)

			// Only now, so that starting web applications on one side cannot disturb the other.
			t.Parallel()
			tr.run(t, clusterFaults)
		})
	}

	runOn("Holdfast", holdfast)
	if *withRedis {
		runOn("Redis", redis)
	}
	t.Cleanup(func() { publish(t, clusterFaults, trials...) })
}

// sandbox is like testkit.Sandbox, but first skips the test if a program has not been built.
func sandbox(t *testing.T, stacks []stack) bool {
	t.Helper()
	for _, s := range stacks {
		s.program.command(t, "")
	}
	return testkit.Sandbox(t)
}

func skipUnlessFull(t *testing.T) {
	t.Helper()
	if !testkit.Full() {
		t.Skip("runs only in make test-full")
	}
}
