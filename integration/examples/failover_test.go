package examples_test

import (
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast/holdfast/holdfasttest"
)

func TestSessionSurvivesFailover(t *testing.T) {
	cluster := holdfasttest.StartCluster(t, 3, "election-timeout 1s")
	client := redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName:    cluster.MasterName(),
		SentinelAddrs: cluster.SentinelAddrs(),
	})
	defer client.Close()
	if err := client.Set(t.Context(), "session:1", "ada", time.Hour).Err(); err != nil {
		t.Fatal(err)
	}

	cluster.Kill(cluster.Master())

	if user, err := client.Get(t.Context(), "session:1").Result(); user != "ada" {
		t.Fatalf("GET after the failover = %q, %v; want ada", user, err)
	}
}
