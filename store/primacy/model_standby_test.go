//go:build !race

package primacy_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/store/primacy"
)

// Clusters that use the real state machine keep the invariants in standbyWorld.violation and the
// exits in standbyModel.exits. Crashes, partitions, lost messages and operator commands are
// unlimited in every configuration.
func TestModelOfStandby(t *testing.T) {
	models := []standbyModel{
		{name: "commands", clusters: 2, maxEpoch: 5},
		{name: "restore", clusters: 2, maxEpoch: 3, restores: 1},
		{name: "delayed claim", clusters: 2, maxEpoch: 3, delays: true},
		{name: "concurrent operations", clusters: 2, maxEpoch: 3, overlap: true},
		{name: "third cluster", clusters: 3, maxEpoch: 2},
		{name: "cold boot", clusters: 2, maxEpoch: 2, boots: true, delays: true},
		{name: "empty replacement", clusters: 2, maxEpoch: 4, replacements: 1},
	}
	if fullRun {
		for i := range models {
			models[i].maxEpoch++
		}
		models = append(models, standbyModel{name: "all faults", clusters: 2, maxEpoch: 2, restores: 1, delays: true, overlap: true})
	}
	for _, m := range models {
		var start standbyWorld
		if m.clusters > 2 && !fullRun {
			start.write = discarded // checks the roles only
		}
		for i := range start.sites {
			start.sites[i] = site{State: neverPaired, unused: i > 0}
		}
		t.Run(m.name, func(t *testing.T) { check(t, m, start) })
	}
}

// standbyModel is a cluster A that serves clients, and empty clusters that can become standbys.
type standbyModel struct {
	name     string
	clusters int
	maxEpoch uint64
	restores uint8 // how many times a cluster is restored from a backup
	delays   bool  // the network keeps any one claim, and delivers it at any time, repeatedly
	overlap  bool  // one operation can be suspended between any two steps while others run
	boots    bool  // all nodes of a cluster can restart at any time
	// replacements is how many times a cluster is lost, and a new one is created as a standby at
	// its addresses. It requires that the third site is unused.
	replacements uint8
}

var siteNames = [...]string{"A", "B", "C"}

func peerOf(i int) primacy.Peer { return primacy.Peer{Kind: primacy.Holdfast, ID: siteNames[i]} }

type standbyWorld struct {
	sites     [3]site
	delayed   message
	suspended operation
	write     writeStatus
	restores  uint8
	replaced  uint8
	broken    violation // set by a move that violates an invariant
	obsolete  bool      // the sender of the delayed claim has since been restored
	irregular bool      // an operator has forced, dissolved or restored something
}

// A site is a cluster. Only State exists in the product; the other fields model its data and record
// the history that the invariants refer to.
type site struct {
	*primacy.State
	unused   bool // still empty, and unknown to clients
	hasWrite bool
	halted   bool // its source was restored, so it does not replicate without --discard
	pinned   bool // an operator has fenced it
	// unaware[j] is set if j was forced to accept writes, and the two have not talked since.
	unaware [3]bool
}

func (s *site) serves() bool      { return s.Writable() && !s.unused }
func (s *site) peerIs(j int) bool { return s.Peer.ID == siteNames[j] }
func (s *site) rightful() bool    { return s.unaware == [3]bool{} }

type message struct {
	claim    *primacy.Claim
	from, to int
}

// An operation is a poll of another cluster, followed by a drain or an operator's command.
type operation struct {
	response message
	own      *primacy.Claim // this cluster's claim when it sent the request or started the drain
	stage    stage
	current  bool // one cluster names the other as its peer, and nothing has been forced since
}

type stage uint8

const (
	idle      stage = iota
	responded       // the response is in flight
	draining
	drained
	polled // the response has been applied, and a command may follow
)

// Invariants.

func (w standbyWorld) violation() violation {
	for i := range w.sites {
		s := &w.sites[i]
		if !s.serves() {
			continue
		}
		for j := range i {
			if other := &w.sites[j]; other.serves() && !s.unaware[j] && !other.unaware[i] {
				return twoWriters
			}
		}
		switch {
		case w.write == owed && s.rightful() && !s.hasWrite:
			return writeMissing
		case s.pinned:
			return fenceLifted
		}
	}
	return w.broken
}

