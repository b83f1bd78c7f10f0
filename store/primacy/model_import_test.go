//go:build !race

package primacy_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/store/primacy"
)

// Importing clusters that use the real state machine keep the invariants in importWorld.violation
// and the exits in importModel.exits. Crashes, failed actions, partitions and operator commands are
// unlimited in every configuration.
func TestModelOfImport(t *testing.T) {
	for _, m := range []importModel{
		{name: "one importer", clusters: 1, maxEpoch: 6, incidents: 2},
		{name: "cold boot", clusters: 1, maxEpoch: 3, incidents: 1, boots: true},
		{name: "two importers", clusters: 2, maxEpoch: 3},
	} {
		if fullRun {
			m.incidents++
		}
		start := importWorld{redis: redisServer{holder: redisSide, master: redisSide}, sentinels: redisSide}
		if m.clusters > 1 && !fullRun {
			start.write = discarded // checks the roles only
		}
		for i := range start.importers {
			start.importers[i] = importer{State: neverPaired, unused: true}
		}
		t.Run(m.name, func(t *testing.T) { check(t, m, start) })
	}
}

// importModel is a Redis master with Sentinels, and empty clusters that can import from it.
type importModel struct {
	name      string
	clusters  side
	maxEpoch  uint64
	incidents uint8 // the total number of Redis restarts, manual takeovers and restores
	boots     bool  // all nodes of a cluster can restart at any time
}

// A side is the index of a cluster, or redisSide.
type side uint8

const redisSide side = 2

func (s side) String() string { return [...]string{"A", "B", "Redis"}[s] }

var redisPeer = primacy.Peer{Kind: primacy.Redis, ID: "Redis"}

type importWorld struct {
	importers [2]importer
	redis     redisServer
	sentinels side // the side that the Sentinels name
	write     writeStatus
	incidents uint8
	broken    violation // set by a move that violates an invariant
}

type redisServer struct {
	epoch    uint8 // the epoch record; 0 if there is none
	holder   side
	byHand   bool // an operator has written the record
	master   side // the cluster that it replicates from, or redisSide if it is a master
	fenced   bool
	hasWrite bool
}

func (r *redisServer) serves() bool { return !r.fenced && r.master == redisSide }

// An importer is a cluster. Only State and round exist in the product; the other fields model its
// data and record the history that the invariants refer to.
type importer struct {
	*primacy.State
	round    round
	unused   bool // still empty, and unknown to clients
	hasWrite bool
	liable   bool // it has acknowledged the write, and has not handed it over in a rollback
	doubt    doubt
}

func (c *importer) serves() bool { return c.Writable() && !c.unused }

// A round is what remains to be done after a poll.
type round struct {
	actions   [6]primacy.Action
	sawFence  bool // the poll found Redis fenced
	completes bool // Completed is sent after the last action
	current   bool // nothing has been forced since the poll
}

func (r round) active() bool { return r != round{} }

// A doubt excuses a second writer until the cluster has finished a round with Redis.
type doubt uint8

const (
	settled   doubt = iota
	deposed         // an operator has put Redis back into service, and Redis must prevail
	contested       // the cluster was forced or Redis lost its fence, and either side may prevail
)

// Invariants.

func (w importWorld) violation() violation {
	writers, missing := 0, false
	if w.redis.serves() {
		writers, missing = 1, !w.redis.hasWrite && !w.contested()
	}
	for i := range w.importers {
		if c := &w.importers[i]; c.serves() && c.doubt == settled {
			writers, missing = writers+1, missing || !c.hasWrite
		}
	}
	switch {
	case writers > 1:
		return twoWriters
	case missing && w.write == owed:
		return writeMissing
	}
	return w.broken
}

func (w *importWorld) contested() bool {
	return w.importers[0].doubt == contested || w.importers[1].doubt == contested
}

