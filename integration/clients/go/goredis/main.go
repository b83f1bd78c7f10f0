// Goredis is the test driver for go-redis. Its argument selects the client type:
//
//	failover   NewFailoverClient: all commands go to the master
//	latency    NewFailoverClusterClient: reads go to the nearest node
//	random     NewFailoverClusterClient: reads go to a random node
//	cluster    NewClusterClient, using the cluster-client-port addresses
package main

import (
	"context"
	"os"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast/holdfast/integration/clients/go/driver"
)

func main() {
	os.Exit(driver.Run(client))
}

func client(s driver.Settings) (driver.Client, error) {
	o := options(s)
	switch os.Args[1] {
	case "latency":
		o.RouteByLatency = true
		return routed(redis.NewFailoverClusterClient(o), s.Key), nil
	case "random":
		o.RouteRandomly = true
		return routed(redis.NewFailoverClusterClient(o), s.Key), nil
	case "cluster":
		return cluster(s), nil
	}
	// Replica reads need a separate client.
	ro := options(s)
	ro.ReplicaOnly = true
	master, replicas := redis.NewFailoverClient(o), redis.NewFailoverClient(ro)
	return driver.Client{
		Increment:   func(ctx context.Context) (int64, error) { return master.Incr(ctx, s.Key).Result() },
		Read:        func(ctx context.Context) (int64, error) { return master.Get(ctx, s.Key).Int64() },
		ReadReplica: func(ctx context.Context) (int64, error) { return replicas.Get(ctx, s.Key).Int64() },
	}, nil
}

// routed adapts a client that sends writes to the master and reads to any node. A read that must
// observe the latest write has to target the master explicitly.
func routed(all *redis.ClusterClient, key string) driver.Client {
	return driver.Client{
		Increment: func(ctx context.Context) (int64, error) {
			n, err := all.Incr(ctx, key).Result()
			if err != nil {
				// The client subscribes to only one Sentinel and otherwise refreshes the topology
				// once a minute, so force a refresh in case that Sentinel died with the master.
				all.ReloadState(ctx)
			}
			return n, err
		},
		Read: func(ctx context.Context) (int64, error) {
			master, err := all.MasterForKey(ctx, key)
			if err != nil {
				return 0, err
			}
			return master.Get(ctx, key).Int64()
		},
		ReadReplica: func(ctx context.Context) (int64, error) { return all.Get(ctx, key).Int64() },
	}
}

// cluster creates a Redis Cluster client, plus a second one for replica reads.
func cluster(s driver.Settings) driver.Client {
	connect := func(replicas bool) *redis.ClusterClient {
		return redis.NewClusterClient(&redis.ClusterOptions{
			Addrs: s.Sentinels, Username: s.Data.User, Password: s.Data.Password, TLSConfig: s.TLS, ReadOnly: replicas,
			// The client keeps sending commands to a dead master until it reloads the cluster
			// state, which by default happens once a minute.
			ClusterStateReloadInterval: time.Second,
			DialerRetries:              1,
		})
	}
	master, replicas := connect(false), connect(true)
	return driver.Client{
		Increment:   func(ctx context.Context) (int64, error) { return master.Incr(ctx, s.Key).Result() },
		Read:        func(ctx context.Context) (int64, error) { return master.Get(ctx, s.Key).Int64() },
		ReadReplica: func(ctx context.Context) (int64, error) { return replicas.Get(ctx, s.Key).Int64() },
	}
}

func options(s driver.Settings) *redis.FailoverOptions {
	return &redis.FailoverOptions{
		MasterName:       s.MasterName,
		SentinelAddrs:    s.Sentinels,
		SentinelUsername: s.Sentinel.User,
		SentinelPassword: s.Sentinel.Password,
		Username:         s.Data.User,
		Password:         s.Data.Password,
		TLSConfig:        s.TLS, // used for both data and Sentinel ports
		// By default, a failed dial is retried five times at 100 ms intervals and each Sentinel is
		// queried four times, so a Sentinel that dies with the master adds 2.5 s. A single dial
		// cuts that to 0.5 s. Commands are still retried.
		DialerRetries: 1,
	}
}