func (m standbyModel) exits() []exit[standbyWorld] {
	exits := []exit[standbyWorld]{{
		name: "a healthy pair", using: documented,
		reached: func(w standbyWorld) bool {
			return w.anyPair(func(primary, standby *site) bool {
				return primary.Phase == primacy.Primary && primary.Confirmed && w.writers() == 1 &&
					standby.Phase == primacy.Following && standby.Confirmed && !standby.halted &&
					standby.Epoch == primary.Epoch
			})
		},
	}, {
		name: "one standalone cluster", using: documented,
		reached: func(w standbyWorld) bool {
			return w.writers() == 1 && !slices.ContainsFunc(w.sites[:], func(s site) bool { return hasPeer(s.State) })
		},
	}, {
		name: "the previous primary resumes after an abandoned promotion", using: unattended,
		from: func(w standbyWorld) bool {
			return w.anyPair(func(previous, standby *site) bool {
				return standby.Phase == primacy.Promoting && !previous.pinned && previous.Epoch <= standby.Epoch && !previous.Replicating()
			})
		},
		reached: func(w standbyWorld) bool {
			return w.anyPair(func(previous, standby *site) bool {
				return previous.Writable() && standby.Phase != primacy.Promoting && previous.Epoch == standby.Epoch
			})
		},
	}}
	for i, name := range siteNames[:m.clusters] {
		exits = append(exits, exit[standbyWorld]{
			name: name + " is standalone after losing its peer", using: alone(name),
			reached: func(w standbyWorld) bool { return w.sites[i].Phase == primacy.Standalone },
		})
	}
	return exits
}

func (w *standbyWorld) writers() (n int) {
	for i := range w.sites {
		if w.sites[i].serves() {
			n++
		}
	}
	return n
}

// anyPair reports whether two clusters name each other as peers and satisfy the condition.
func (w *standbyWorld) anyPair(condition func(a, b *site) bool) bool {
	for i := range w.sites {
		for j := range w.sites {
			if a, b := &w.sites[i], &w.sites[j]; a.peerIs(j) && b.peerIs(i) && condition(a, b) {
				return true
			}
		}
	}
	return false
}

func (m standbyModel) withinBounds(w standbyWorld) bool {
	return max(w.sites[0].Epoch, w.sites[1].Epoch, w.sites[2].Epoch) <= m.maxEpoch
}

func (m standbyModel) calm(w standbyWorld) standbyWorld {
	for i := range w.sites {
		w.sites[i].hasWrite, w.sites[i].unaware = false, [3]bool{}
	}
	return standbyWorld{sites: w.sites, write: discarded, restores: m.restores, replaced: m.replacements, irregular: true}
}

// Moves. A method with a value receiver reports moves, and one with a pointer receiver is an
// effect that moves share.

type standbyMoves = func(move, standbyWorld)

func (m standbyModel) moves(w standbyWorld, to standbyMoves) {
	for i := range m.clusters {
		w.sites[i].halted = w.sites[i].halted && !w.sites[i].IsPrimary() // a primary has no source
	}
	for i := range m.clusters {
		w.acknowledge(i, to)
		if !w.sites[i].unused {
			m.incidents(w, i, to)
		}
		for j := range m.clusters {
			if w.sites[i].peerIs(j) {
				w.replicate(i, j, to)
			}
		}
		if op := w.suspended; op.stage != idle && op.response.to == i {
			next := w
			next.suspended = operation{}
			to(move{fault, siteNames[i], "crashes or times out"}, next)
			m.resume(next, op, to)
			continue
		}
		if w.sites[i].Phase == primacy.Promoting {
			next := w
			step(&next.sites[i].State, primacy.Abandon{})
			to(move{automatic, siteNames[i], "abandons the promotion"}, next)
			to(move{local, siteNames[i], "abandons the promotion"}, next)
		}
		w.localCommands(i, to)
		for j := range m.clusters {
			if j != i && !w.sites[j].unused || w.sites[i].peerIs(j) {
				m.poll(w, i, j, to)
			}
		}
	}
	if w.delayed.claim != nil {
		w.hear(w.delayed, false)
		to(move{fault, siteNames[w.delayed.to], "receives the delayed claim"}, w)
	}
}

