//go:build linux

package world

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/lineage"
)

// An orchestratorDrill is a sequence of operations whose outcome is predictable only if there are
// no other faults. It receives the nodes of a healthy three-node cluster, starting with the master.
type orchestratorDrill struct {
	name string
	run  func(o *orchestrator, master, b, c *server)
}

var orchestratorDrills = []orchestratorDrill{
	{"revert with a running witness", (*orchestrator).revertWithWitness},
	{"revert with a restarted witness", (*orchestrator).revertWithRestartedWitness},
	{"revert without a witness", (*orchestrator).revertWithoutWitness},
	{"next node stopped when ready", (*orchestrator).stopWhenReady},
	{"next node wiped too early", (*orchestrator).wipeTooEarly},
	{"promotion missed by a voter", (*orchestrator).missPromotion},
	{"handover during a replay", (*orchestrator).handOverDuringReplay},
	{"slow snapshot load", (*orchestrator).loadSlowly},
	{"snapshot without a quorum", (*orchestrator).snapshotWithoutQuorum},
	{"node of another service joins", (*orchestrator).joinWithOtherName},
	{"edit completed by a rebuild", (*orchestrator).editWhileDown},
	{"edit without a restart", (*orchestrator).editWithoutRestart},
	{"edit on one node", (*orchestrator).editOneNode},
	{"secret withdrawn", (*orchestrator).withdrawSecret},
}

// runDrills completes any abandoned rollout, which must end all warnings, and then runs the planned
// drills. The workloads have finished, so a drill may lose writes.
func (o *orchestrator) runDrills(w *world) {
	for _, s := range o.servers {
		o.restart(s, *o.image)
		o.awaitReady()
	}
	o.auditor.awaitAudit()

	w.plan.lossy = true
	for _, d := range w.plan.drills {
		o.Count("drill: " + d.name)
		o.Event("DRILL", d.name)
		m := o.master()
		others := o.except(m)
		d.run(o, m, others[0], others[1])

		o.awaitReady()
		o.auditor.awaitAudit()
	}
	o.auditor.stop()
}

// loseWrite commits a write while one node is down, and reverts the other replica to before that
// write. Both nodes remain stopped.
func (o *orchestrator) loseWrite(reverted, down *server) {
	o.takeSnapshot(reverted)
	down.crash()
	o.awaitReplication(o.except(down))
	time.Sleep(electionTimeout / 2) // until the master knows that the replica has the write
	reverted.crash()
	o.restoreSnapshot(reverted)
}

func (o *orchestrator) revertWithWitness(_, b, c *server) {
	o.loseWrite(b, c)
	time.Sleep(failoverLimit)

	b.release()
	if winner := o.elections.next(recoveryLimit); winner != nil {
		o.Violation("P1", fmt.Sprintf("%s was elected with the vote of the reverted node %s", winner.ID, b.ID))
	}
	c.release()
}

// revertWithRestartedWitness fails if the witness is outvoted, because it then exits.
func (o *orchestrator) revertWithRestartedWitness(a, b, c *server) {
	o.loseWrite(b, c)
	a.crash()
	a.release()
	time.Sleep(time.Second)

	b.release()
	c.release()
	time.Sleep(electionTimeout)
	a.pause() // gives the others the first chance to campaign
	time.Sleep(time.Second)
	a.resume()
}

func (o *orchestrator) revertWithoutWitness(a, b, c *server) {
	o.loseWrite(b, c)
	if rand.N(2) == 0 {
		a.crash()
	} else {
		time.Sleep(2 * time.Second) // see P1
		a.losePower(0)
	}

	b.release()
	c.release()
	o.mustWrite(recoveryLimit, o.servers)
	if rand.N(2) == 0 {
		o.compactLog()
	}

	defer o.tolerateExits()()
	a.release()
	o.await("P1", a.ID+" to stop", recoveryLimit, func() error { return a.checkFailure(lineage.ErrLostWrites) })

	// The report must not depend on any process staying up.
	a.crash()
	for _, s := range o.except(a) {
		o.restart(s, s.files)
	}
	o.await("status", "a report of lost writes", healthLimit, o.reportsLostWrites)
	o.discardHistory(a)
	a.release()
}

func (o *orchestrator) stopWhenReady(_, b, c *server) {
	o.rebuild(b, b.files)
	o.awaitReady()

	c.crash()
	o.mustWrite(failoverLimit, o.servers)
	c.release()
}

// rebuildAsLearner returns when s has copied the data, which is shortly before its promotion.
func (o *orchestrator) rebuildAsLearner(s *server) {
	o.rebuild(s, s.files)
	o.eventually(s.ID+" to be added", func() error { return expect(s.applied() > 0, "it has no data") })
	o.awaitReplication(o.servers)
}

func (o *orchestrator) wipeTooEarly(a, b, c *server) {
	o.rebuildAsLearner(b)
	next := []*server{a, c}[rand.N(2)]
	o.rebuild(next, next.files)
	o.mustWrite(recoveryLimit, o.servers)
}

