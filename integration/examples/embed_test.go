package examples_test

import (
	"context"
	"fmt"
	"log"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast/holdfast"
)

// This example runs a single node that opens no ports and serves only in-process clients.
func ExampleOpen() {
	dir, err := os.MkdirTemp("", "example")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	n, err := holdfast.Open(holdfast.Options{
		Directives: []string{"dir " + strconv.Quote(dir), "maxmemory 1gb"},
		Data:       holdfast.Disabled(), Sentinel: holdfast.Disabled(), Metrics: holdfast.Disabled(),
	})
	if err != nil {
		log.Fatal(err)
	}
	defer n.Close()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := n.WaitReady(ctx); err != nil {
		log.Fatal(err)
	}

	client := redis.NewClient(&redis.Options{
		Dialer: func(ctx context.Context, _, _ string) (net.Conn, error) { return n.Dial(ctx) },
	})
	defer client.Close()
	if err := client.Set(ctx, "session:1", "ada", time.Hour).Err(); err != nil {
		log.Fatal(err)
	}
	fmt.Println(client.Get(ctx, "session:1").Val())
	// Output: ada
}

// This example runs a three-node cluster and fails over. All Raft addresses must be known before
// the first node starts, so the Raft listeners are opened first.
func ExampleOpen_threeNodes() {
	dir, err := os.MkdirTemp("", "example")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	ids := []string{"n1", "n2", "n3"}
	raft := make([]net.Listener, len(ids))
	peers := make([]string, len(ids))
	for i, id := range ids {
		if raft[i], err = net.Listen("tcp", "127.0.0.1:0"); err != nil {
			log.Fatal(err)
		}
		peers[i] = id + "=" + raft[i].Addr().String()
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	nodes := make([]*holdfast.Node, len(ids))
	sentinels := make([]string, len(ids))
	for i, id := range ids {
		if nodes[i], err = openNode(dir, id, strings.Join(peers, ","), raft[i]); err != nil {
			log.Fatal(err)
		}
		defer nodes[i].Close() //nolint:gocritic // all nodes run until the example returns
		sentinels[i] = nodes[i].SentinelAddr().String()
	}
	for _, n := range nodes {
		if err := n.WaitReady(ctx); err != nil {
			log.Fatal(err)
		}
	}

	client := redis.NewFailoverClient(&redis.FailoverOptions{MasterName: "mymaster", SentinelAddrs: sentinels})
	defer client.Close()
	retry := func(command func() error) {
		for err := command(); err != nil && ctx.Err() == nil; { // a failover takes about a second
			err = command()
		}
	}
	retry(func() error { return client.Set(ctx, "session:1", "ada", time.Hour).Err() })
	for _, n := range nodes {
		if n.VerifyMaster(ctx) == nil { // stop the master
			if err := n.Close(); err != nil {
				log.Fatal(err)
			}
			break
		}
	}
	retry(func() error { return client.Set(ctx, "session:2", "grace", time.Hour).Err() })
	var names []any
	retry(func() (err error) {
		names, err = client.MGet(ctx, "session:1", "session:2").Result()
		return err
	})
	fmt.Println(names...)
	// Output: ada grace
}

// openNode opens one node of the cluster.
func openNode(dir, id, peers string, raft net.Listener) (*holdfast.Node, error) {
	return holdfast.Open(holdfast.Options{
		Directives: []string{
			"node-id " + id,
			"peers " + peers,
			"cluster-secret same-on-all-nodes",
			"dir " + strconv.Quote(filepath.Join(dir, id)),
			"bind 127.0.0.1",
		},
		Data: holdfast.AnyPort(), Sentinel: holdfast.AnyPort(), Metrics: holdfast.Disabled(),
		Raft: []net.Listener{raft},
	})
}
