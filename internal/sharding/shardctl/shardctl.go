// Package shardctl implements the "holdfast shard" commands. It keeps no state between commands:
// each one reads the shards' slot maps and submits the events that are still missing, so it can be
// interrupted and run again. The shards themselves reject any event that would be unsafe.
package shardctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/redis/respclient"
	"github.com/holdfast/holdfast/internal/sharding/mesh"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store/slotmap"
)

// Conn is an authenticated connection to a node.
type Conn interface {
	// Do returns an error reply as a resp.Error. Canceling ctx closes the connection.
	Do(ctx context.Context, args ...string) (resp.Value, error)
	Close() error
}

// Tool executes commands on a deployment. It is not safe for concurrent use, and must be closed.
type Tool struct {
	Server string // host:port of any node of any shard
	Dial   func(ctx context.Context, addr string) (Conn, error)
	TLS    bool      // Dial uses TLS
	Out    io.Writer // receives results and progress

	conns map[string]Conn // by address
}

const (
	requestTimeout = 5 * time.Second
	failoverWait   = 15 * time.Second // how long an operation waits for a shard's master
	pollInterval   = 20 * time.Millisecond
	retryInterval  = 100 * time.Millisecond
)

// Close closes the tool's connections.
func (t *Tool) Close() {
	for _, c := range t.conns {
		_ = c.Close() // nothing is in flight
	}
	t.conns = nil
}

func (t *Tool) printf(format string, args ...any) { fmt.Fprintf(t.Out, format+"\n", args...) }

func (t *Tool) do(ctx context.Context, addr string, args ...string) (reply resp.Value, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	c := t.conns[addr]
	if delete(t.conns, addr); c == nil {
		if c, err = t.Dial(ctx, addr); err != nil {
			return reply, err
		}
	}
	if reply, err = c.Do(ctx, args...); err != nil {
		_ = c.Close() // the first error takes precedence
		return reply, err
	}
	if t.conns == nil {
		t.conns = map[string]Conn{}
	}
	t.conns[addr] = c
	return reply, nil
}

func (t *Tool) info(ctx context.Context, addr string) (*mesh.Info, error) {
	reply, err := t.do(ctx, addr, "SHARD", "INFO")
	if err != nil {
		return nil, fmt.Errorf("%s: %w", addr, err)
	}
	return mesh.ParseInfo(reply.Bytes())
}

// retry calls fn until it succeeds, fails permanently, or has failed for the given time.
func retry(ctx context.Context, limit time.Duration, fn func() error) error {
	for deadline := clock.Mono() + limit; ; {
		err := fn()
		if err == nil || resp.IsPermanent(err) || clock.Mono() >= deadline || !clock.Sleep(ctx, retryInterval) {
			return err
		}
	}
}

// shard is a cluster as its master last described it.
type shard struct {
	*mesh.Info        // nil if no node has responded
	id         string // "" if the cluster has not joined
	addr       string // of the master, unless err is set
	err        error  // why the master could not be reached
}

func (s *shard) String() string {
	if s.id == "" {
		return "the cluster at " + s.addr
	}
	return "shard " + s.id
}

func (t *Tool) addrs(nodes []slotmap.Node) (list []string) {
	for i := range nodes {
		list = append(list, mesh.Addr(&nodes[i], t.TLS))
	}
	return list
}

// locate asks the given nodes, and those that they know, until it finds a master that satisfies
// match. It stores the result in s.
func (t *Tool) locate(ctx context.Context, s *shard, addrs []string, match func(*mesh.Info) bool) error {
	s.err = nil
	for asked := map[string]bool{}; len(addrs) > 0; {
		addr := addrs[0]
		if addrs = addrs[1:]; asked[addr] {
			continue
		}
		asked[addr] = true
		switch info, err := t.info(ctx, addr); {
		case err != nil:
			s.err = cmp.Or(s.err, err)
		case !match(info):
			s.err = cmp.Or(s.err, fmt.Errorf("%s belongs to another cluster", addr))
		case info.Master == info.Self:
			s.Info, s.addr, s.err = info, addr, nil
			return nil
		case info.Master != "":
			s.Info, s.err = info, cmp.Or(s.err, mesh.ErrNoMaster)
			addrs = slices.Insert(addrs, 0, mesh.Addr(&info.MasterNode().Node, t.TLS))
		default:
			s.Info, s.err = info, mesh.ErrNoMaster
		}
	}
	return s.err
}

// refresh locates the shard's master again, and reads its state.
func (t *Tool) refresh(ctx context.Context, s *shard) error {
	cluster := s.Cluster
	return t.locate(ctx, s, append([]string{s.addr}, t.addrs(s.Peer().Nodes)...), func(info *mesh.Info) bool { return info.Cluster == cluster })
}

// await is like refresh, but waits for a failover.
func (t *Tool) await(ctx context.Context, s *shard) error {
	if err := retry(ctx, failoverWait, func() error { return t.refresh(ctx, s) }); err != nil {
		return fmt.Errorf("%s is unavailable: %w", s, err)
	}
	return nil
}

var errDirective = errors.New(`set "sharded yes" on every node of the cluster, and restart the nodes one at a time`)

// open returns the cluster of the node at addr. It may have no master.
func (t *Tool) open(ctx context.Context, addr string) (*shard, error) {
	info, err := t.info(ctx, addr)
	if respclient.IsReply(err) { // the node may still be loading
		err = retry(ctx, failoverWait, func() error {
			info, err = t.info(ctx, addr)
			return err
		})
	}
	if err != nil {
		return nil, err
	}
	if len(info.Nodes) == 0 {
		return nil, fmt.Errorf("%s: %w", addr, errDirective)
	}
	s := &shard{Info: info, addr: addr}
	_ = t.refresh(ctx, s) // sets s.err
	s.id = s.Peer().ID
	return s, nil
}

