package mesh

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"reflect"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/frontend/clusterapi"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/redis/respclient"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store"
	"github.com/holdfast/holdfast/store/slotmap"
)

const (
	heartbeat   = time.Second // the longest time for which SHARD WATCH blocks
	linkTimeout = 3 * heartbeat
	redialDelay = 250 * time.Millisecond // after all of a peer's nodes have been tried
	// maxWatchReply fits the largest message, a batch of others and a report.
	maxWatchReply = 80 << 20
)

// link polls one node of a peer with SHARD WATCH.
type link struct {
	mesh        *Mesh
	id, cluster string
	stop        func()
	status      atomic.Pointer[linkStatus]
	cursor      int64      // number of the last message received, or 0; owned by run
	merged      mergeInput // owned by runMerges
}

// linkStatus is what a link knows about its peer. It is immutable.
type linkStatus struct {
	report *Report // the latest; nil before the first
	master string  // node ID of the master with the highest term so far
	term   uint64
	err    error // set if none of the peer's nodes could be reached
}

// Reasons why a shard is unavailable.
var (
	ErrNoMaster   = errors.New("the shard has no master, or is fenced")
	errConnecting = errors.New("not connected yet")
	errBadReply   = errors.New("invalid reply to a SHARD command")
)

// problem returns nil if the peer is reachable and has a master.
func (st *linkStatus) problem() error {
	switch {
	case st.err != nil:
		return st.err
	case st.report == nil:
		return errConnecting
	case st.report.Master == "":
		return ErrNoMaster
	}
	return nil
}

func (st *linkStatus) hasReplica() bool {
	return st.report != nil && slices.ContainsFunc(st.report.Nodes, func(n clusterapi.Node) bool { return !n.Down && n.ID != st.master })
}

func (l *link) run(ctx context.Context) {
	for ctx.Err() == nil {
		l.tryNodes(ctx)
		clock.Sleep(ctx, redialDelay)
	}
}

// tryNodes follows one node after another, until all have failed in a row.
func (l *link) tryNodes(ctx context.Context) {
	var failure error
	tried := map[slotmap.Node]bool{}
	for n := l.choose(tried); n != nil && ctx.Err() == nil; n = l.choose(tried) {
		before, started := l.status.Load(), clock.Mono()
		err := l.follow(ctx, n)
		if stable := l.status.Load() != before && clock.Mono()-started > linkTimeout; stable || err == nil {
			tried, failure = map[slotmap.Node]bool{}, nil
		}
		if tried[*n] = true; !resp.IsPermanent(failure) {
			failure = err
		}
	}
	if ctx.Err() == nil {
		l.setUnreachable(failure)
	}
}

func (l *link) setUnreachable(err error) {
	st := *l.status.Load()
	if st.err == nil && err != nil {
		l.mesh.cfg.Log.Warn("shard is unreachable", "shard", l.id, "err", err)
	}
	st.err = err
	l.status.Store(&st)
}

// choose returns a node that has not been tried, or nil. It prefers a replica, which reports a new
// master at once, whereas the link to a partitioned master would have to time out first.
func (l *link) choose(tried map[slotmap.Node]bool) *slotmap.Node {
	p := l.mesh.SlotMap().Peer(l.id)
	if p == nil {
		return nil
	}
	shard := l.mesh.describe(p)
	for _, n := range p.Nodes { // a repair may have recorded new addresses
		shard.Nodes = append(shard.Nodes, clusterapi.Node{Node: n, Down: true})
	}
	nodes := slices.DeleteFunc(shard.Nodes, func(n clusterapi.Node) bool { return tried[n.Node] })
	if len(nodes) == 0 {
		return nil
	}
	rand.Shuffle(len(nodes), reflect.Swapper(nodes)) //nolint:gosec // only spreads the links
	replica := slices.IndexFunc(nodes, func(n clusterapi.Node) bool { return !n.Down && n.ID != shard.Master })
	up := slices.IndexFunc(nodes, func(n clusterapi.Node) bool { return !n.Down })
	return &nodes[max(replica, up, 0)].Node
}

// follow polls a node until that fails. It returns nil if a replica has become the better choice,
// or if the link must log in again to verify that its credentials are still valid.
func (l *link) follow(ctx context.Context, n *slotmap.Node) error {
	login := l.mesh.server(n)
	c, err := login.Connect(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	c.SetMaxReply(maxWatchReply)
	users := "" // the digest in this node's first report
	for version, hadMaster := "", clock.Mono(); clock.Mono()-hadMaster < heartbeat; {
		before := l.status.Load()
		if version, err = l.poll(ctx, c, version); err != nil {
			return err
		}
		st := l.status.Load()
		if st.report.Master != "" || before.problem() == nil {
			hadMaster = clock.Mono()
		}
		if st.master == n.ID && st.hasReplica() && (before.master != n.ID || !before.hasReplica()) {
			return nil
		}
		users = cmp.Or(users, st.report.Digests.Users)
		if cfg := l.mesh.cfg.Settings.Config(); cfg.MasterUser != login.User || cfg.NodePassword() != login.Password || st.report.Digests.Users != users {
			return nil
		}
	}
	return ErrNoMaster // or the node is cut off from it
}

// poll waits for messages, or for a report whose version differs from the given one. It returns the
// current version.
func (l *link) poll(ctx context.Context, c *respclient.Client, version string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, linkTimeout)
	defer cancel()
	reply, err := c.Do(ctx, "SHARD", "WATCH", version, strconv.FormatInt(l.cursor, 10))
	parts := reply.Elems()
	if err != nil || len(parts) < 2 || len(parts)%2 != 0 {
		return "", cmp.Or(err, errBadReply)
	}
	if text := parts[0].Bytes(); len(text) > 0 || version == "" {
		if err := l.receive(text); err != nil {
			return "", err
		}
		version = digest(string(text))
	}
	var messages []store.Event
	for pair := range slices.Chunk(parts[2:], 2) {
		messages = append(messages, store.Event{Class: store.ClassMessage, Key: string(pair[0].Bytes()), Name: string(pair[1].Bytes())})
	}
	l.cursor = parts[1].Int64()
	l.mesh.cfg.Deliver(messages)
	return version, nil
}

func (l *link) receive(text []byte) error {
	info, err := ParseInfo(text)
	switch {
	case err != nil:
		return err
	case info.Cluster != l.cluster || !info.State.Joined() || info.State.ID != l.id:
		return resp.ErrWrongCluster
	case len(info.Nodes) == 0:
		return errBadReply
	}
	st := *l.status.Load()
	if st.err != nil {
		l.mesh.cfg.Log.Info("shard is reachable again", "shard", l.id)
	}
	if st.report, st.err = &info.Report, nil; info.Master != "" && info.Epoch >= st.term {
		st.master, st.term = info.Master, info.Epoch
	}
	l.status.Store(&st)
	l.mesh.Refresh()
	return nil
}
