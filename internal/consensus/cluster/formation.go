package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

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
	stage   stage
	cluster string
	peers   []Peer // in the order of ids
}

var stageCodes = []stage{stageEmpty, stageReady, stageFormed, stageJoining}

func (s *state) encode() []byte {
	b := []byte{byte(slices.Index(stageCodes, s.stage))}
	b = appendText(b, s.cluster)
	b = append(b, byte(len(s.peers)))
	for _, p := range s.peers {
		b = appendText(appendText(b, p.ID), p.Addr)
	}
	return b
}

func parseState(b []byte) (state, error) {
	f := fields{rest: b}
	code := int(f.byte())
	s := state{cluster: f.text()}
	count := int(f.byte())
	for i := 0; i < count && !f.bad; i++ {
		s.peers = append(s.peers, Peer{ID: f.text(), Addr: f.text()})
	}
	if !f.done() || code >= len(stageCodes) || count > maxNodes || len(s.cluster) > maxCluster {
		return state{}, errFrame
	}
	s.stage = stageCodes[code]
	if (s.stage == stageEmpty) != (s.cluster == "") {
		return state{}, errFrame
	}
	return s, nil
}

// formation gives a node a place in a cluster. It forms one with the listed peers, or has an
// existing cluster add the node (see join.go).
type formation struct {
	*host
	store  *storage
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
	id := f.store.identity.Load()
	return state{id.Stage, id.ClusterID, f.cfg.sortedPeers()}
}