func (m standbyModel) incidents(w standbyWorld, i int, to standbyMoves) {
	if w.restores < m.restores {
		w.restore(i, to)
	}
	if w.replaced < m.replacements {
		w.replace(i, to)
	}
	if next := w; w.sites[i].Resuming {
		step(&next.sites[i].State, primacy.TimedOut{})
		to(move{local, siteNames[i], "stops waiting for its peer"}, next)
	}
	if m.boots {
		step(&w.sites[i].State, primacy.Restarted{})
		w.checkResumed(i)
		to(move{fault, siteNames[i], "boots"}, w)
	}
}

// checkResumed records a violation if i, which has just restarted, serves although its peer has
// taken over.
func (w *standbyWorld) checkResumed(i int) {
	for j := range w.sites {
		if s, peer := &w.sites[i], &w.sites[j]; s.serves() && s.peerIs(j) && peer.IsPrimary() && peer.Epoch > s.Epoch {
			w.broken = resumedUnasked
		}
	}
}

// replace puts an empty cluster at the addresses of i, where clients find it at once. The new
// cluster has another ID, so the lost one takes the name of the third site, which never responds.
func (w standbyWorld) replace(i int, to standbyMoves) {
	w.replaced++
	w.retract(i)
	w.irregular = true
	other := &w.sites[1-i]
	if other.unaware[i] = false; other.peerIs(i) {
		orphan := *other.State
		orphan.Peer = peerOf(2)
		other.State = states.intern(orphan)
	}
	w.sites[i] = site{State: neverPaired}
	step(&w.sites[i].State, primacy.Created{})
	to(move{fault, siteNames[i], "is replaced by an empty cluster"}, w)
}

func (w standbyWorld) acknowledge(i int, to standbyMoves) {
	if w.write != unwritten || !w.sites[i].serves() {
		return
	}
	w.sites[i].hasWrite, w.write = true, owed
	skipsDrain := func(s site) bool { return s.Phase == primacy.Promoting && s.Forced }
	if !w.sites[i].rightful() || slices.ContainsFunc(w.sites[:], skipsDrain) {
		w.write = forfeited
	}
	to(move{fault, siteNames[i], "acknowledges the write"}, w)
}

// replicate brings i up to date with its source j.
func (w standbyWorld) replicate(i, j int, to standbyMoves) {
	if w.sites[j].peerIs(i) && w.copyData(i, j) {
		step(&w.sites[i].State, primacy.Synced{})
		to(move{automatic, siteNames[i], "catches up"}, w)
	}
}

// copyData replaces the data of i with that of j, and reports whether it could.
func (w *standbyWorld) copyData(i, j int) bool {
	s, source := &w.sites[i], &w.sites[j]
	if !s.Replicating() || s.halted || source.Replicating() {
		return false
	}
	if verified := *w; source.peerIs(i) { // the source's claim is heard before its data is accepted
		if verified.hear(w.claim(j, i), true); !verified.sites[i].Replicating() {
			return false
		}
	}
	if s.hasWrite && !source.hasWrite && w.write != discarded {
		w.broken = writeErased
	}
	s.hasWrite = source.hasWrite
	return true
}

func (w standbyWorld) restore(i int, to standbyMoves) {
	w.restores++
	w.obsolete = w.obsolete || w.delayed.claim != nil && w.delayed.from == i
	w.retract(i)
	w.irregular = true
	if w.suspended.response.to == i {
		w.suspended = operation{}
	}
	for j := range w.sites {
		other := &w.sites[j]
		other.halted = j != i && (other.halted || !other.Writable() && other.peerIs(i))
	}
	for _, state := range backups(w.sites[i].State) {
		for _, hasWrite := range []bool{false, w.sites[i].hasWrite} {
			next := w
			next.sites[i].State, next.sites[i].hasWrite, next.sites[i].pinned = state, hasWrite, false
			if state == neverPaired {
				next.release(i)
			}
			to(move{fault, siteNames[i], "is restored from a backup"}, next)
		}
	}
}

