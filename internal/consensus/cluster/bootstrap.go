package cluster

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/peerconn"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// Bootstrapping takes two steps, so that a node that has lost its disk is never mistaken for a new
// one:
//
//  1. An empty node queries all listed peers. Once all are "empty" or "ready" with the same peer
//     list, it stores the list and the cluster ID and becomes "ready". The node with the lowest
//     ID generates the cluster ID, and the others copy it from a ready node.
//  2. A ready node writes the first Raft configuration once all peers are "ready" or "formed"
//     with the same cluster ID.
//
// Nothing can be committed until two nodes have taken the second step. As soon as one node has
// taken it, no empty node can find all its peers ready. So an empty node that finds a formed peer
// has lost its disk or was never a member. It must not vote until it is added as a new member (see
// join.go).

type bootstrapState struct {
	stage   datadir.Stage
	cluster string
	peers   []Peer // sorted by ID
}

var stageCodes = []datadir.Stage{datadir.StageEmpty, datadir.StageReady, datadir.StageFormed, datadir.StageJoining}

func (s *bootstrapState) encode() []byte {
	b := []byte{byte(slices.Index(stageCodes, s.stage))}
	b = peerconn.AppendString(b, s.cluster)
	b = append(b, byte(len(s.peers)))
	for _, p := range s.peers {
		b = peerconn.AppendString(peerconn.AppendString(b, p.ID), p.Addr)
	}
	return b
}

func parseState(b []byte) (bootstrapState, error) {
	f := peerconn.NewDecoder(b)
	code := int(f.Byte())
	s := bootstrapState{cluster: f.Str()}
	count := int(f.Byte())
	for i := 0; i < count && !f.Failed(); i++ {
		s.peers = append(s.peers, Peer{ID: f.Str(), Addr: f.Str()})
	}
	if !f.Done() || code >= len(stageCodes) || count > maxNodes || len(s.cluster) > peerconn.MaxClusterID {
		return bootstrapState{}, peerconn.ErrMalformed
	}
	s.stage = stageCodes[code]
	if (s.stage == datadir.StageEmpty) != (s.cluster == "") {
		return bootstrapState{}, peerconn.ErrMalformed
	}
	return s, nil
}

// bootstrapper makes a node a cluster member, either by bootstrapping a cluster or by joining an
// existing one (see join.go).
type bootstrapper struct {
	host   *host
	store  *datadir.Dir
	net    *network
	roster *roster

	waiting    atomic.Pointer[string] // human-readable reason for waiting, or ""
	since      time.Duration          // when this node started listening for notices (clock.Mono)
	lastNotice atomic.Pointer[notice] // the last notice received while empty, or nil
	// rival is a notice that arrived from another cluster after this node bootstrapped its own
	// cluster, or nil.
	rival atomic.Pointer[notice]
	// foreign is a cluster whose master has confirmed that this node is not a member, or "".
	// Notices from that cluster are stale.
	foreign atomic.Pointer[string]

	promoted bool // the last Config.Discover call requested a bootstrap; owned by run

	// missingSince is when the committed configuration first omitted this node (clock.Mono), or 0.
	missingSince time.Duration
}

func newBootstrapper(net *network) *bootstrapper {
	f := &bootstrapper{host: net.host, store: net.store, net: net, roster: net.roster}
	f.waiting.Store(new(string))
	f.foreign.Store(new(string))
	return f
}

func (f *bootstrapper) state() bootstrapState {
	id := f.store.Identity()
	return bootstrapState{id.Stage, id.ClusterID, f.host.cfg.sortedPeers()}
}

func (f *bootstrapper) respond(*peerconn.Hello, []byte) []byte {
	own := f.state()
	return own.encode()
}

func (f *bootstrapper) query(ctx context.Context, p *peer) (bootstrapState, error) {
	c, err := f.net.dial(ctx, p, kindBootstrap)
	if err != nil {
		return bootstrapState{}, err
	}
	return requestState(ctx, c, f.respond(nil, nil))
}

