//go:build linux

package world

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/holdfast/holdfast/integration/internal/verify"
	"github.com/holdfast/holdfast/internal/redis/respclient"
	"github.com/holdfast/holdfast/internal/sharding/mesh"
	"github.com/holdfast/holdfast/internal/sharding/shardctl"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store/slotmap"
)

// shardedEvery selects the seeds of shardScenario, which are its multiples.
const shardedEvery = 10

// shardScenario is a deployment whose slots keep migrating.
var shardScenario = &scenario{
	name: "shards",
	adjust: func(p *plan) {
		// Up to nine nodes are expensive, so a run is short and dense.
		if p.duration /= 10; p.nodes > 3 || p.logStore != "wal" {
			p.nodes = 1
		}
		p.think, p.pace = min(p.think, 300*time.Millisecond), 4
		p.wrongClocks = false // a migration requires the shards' times to agree
		p.oldRelease = false  // the simulated releases disagree about a replicated command
	},
	workloads: func(*plan) []verify.Definition { return verify.ForShards() },
	faults:    shardFaults,
	start:     (*world).startShards,
	settle:    func(w *world) { w.shards.settle() },
	check:     func(w *world) { w.shards.check() },
}

// deployment is a set of shards, and the operators who follow docs/guides/sharding.md. The first
// cluster is never removed.
type deployment struct {
	*world
	counter *counter
	// repairs counts the repairs that have started. Only they may make the tool ask for another.
	repairs    int
	stopMoving func()
}

func (w *world) startShards() verify.Target {
	d := &deployment{world: w}
	w.shards = d
	shards := []string{"a", "b", "c"}
	if replicated(w.plan) && rand.N(4) > 0 {
		shards = shards[:2]
	}
	for _, name := range shards {
		w.startCluster(name, "sharded yes", verify.ShardPolicy).readOnly++ // it may serve no slots
	}
	d.eventually("the first shard", func() error { return d.operate("init", time.Minute, (*shardctl.Tool).Init) })
	d.eventually("the second shard", func() error { return d.add(w.clusters[1], time.Minute) })

	target := w.clusters[0].target
	target.Sharded, target.Forwarding = true, false
	target.Nodes = func() (list []verify.Node) {
		for _, c := range w.clusters {
			list = append(list, c.nodes()...)
		}
		return list
	}
	d.counter = &counter{Env: verify.NewEnv("counter", target, w, 0, rand.Uint64())}
	d.stopMoving = w.newClientHost().Start(d.keepMoving).Kill
	return target
}

// toolOutput copies the output of "holdfast shard" to the timeline.
type toolOutput struct{ *recorder }

func (o toolOutput) Write(text []byte) (int, error) {
	o.Event("operator", strings.TrimSpace(string(text)))
	return len(text), nil
}

