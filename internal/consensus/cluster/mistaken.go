package cluster

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/peerconn"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// "holdfast recover" turns a node into a single-node cluster on the assumption that the other
// members are lost. If that was a mistake, they still have a quorum and a master, and two clusters
// would serve the same clients. So the node queries them before Raft starts, and serves only after
// several attempts have found no quorum. Slow attempts do not count, because this machine may be
// too overloaded to receive the responses.

const (
	formerTries    = 3               // attempts that must find no quorum
	formerPatience = 2 * time.Minute // for nodes that accept connections but do not respond
)

// checkFormerCluster returns an error if a quorum of the node's former cluster is still running.
func (f *formation) askFormer(ctx context.Context) error {
	began := clock.Mono()
	for gone := 0; ; {
		former := f.store.Identity().Former
		if len(former) == 0 || f.net.closed() {
			return nil
		}
		begun := clock.Mono()
		there := f.without(ctx, former)
		now := clock.Mono()
		if all := len(former) + 1; len(there) > all/2 {
			return fmt.Errorf("%w (%s are still running without this node)", ErrForeignCluster, strings.Join(there, " and "))
		}
		if now-begun < 2*peerconn.DialTimeout {
			gone++
		}
		if gone >= formerTries || now-began > formerPatience {
			return f.store.Update(func(id *datadir.Identity) { id.Former = nil })
		}
		f.setWaiting("checking whether the former cluster is still running without this node")
		if !clock.Pause(ctx, f.host.cfg.ElectionTimeout/2) {
			return ctx.Err()
		}
	}
}

// stillRunning returns the nodes that are running in this node's former cluster.
func (f *formation) without(ctx context.Context, former []Peer) (there []string) {
	states := make([]state, len(former))
	var asked sync.WaitGroup
	for i, p := range former {
		asked.Go(func() { states[i] = f.stateOf(ctx, p) })
	}
	asked.Wait()
	own := f.store.ClusterID()
	for i, s := range states {
		if (s.stage == datadir.StageFormed || s.stage == datadir.StageJoining) && s.cluster != own && datadir.BaseID(s.cluster) == datadir.BaseID(own) {
			there = append(there, former[i].ID)
		}
	}
	return there
}

// queryAnyCluster returns the state of a node in any cluster, or a zero state if it does not
// respond.
func (f *formation) stateOf(ctx context.Context, p Peer) state {
	if f.host.hooks.cut(p.ID) != nil {
		return state{}
	}
	conn, err := f.net.connect(ctx, p.Addr, p.ID, kindCall)
	if err != nil {
		return state{}
	}
	s, err := stateAfter(ctx, conn, (&call{cluster: f.store.ClusterID(), seat: p.ID}).encode())
	if err != nil {
		return state{}
	}
	return s
}
