package bootstrap

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/peerconn"
	"github.com/holdfast/holdfast/internal/consensus/peernet"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// "holdfast recover" turns a node into a single-node cluster on the assumption that the other
// members are lost. If that was a mistake, they still have a quorum and a master, and two clusters
// would serve the same clients. So the recovered node queries its former peers before starting
// Raft, and continues only after several attempts have found no quorum. Slow attempts do not count,
// because this machine may be too overloaded to receive the responses.

const (
	formerTries = 3 // number of attempts that must find no quorum
	// formerTimeout limits the whole check, in case nodes accept connections but never respond.
	formerTimeout = 2 * time.Minute
)

// checkFormerCluster returns an error if a quorum of the node's former cluster is still running.
func (f *Bootstrapper) checkFormerCluster(ctx context.Context) error {
	start := clock.Mono()
	for attempts := 0; ; {
		former := f.store.Identity().FormerVoters
		if len(former) == 0 || f.net.Closed() {
			return nil
		}
		attemptStart := clock.Mono()
		running := f.stillRunning(ctx, former)
		now := clock.Mono()
		if all := len(former) + 1; len(running) > all/2 {
			return fmt.Errorf("%w (%s are still running without this node)", peernet.ErrForeignCluster, strings.Join(running, " and "))
		}
		if now-attemptStart < 2*peerconn.DialTimeout {
			attempts++
		}
		if attempts >= formerTries || now-start > formerTimeout {
			return f.store.Update(func(id *datadir.Identity) { id.FormerVoters = nil })
		}
		f.setWaiting("checking whether this node's former cluster is still running without it")
		if !clock.Sleep(ctx, f.host.ElectionTimeout/2) {
			return ctx.Err()
		}
	}
}

// stillRunning returns the IDs of the former voters that are still running in the old cluster.
func (f *Bootstrapper) stillRunning(ctx context.Context, former []datadir.Peer) (running []string) {
	states := make([]state, len(former))
	var wg sync.WaitGroup
	for i, p := range former {
		wg.Go(func() { states[i] = f.queryAnyCluster(ctx, p) })
	}
	wg.Wait()
	own := f.store.ClusterID()
	for i, s := range states {
		if (s.stage == datadir.StageFormed || s.stage == datadir.StageJoining) && s.cluster != own && datadir.BaseID(s.cluster) == datadir.BaseID(own) {
			running = append(running, former[i].ID)
		}
	}
	return running
}

// queryAnyCluster returns a node's state regardless of which cluster it belongs to, or the zero
// state if it does not respond.
func (f *Bootstrapper) queryAnyCluster(ctx context.Context, p datadir.Peer) state {
	if f.host.Hooks.Partitioned(p.ID) != nil {
		return state{}
	}
	conn, err := f.net.Connect(ctx, p.Addr, p.ID, peernet.KindNotice)
	if err != nil {
		return state{}
	}
	request := notice{cluster: f.store.ClusterID(), member: p.ID}
	s, _ := requestState(ctx, conn, request.encode()) // s is zero after an error
	return s
}
