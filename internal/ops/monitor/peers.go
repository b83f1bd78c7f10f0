package monitor

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// Kinds of peer connections. On each, the accepting node sends one JSON value.
const (
	statusKind  = "status"
	historyKind = "history"
)

const (
	// queryTimeout limits the time spent collecting all peers' responses.
	queryTimeout     = 500 * time.Millisecond
	maxResponseBytes = 256 << 10
	// cacheTTL is how long callers share the result of a query.
	cacheTTL = 500 * time.Millisecond
)

// ServePeers registers the handlers for the other nodes' queries. It must be called once.
func (m *Monitor) ServePeers() error {
	return errors.Join(
		m.cfg.Raft.Handle(statusKind, respond(m.selfStatus)),
		m.cfg.Raft.Handle(historyKind, respond(m.history.samples)),
	)
}

func respond[T any](value func() T) func(net.Conn, string) {
	return func(conn net.Conn, _ string) {
		defer time.AfterFunc(queryTimeout, func() { _ = conn.Close() }).Stop()
		_ = json.NewEncoder(conn).Encode(value()) // fails only if the peer has disconnected
	}
}

// cache shares the result of querying the peers among callers.
type cache[T any] struct {
	mu      sync.Mutex // held during the query, so that concurrent callers wait for its result
	value   T
	expires time.Duration // clock.Boot time
}

// get returns the cached result, and first calls query if there is none or it has expired. The
// query ignores the cancellation of ctx, because other callers share the result.
func (c *cache[T]) get(ctx context.Context, clk clock.Clock, query func(context.Context) T) T {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.expires == 0 || clk.Boot() >= c.expires {
		c.value = query(context.WithoutCancel(ctx))
		c.expires = clk.Boot() + cacheTTL
	}
	return c.value
}

// queryPeers queries the given nodes concurrently and returns their responses in the same order.
// The response is nil for this node, and for a peer that is unreachable or does not answer in time.
func queryPeers[T any](ctx context.Context, raft *raftnode.Node, v *raftnode.View, ids []string, kind string) []*T {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	responses := make([]*T, len(ids))
	var wg sync.WaitGroup
	for i, id := range ids {
		if p := v.Peer(id); p != nil && (p.Contact || p.Starting) && id != v.Self {
			wg.Go(func() { responses[i] = query[T](ctx, raft, id, kind) })
		}
	}
	wg.Wait()
	return responses
}

func query[T any](ctx context.Context, raft *raftnode.Node, id, kind string) *T {
	conn, err := raft.Dial(ctx, id, kind)
	if err != nil {
		return nil
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	var response T
	if json.NewDecoder(io.LimitReader(conn, maxResponseBytes)).Decode(&response) != nil {
		return nil
	}
	return &response
}
