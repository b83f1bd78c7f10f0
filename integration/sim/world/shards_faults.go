//go:build linux

package world

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast/holdfast/integration/internal/verify"
	"github.com/holdfast/holdfast/internal/sharding/shardctl"
	"github.com/holdfast/holdfast/internal/testkit"
)

// shardFaults ignore the tool's errors, because any command may be interrupted or conflict with
// another one.
var shardFaults = []*fault{
	{name: "source fails during a migration", inject: duringMove(func(f *injection, m *move) { f.failMaster(m.source.cluster) })},
	{name: "target fails during a migration", inject: duringMove(func(f *injection, m *move) { f.failMaster(m.target) })},
	{name: "shards partitioned during a migration", inject: duringMove(func(f *injection, m *move) {
		from, to := hostsOf(m.source.cluster.servers...), hostsOf(m.target.servers...)
		f.sever(pick(f.rand, f.links(from, to), f.links(to, from), f.linksBetween(from, to)))
	})},
	{name: "requests delayed during a migration", inject: duringMove(func(f *injection, m *move) {
		defer cut(f.links(hostsOf(m.source), hostsOf(m.target.servers...)))()
		_ = m.source.admin("RAFT", "TRANSFER") // the requests then arrive after the successor's
		f.hold()
	})},
	{name: "migration canceled", inject: duringMove(func(f *injection, m *move) {
		// The target's replies are delayed, so that the tool can overtake any one of them.
		hosts, delay := hostsOf(m.target.servers...), 100*f.plan.network+10*f.plan.sync
		addDelay := func(d time.Duration) {
			for _, l := range f.links(hosts, hostsOf(m.source)) {
				l.Delay += d
			}
		}
		addDelay(delay)
		defer addDelay(-delay)
		time.Sleep(between(f.rand, 0, 2*delay))
		_ = m.operate("cancel", f.patience(), (*shardctl.Tool).Cancel)
	})},
	{name: "repair during a migration", inject: duringMove(func(f *injection, m *move) {
		heal := cut(f.links(hostsOf(m.source), hostsOf(m.target.servers...)))
		err := m.repair(f.patience())
		if heal(); err != nil {
			f.hold()
			f.eventually("a repair", func() error { return m.repair(time.Minute) })
		}
	})},
	{name: "shard removed", inject: func(f *injection) {
		c := pick(f.rand, f.clusters[1:]...) // the next move to the cluster adds it again
		f.begin("%s", c.name)
		_ = f.shards.operate("remove", f.patience(), func(t *shardctl.Tool, ctx context.Context) error { return t.Remove(ctx, c.anyAddr()) })
	}},
	{name: "rebalance", inject: func(f *injection) {
		f.begin("all shards")
		_ = f.shards.operate("rebalance", f.patience(), (*shardctl.Tool).Rebalance)
	}},
}

// patience returns the time after which the operator interrupts the tool.
func (f *injection) patience() time.Duration {
	return pick(f.rand, 20*time.Second, between(f.rand, 0, 100*f.plan.network+10*f.plan.sync))
}

// duringMove starts a migration, and injects a fault right after one of its steps.
func duringMove(inject func(f *injection, m *move)) func(f *injection) {
	return func(f *injection) {
		m := f.shards.planMove(f.rand)
		if m == nil {
			return
		}
		adopted, step := m.target.slotMap().Adopted, pick(f.rand, "offer", "copy", "copy", "release", "release", "adoption")
		reached := map[string]func() bool{
			"offer":    func() bool { return m.source.slotMap().Out.ID != 0 },
			"copy":     func() bool { return m.target.slotMap().In.Steps > 1 },
			"release":  func() bool { return m.source.slotMap().Out.Released },
			"adoption": func() bool { return m.target.slotMap().Adopted > adopted },
		}
		done := make(chan struct{})
		go func() { m.run(); close(done) }()
		if m.reaches(reached[step]) {
			f.begin("from %s to %s, after the %s", m.source.ID, m.target.name, step)
			f.Count("path: fault after a migration's " + step)
			inject(f, m)
		}
		<-done
	}
}

// failMaster pauses or ousts the master of a cluster for the duration of the fault.
func (f *injection) failMaster(c *cluster) {
	f.cluster = c
	switch m := c.master(); {
	case m == nil:
	case f.rand.IntN(4) == 0:
		m.pause()
		defer m.resume()
	default:
		defer f.oust(m)()
	}
	f.hold()
}

// counter is a key that is written in every step of a migration, which takes less time than the
// workloads' clients pause between commands.
type counter struct {
	*verify.Env
	highest  int64 // acknowledged value
	attempts int64 // increments that were not rejected
}

// incrementScript also replaces a key that is named after the value. It returns the new value and
// the number of such keys.
const incrementScript = `local n = redis.call('INCR', KEYS[1])
redis.call('DEL', KEYS[1] .. ':' .. (n - 1))
redis.call('SET', KEYS[1] .. ':' .. n, '')
return {n, #redis.call('KEYS', KEYS[1] .. ':*')}`

// burst increments the counter for about as long as a migration takes.
func (c *counter) burst(id int) {
	client := c.Client(id)
	defer client.Close()
	for range 10 {
		_ = c.increment(client) // fails when the slot moves
	}
}

func (c *counter) increment(client *verify.Client) error {
	before := c.highest
	c.attempts++
	r := client.Do("EVAL", incrementScript, "1", c.Name)
	if r.Outcome == testkit.Rejected {
		c.attempts--
	}
	if r.Outcome != testkit.Done {
		return fmt.Errorf("the reply is %v", r.Reply)
	}
	switch n := r.Elems[0].Int(); {
	case n <= before, n == c.highest:
		c.Violatef("P1", "an increment returned %d, although %d had been acknowledged", n, c.highest)
	case n > c.attempts:
		c.Violatef("P5", "the value is %d after at most %d increments", n, c.attempts)
	case r.Elems[1].Int() != 1:
		c.Violatef("P1", "a deleted key has reappeared")
	default:
		c.highest = max(c.highest, n)
	}
	return nil
}