// missPromotion leaves two voters, one of which still considers the other a learner.
func (o *orchestrator) missPromotion(a, b, c *server) {
	o.rebuildAsLearner(b)
	c.disk.Hangs++
	time.Sleep(3 * time.Second)
	promoted := b.ready() == nil

	a.crash()
	c.losePower(0)
	c.disk.Hangs--
	c.release()
	if promoted {
		o.mustWrite(recoveryLimit, o.servers)
	}
	a.release()
}

// handOverDuringReplay checks that a replica that has the whole log, but has not applied it, is
// neither listed as online nor chosen as the successor.
func (o *orchestrator) handOverDuringReplay(a, b, _ *server) {
	b.stop()
	o.mustWrite(failoverLimit, o.servers)
	b.slowApply = true
	b.release()
	time.Sleep(2 * time.Second)

	info, err := a.query("INFO", "replication")
	o.must(err)
	if strings.Count(string(info.Text), "state=online") != 1 {
		o.Violation("status", fmt.Sprintf("%s is replaying its log, but INFO shows %q", b.ID, info.Text))
	}

	go a.admin("FAILOVER") //nolint:errcheck // the next check shows the outcome
	if o.nextMaster() == nil {
		o.Violation("P8", "the ready replica did not take over")
	}
	b.slowApply = false
}

func (o *orchestrator) loadSlowly(a, b, _ *server) {
	o.eventually("a snapshot", func() error { return b.admin("RAFT", "SNAPSHOT") })
	b.slowRestore = true
	o.restart(b, b.files)
	time.Sleep(detectionLimit)

	st, err := a.status()
	o.must(err)
	if !strings.Contains(st.Verdict.Advice, "loading") {
		o.Violation("status", fmt.Sprintf("%s is loading its snapshot, but the status is %q", b.ID, st.Verdict.Advice))
	}
	b.slowRestore = false
}

// snapshotWithoutQuorum requests a snapshot from a node that has not applied anything yet.
func (o *orchestrator) snapshotWithoutQuorum(a, b, c *server) {
	const logged = "path: snapshot taken"
	for _, s := range o.servers {
		s.crash()
	}
	before := o.result.Counts[logged]

	a.release()
	time.Sleep(failoverLimit)
	_ = a.admin("RAFT", "SNAPSHOT") // only the log matters
	if o.result.Counts[logged] != before {
		o.Violation("status", a.ID+" has logged a snapshot that it cannot have taken")
	}

	b.release()
	c.release()
}

// checkNotAdmitted starts a node that must not become a member, and retires it again.
func (o *orchestrator) checkNotAdmitted(directive string) {
	s := o.join(directive)
	s.mayFail++
	time.Sleep(recoveryLimit)

	members, err := o.members()
	o.must(err)
	if _, member := s.in(members); member {
		o.Violation("P7", fmt.Sprintf("%s has joined with %q", s.ID, directive))
	}
	s.crash()
	o.servers = o.except(s)
}

func (o *orchestrator) joinWithOtherName(_, _, _ *server) { o.checkNotAdmitted("master-name other") }

func (o *orchestrator) editWhileDown(a, b, c *server) {
	o.image.users = (o.image.users + 1) % versions
	c.crash()
	for _, s := range []*server{a, b} {
		o.restart(s, *o.image)
		o.eventually(s.ID+" to be ready", s.ready)
	}

	// The previous credentials are still in force, so these connections must be closed later.
	for _, credential := range c.files.credentials() {
		_ = o.auditor.checkLogin(login{credential, b}, true)
	}
	time.Sleep(time.Second)
	o.rebuild(c, *o.image)
	c.release()
}

// editWithoutRestart gives the auditor time to find credentials that differ from the files.
func (o *orchestrator) editWithoutRestart(_, b, _ *server) {
	b.install(revision{(b.files.users + 1) % versions, b.files.sentinel})
	time.Sleep(3 * quietPeriod)
	b.install(*o.image)
}

func (o *orchestrator) editOneNode(_, b, _ *server) {
	o.restart(b, revision{b.files.users, (b.files.sentinel + 1) % versions})
	time.Sleep(3 * quietPeriod)
	o.restart(b, *o.image)
}

// withdrawSecret checks that a node that has only the old secret cannot obtain the new one, whether
// it joins before or during the rotation.
func (o *orchestrator) withdrawSecret(a, b, c *server) {
	const secret = "rotated-secret-of-the-cluster"
	rotate := func() error { return o.admin("RAFT", "SECRET", secret, "MEMBERS", a.ID, b.ID, c.ID) }

	intruder := o.join("read-replica yes")
	o.awaitReady()
	if rotate() == nil {
		o.Violation("P7", intruder.ID+" has received the new secret")
	}
	o.remove(intruder)

	c.crash() // keeps the rotation from completing
	o.eventually("the rotation to start", rotate)
	o.checkNotAdmitted("read-replica yes")
	c.release()
	o.awaitReady()
	o.eventually("the rotation to complete", rotate)

	o.extra = append(o.extra, "cluster-secret "+secret)
	for _, s := range o.servers {
		o.restart(s, s.files)
		o.awaitReady()
	}
}
