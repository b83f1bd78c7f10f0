//go:build linux

package world

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/holdfast/holdfast/integration/sim/kernel"
)

// A fault is something that happens to a cluster. Faults overlap, so each undoes exactly its own
// effect before inject returns.
type fault struct {
	name   string
	inject func(f *injection)
	fits   func(p *plan) bool // nil if the fault fits every plan
}

func replicated(p *plan) bool { return p.nodes > 1 }

// injection is one occurrence of a fault.
type injection struct {
	*cluster
	rand     *rand.Rand
	name     string
	duration time.Duration
}

// begin counts the fault and adds it to the timeline.
func (f *injection) begin(format string, args ...any) {
	f.Count("fault: " + f.name)
	f.Event("FAULT", f.name+": "+fmt.Sprintf(format, args...))
}

// hold waits for the duration of the fault.
func (f *injection) hold() {
	time.Sleep(f.duration)
	f.Event("FAULT", f.name+" ends")
}

// victim returns a random server, and prefers the master.
func (f *injection) victim() *server {
	s, preferMaster := pick(f.rand, f.servers...), f.rand.IntN(3) == 0
	if m := f.master(); m != nil && preferMaster {
		return m
	}
	return s
}

// split returns two random groups of servers. The first contains a victim, and the second is empty
// only if there is no other server.
func (f *injection) split() (some, others []*server) {
	victim := f.victim()
	others = f.except(victim)
	f.rand.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	n := f.rand.IntN(max(1, len(f.servers)/2))
	return append([]*server{victim}, others[:n]...), others[n:]
}

func (c *cluster) except(s *server) []*server {
	return slices.DeleteFunc(slices.Clone(c.servers), func(other *server) bool { return other == s })
}

func names(servers []*server) string {
	var ids []string
	for _, s := range servers {
		ids = append(ids, s.ID)
	}
	return strings.Join(ids, ",")
}

// takeDown stops the servers in the given way, and restarts them in random order after the fault.
func (f *injection) takeDown(stop func(s *server), servers ...*server) {
	f.begin("%s", names(servers))
	for _, s := range servers {
		stop(s)
	}
	f.hold()
	for _, i := range f.rand.Perm(len(servers)) {
		servers[i].release()
		time.Sleep(between(f.rand, 0, pick(f.rand, time.Millisecond, time.Second)))
	}
}

// losePower drops either all unsynced writes or a random part of them.
func (f *injection) losePower(s *server) { s.losePower(pick(f.rand, 0, 0, 0.5, 0.9)) }

// duringSync returns a victim that is in the middle of a sync, or nil if no sync begins in time.
// Most syncs are log appends, so it usually waits for another kind.
func (f *injection) duringSync() *server {
	s, found := f.victim(), make(chan struct{})
	if s.disk.OnSync != nil {
		return nil
	}
	defer func() { s.disk.OnSync = nil }()
	skip, appends := f.rand.IntN(12), f.rand.IntN(4) == 0
	s.disk.OnSync = func(path string) {
		if appends || !strings.HasSuffix(path, ".wal") && !strings.HasSuffix(path, "raft.db") {
			if skip--; skip == -1 {
				close(found)
			}
		}
	}
	select {
	case <-found:
		time.Sleep(between(f.rand, 0, f.plan.sync))
		return s
	case <-time.After(20 * time.Second):
		return nil
	}
}

var processFaults = []*fault{
	{name: "crash", inject: func(f *injection) { f.takeDown((*server).crash, f.victim()) }},
	{name: "crash of all nodes", inject: func(f *injection) { f.takeDown((*server).crash, f.servers...) }},
	{name: "crash during a sync", inject: func(f *injection) {
		if s := f.duringSync(); s != nil {
			f.takeDown((*server).crash, s)
		}
	}},
	{name: "power loss", inject: func(f *injection) { f.takeDown(f.losePower, f.victim()) }},
	{name: "power loss during a sync", inject: func(f *injection) {
		if s := f.duringSync(); s != nil {
			f.takeDown(f.losePower, s)
		}
	}},
	{name: "power loss on all nodes", inject: func(f *injection) {
		f.duringSync()
		f.takeDown(f.losePower, f.servers...)
	}},
	{name: "restart", inject: func(f *injection) { f.takeDown(func(s *server) { s.stop() }, f.victim()) }},
	{name: "pause", inject: func(f *injection) {
		s := f.victim()
		f.begin("%s", s.ID)
		s.pause()
		f.hold()
		s.resume()
	}},
}