// exits are stated for cluster A only, because the model is symmetric.
func (importModel) exits() []exit[importWorld] {
	in := func(phase primacy.Phase) func(importWorld) bool {
		return func(w importWorld) bool { return w.importers[0].Phase == phase }
	}
	onRedis := func(w importWorld) bool {
		return w.redis.serves() && w.sentinels == redisSide && !w.importers[0].serves() && !w.importers[1].serves()
	}
	return []exit[importWorld]{{
		name: "the import is finished", using: documented,
		reached: func(w importWorld) bool {
			return in(primacy.Standalone)(w) && w.sentinels == 0 && !w.redis.serves() && !w.importers[1].serves()
		},
	}, {
		name: "Redis serves the clients", using: documented, reached: onRedis,
	}, {
		name: "A is standalone after losing Redis", using: alone("A"), reached: in(primacy.Standalone),
	}, {
		name: "Redis resumes after an abandoned cutover", using: unattended,
		from: func(w importWorld) bool {
			a := w.importers[0]
			return w.redis.holder == 0 && (a.Replicating() || a.Phase == primacy.Fenced && hasPeer(a.State))
		},
		reached: func(w importWorld) bool { return w.redis.serves() && w.redis.holder != 0 },
	}, {
		name: "a restarted Redis is fenced again", using: unattended,
		from: func(w importWorld) bool {
			return in(primacy.Primary)(w) && w.redis.serves() && !w.redis.byHand && w.importers[1].unused
		},
		reached: func(w importWorld) bool { return w.importers[0].serves() && !w.redis.serves() && w.sentinels == 0 },
	}, {
		name: "an interrupted rollback completes", using: unattended,
		from: in(primacy.Releasing), reached: in(primacy.Fenced),
	}}
}

func (m importModel) withinBounds(w importWorld) bool {
	return max(w.importers[0].Epoch, w.importers[1].Epoch) <= m.maxEpoch && w.incidents <= m.incidents
}

func (m importModel) calm(w importWorld) importWorld {
	for i, c := range w.importers {
		w.importers[i] = importer{State: c.State, unused: c.unused}
	}
	w.redis.hasWrite, w.write, w.incidents = false, discarded, m.incidents
	return w
}

// Moves. A method with a value receiver reports moves, and one with a pointer receiver is an
// effect that moves share.

type importMoves = func(move, importWorld)

func (m importModel) moves(w importWorld, to importMoves) {
	w.acknowledge(redisSide, to)
	w.takeBack(to)
	// A lost fence would let one importer complete a whole cutover within the other's round, or
	// just before the other's rollback copies the data again.
	copying := slices.ContainsFunc(w.importers[:], func(c importer) bool { return c.Phase == primacy.Releasing && c.Unreplicated })
	if w.incidents < m.incidents && (m.clusters == 1 || w.betweenRounds() && !copying) {
		w.restartRedis(to)
	}
	for i := range m.clusters {
		w.acknowledge(i, to)
		w.replicate(i, to)
		if w.incidents < m.incidents {
			w.restore(i, to)
		}
		if m.boots {
			w.boot(i, to)
		}
		if w.importers[i].round.active() {
			w.continueRound(i, to)
			continue
		}
		if hasPeer(w.importers[i].State) {
			w.poll(i, to)
		}
		w.follow(i, to)
		if !w.importers[i].unused {
			w.cutover(i, to)
			w.rollback(i, to)
			w.localCommands(i, to)
		}
	}
}

func (w importWorld) acknowledge(s side, to importMoves) {
	if w.write != unwritten {
		return
	}
	switch {
	case s == redisSide && w.redis.serves():
		w.redis.hasWrite, w.write = true, owed
	case s != redisSide && w.importers[s].serves():
		w.importers[s].hasWrite, w.importers[s].liable, w.write = true, true, owed
	default:
		return
	}
	if w.contested() || s != redisSide && w.importers[s].doubt == deposed {
		w.write = forfeited
	}
	to(move{fault, s.String(), "acknowledges the write"}, w)
}