func requestState(ctx context.Context, c *peerconn.Conn, request []byte) (bootstrapState, error) {
	response, err := c.Request(ctx, peerconn.HandshakeTimeout, request)
	if err != nil {
		return bootstrapState{}, err
	}
	return parseState(response)
}

// run blocks until this node may start Raft. It returns an error if the node must not start.
func (f *bootstrapper) run(ctx context.Context) error {
	f.since = clock.Mono()
	if id := f.store.Identity(); id.Stage == datadir.StageEmpty && len(id.Peers) > 0 {
		f.lastNotice.CompareAndSwap(nil, &notice{cluster: id.FormerCluster, members: id.Peers})
	}
	pause := f.host.cfg.ElectionTimeout / 2
	if f.host.cfg.Ephemeral {
		pause = 5 * time.Millisecond // all peers are in this process and start at the same time
	}
	if f.host.cfg.Discover != nil {
		pause = 4 * f.host.cfg.ElectionTimeout // poll less often: discovery uses client ports
		if f.store.Identity().HasCluster() {
			f.host.wg.Go(func() { f.checkDiscovered(ctx) })
		}
	}
	for {
		before := f.store.Identity()
		if before.HasCluster() {
			err := f.waitOutRival(ctx)
			if err == nil {
				err = f.checkFormerCluster(ctx)
			}
			f.setWaiting("")
			return err
		}
		if err := f.step(ctx); err != nil {
			return err
		}
		if f.store.Identity().Stage == before.Stage && !clock.Sleep(ctx, pause) {
			return ctx.Err()
		}
	}
}

// step advances this node by one stage if the other nodes' states allow it.
func (f *bootstrapper) step(ctx context.Context) error {
	switch {
	case f.host.cfg.joins() && f.store.Identity().Stage == datadir.StageEmpty:
		return f.stepJoin(ctx)
	case !f.host.cfg.listed():
		return f.stepSolo(ctx)
	}
	states, missing := f.queryAll(ctx)
	if at, wait := formedPeer(states); at != "" && f.store.Identity().Stage == datadir.StageEmpty {
		return f.join(ctx, f.roster.addresses(), wait)
	}
	own := f.state()
	next, cluster, wait := decide(&own, f.host.cfg.NodeID, states, missing)
	f.setWaiting(wait)
	switch next {
	case datadir.StageReady:
		if cluster == "" {
			cluster = newClusterID()
		}
		return f.advance(datadir.StageReady, cluster)
	case datadir.StageFormed:
		return f.bootstrap()
	default:
		return nil
	}
}

// queryAll queries all peers concurrently. It also returns the peers that did not respond.
func (f *bootstrapper) queryAll(ctx context.Context) (states map[string]bootstrapState, missing []string) {
	states = map[string]bootstrapState{}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, p := range f.roster.others() {
		wg.Go(func() {
			s, err := f.query(ctx, p)
			mu.Lock()
			defer mu.Unlock()
			if cluster := rejectingCluster(err); cluster != "" {
				states[p.id] = bootstrapState{stage: datadir.StageFormed, cluster: cluster}
			} else if err != nil {
				missing = append(missing, p.id)
			} else {
				states[p.id] = s
			}
		})
	}
	wg.Wait()
	slices.Sort(missing)
	return states, missing
}

// rejectingCluster returns the cluster ID from an authenticated UnknownNode rejection, or "".
func rejectingCluster(err error) string {
	var r *peerconn.RejectedError
	if errors.As(err, &r) && r.Verdict == peerconn.UnknownNode && r.Authenticated {
		return r.Cluster
	}
	return ""
}

// formedPeer returns a peer that already belongs to a cluster, and a message that explains why this
// empty node must wait.
func formedPeer(states map[string]bootstrapState) (id, wait string) {
	for _, id := range slices.Sorted(maps.Keys(states)) {
		if s := states[id]; s.stage == datadir.StageFormed || s.stage == datadir.StageJoining {
			return id, fmt.Sprintf("node %s already belongs to cluster %s, but this node's data directory is empty: "+
				"waiting for the master to add this node", id, s.cluster)
		}
	}
	return "", ""
}