// change applies an event to a shard, and updates the shard's state.
func (t *Tool) change(ctx context.Context, s *shard, e slotmap.Event) error {
	err := retry(ctx, failoverWait, func() error {
		reply, err := t.do(ctx, s.addr, command.ShardChange(s.Cluster, e)...)
		if err != nil {
			_ = t.refresh(ctx, s) // the next attempt reports any problem
			return err
		}
		next, err := slotmap.Parse(reply.Bytes())
		if err == nil {
			s.State, s.id = next, next.ID
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("%s: %w", s, err)
	}
	return nil
}

// deployment is a list of shards, sorted by ID.
type deployment []*shard

func (d deployment) find(id string) *shard {
	if i := slices.IndexFunc(d, func(s *shard) bool { return s.id == id }); i >= 0 {
		return d[i]
	}
	return nil
}

// members returns the shards that have not been removed.
func (d deployment) members() deployment {
	return slices.DeleteFunc(slices.Clone(d), func(s *shard) bool { return s.Info != nil && s.State.Removed })
}

func (d deployment) peers() (list []slotmap.Peer) {
	for _, s := range d {
		list = append(list, s.Peer())
	}
	return list
}

// check returns an error if any shard is unavailable.
func (d deployment) check() error {
	for _, s := range d {
		if s.err != nil {
			return fmt.Errorf("%s is unavailable: %w", s, s.err)
		}
	}
	return nil
}

// explore returns the given shards, which must have joined, and all that they are linked to.
func (t *Tool) explore(ctx context.Context, known ...*shard) deployment {
	d := deployment(slices.Clone(known))
	for i := 0; i < len(d) && len(d) < 4*slotmap.MaxShards; i++ {
		if d[i].Info == nil || d[i].State.Removed && i > 0 {
			continue
		}
		from := d[i].State
		for _, p := range from.Peers {
			if d.find(p.ID) != nil {
				continue
			}
			s := &shard{id: p.ID}
			// A removed shard does not learn about later removals.
			if t.locate(ctx, s, t.addrs(p.Nodes), isShard(from.Deployment, p.ID)) == nil && !s.State.Removed || !from.Removed {
				d = append(d, s)
			}
		}
	}
	slices.SortFunc(d, func(a, b *shard) int { return cmp.Compare(a.id, b.id) })
	return d
}

func isShard(deployment, id string) func(*mesh.Info) bool {
	return func(info *mesh.Info) bool {
		return info.State.Joined() && info.State.Deployment == deployment && info.State.ID == id
	}
}

// openShard is like open for a cluster that must have joined.
func (t *Tool) openShard(ctx context.Context, addr string) (*shard, error) {
	s, err := t.open(ctx, addr)
	if err == nil && s.id == "" {
		return nil, fmt.Errorf("%s: %w", addr, slotmap.ErrNotJoined)
	}
	return s, err
}

// survey returns all shards, some of which may be unavailable even after the given wait.
func (t *Tool) survey(ctx context.Context, wait time.Duration) (d deployment, err error) {
	first, err := t.openShard(ctx, t.Server)
	if err != nil {
		return nil, err
	}
	_ = retry(ctx, wait, func() error { // each shard records its own error
		_ = t.refresh(ctx, first)
		d = t.explore(ctx, first)
		return d.check()
	})
	if len(d.members()) == 0 {
		return nil, fmt.Errorf("%s has been removed; use --server to name a node of another shard", first)
	}
	return d, nil
}

// connect returns the deployment's members if all are available and none needs a repair. It first
// completes any interrupted addition or removal.
func (t *Tool) connect(ctx context.Context) (deployment, error) {
	all, err := t.survey(ctx, failoverWait)
	if err = cmp.Or(err, all.check()); err != nil {
		return nil, err
	}
	d := all.members()
	for _, s := range d {
		if s.State.Suspended || s.State.Repairing || s.State.Generation != d[0].State.Generation {
			return nil, fmt.Errorf("%s: %w", s, slotmap.ErrNeedsRepair)
		}
	}
	return d, t.relink(ctx, all)
}

// relink links every member to all other members, and unlinks it from removed shards.
func (t *Tool) relink(ctx context.Context, all deployment) (err error) {
	for _, s := range all.members() {
		for _, other := range all {
			switch linked := s.State.Peer(other.id) != nil; {
			case err != nil || s == other:
			case linked && other.State.Removed:
				err = t.change(ctx, s, slotmap.Unlink{ID: other.id})
			case !linked && !other.State.Removed:
				err = t.change(ctx, s, slotmap.Link{Peer: other.Peer()})
			}
		}
	}
	return err
}

// resolve returns the member with the given ID or node address.
func (t *Tool) resolve(ctx context.Context, d deployment, name string) (*shard, error) {
	if s := d.find(name); s != nil {
		return s, nil
	}
	if !strings.Contains(name, ":") {
		return nil, fmt.Errorf(`shard %q does not exist or has already been removed; specify an ID from "holdfast shard status", or HOST:PORT of one of the shard's nodes`, name)
	}
	named, err := t.openShard(ctx, name)
	switch {
	case err != nil:
		return nil, err
	case named.State.Removed:
		return nil, errRemoved
	case d.find(named.id) == nil:
		return nil, fmt.Errorf("%s is not part of this deployment", named)
	}
	return d.find(named.id), nil
}

var errRemoved = errors.New("the shard has been removed")
