package stacks_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/deployment"
)

const replicationLogin = "masteruser operator\nmasterauth operator-password\n"

// redisUsers returns the users that a directive of the security guide defines, in Redis's syntax.
func redisUsers(t *testing.T, directive string) string {
	t.Helper()
	// Redis refuses to start if a rule names a command that it lacks.
	config := regexp.MustCompile(` \+session\|\w+`).ReplaceAllString(secureConfig(t), "")

	var users strings.Builder
	for line := range strings.Lines(config) {
		if user, ok := strings.CutPrefix(line, directive+" "); ok {
			users.WriteString("user " + user)
		}
	}
	return users.String()
}

// redisConfig leaves persistence, replication and all timeouts at their defaults.
func redisConfig(t *testing.T) string {
	t.Helper()
	return "protected-mode no\n" + redisUsers(t, "user") + replicationLogin + keyspaceEvents
}

func startRedisSentinel(t *testing.T, n *network) *system {
	t.Helper()
	master := fmt.Sprint(ip(firstRedisHost), " ", dataPort)
	sentinel := redisUsers(t, "sentinel-acl-user") + `
sentinel monitor mymaster ` + master + ` 2
sentinel auth-user mymaster operator
sentinel auth-pass mymaster operator-password
sentinel sentinel-user operator
sentinel sentinel-pass operator-password
`

	s := &system{network: n, firstHost: firstRedisHost, reference: true}
	s.startMachines(t, operator, func(host int) []*testkit.Process {
		config := redisConfig(t)
		if host != firstRedisHost {
			config += "replicaof " + master + "\n"
		}
		return []*testkit.Process{n.server(t, host, "redis-server", config), n.server(t, host, "redis-sentinel", sentinel)}
	})
	return s
}

// redisCluster is the master and the replicas of one shard of a Redis Cluster.
type redisCluster []*deployment.Machine

// startRedisCluster starts a shard that has nearly all slots, so that a fault affects the same keys
// as on Holdfast. A failover needs the votes of two more masters, which have one slot each.
func startRedisCluster(t *testing.T, n *network) *system {
	t.Helper()
	start := func(host, port int) *deployment.Machine {
		config := redisConfig(t) + fmt.Sprintf("port %d\ncluster-enabled yes\ncluster-allow-replica-migration no\n", port)
		m := &deployment.Machine{
			Data: address(host, port), Credentials: operator,
			Processes: []*testkit.Process{n.server(t, host, "redis-server", config)},
		}
		m.Start()
		query(t, m, "CLUSTER", "MEET", ip(firstRedisHost), fmt.Sprint(clusterPort))
		return m
	}

	master := start(firstRedisHost, clusterPort)
	query(t, master, "CLUSTER", "ADDSLOTSRANGE", "2", "16383")
	query(t, start(firstRedisHost+machines, clusterPort), "CLUSTER", "ADDSLOTS", "0")
	query(t, start(firstRedisHost+machines, clusterPort+1), "CLUSTER", "ADDSLOTS", "1")

	shard := redisCluster{master}
	for i := 1; i < machines; i++ {
		replica := start(firstRedisHost+i, clusterPort)
		query(t, replica, "CLUSTER", "REPLICATE", query(t, master, "CLUSTER", "MYID"))
		shard = append(shard, replica)
	}

	shard.WaitHealthy(t)
	return &system{control: shard, machines: shard, network: n, firstHost: firstRedisHost, clusterMode: true, reference: true}
}

// WaitHealthy waits until the shard has one master and two connected replicas.
func (c redisCluster) WaitHealthy(t testing.TB) (master int) {
	t.Helper()
	testkit.Eventually(t, deployment.HealthyTimeout, "Redis Cluster is healthy", func() error {
		replicas := 0
		for i, m := range c {
			info := testkit.ParseInfo(query(t, m, "INFO", "replication") + query(t, m, "CLUSTER", "INFO"))
			switch {
			case info["cluster_state"] != "ok":
				return fmt.Errorf("%s reports that the cluster is down", m.Data)
			case info["role"] == "master":
				master = i
			case info["master_link_status"] == "up":
				replicas++
			}
		}
		return testkit.Check(replicas == len(c)-1, "%d connected replicas", replicas)
	})
	return master
}

// Failover promotes a replica with CLUSTER FAILOVER.
func (c redisCluster) Failover(t testing.TB) {
	t.Helper()
	old := c.WaitHealthy(t)
	query(t, c[(old+1)%len(c)], "CLUSTER", "FAILOVER")

	testkit.Eventually(t, deployment.HealthyTimeout, "Redis Cluster has a new master", func() error {
		return testkit.Check(c.WaitHealthy(t) != old, "still the old master")
	})
}

// query repeats a command until it succeeds, and returns the text of the reply.
func query(t testing.TB, m *deployment.Machine, args ...string) string {
	t.Helper()
	var reply testkit.Reply
	testkit.Eventually(t, deployment.HealthyTimeout, args[0], func() (err error) {
		reply, err = m.Query(args...)
		return err
	})
	return string(reply.Text)
}
