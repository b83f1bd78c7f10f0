//go:build linux

package world

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast/holdfast/integration/internal/verify"
	"github.com/holdfast/holdfast/integration/sim/kernel"
	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/lineage"
	"github.com/holdfast/holdfast/internal/consensus/roster"
	"github.com/holdfast/holdfast/internal/node/full"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// orchestratorEvery selects the seeds of orchestratorScenario: its multiples, unless they belong to
// shardScenario or autopilotScenario.
const orchestratorEvery = 9

// orchestrator operates a cluster as Kubernetes or Ansible would. It has read no guide, and acts on
// the next node as soon as all nodes are ready.
type orchestrator struct {
	*cluster
	auditor   *auditor
	snapshots map[*server]vmSnapshot
	staging   *cluster // the hosts of cloned disks
}

// vmSnapshot is what a hypervisor saves of a host.
type vmSnapshot struct {
	disk  *kernel.Image
	files revision
}

// orchestratorScenario returns the scenario. If lossy is set, disks are reverted at moments when P1
// allows writes to be lost, which only the auditor can account for.
func orchestratorScenario(lossy bool) *scenario {
	o := &orchestrator{snapshots: map[*server]vmSnapshot{}}
	revert := o.operation("disk reverted", o.revertDisk)

	s := &scenario{
		name: "orchestrator",
		adjust: func(p *plan) {
			p.nodes, p.autopilot, p.lossy, p.pace = max(p.nodes, 3), true, lossy, 2
			p.duration /= 2
			p.oldRelease = false
		},
		workloads: singleCluster.workloads,
		faults: []*fault{
			o.operation("files rolled out by restarts", o.rollout(o.restart)),
			o.operation("files rolled out by rebuilds", o.rollout(o.rebuild)),
			o.operation("files rolled out on new hosts", o.rollout(o.replace)),
			o.operation("files rolled out in mixed ways", o.rollout(o.restart, o.rebuild, o.replace, (*server).install)),
			o.operation("disk cloned", func(f *injection) { o.clone(f.victim()) }),
			revert,
		},
		start: o.start,
		check: o.runDrills,
	}
	if lossy {
		s.workloads = func(*plan) []verify.Definition { return pairWorkloads([]string{"digest"}) }
		s.faults = append(s.faults, slices.Repeat([]*fault{revert}, 5)...)
	}
	return s
}

func (o *orchestrator) start(w *world) verify.Target {
	o.cluster = w.newCluster("n", fmt.Sprint("expected-voters ", w.plan.nodes))
	o.image = new(revision)
	o.bootstrap()

	o.staging = w.newCluster("staging")
	w.clusters = []*cluster{o.cluster} // exempt the clones from faults
	o.auditor = startAuditor(o.cluster)
	return o.target
}

// operation returns a fault that is like exclusive, but relies on readiness instead of status.
func (o *orchestrator) operation(name string, steps func(f *injection)) *fault {
	return &fault{name: name, inject: func(f *injection) {
		if f.changing || f.wrongTime && !f.plan.wrongClocks {
			return
		}
		f.changing = true
		defer func() { f.changing = false }()

		o.awaitReady()
		f.begin("")
		o.takeSnapshot(f.victim())
		steps(f)
		o.awaitReady()
	}}
}

// ready is the node's readiness probe.
func (s *server) ready() error {
	if s.silent() || s.life.node == nil {
		return errors.New(s.ID + " is not running")
	}
	if err := s.life.node.Ready(context.Background()); err != nil {
		return fmt.Errorf("%s: %w", s.ID, err)
	}
	return nil
}

func allReady(servers []*server) (err error) {
	for _, s := range servers {
		err = cmp.Or(err, s.ready())
	}
	return err
}

func (o *orchestrator) awaitReady() {
	o.eventually("all nodes to be ready", func() error { return allReady(o.servers) })
}

// rollout returns an operation that brings a new revision to one node after another, each in one of
// the given ways. Some rollouts are abandoned or rolled back.
func (o *orchestrator) rollout(ways ...func(*server, revision)) func(f *injection) {
	return func(f *injection) {
		deploy := func(r revision, count int) {
			servers := slices.Clone(o.servers)
			f.rand.Shuffle(len(servers), func(i, j int) { servers[i], servers[j] = servers[j], servers[i] })
			for _, s := range servers[:count] {
				// Stopping with the faults bounds the length of a run.
				if s.files != r && slices.Contains(o.servers, s) && clock.Mono() < o.faultsEnd {
					pick(f.rand, ways...)(s, r)
					o.awaitReady()
				}
			}
			time.Sleep(pick(f.rand, 0, 2*quietPeriod))
		}

		previous, all := *o.image, len(o.servers)
		*o.image = revision{f.rand.IntN(versions), pick(f.rand, previous.sentinel, f.rand.IntN(versions))}
		deploy(*o.image, pick(f.rand, all, all, 1+f.rand.IntN(all)))

		if f.rand.IntN(3) == 0 {
			*o.image = previous
			deploy(previous, all)
		}
	}
}

func (o *orchestrator) restart(s *server, r revision) {
	s.install(r)
	s.stop()
	s.release()
}

func (o *orchestrator) rebuild(s *server, r revision) {
	o.Event("operator", "rebuilding "+s.ID)
	s.wipe()
	s.install(r)
	s.release()
}

