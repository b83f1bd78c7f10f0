// Rueidis is the test driver for rueidis, with client-side caching enabled (the default). With the
// argument "cluster", it uses Redis Cluster mode and expects cluster-client-port addresses.
package main

import (
	"context"
	"os"
	"time"

	"github.com/redis/rueidis"

	"github.com/holdfast/holdfast/integration/clients/go/driver"
)

func main() { os.Exit(driver.Run(newClient)) }

func newClient(s driver.Settings) (driver.Client, error) {
	master, err := rueidis.NewClient(options(s))
	if err != nil {
		return driver.Client{}, err
	}
	// Replica reads need a separate client.
	only := options(s)
	if clusterMode() {
		only.SendToReplicas = func(rueidis.Completed) bool { return true }
	} else {
		only.ReplicaOnly = true
	}
	replicas, err := rueidis.NewClient(only)
	if err != nil {
		return driver.Client{}, err
	}
	return driver.Client{
		Increment: func(ctx context.Context) (int64, error) {
			return master.Do(ctx, master.B().Incr().Key(s.Key).Build()).AsInt64()
		},
		// This read is cached; the server sends an invalidation when the counter changes.
		Read: func(ctx context.Context) (int64, error) {
			return master.DoCache(ctx, master.B().Get().Key(s.Key).Cache(), time.Hour).AsInt64()
		},
		ReadReplica: func(ctx context.Context) (int64, error) {
			return replicas.Do(ctx, replicas.B().Get().Key(s.Key).Build()).AsInt64()
		},
	}, nil
}

func clusterMode() bool { return len(os.Args) > 1 && os.Args[1] == "cluster" }

func options(s driver.Settings) rueidis.ClientOption {
	if clusterMode() {
		return rueidis.ClientOption{InitAddress: s.Sentinels, Username: s.Data.User, Password: s.Data.Password, TLSConfig: s.TLS}
	}
	return rueidis.ClientOption{
		InitAddress: s.Sentinels,
		Username:    s.Data.User,
		Password:    s.Data.Password,
		TLSConfig:   s.TLS,
		Sentinel: rueidis.SentinelOption{
			MasterSet: s.MasterName,
			Username:  s.Sentinel.User,
			Password:  s.Sentinel.Password,
			TLSConfig: s.TLS,
			// The client subscribes to only one Sentinel. Periodic refreshes detect failovers that
			// it missed while that connection was down.
			TopologyRefreshInterval: time.Second,
		},
	}
}