// adjust adds amount to a field of a disk or link for the duration of the fault.
func adjust[T int | int64 | time.Duration](f *injection, amount T, fields ...*T) {
	for _, field := range fields {
		*field += amount
	}
	f.hold()
	for _, field := range fields {
		*field -= amount
	}
}

// tolerateExit lets the node exit with an error until the returned function is called, and for long
// enough afterward to finish shutting down.
func (s *server) tolerateExit() (end func()) {
	s.mayFail++
	return func() { time.AfterFunc(stopTimeout, func() { s.mayFail-- }) }
}

var diskFaults = []*fault{
	{name: "slow disk", inject: func(f *injection) {
		servers, delay := pick(f.rand, f.servers, []*server{f.victim()}), between(f.rand, 0, 400*time.Millisecond)
		f.begin("%s by %v", names(servers), delay)
		var delays []*time.Duration
		for _, s := range servers {
			delays = append(delays, &s.disk.Delay)
		}
		adjust(f, delay, delays...)
	}},
	{name: "hung disk", inject: func(f *injection) {
		s := f.victim()
		f.begin("%s", s.ID)
		defer s.tolerateExit()() // a shutdown times out
		adjust(f, 1, &s.disk.Hangs)
	}},
	{name: "failing disk", inject: func(f *injection) {
		s := f.victim()
		f.begin("%s", s.ID)
		defer s.tolerateExit()()
		adjust(f, 1, &s.disk.Errors)
	}},
	{name: "full disk", inject: func(f *injection) {
		s, free := f.victim(), pick[int64](f.rand, 0, 0, 50<<20, 200<<20)
		f.begin("%s has %d MiB left", s.ID, free>>20)
		defer s.tolerateExit()()
		adjust(f, kernel.Capacity-free, &s.disk.Filled)
	}},
}

func hostsOf(servers ...*server) (hosts []*kernel.Host) {
	for _, s := range servers {
		hosts = append(hosts, s.host)
	}
	return hosts
}

// links returns the links from each host in one group to each host in another.
func (w *world) links(from, to []*kernel.Host) (links []*kernel.Link) {
	for _, a := range from {
		for _, b := range to {
			links = append(links, w.kernel.Link(a, b))
		}
	}
	return links
}

func (w *world) linksBetween(a, b []*kernel.Host) []*kernel.Link {
	return append(w.links(a, b), w.links(b, a)...)
}

// cut drops all packets on the links until the returned function is called.
func cut(links []*kernel.Link) (heal func()) {
	add := func(n int) {
		for _, l := range links {
			l.Cuts += n
		}
	}
	add(1)
	return func() { add(-1) }
}

// sever cuts the links for the duration of the fault.
func (f *injection) sever(links []*kernel.Link) {
	defer cut(links)()
	f.hold()
}