// replace starts a new host, and stops the old one as soon as the new one is ready.
func (o *orchestrator) replace(old *server, r revision) {
	o.Event("operator", "replacing "+old.ID)
	*o.image = r
	o.shrink(func() {
		o.join()
		// Autopilot may meanwhile give the new node the seat of one that a fault has cut off.
		o.eventually("the new host to be ready", func() error {
			return allReady(slices.DeleteFunc(slices.Clone(o.servers), func(s *server) bool { return s.failedWith(roster.ErrRemoved) }))
		})
		old.stop()
		awaitFreshStatus()
	}, old)
}

// clone starts a copy of a node's disk with the address and secret of another deployment.
func (o *orchestrator) clone(original *server) {
	image, err := original.disk.Snapshot()
	o.must(err)
	s := o.staging.addServer()
	o.must(s.disk.Restore(image))

	s.ID, s.directives = original.ID, []string{"raft-announce " + s.addr(raftPort)}
	s.mayFail++
	s.start()
	o.await("P7", "the clone of "+s.ID+" to refuse to start", recoveryLimit, func() error {
		return s.checkFailure(datadir.ErrUnknownSecret)
	})

	s.crash()
	o.must(s.disk.Wipe())
}

func (o *orchestrator) takeSnapshot(s *server) {
	image, err := s.disk.Snapshot()
	o.must(err)
	o.snapshots[s] = vmSnapshot{image, s.files}
}

// restoreSnapshot reverts a host that has been stopped.
func (o *orchestrator) restoreSnapshot(s *server) {
	o.Event("operator", "reverting "+s.ID)
	o.must(s.disk.Restore(o.snapshots[s].disk))
	s.install(o.snapshots[s].files)
}

// revertDisk reverts a host to its last snapshot, which may predate other operations.
func (o *orchestrator) revertDisk(f *injection) {
	s := f.victim()
	if _, ok := o.snapshots[s]; !ok {
		o.takeSnapshot(s)
	}

	var lagging []*server
	if o.plan.lossy {
		lagging = subset(f.rand, o.except(s), len(o.servers)/2)
	}
	for _, other := range lagging {
		other.crash()
	}
	f.hold()

	s.losePower(0)
	if o.plan.lossy {
		o.auditor.forgetUnwitnessed()
	} else {
		o.awaitReplication(o.except(s))
	}

	o.restoreSnapshot(s)
	defer o.tolerateExits()()
	s.release()
	for _, other := range lagging {
		other.release()
	}

	escalateAt := max(clock.Mono(), o.faultsEnd) + 2*time.Minute
	o.eventually("all nodes to be ready after the revert", func() error {
		o.rebuildFailed()
		if o.plan.lossy && clock.Mono() > escalateAt {
			o.recoverFromConflict()
		}
		return allReady(o.servers)
	})
}

// recoverFromConflict follows the runbook if status reports that no history has a majority.
func (o *orchestrator) recoverFromConflict() {
	for _, survivor := range o.servers {
		st, err := survivor.status()
		if err != nil || st.Master != "" || st.Verdict.Runbook != "lost-writes" {
			continue
		}

		o.Count("path: recovery after a conflict")
		for _, s := range o.servers {
			s.crash()
		}
		_, err = full.Recover(survivor.config(), survivor.logger(), st.ID)
		o.must(err)
		survivor.failure = nil
		clear(o.snapshots) // they belong to the old incarnation

		survivor.release()
		for _, s := range o.except(survivor) {
			s.configureToJoin()
			o.discardHistory(s)
			s.release()
		}
		return
	}
}

// awaitReplication waits until the servers have every entry that has been committed so far.
func (o *orchestrator) awaitReplication(servers []*server) {
	var index uint64
	o.eventually("a write", func() (err error) {
		index, err = o.auditor.write()
		return err
	})
	o.eventually("the write to reach "+names(servers), func() error {
		return expect(!slices.ContainsFunc(servers, func(s *server) bool { return s.applied() < index }), "a node is behind")
	})
}

// tolerateExits is like tolerateExit for all servers.
func (o *orchestrator) tolerateExits() (end func()) {
	servers := o.servers
	for _, s := range servers {
		s.mayFail++
	}
	return func() {
		for _, s := range servers {
			s.mayFail--
		}
	}
}

// rebuildFailed follows the runbook for the nodes that a revert has stopped.
func (o *orchestrator) rebuildFailed() {
	for _, s := range o.servers {
		switch {
		case s.failedWith(lineage.ErrLostWrites) && o.plan.lossy && o.reportsLostWrites() == nil:
			o.discardHistory(s)
		case s.failedWith(roster.ErrRemoved): // the snapshot predates a rebuild
			o.rebuild(s, s.files)
		}
	}
}

// reportsLostWrites returns nil if the master's status reports lost writes.
func (o *orchestrator) reportsLostWrites() error {
	st, err := o.masterStatus()
	if err != nil {
		return err
	}
	return expect(st.Verdict.Runbook == "lost-writes", st.Verdict.Advice)
}

// discardHistory accepts the loss of the writes that only s has.
func (o *orchestrator) discardHistory(s *server) {
	o.Count("path: operator chose a history")
	clear(o.auditor.acknowledged)
	o.rebuild(s, s.files)
}

// expect returns an error with the given text unless the condition holds.
func expect(condition bool, otherwise string) error {
	if condition {
		return nil
	}
	return errors.New(otherwise)
}