func (w importWorld) replicate(i side, to importMoves) {
	halted := w.importers[i].Forced // the only reason to force a cutover that can reach Redis
	if w.importers[i].Replicating() && !halted && w.redis.master == redisSide {
		w.copyFromRedis(i)
		step(&w.importers[i].State, primacy.Synced{})
		to(move{automatic, i.String(), "catches up"}, w)
	}
}

func (w *importWorld) copyFromRedis(i side) {
	if c := &w.importers[i]; c.hasWrite && c.liable && !w.redis.hasWrite {
		w.broken = writeErased
	}
	w.importers[i].hasWrite = w.redis.hasWrite
}

// Rounds.

func (w *importWorld) observe(i side) primacy.Source {
	r := &w.redis
	source := primacy.Source{Epoch: uint64(r.epoch), Fenced: !r.serves(), Replica: r.master == i}
	switch {
	case r.holder == 1-i, r.master == 1-i:
		source.Holder = primacy.HeldByOther
	case r.holder == i:
		source.Holder = primacy.HeldBySelf
	}
	return source
}

// report passes the result of a poll to cluster i. Only an operator's record, or the commands of
// another importer, may make the cluster give up writes that Redis lacks.
func (w *importWorld) report(i side, source primacy.Source) []primacy.Action {
	c := &w.importers[i]
	before := c.State
	actions, _ := step(&w.importers[i].State, primacy.Observed{Source: source})
	soleCopy := before.Phase == primacy.Primary || before.Phase == primacy.Releasing && before.Unreplicated
	if soleCopy && c.Phase == primacy.Fenced && !w.redis.byHand && w.importers[1-i].unused {
		w.broken = yieldedUnasked
	}
	if before.Resuming {
		w.checkResumed(i)
	}
	return actions
}

func (w importWorld) poll(i side, to importMoves) {
	if next := w; w.importers[i].Phase == primacy.Promoting {
		step(&next.importers[i].State, primacy.Abandon{})
		to(move{automatic, i.String(), "abandons the cutover"}, next)
		to(move{local, i.String(), "abandons the cutover"}, next)
	}
	next := w
	actions, _ := step(&next.importers[i].State, primacy.Silent{})
	copy(next.importers[i].round.actions[:], actions)
	to(move{fault, i.String(), "cannot reach Redis"}, next)

	label := move{automatic, i.String(), "polls"}
	if w.importers[i].Phase == primacy.Promoting {
		label.kind = remote // a background round would abandon the cutover first
	}
	source := w.observe(i)
	actions = w.report(i, source)
	c := &w.importers[i]
	if len(actions) == 0 {
		c.doubt = settled
	} else {
		c.round = round{sawFence: source.Fenced, completes: true, current: true}
		copy(c.round.actions[:], actions)
	}
	to(label, w)
}

var actionNames = [...]string{
	primacy.Drain: "Drain", primacy.WriteEpoch: "WriteEpoch", primacy.FenceRedis: "FenceRedis",
	primacy.UnfenceRedis: "UnfenceRedis", primacy.Reverse: "Reverse", primacy.Detach: "Detach",
	primacy.Redirect: "Redirect", primacy.Advertise: "Advertise", primacy.Disconnect: "Disconnect",
	primacy.CheckEpoch: "CheckEpoch", primacy.DisconnectStragglers: "DisconnectStragglers",
}

