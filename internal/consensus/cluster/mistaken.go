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

// "holdfast recover" makes a node a cluster of its own because the others are lost. If that was a
// mistake, the others have a majority and a master, and two clusters would serve the same clients. So
// the node asks them before raft starts. It serves only after nobody was there several times. An
// attempt that takes long says nothing: this machine may be too slow to hear the answers.

const (
	formerTries    = 3               // attempts in which too few have answered
	formerPatience = 2 * time.Minute // for nodes that accept connections and do not answer
)

// askFormer returns why this node must not serve: a majority of its former cluster goes on without it.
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
			return fmt.Errorf("%w (%s go on without this node)", ErrForeignCluster, strings.Join(there, " and "))
		}
		if now-begun < 2*peerconn.DialTimeout {
			gone++
		}
		if gone >= formerTries || now-began > formerPatience {
			return f.store.Update(func(id *datadir.Identity) { id.Former = nil })
		}
		f.setWaiting("asking the other nodes of the former cluster whether they go on without this one")
		if !clock.Pause(ctx, f.host.cfg.ElectionTimeout/2) {
			return ctx.Err()
		}
	}
}

// without returns which nodes run in the cluster that this node was in before.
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

// stateOf asks a node of any cluster for its state. It is empty if there is no answer.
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
