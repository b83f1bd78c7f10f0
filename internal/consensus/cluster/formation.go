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

// Forming a cluster takes two steps, so that a node that has lost its disk is never taken for a new
// one.
//
//  1. An empty node asks all listed peers. When every one answers "empty" or "ready", with the same
//     list of peers, the node stores that it is ready: the list and the cluster's id. The node with
//     the smallest id draws the cluster's id, and the others copy it from a ready node.
//  2. A ready node writes raft's first configuration when every peer answers "ready" or "formed"
//     with the same cluster id.
//
// Nothing can be committed before two nodes have taken the second step. After the first node has
// taken it, no empty node hears "ready" from all peers any more. So an empty node that hears
// "formed" has lost its disk, or never belonged to the cluster. It must not vote until it is added
// as a new member (see join.go).

// state is what nodes say of themselves while a cluster forms.
type state struct {
	stage   datadir.Stage
	cluster string
	peers   []Peer // in the order of ids
}

var stageCodes = []datadir.Stage{datadir.StageEmpty, datadir.StageReady, datadir.StageFormed, datadir.StageJoining}

func (s *state) encode() []byte {
	b := []byte{byte(slices.Index(stageCodes, s.stage))}
	b = peerconn.AppendString(b, s.cluster)
	b = append(b, byte(len(s.peers)))
	for _, p := range s.peers {
		b = peerconn.AppendString(peerconn.AppendString(b, p.ID), p.Addr)
	}
	return b
}

func parseState(b []byte) (state, error) {
	f := peerconn.NewDecoder(b)
	code := int(f.Byte())
	s := state{cluster: f.Str()}
	count := int(f.Byte())
	for i := 0; i < count && !f.Failed(); i++ {
		s.peers = append(s.peers, Peer{ID: f.Str(), Addr: f.Str()})
	}
	if !f.Done() || code >= len(stageCodes) || count > maxNodes || len(s.cluster) > peerconn.MaxClusterID {
		return state{}, peerconn.ErrMalformed
	}
	s.stage = stageCodes[code]
	if (s.stage == datadir.StageEmpty) != (s.cluster == "") {
		return state{}, peerconn.ErrMalformed
	}
	return s, nil
}

// formation gives a node a place in a cluster. It forms one with the listed peers, or has an
// existing cluster add the node (see join.go).
type formation struct {
	host   *host
	store  *datadir.Dir
	net    *network
	roster *roster

	waiting atomic.Pointer[string] // what it waits for, for people; "" for nothing
	since   time.Duration          // clock.Mono when others could first call
	caller  atomic.Pointer[call]   // the last call for this empty node; nil if there was none
	rival   atomic.Pointer[call]   // a call for this node, which has formed a cluster of its own; nil if there was none
	foreign foreign

	promoted bool // Config.Find last returned Place.Bootstrap; owned by the goroutine of run

	missingSince time.Duration // clock.Mono since when a committed configuration lacks this node; 0 if none does
}

func newFormation(net *network) *formation {
	f := &formation{host: net.host, store: net.store, net: net, roster: net.roster}
	f.waiting.Store(new(string))
	return f
}

func (f *formation) state() state {
	id := f.store.Identity()
	return state{id.Stage, id.ClusterID, f.host.cfg.sortedPeers()}
}

// answer is this node's state, whatever the question is.
func (f *formation) answer(*peerconn.Hello, []byte) []byte {
	own := f.state()
	return own.encode()
}

func (f *formation) ask(ctx context.Context, p *peer) (state, error) {
	c, err := f.net.dial(ctx, p, kindForm)
	if err != nil {
		return state{}, err
	}
	return stateAfter(ctx, c, f.answer(nil, nil))
}

// stateAfter is the state with which another node answers a question. It closes the connection.
func stateAfter(ctx context.Context, c *peerconn.Conn, question []byte) (state, error) {
	answer, err := c.Request(ctx, peerconn.HandshakeTimeout, question)
	if err != nil {
		return state{}, err
	}
	return parseState(answer)
}

// run returns when this node may open raft: nil, or why it never may.
func (f *formation) run(ctx context.Context) error {
	f.since = clock.Mono()
	if id := f.store.Identity(); id.Stage == datadir.StageEmpty && len(id.Peers) > 0 {
		f.caller.CompareAndSwap(nil, &call{cluster: id.Claim, members: id.Peers})
	}
	pause := f.host.cfg.ElectionTimeout / 2
	if f.host.cfg.Find != nil {
		pause = 4 * f.host.cfg.ElectionTimeout // it asks ports of clients
		if f.store.Identity().HasCluster() {
			f.host.wg.Go(func() { f.compare(ctx) })
		}
	}
	for {
		before := f.store.Identity()
		if before.HasCluster() {
			err := f.listen(ctx)
			if err == nil {
				err = f.askFormer(ctx)
			}
			f.setWaiting("")
			return err
		}
		if err := f.step(ctx); err != nil {
			return err
		}
		if f.store.Identity().Stage == before.Stage && !clock.Pause(ctx, pause) {
			return ctx.Err()
		}
	}
}