// poll starts an operation of i by sending its claim to j.
func (m standbyModel) poll(w standbyWorld, i, j int, to standbyMoves) {
	request, related := w.claim(i, j), w.sites[i].peerIs(j) || w.sites[j].peerIs(i)
	if m.delays && w.delayed.claim == nil {
		next := w
		next.delayed = request
		to(move{fault, siteNames[i], "sends a claim that is delayed"}, next)
	}
	w.hear(request, false)
	to(move{fault, siteNames[i], "polls, but the response is lost"}, w)
	m.proceed(w, operation{response: w.claim(j, i), own: request.claim, stage: responded, current: related}, to)
}

// proceed suspends the operation if the bounds allow it, and also runs its next step.
func (m standbyModel) proceed(w standbyWorld, op operation, to standbyMoves) {
	if m.overlap && w.suspended.stage == idle {
		next := w
		next.suspended = op
		to(move{fault, siteNames[op.response.to], [...]string{
			responded: "polls, and waits for the response", draining: "polls, and starts to drain",
			drained: "drains the peer", polled: "polls for a command",
		}[op.stage]}, next)
	}
	m.resume(w, op, to)
}

func (m standbyModel) resume(w standbyWorld, op operation, to standbyMoves) {
	i, j := op.response.to, op.response.from
	switch op.stage {
	case responded:
		op.stage, op.current = polled, op.current && *op.own == w.sites[i].Claim()
		if slices.Contains(w.hear(op.response, true), primacy.Drain) {
			op.stage = draining
		}
		if op.current {
			w.talked(i, j)
		}
		op.own = w.claim(i, j).claim
		to(move{automatic, siteNames[i], "polls"}, w)
		m.proceed(w, op, to)
	case draining:
		if w.copyData(i, j) {
			op.stage = drained
			m.proceed(w, op, to)
		}
	case drained:
		step(&w.sites[i].State, primacy.Completed{Epoch: op.own.Epoch, Phase: primacy.Promoting})
		to(move{remote, siteNames[i], "drains the peer and completes the promotion"}, w)
	default:
		w.follow(op.response, to)
		if c := op.response.claim; w.sites[i].peerIs(j) {
			e := primacy.Promote{
				Reach: primacy.Reached, Halted: w.sites[i].halted,
				Paired: c.Peer == siteNames[i] && c.Epoch == w.sites[i].Epoch,
				Active: c.Writable || c.Peer != "" && c.Peer != siteNames[i],
			}
			w.promote(i, e, to)
			e.Halted = true // for any other reason
			w.promote(i, e, to)
		}
	}
}

func (w *standbyWorld) claim(from, to int) message {
	return message{claims.intern(w.sites[from].Claim()), from, to}
}

func (w *standbyWorld) hear(m message, response bool) []primacy.Action {
	resuming := w.sites[m.to].Resuming
	actions, _ := step(&w.sites[m.to].State, primacy.Heard{Claim: *m.claim, From: peerOf(m.from), Self: siteNames[m.to], Response: response})
	if resuming {
		w.checkResumed(m.to)
	}
	return actions
}

// talked records a complete exchange of claims, after which at most one of the two may serve. A
// cluster that has handed the primary role to a third one cannot settle the conflict, and neither
// can an exchange that a claim or an operation from before a restore may still overtake.
func (w *standbyWorld) talked(i, j int) {
	for _, s := range []*site{&w.sites[i], &w.sites[j]} {
		if s.peerIs(3-i-j) && !s.Writable() || w.obsolete || w.restores > 0 && w.suspended.stage != idle {
			return
		}
	}
	w.sites[i].unaware[j], w.sites[j].unaware[i] = false, false
}

// Operator commands. The operator adds --discard or --accept-loss only if the command is refused
// without the flag, so a flag excuses a loss only if the state machine has warned of it.

func (w standbyWorld) follow(response message, to standbyMoves) {
	i, j, c := response.to, response.from, response.claim
	s := &w.sites[i]
	e := primacy.Follow{
		Peer: peerOf(j), Epoch: c.Epoch, Writable: c.Writable, Discard: s.unused,
		Paired: c.Peer == siteNames[i], Taken: c.Peer != "" && c.Peer != siteNames[i],
	}
	what, fenced := "standby start", s.Phase == primacy.Fenced
	_, err := step(&w.sites[i].State, e)
	if errors.Is(err, primacy.ErrUnreplicated) {
		if fenced && e.Paired && !w.irregular {
			w.broken = needlessDiscard
		}
		what, e.Discard = "standby start --discard", true
		w.retract(i)
		if s.hasWrite && w.write == forfeited {
			w.write = discarded
		}
		s.hasWrite, s.halted = false, false
		_, err = step(&w.sites[i].State, e)
	}
	if err != nil {
		return
	}
	s.unused, s.pinned = false, false
	if k := 3 - i - j; w.sites[j].unaware[k] || w.sites[k].unaware[j] {
		w.contest(i, k) // the standby joins its source's conflict, and raises its epoch
		w.contest(j, k)
	}
	to(move{remote, siteNames[i], what}, w)
}

