package verify

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/sys/wake"
	"github.com/holdfast/holdfast/internal/testkit"
)

// StrandedAfter is how long a client may fail while new clients are served. It allows for noticing
// a dead connection, and then for querying Sentinel ports that do not respond.
const StrandedAfter = 5 * replyTimeout

// Rediscovery checks that no fault strands a client (P8). It runs the two kinds of client that
// ignore error replies: one looks for the master again only when its connection closes, as Lettuce
// does by default, and the other only after a Sentinel event, as Lettuce does with ReadFrom.
type Rediscovery struct {
	// Writable reports whether the clients may write. They pause while it returns false.
	Writable func() bool

	// When each client last wrote successfully, by clock.Mono.
	afterClose, afterEvent atomic.Int64
}

// Run runs the clients until ctx is canceled. It reports a violation if one of them keeps failing
// for StrandedAfter while every new client is served by the same master.
func (r *Rediscovery) Run(ctx context.Context, e *Env) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { r.followCloses(ctx, e) })
	wg.Go(func() { r.followEvents(ctx, e) })

	master, stableSince := "", clock.Mono()
	for clock.Sleep(ctx, 2*time.Second) {
		addr := e.askForMaster(e.anyNode())
		newClient := e.linkTo(addr)
		if addr == "" || addr != master || !r.write(newClient) {
			master, stableSince = addr, clock.Mono()
		}
		newClient.close()

		if since := clock.Mono() - StrandedAfter; since > stableSince {
			if err := r.ServedSince(since); err != nil {
				e.Violatef("P8", "%v, although %s serves new clients", err, master)
			}
		}
	}
}

// ServedSince returns an error unless both clients have written since the given clock.Mono time. It
// is safe to call while Run is running.
func (r *Rediscovery) ServedSince(since time.Duration) error {
	if last := time.Duration(r.afterClose.Load()); last < since {
		return fmt.Errorf("the client that follows closed connections has been stranded since %v", last)
	}
	if last := time.Duration(r.afterEvent.Load()); last < since {
		return fmt.Errorf("the client that follows Sentinel events has been stranded since %v", last)
	}
	return nil
}

// followCloses asks one Sentinel port for each new connection. If that names no master, it
// reconnects to the previous address.
func (r *Rediscovery) followCloses(ctx context.Context, e *Env) {
	master := e.anyNode().Data
	l := &link{dial: func() (*testkit.Client, error) {
		if addr := e.askForMaster(e.anyNode()); addr != "" {
			master = addr
		}
		return e.Dial(master)
	}}
	defer l.close()

	for e.Pause(ctx) {
		if r.write(l) {
			r.afterClose.Store(int64(clock.Mono()))
		}
	}
}

// followEvents subscribes to all Sentinel ports, and keeps its address until one of them publishes
// a change of master. It resubscribes without asking, and does not repeat a failed query.
func (r *Rediscovery) followEvents(ctx context.Context, e *Env) {
	changed := make(chan struct{}, 1)
	wake.Notify(changed)

	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		e.onEachNode(ctx, func(ctx context.Context, n Node) {
			for e.Pause(ctx) {
				e.watchMaster(ctx, n, changed)
			}
		})
	})

	l := e.linkTo(e.anyNode().Data)
	for e.Pause(ctx) {
		select {
		case <-changed:
			if addr := e.askForMaster(e.Nodes()...); addr != "" {
				l.close()
				l = e.linkTo(addr)
			}
		default:
		}

		if r.write(l) {
			r.afterEvent.Store(int64(clock.Mono()))
		}
	}
	l.close()
}

func (r *Rediscovery) write(l *link) bool {
	return r.Writable() && l.do("SET", "probe", "1").Outcome == testkit.Done
}

// watchMaster signals changed for each event about the master, until its connection to n closes.
func (e *Env) watchMaster(ctx context.Context, n Node, changed chan struct{}) {
	l := e.linkTo(n.Sentinel)
	defer l.close()
	if l.do("PSUBSCRIBE", "*").Outcome != testkit.Done {
		return
	}

	listen(ctx, l.conn, func(message []string) {
		if slices.Contains(message, "+switch-master") || slices.Contains(message, "+reset-master") {
			wake.Notify(changed)
		}
	})
}

// askForMaster returns the master's address according to the first of the nodes that knows it, or
// "".
func (e *Env) askForMaster(nodes ...Node) string {
	for _, n := range nodes {
		reply, err := e.Query(n.Sentinel, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", e.MasterName)
		if fields := reply.Strings(); err == nil && len(fields) == 2 {
			return net.JoinHostPort(fields[0], fields[1])
		}
	}
	return ""
}