// step takes the next step toward a cluster, if the other nodes allow one.
func (f *formation) step(ctx context.Context) error {
	switch {
	case f.host.cfg.joins() && f.store.Identity().Stage == datadir.StageEmpty:
		return f.enter(ctx)
	case !f.host.cfg.listed():
		return f.begin(ctx)
	}
	heard, missing := f.askAll(ctx)
	if at, wait := formedPeer(heard); at != "" && f.store.Identity().Stage == datadir.StageEmpty {
		return f.join(ctx, f.roster.addresses(), wait)
	}
	own := f.state()
	next, cluster, wait := decide(&own, f.host.cfg.NodeID, heard, missing)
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

// askAll asks every peer at the same time. missing are those that have not answered.
func (f *formation) askAll(ctx context.Context) (heard map[string]state, missing []string) {
	heard = map[string]state{}
	var mu sync.Mutex
	var asked sync.WaitGroup
	for _, p := range f.roster.others() {
		asked.Go(func() {
			s, err := f.ask(ctx, p)
			mu.Lock()
			defer mu.Unlock()
			if cluster := strangeTo(err); cluster != "" {
				heard[p.id] = state{stage: datadir.StageFormed, cluster: cluster}
			} else if err != nil {
				missing = append(missing, p.id)
			} else {
				heard[p.id] = s
			}
		})
	}
	asked.Wait()
	slices.Sort(missing)
	return heard, missing
}

// strangeTo is the cluster of a node that has refused this empty one because it does not know it.
// It is "" if the reason was another one.
func strangeTo(err error) string {
	var r *peerconn.RejectedError
	if errors.As(err, &r) && r.Verdict == peerconn.UnknownNode && r.Authenticated {
		return r.Cluster
	}
	return ""
}

// formedPeer is a node that belongs to a cluster already, and what an empty node waits for then.
func formedPeer(heard map[string]state) (id, wait string) {
	for _, id := range slices.Sorted(maps.Keys(heard)) {
		if s := heard[id]; s.stage == datadir.StageFormed || s.stage == datadir.StageJoining {
			return id, fmt.Sprintf("node %s belongs to cluster %s already and this node's data directory is empty: "+
				"the master must take it in first", id, s.cluster)
		}
	}
	return "", ""
}

// decide is the rule of formation: which stage a node may enter and with which cluster id, "" for a
// new one; or what it waits for.
func decide(own *state, self string, heard map[string]state, missing []string) (next datadir.Stage, cluster, wait string) {
	if at, wait := formedPeer(heard); at != "" && own.stage == datadir.StageEmpty {
		return "", "", wait
	}
	for _, id := range slices.Sorted(maps.Keys(heard)) {
		s := heard[id]
		switch {
		case !slices.Equal(s.peers, own.peers):
			return "", "", fmt.Sprintf("node %s has another list of peers", id)
		case s.stage == datadir.StageEmpty:
		case own.stage == datadir.StageReady && s.cluster != own.cluster, cluster != "" && s.cluster != cluster:
			return "", "", fmt.Sprintf("node %s is forming another cluster: empty the directories of the nodes that never ran", id)
		default:
			cluster = s.cluster
		}
	}
	if len(missing) > 0 {
		return "", "", "waiting for " + strings.Join(missing, ", ")
	}
	if own.stage == datadir.StageEmpty {
		if cluster == "" && self != own.peers[0].ID {
			return "", "", "waiting for " + own.peers[0].ID + " to name the cluster"
		}
		return datadir.StageReady, cluster, ""
	}
	for _, id := range slices.Sorted(maps.Keys(heard)) {
		if heard[id].stage == datadir.StageEmpty {
			return "", "", "waiting for " + id + " to get ready"
		}
	}
	return datadir.StageFormed, own.cluster, ""
}

func (f *formation) advance(s datadir.Stage, cluster string) error {
	peers := f.host.cfg.sortedPeers()
	if !f.host.cfg.listed() {
		peers = []Peer{f.host.ownPeer()}
	}
	err := f.store.Update(func(id *datadir.Identity) {
		id.Stage, id.ClusterID, id.Peers = s, cluster, peers
		if s == datadir.StageReady {
			id.Together, id.Promoted = f.needsSecond(), f.promoted
		}
	})
	switch {
	case err != nil:
	case s == datadir.StageFormed:
		f.host.log.Info("the cluster is formed", "cluster", cluster)
	default:
		f.host.log.Debug("the members of the new cluster are known", "cluster", cluster)
	}
	return err
}

// bootstrap writes raft's first configuration and enters the last stage. After a crash at any point
// it can be repeated. raft.BootstrapCluster cannot: it refuses if the term is there and the
// configuration is not.
func (f *formation) bootstrap() error {
	id := f.store.Identity()
	last, err := f.store.Logs.LastIndex()
	if err != nil {
		return fmt.Errorf("look for raft's state: %w", err)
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

// setWaiting shows in the View and in the log why there is no cluster yet; "" ends that.
func (f *formation) setWaiting(reason string) { f.wait("the cluster is not formed yet", reason) }

// setJoining shows in the same way why this node is not yet a member with a vote.
func (f *formation) setJoining(reason string) {
	f.wait("this node is not a full member of the cluster yet", reason)
}

func (f *formation) wait(msg, text string) {
	if text != "" {
		f.host.limited.Log(text, slog.LevelInfo, msg, "reason", text)
	}
	if old := f.waiting.Swap(&text); *old != text {
		f.host.look()
	}
}

func newClusterID() string {
	var raw [16]byte
	rand.Read(raw[:])
	return hex.EncodeToString(raw[:])
}