// operate runs a command of "holdfast shard", and interrupts it after the given time.
func (d *deployment) operate(name string, limit time.Duration, command func(*shardctl.Tool, context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	t := &shardctl.Tool{Server: d.clusters[0].anyAddr(), Out: toolOutput{d.recorder}}
	t.Dial = func(ctx context.Context, addr string) (shardctl.Conn, error) {
		return (&respclient.Server{Addr: addr, Password: password, Dial: new(net.Dialer).DialContext}).Connect(ctx)
	}
	defer t.Close()
	d.Event("operator", "shard "+name)
	err := command(t, ctx)
	if d.Event("operator", fmt.Sprintf("shard %s -> %v", name, err)); err == nil {
		d.Count("path: shard " + name + " completed")
	}
	return err
}

func (c *cluster) anyAddr() string { return c.servers[rand.N(len(c.servers))].Data }

func (d *deployment) add(c *cluster, limit time.Duration) error {
	err := d.operate("add", limit, func(t *shardctl.Tool, ctx context.Context) error { return t.Add(ctx, c.anyAddr()) })
	return succeededOr(err, "already part of the deployment")
}

func (d *deployment) repair(limit time.Duration) error {
	var o shardctl.RepairOptions
	for _, c := range d.clusters {
		if c.slotMap().Joined() {
			o.Addrs = append(o.Addrs, c.anyAddr())
		}
	}
	d.repairs++
	return d.operate("repair", limit, func(t *shardctl.Tool, ctx context.Context) error { return t.Repair(ctx, o) })
}

// slotMap returns the master's slot map, or one that serves no slots if there is no master. It
// takes no time.
func (c *cluster) slotMap() *slotmap.State {
	if m := c.master(); m != nil {
		return m.slotMap()
	}
	return new(slotmap.State)
}

func (s *server) slotMap() *slotmap.State {
	if s.life == nil || s.life.node == nil {
		return new(slotmap.State)
	}
	return cmp.Or(s.life.node.SlotMap(), new(slotmap.State))
}

// keepMoving migrates slots at short intervals, so that all faults overlap with migrations.
func (d *deployment) keepMoving() {
	for r := rand.New(rand.NewPCG(rand.Uint64(), 0)); ; time.Sleep(rand.N(4 * time.Second)) {
		if m := d.planMove(r); m != nil {
			m.run()
		}
	}
}

// A move is a migration of the counter's slot and of some others.
type move struct {
	*deployment
	source *server // the master
	target *cluster
	slots  slotmap.Set
}

// planMove returns nil if no master serves the counter.
func (d *deployment) planMove(r *rand.Rand) *move {
	slot := slotmap.SlotOf(d.counter.Name)
	for i, c := range d.clusters {
		if m := c.master(); m != nil && m.slotMap().Serves(slot) {
			slots := slotmap.Range(r.IntN(slot), slot+r.IntN(slotmap.Count-slot))
			return &move{d, m, pick(r, slices.Concat(d.clusters[:i], d.clusters[i+1:])...), pick(r, slots, slotmap.All())}
		}
	}
	return nil
}

// run moves the slots while clients write to the counter without pausing. The command may fail.
func (m *move) run() {
	const limit = 5 * time.Second
	if s := m.target.slotMap(); (!s.Joined() || s.Removed) && m.add(m.target, limit) != nil {
		return
	}
	go func() {
		if m.reaches(func() bool { return m.source.slotMap().Out.ID != 0 }) {
			go m.counter.burst(0)
			m.counter.burst(1)
		}
	}()
	_ = m.operate("move", limit, func(t *shardctl.Tool, ctx context.Context) error { return t.Move(ctx, m.slots, m.target.anyAddr()) })
}

// reaches polls a condition often enough to observe each step of a migration. It reports whether
// the condition became true in time.
func (d *deployment) reaches(condition func() bool) bool {
	step := d.plan.network + d.plan.sync/2
	for deadline := clock.Mono() + 300*step; clock.Mono() < deadline; time.Sleep(jitter(step)) {
		if condition() {
			return true
		}
	}
	return false
}

// settle checks that the last migration ends by itself, and that the tool then works.
func (d *deployment) settle() {
	const limit = time.Minute
	d.stopMoving()
	d.await("sharding", "the migrations to end", limit, func() error {
		for _, c := range d.clusters {
			if c.master() == nil {
				return errNoMaster
			}
			if slices.ContainsFunc(c.slotMap().Peers, d.hasMovedAway) && !c.slotMap().Removed {
				return errors.Join(errors.New(c.name+" knows no address of a peer"), d.repair(limit))
			}
		}
		return d.idle()
	})
	d.await("sharding", "a rebalance", limit, func() error {
		err := d.operate("rebalance", limit, (*shardctl.Tool).Rebalance)
		for _, c := range d.clusters[1:] {
			err = cmp.Or(err, d.add(c, limit))
		}
		if err != nil && d.repairs > 0 && strings.Contains(err.Error(), "holdfast shard repair") {
			return errors.Join(err, d.repair(limit))
		}
		return err
	})
}

// hasMovedAway reports whether all the listed nodes of a shard have been replaced.
func (d *deployment) hasMovedAway(p slotmap.Peer) bool {
	return !slices.ContainsFunc(p.Nodes, func(n slotmap.Node) bool {
		return slices.ContainsFunc(d.clusters, func(c *cluster) bool { return c.hasAddress(mesh.Addr(&n, false)) })
	})
}

// idle returns nil if no shard is migrating or removing keys, and each slot has exactly one server.
func (d *deployment) idle() error {
	var served slotmap.Set
	for _, c := range d.clusters {
		s := c.slotMap()
		if s.Migrating() || s.Suspended || !s.Garbage.IsZero() || served.Overlaps(s.Served()) {
			return fmt.Errorf("other shards serve slots %q, and the slot map of %s is %s", served, c.name, s.Encode())
		}
		served = served.Union(s.Served())
	}
	if missing := slotmap.All().Minus(served); !missing.IsZero() {
		return fmt.Errorf("no shard serves slots %s", missing)
	}
	return nil
}

func (d *deployment) check() {
	d.await("sharding", "the shards to agree and to remove leftover keys", 10*time.Second, func() error {
		err := d.idle()
		for _, c := range d.clusters {
			err = cmp.Or(err, d.checkShard(c))
		}
		return err
	})
	d.await("P8", "a write to the counter", recoveryLimit, func() error { return d.counter.increment(d.counter.Client(0)) })
}

// checkShard returns an error if a shard has a stale table or any hidden keys.
func (d *deployment) checkShard(c *cluster) error {
	m := c.master()
	if m == nil {
		return errNoMaster
	}
	if got, want := m.slotMap().Table, d.clusters[0].slotMap().Table; !slices.Equal(got, want) {
		return fmt.Errorf("%s has table %v instead of %v", m.ID, got, want)
	}
	size, sizeErr := m.query("DBSIZE")
	keys, err := m.query("KEYS", "*")
	if err = cmp.Or(sizeErr, err); err == nil && size.Int() != int64(len(keys.Elems)) {
		return fmt.Errorf("%s has %d keys, of which %d are visible", m.ID, size.Int(), len(keys.Elems))
	}
	return err
}