// decide implements the bootstrap rule. It returns either the next stage and the cluster ID ("" if
// the caller must generate one) or the reason to wait.
func decide(own *bootstrapState, self string, states map[string]bootstrapState, missing []string) (next datadir.Stage, cluster, wait string) {
	if at, wait := formedPeer(states); at != "" && own.stage == datadir.StageEmpty {
		return "", "", wait
	}
	for _, id := range slices.Sorted(maps.Keys(states)) {
		s := states[id]
		switch {
		case !slices.Equal(s.peers, own.peers):
			return "", "", fmt.Sprintf("node %s has a different peer list", id)
		case s.stage == datadir.StageEmpty:
		case own.stage == datadir.StageReady && s.cluster != own.cluster, cluster != "" && s.cluster != cluster:
			return "", "", fmt.Sprintf("node %s is bootstrapping a different cluster: empty the data directories of the nodes that have never served clients", id)
		default:
			cluster = s.cluster
		}
	}
	if len(missing) > 0 {
		return "", "", "waiting for " + strings.Join(missing, ", ")
	}
	if own.stage == datadir.StageEmpty {
		if cluster == "" && self != own.peers[0].ID {
			return "", "", "waiting for " + own.peers[0].ID + " to generate the cluster ID"
		}
		return datadir.StageReady, cluster, ""
	}
	for _, id := range slices.Sorted(maps.Keys(states)) {
		if states[id].stage == datadir.StageEmpty {
			return "", "", "waiting for " + id + " to become ready"
		}
	}
	return datadir.StageFormed, own.cluster, ""
}

func (f *bootstrapper) advance(s datadir.Stage, cluster string) error {
	peers := f.host.cfg.sortedPeers()
	if !f.host.cfg.listed() {
		peers = []Peer{f.host.ownPeer()}
	}
	err := f.store.Update(func(id *datadir.Identity) {
		id.Stage, id.ClusterID, id.Peers = s, cluster, peers
		if s == datadir.StageReady {
			id.AwaitsSecond, id.Promoted = f.needsSecond(), f.promoted
		}
	})
	switch {
	case err != nil:
	case s == datadir.StageFormed:
		f.host.log.Info("cluster bootstrapped", "cluster", cluster)
	default:
		f.host.log.Debug("agreed on the initial members", "cluster", cluster)
	}
	return err
}

// bootstrap writes the first Raft configuration and enters StageFormed. It can be repeated after a
// crash at any point, unlike raft.BootstrapCluster, which fails if the term was stored but the
// configuration was not.
func (f *bootstrapper) bootstrap() error {
	id := f.store.Identity()
	last, err := f.store.Logs.LastIndex()
	if err != nil {
		return fmt.Errorf("read Raft state: %w", err)
	}
	if last == 0 {
		var c raft.Configuration
		for _, p := range id.Peers {
			c.Servers = append(c.Servers, raft.Server{ID: raft.ServerID(p.ID), Address: raft.ServerAddress(p.Addr)})
		}
		first := &raft.Log{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(c)}
		if err := f.store.Stable.SetTerm(first.Term); err != nil {
			return err
		}
		if err := f.store.Logs.StoreLog(first); err != nil {
			return err
		}
	}
	return f.advance(datadir.StageFormed, id.ClusterID)
}

// setWaiting logs why there is no cluster yet and shows the reason in the View. An empty string
// clears the reason.
func (f *bootstrapper) setWaiting(reason string) { f.wait("cluster is not bootstrapped yet", reason) }

// setJoining is like setWaiting for a node that is not a voter yet.
func (f *bootstrapper) setJoining(reason string) {
	f.wait("this node is not a voting member yet", reason)
}

func (f *bootstrapper) wait(msg, text string) {
	if text != "" {
		f.host.limited.Log(text, slog.LevelInfo, msg, "reason", text)
	}
	if old := f.waiting.Swap(&text); *old != text {
		f.host.refreshView()
	}
}

func newClusterID() string {
	var raw [16]byte
	rand.Read(raw[:])
	return hex.EncodeToString(raw[:])
}