// Unless noted otherwise, clients can reach both sides of a partition, which is the best way to
// observe a deposed master.
var networkFaults = []*fault{
	{name: "partition", fits: replicated, inject: func(f *injection) {
		a, b := f.split()
		f.begin("%s | %s", names(a), names(b))
		f.sever(f.linksBetween(hostsOf(a...), hostsOf(b...)))
	}},
	{name: "isolation from clients too", inject: func(f *injection) {
		s := f.victim()
		f.begin("%s", s.ID)
		f.sever(f.linksBetween(hostsOf(s), append(hostsOf(f.except(s)...), f.clients...)))
	}},
	{name: "one-way partition", fits: replicated, inject: func(f *injection) {
		a, b := f.split()
		if f.rand.IntN(2) == 0 {
			a, b = b, a
		}
		f.begin("%s cannot send to %s", names(a), names(b))
		f.sever(f.links(hostsOf(a...), hostsOf(b...)))
	}},
	{name: "partial partition", fits: replicated, inject: func(f *injection) {
		a, b := f.split()
		b = b[len(b)/2:]
		f.begin("%s | %s", names(a), names(b))
		f.sever(f.linksBetween(hostsOf(a...), hostsOf(b...)))
	}},
	{name: "flapping partition", fits: replicated, inject: func(f *injection) {
		a, b := f.split()
		period := between(f.rand, 100*time.Millisecond, 2*time.Second)
		f.begin("%s | %s every %v", names(a), names(b), period)
		for range 2 + f.duration/period {
			heal := cut(f.linksBetween(hostsOf(a...), hostsOf(b...)))
			time.Sleep(period / 2)
			heal()
			time.Sleep(period / 2)
		}
	}},
	{name: "large packets dropped", fits: replicated, inject: func(f *injection) {
		s := f.victim()
		f.begin("from %s", s.ID)
		var faults []*int
		for _, l := range f.links(hostsOf(s), hostsOf(f.except(s)...)) {
			faults = append(faults, &l.MTUFaults)
		}
		adjust(f, 1, faults...)
	}},
	{name: "network delay", inject: func(f *injection) {
		s, delay := f.victim(), between(f.rand, 0, pick(f.rand, 100*time.Millisecond, time.Second))
		f.begin("%s by %v", s.ID, delay)
		var delays []*time.Duration
		for _, l := range f.linksBetween(hostsOf(s), subset(f.rand, append(hostsOf(f.servers...), f.clients...), 6)) {
			delays = append(delays, &l.Delay)
		}
		adjust(f, delay, delays...)
	}},
	{name: "connection resets", inject: func(f *injection) {
		s, share := f.victim(), pick(f.rand, 0.2, 1)
		f.begin("%s", s.ID)
		for range 1 + f.duration/time.Second {
			s.host.ResetConnections(func() bool { return rand.Float64() < share })
			time.Sleep(between(f.rand, 0, time.Second))
		}
	}},
}

// distortClocks applies a clock fault. Unless the plan allows wrong clocks, at most one node's
// clock is wrong at a time, so that P4's time limits apply.
func (f *injection) distortClocks(apply func(c *kernel.Clock) string) {
	servers := []*server{f.victim()}
	switch {
	case f.wrongTime:
		return
	case f.plan.wrongClocks:
		servers = subset(f.rand, f.servers, len(f.servers))
		f.duration *= 5 // cluster time follows a step only after a minute
	case len(f.servers) < 3 || f.changing || f.needsWallClocks():
		return
	}
	f.wrongTime = true
	for _, s := range servers {
		f.begin("%s %s", s.ID, apply(s.host.Clock))
	}
	f.hold()
	f.correctClocks()
	f.wrongTime = false
}

func (c *cluster) correctClocks() {
	for _, s := range c.servers {
		s.host.Clock.SetRate(1)
		s.host.Clock.SetWall(time.Now())
	}
}

// needsWallClocks reports whether fewer than a majority of the nodes know the cluster time, as
// after a restart. Cluster time may then be derived from only two wall clocks, so P4 requires both
// to be correct.
func (c *cluster) needsWallClocks() bool {
	known := 0
	for _, s := range c.servers {
		if s.life != nil && s.life.node != nil && s.life.node.State().Time != 0 {
			known++
		}
	}
	return known <= len(c.servers)/2
}

var clockFaults = []*fault{
	{name: "clock jump", inject: func(f *injection) {
		limit := pick(f.rand, 2*time.Second, time.Minute, time.Hour)
		step := between(f.rand, -limit, limit)
		f.distortClocks(func(c *kernel.Clock) string {
			c.SetWall(time.Now().Add(step))
			return fmt.Sprint("by ", step)
		})
	}},
	{name: "clock drift", inject: func(f *injection) {
		limit := 0.01
		if f.plan.wrongClocks {
			limit = 0.11 // leases assume that two clock rates differ by at most 25%
		}
		f.distortClocks(func(c *kernel.Clock) string {
			rate := 1 + pick(f.rand, -limit, limit)
			c.SetRate(rate)
			return fmt.Sprint("at rate ", rate)
		})
	}},
}