func (w standbyWorld) promote(i int, e primacy.Promote, to standbyMoves) {
	label := move{remote, siteNames[i], "standby promote"}
	_, err := step(&w.sites[i].State, e)
	if errors.Is(err, primacy.ErrLoss) {
		label.what, e.AcceptLoss = "standby promote --accept-loss", true
		_, err = step(&w.sites[i].State, e)
		w.acceptLoss(i)
		if w.sites[i].Writable() {
			w.force(i)
		}
	}
	if e.Reach == primacy.Unreachable {
		label.kind, label.what = local, label.what+" (the peer is unreachable)"
	}
	if err == nil {
		w.sites[i].pinned = false
		to(label, w)
	}
}

func (w standbyWorld) localCommands(i int, to standbyMoves) {
	if w.sites[i].unused {
		return
	}
	w.promote(i, primacy.Promote{Reach: primacy.Unreachable}, to)
	w.promote(i, primacy.Promote{Reach: primacy.Denied, AcceptLoss: true}, to)
	name := siteNames[i]
	if w := w; accepts(&w.sites[i].State, primacy.Stop{}) {
		to(move{local, name, "standby stop"}, w)
	}
	if w := w; accepts(&w.sites[i].State, primacy.Dissolve{}) {
		w.irregular = true
		to(move{local, name, "standby dissolve"}, w)
	}
	if w := w; accepts(&w.sites[i].State, primacy.Fence{}) {
		w.sites[i].pinned = true
		to(move{local, name, "standby fence"}, w)
	}
	w.sites[i].pinned = false
	switch {
	case accepts(&w.sites[i].State, primacy.Unfence{}):
		to(move{local, name, "standby unfence"}, w)
	case accepts(&w.sites[i].State, primacy.Unfence{AcceptLoss: true}):
		w.release(i)
		to(move{local, name, "standby unfence --accept-loss"}, w)
	}
}

func (w *standbyWorld) acceptLoss(i int) {
	w.irregular = true
	if w.write == owed && !w.sites[i].hasWrite {
		w.write = forfeited
	}
}

// retract records that i gives up its data. If i was forced and a cluster is still unaware of that,
// the other cluster's data prevails after all.
func (w *standbyWorld) retract(i int) {
	for j := range w.sites {
		if w.sites[j].unaware[i] {
			w.acceptLoss(j)
		}
	}
}

// force records that i has started to accept writes without the knowledge of the other clusters.
func (w *standbyWorld) force(i int) {
	w.suspended.current = false
	for j := range w.sites {
		if other := &w.sites[j]; j != i && !other.unused {
			other.unaware[i] = true
			if other.Epoch >= w.sites[i].Epoch || !w.sites[3-i-j].unused {
				w.contest(i, j)
			}
		}
	}
}

// release is like force, but i has not claimed a new epoch, so either side may prevail.
func (w *standbyWorld) release(i int) {
	w.acceptLoss(i)
	w.force(i)
	for j := range w.sites {
		if w.sites[j].unaware[i] {
			w.contest(i, j)
		}
	}
}

// contest records that either cluster may prevail when the two talk.
func (w *standbyWorld) contest(i, j int) {
	w.sites[i].unaware[j], w.sites[j].unaware[i] = true, true
	w.acceptLoss(i)
	w.acceptLoss(j)
}

func (w standbyWorld) String() string {
	var b strings.Builder
	for i, s := range w.sites {
		if !s.unused {
			fmt.Fprintf(&b, "%s[%s%s%s%s] ", siteNames[i], describe(s.State),
				flag(s.hasWrite, "has-write"), flag(s.halted, "halted"), flag(!s.rightful(), "unaware"))
		}
	}
	return b.String() + "write " + w.write.String()
}