func (w importWorld) continueRound(i side, to importMoves) {
	c := &w.importers[i]
	r, action := c.round, c.round.actions[0]
	c.round = round{}
	to(move{fault, i.String(), "crashes or times out"}, w)
	if action == 0 && !r.completes {
		return
	}
	if action == 0 {
		step(&w.importers[i].State, primacy.Completed{Epoch: c.Epoch, Phase: c.Phase})
		if r.current && !c.Forced {
			c.doubt = settled
		}
		to(move{automatic, i.String(), "Completed"}, w)
		return
	}
	copy(r.actions[:], append(r.actions[1:len(r.actions):len(r.actions)], 0))
	switch next := w; action {
	case primacy.Reverse:
		next.reverse(i, false)
		to(move{fault, i.String(), "Reverse is interrupted"}, next)
	case primacy.Redirect:
		next.importers[i].round = round{actions: r.actions, sawFence: r.sawFence}
		to(move{fault, i.String(), "Redirect fails"}, next)
		if c.Phase == primacy.Primary {
			next.importers[i].round = r
			to(move{fault, i.String(), "Redirect skips the unreachable Sentinels"}, next)
		}
	default:
	}
	if c.round = r; !w.execute(i, action) {
		c.round = round{}
		to(move{automatic, i.String(), actionNames[action] + " is refused"}, w)
		return
	}
	to(move{automatic, i.String(), actionNames[action]}, w)
}

// execute performs an action of cluster i, and reports whether it succeeded.
func (w *importWorld) execute(i side, action primacy.Action) bool {
	c, r := &w.importers[i], &w.redis
	holder := redisSide
	if c.HoldsEpoch {
		holder = i
	}
	switch action {
	case primacy.Drain:
		if r.master != redisSide {
			return false
		}
		w.copyFromRedis(i)
	case primacy.WriteEpoch:
		if r.serves() && uint64(r.epoch) < c.Epoch {
			r.epoch, r.holder, r.byHand = uint8(c.Epoch), holder, false
		}
		return uint64(r.epoch) == c.Epoch && r.holder == holder
	case primacy.CheckEpoch:
		return uint64(r.epoch) == c.Epoch && r.holder == holder
	case primacy.FenceRedis:
		r.fenced = true
	case primacy.UnfenceRedis:
		r.fenced = r.fenced && !c.round.sawFence
	case primacy.Reverse:
		w.reverse(i, true)
		c.liable = false
	case primacy.Detach:
		r.master = redisSide
	case primacy.Redirect:
		hasWrite := holder == redisSide && r.hasWrite || holder == i && c.hasWrite
		// The other importer can cut over just before a rollback's last action. The Sentinels then
		// name the fenced Redis until that importer's next round.
		overtaken := holder == redisSide && r.holder == 1-i
		if w.sentinels != holder && !overtaken && (w.write == owed && !hasWrite || holder == i && !c.serves()) {
			w.broken = staleRedirect
		}
		w.sentinels = holder
	case primacy.Advertise, primacy.Disconnect, primacy.DisconnectStragglers: // none changes which side clients use
	}
	return true
}

// reverse makes Redis a replica of cluster i, which erases its data and its epoch record.
func (w *importWorld) reverse(i side, caughtUp bool) {
	hasWrite := w.importers[i].hasWrite
	if w.write == owed && w.redis.hasWrite && !hasWrite {
		w.broken = writeErased
	}
	w.redis = redisServer{holder: redisSide, master: i, fenced: w.redis.fenced, hasWrite: hasWrite && caughtUp}
}

// Incidents.

func (w *importWorld) betweenRounds() bool {
	return !w.importers[0].round.active() && !w.importers[1].round.active()
}

// boot restarts all nodes of cluster i, or ends its wait for Redis.
func (w importWorld) boot(i side, to importMoves) {
	if w.importers[i].Resuming {
		step(&w.importers[i].State, primacy.TimedOut{})
		to(move{local, i.String(), "stops waiting for Redis"}, w)
		return
	}
	w.importers[i].round = round{}
	step(&w.importers[i].State, primacy.Restarted{})
	w.checkResumed(i)
	to(move{fault, i.String(), "boots"}, w)
}

// checkResumed records a violation if i, which has just restarted, serves although Redis has
// recorded a later epoch.
func (w *importWorld) checkResumed(i side) {
	if c := &w.importers[i]; c.serves() && hasPeer(c.State) && uint64(w.redis.epoch) > c.Epoch {
		w.broken = resumedUnasked
	}
}