// answer is this node's state, whatever the question is.
func (f *formation) answer(*hello, []byte) []byte {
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
func stateAfter(ctx context.Context, c net.Conn, question []byte) (state, error) {
	answer, err := exchange(ctx, c, handshakeTimeout, question)
	if err != nil {
		return state{}, err
	}
	return parseState(answer)
}

// run returns when this node may open raft: nil, or why it never may.
func (f *formation) run(ctx context.Context) error {
	f.since = clock.Mono()
	if id := f.store.identity.Load(); id.Stage == stageEmpty && len(id.Peers) > 0 {
		f.caller.CompareAndSwap(nil, &call{cluster: id.Claim, members: id.Peers})
	}
	pause := f.cfg.ElectionTimeout / 2
	if f.cfg.Find != nil {
		pause = 4 * f.cfg.ElectionTimeout // it asks ports of clients
		if f.store.identity.Load().entered() {
			f.wg.Go(func() { f.compare(ctx) })
		}
	}
	for {
		before := f.store.identity.Load()
		if before.entered() {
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
		if f.store.identity.Load().Stage == before.Stage && !clock.Pause(ctx, pause) {
			return ctx.Err()
		}
	}
}

// step takes the next step toward a cluster, if the other nodes allow one.
func (f *formation) step(ctx context.Context) error {
	switch {
	case f.cfg.joins() && f.store.identity.Load().Stage == stageEmpty:
		return f.enter(ctx)
	case !f.cfg.listed():
		return f.begin(ctx)
	}
	heard, missing := f.askAll(ctx)
	if at, wait := formedPeer(heard); at != "" && f.store.identity.Load().Stage == stageEmpty {
		return f.join(ctx, f.roster.addresses(), wait)
	}
	own := f.state()
	next, cluster, wait := decide(&own, f.cfg.NodeID, heard, missing)
	f.setWaiting(wait)
	switch next {
	case stageReady:
		if cluster == "" {
			cluster = newClusterID()
		}
		return f.advance(stageReady, cluster)
	case stageFormed:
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
				heard[p.id] = state{stage: stageFormed, cluster: cluster}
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
	var r *refusal
	if errors.As(err, &r) && r.verdict == unknownNode && r.proved {
		return r.cluster
	}
	return ""
}

// formedPeer is a node that belongs to a cluster already, and what an empty node waits for then.
func formedPeer(heard map[string]state) (id, wait string) {
	for _, id := range slices.Sorted(maps.Keys(heard)) {
		if s := heard[id]; s.stage == stageFormed || s.stage == stageJoining {
			return id, fmt.Sprintf("node %s belongs to cluster %s already and this node's data directory is empty: "+
				"the master must take it in first", id, s.cluster)
		}
	}
	return "", ""
}

// decide is the rule of formation: which stage a node may enter and with which cluster id, "" for a
// new one; or what it waits for.
func decide(own *state, self string, heard map[string]state, missing []string) (next stage, cluster, wait string) {
	if at, wait := formedPeer(heard); at != "" && own.stage == stageEmpty {
		return "", "", wait
	}
	for _, id := range slices.Sorted(maps.Keys(heard)) {
		s := heard[id]
		switch {
		case !slices.Equal(s.peers, own.peers):
			return "", "", fmt.Sprintf("node %s has another list of peers", id)
		case s.stage == stageEmpty:
		case own.stage == stageReady && s.cluster != own.cluster, cluster != "" && s.cluster != cluster:
			return "", "", fmt.Sprintf("node %s is forming another cluster: empty the directories of the nodes that never ran", id)
		default:
			cluster = s.cluster
		}
	}
	if len(missing) > 0 {
		return "", "", "waiting for " + strings.Join(missing, ", ")
	}
	if own.stage == stageEmpty {
		if cluster == "" && self != own.peers[0].ID {
			return "", "", "waiting for " + own.peers[0].ID + " to name the cluster"
		}
		return stageReady, cluster, ""
	}
	for _, id := range slices.Sorted(maps.Keys(heard)) {
		if heard[id].stage == stageEmpty {
			return "", "", "waiting for " + id + " to get ready"
		}
	}
	return stageFormed, own.cluster, ""
}

func (f *formation) advance(s stage, cluster string) error {
	peers := f.cfg.sortedPeers()
	if !f.cfg.listed() {
		peers = []Peer{f.ownPeer()}
	}
	err := f.store.update(func(id *identity) {
		id.Stage, id.ClusterID, id.Peers = s, cluster, peers
		if s == stageReady {
			id.Together, id.Promoted = f.needsSecond(), f.promoted
		}
	})
	switch {
	case err != nil:
	case s == stageFormed:
		f.log.Info("the cluster is formed", "cluster", cluster)
	default:
		f.log.Debug("the members of the new cluster are known", "cluster", cluster)
	}
	return err
}

// bootstrap writes raft's first configuration and enters the last stage. After a crash at any point
// it can be repeated. raft.BootstrapCluster cannot: it refuses if the term is there and the
// configuration is not.
func (f *formation) bootstrap() error {
	id := f.store.identity.Load()
	last, err := f.store.logs.LastIndex()
	if err != nil {
		return fmt.Errorf("look for raft's state: %w", err)
	}
	if last == 0 {
		var c raft.Configuration
		for _, p := range id.Peers {
			c.Servers = append(c.Servers, raft.Server{ID: raft.ServerID(p.ID), Address: raft.ServerAddress(p.Addr)})
		}
		first := &raft.Log{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(c)}
		if err := f.store.stable.SetTerm(first.Term); err != nil {
			return err
		}
		if err := f.store.logs.StoreLog(first); err != nil {
			return err
		}
	}
	return f.advance(stageFormed, id.ClusterID)
}

func ids(peers []Peer) string {
	var list []string
	for _, p := range peers {
		list = append(list, p.ID)
	}
	return strings.Join(list, " ")
}

// setWaiting shows in the View and in the log why there is no cluster yet; "" ends that.
func (f *formation) setWaiting(reason string) { f.wait("the cluster is not formed yet", reason) }

// setJoining shows in the same way why this node is not yet a member with a vote.
func (f *formation) setJoining(reason string) {
	f.wait("this node is not a full member of the cluster yet", reason)
}

func (f *formation) wait(msg, text string) {
	if text != "" {
		f.logRepeated(text, slog.LevelInfo, msg, "reason", text)
	}
	if old := f.waiting.Swap(&text); *old != text {
		f.look()
	}
}
