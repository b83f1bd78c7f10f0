package workload

import (
	"context"
	"crypto/sha256"
	"errors"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// Fill writes the keys <prefix>1 through <prefix>n over several connections. It returns the elapsed
// time.
func Fill(t testing.TB, c *testkit.Cluster, prefix string, n int) time.Duration {
	t.Helper()
	const clients, batchSize = 8, 500
	started := testkit.Now()
	failures := make([]error, clients)
	var wait sync.WaitGroup
	for i := range clients {
		wait.Go(func() {
			p := pipeliner{cluster: c}
			defer p.Close()
			for first := 1 + i*batchSize; first <= n && failures[i] == nil; first += clients * batchSize {
				var commands [][]string
				for k := first; k < min(first+batchSize, n+1); k++ {
					key := prefix + strconv.Itoa(k)
					commands = append(commands, []string{"SET", key, ValueOf(key)})
				}
				ctx, cancel := context.WithTimeout(t.Context(), harness.RetryTimeout)
				failures[i] = testkit.Poll(ctx, func() error { return p.Do(commands) })
				cancel()
			}
		})
	}
	wait.Wait()
	if err := errors.Join(failures...); err != nil {
		t.Fatal(err)
	}
	return testkit.Now() - started
}

// pipeliner sends pipelines to the master.
type pipeliner struct {
	cluster *testkit.Cluster
	conn    *testkit.Client // nil when not connected
}

// Do sends commands in one pipeline. If any of them fails, the next call rediscovers the master.
func (p *pipeliner) Do(commands [][]string) error {
	if p.conn == nil {
		i, err := p.cluster.FindMaster()
		if err != nil {
			return err
		}
		if p.conn, err = testkit.Dial(p.cluster.Nodes[i].Addr(), 30*time.Second); err != nil {
			p.conn = nil
			return err
		}
	}
	replies, err := p.conn.Pipeline(commands...)
	if err := errors.Join(append(harness.ReplyErrors(replies), err)...); err != nil {
		p.Close()
		return err
	}
	return nil
}

// Close closes the connection, if there is one.
func (p *pipeliner) Close() {
	if p.conn != nil {
		_ = p.conn.Close()
		p.conn = nil
	}
}

// ValueOf returns the 512-byte value that Fill stores under key.
func ValueOf(key string) string {
	return (key + strings.Repeat("="+key, 512/len(key)))[:512]
}

// Blob returns n pseudorandom bytes determined by seed.
func Blob(seed byte, n int) string {
	var b strings.Builder
	b.Grow(n + sha256.Size)
	sum := sha256.Sum256([]byte{seed})
	for b.Len() < n {
		b.Write(sum[:])
		sum = sha256.Sum256(sum[:])
	}
	return b.String()[:n]
}