// restartRedis forgets REPLICAOF, and possibly the fence or the data that Reverse has copied. A
// restart from the original files also loses the epoch record, and resets the Sentinels.
func (w importWorld) restartRedis(to importMoves) {
	if w.redis.serves() {
		return
	}
	w.incidents++
	replica := w.redis.master != redisSide
	w.redis.master = redisSide
	if w.redis.fenced {
		to(move{fault, "Redis", "restarts"}, w)
	}
	if next := w; w.redis.fenced && replica && w.betweenRounds() {
		next.redis.hasWrite = false
		to(move{fault, "Redis", "restarts from an old dump"}, next)
	}
	w.redis.fenced = false
	w.openRedis(contested)
	to(move{fault, "Redis", "restarts without a fence"}, w)
	if w.betweenRounds() {
		w.redis, w.sentinels = redisServer{holder: redisSide, master: redisSide}, redisSide
		w.openRedis(contested)
		to(move{fault, "Redis", "restarts from its original files"}, w)
	}
}

// takeBack is an operator who unfences Redis, records the highest epoch, and repoints the
// Sentinels by hand. This is the documented exit if no cluster is paired with Redis. The model
// excludes a takeover between a poll and its actions, which cannot detect it.
func (w importWorld) takeBack(to importMoves) {
	if !w.betweenRounds() {
		return
	}
	w.redis.fenced, w.redis.master, w.sentinels = false, redisSide, redisSide
	w.redis.epoch = max(w.redis.epoch, uint8(max(w.importers[0].Epoch, w.importers[1].Epoch))+1)
	w.redis.holder, w.redis.byHand = redisSide, true
	w.openRedis(deposed)
	label := move{remote, "Redis", "is put back into service by hand"}
	if hasPeer(w.importers[0].State) || hasPeer(w.importers[1].State) {
		label.kind = fault
		w.incidents++
	}
	to(label, w)
}

// openRedis records that Redis accepts writes without the knowledge of the clusters.
func (w *importWorld) openRedis(d doubt) {
	w.acceptLoss(w.redis.hasWrite)
	for i := range w.importers {
		if c := &w.importers[i]; !c.unused {
			c.doubt, c.round.current = max(c.doubt, d), false
		}
	}
}

func (w *importWorld) acceptLoss(hasWrite bool) {
	if w.write == owed && !hasWrite {
		w.write = forfeited
	}
}

// force records that cluster i may accept writes without draining Redis.
func (w *importWorld) force(i side) {
	w.acceptLoss(w.importers[i].hasWrite)
	w.importers[i].doubt = contested
}

func (w importWorld) restore(i side, to importMoves) {
	c := w.importers[i]
	if c.unused {
		return
	}
	w.incidents++
	for _, state := range backups(c.State) {
		for _, hasWrite := range []bool{false, c.hasWrite} {
			next := w
			next.importers[i] = importer{State: state, hasWrite: hasWrite, liable: c.liable && hasWrite, doubt: c.doubt}
			if state == neverPaired {
				next.force(i)
			}
			to(move{fault, i.String(), "is restored from a backup"}, next)
		}
	}
}

// Operator commands. The operator adds --discard or --accept-loss only if the command is refused
// without the flag, so a flag excuses a loss only if the state machine has warned of it.

func (w importWorld) String() string {
	var b strings.Builder
	for i, c := range w.importers {
		if !c.unused {
			fmt.Fprintf(&b, "%v[%s%s%s%s] ", side(i), describe(c.State), flag(c.hasWrite, "has-write"),
				flag(c.doubt == deposed, "deposed"), flag(c.doubt == contested, "contested"))
		}
	}
	r := w.redis
	fmt.Fprintf(&b, "Redis[%v@%d%s%s%s] Sentinels[%v] write %v", r.holder, r.epoch, flag(r.fenced, "fenced"),
		flag(r.master != redisSide, "replica"), flag(r.hasWrite, "has-write"), w.sentinels, w.write)
	return b.String()
}
