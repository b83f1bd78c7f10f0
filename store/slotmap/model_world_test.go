package slotmap

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
)

// The model executes this package's code, and stands in for the logs, stores, migrators and
// operators around it. Each of its one or two slots has one key.

var names = []string{"a", "b", "c"}

// keys holds the value of each slot's key: the number of a write, or 0 if the key does not exist.
type keys [2]int8

// deleted is the effect of a deletion on a key. In a list of effects, 0 means no change.
const deleted = -1

// world is a state of the model.
type world struct {
	shards, copies [3]shard
	streams        [3]stream
	tools          [2]tool
	delayed        request // will arrive at any later time
	left           budget
	ops            int8 // number of streams opened

	// The history that the invariants refer to.
	latest    keys
	restored  bool
	reported  int8 // bit set of the slots whose loss a repair has reported
	disturbed bool
}

type shard struct {
	state       ref // committed
	keys, wrote keys
	cluster     int8 // incremented by a restore
	// unapplied is the bit set of slots that the master still reads, because it has committed their
	// release but not applied it.
	unapplied int8
}

// stream is an attempt at a migration. It may stall at any time, which is the same as breaking if
// it never continues, and as a delayed request if it does.
type stream struct {
	sender         ref // 0 if there is no attempt
	source, target int8
	slots          int8 // bit set
	backlog        keys // effects
	deposed        bool // the node neither receives nor commits log entries
}

type request struct {
	event   ref
	shard   int8
	effects keys
}

// tool is a run of "holdfast shard repair", which may stall like a stream.
type tool struct {
	prepared         [3]ref
	clusters         [3]int8
	generation, step int8
}

// ref is an index into a pool, which keeps worlds small and comparable. 0 refers to no value.
type ref int32

type pool[T any] struct {
	all  []T
	refs map[string]ref
}

func (p *pool[T]) add(key string, v T) ref {
	if p.refs == nil {
		p.all, p.refs = make([]T, 1), map[string]ref{}
	}
	if p.refs[key] == 0 {
		p.refs[key], p.all = ref(len(p.all)), append(p.all, v)
	}
	return p.refs[key]
}

// cache holds the results of a pure function.
type cache[K comparable, V any] map[K]V

func (c *cache[K, V]) get(key K, compute func() V) V {
	v, ok := (*c)[key]
	if !ok {
		if v = compute(); *c == nil {
			*c = cache[K, V]{}
		}
		(*c)[key] = v
	}
	return v
}

type model struct {
	scope
	states      pool[*State]
	events      pool[Event]
	senders     pool[Sender]
	steps       cache[[3]ref, outcome]
	calls       cache[[3]ref, ref] // by a letter that names the function, and its arguments
	simple      cache[Event, ref]
	plans       cache[tool, toolStep]
	recoverable map[world]bool
	next        []successor
}

type outcome struct {
	state ref
	err   error
}

type successor struct {
	world
	shard  int8
	action string
	event  ref
}

func peer(i, cluster int8) Peer { return Peer{names[i], fmt.Sprint(cluster), []Node{{}}} }

func newModel(sc scope) (*model, world) {
	m, w := &model{scope: sc, recoverable: map[world]bool{}}, world{left: sc.budget}
	for i := range sc.shards {
		s := &State{Membership: Membership{ID: names[i]}, Table: initialTable(names[0])}
		s.setPeers([]Peer{peer(0, 0), peer(1, 0), peer(2, 0)}[:sc.shards])
		w.shards[i].state = m.addState(s)
	}
	for slot := range sc.slots {
		w.shards[0].keys[slot], w.latest[slot] = 1, 1
	}
	return m, w
}

func (m *model) state(w *world, i int8) *State { return m.states.all[w.shards[i].state] }
func (m *model) addState(s *State) ref         { return m.states.add(s.Encode(), s) }
func (m *model) addSender(x Sender) ref        { return m.senders.add(fmt.Sprint(x), x) }
func (m *model) addEvent(e Event) ref          { return m.events.add(fmt.Sprintf("%T%s", e, encode(e)), e) }

// event is a faster addEvent for comparable events.
func (m *model) event(e Event) ref { return m.simple.get(e, func() ref { return m.addEvent(e) }) }

func (m *model) bits(s Set) (bits int8) {
	for slot := range m.slots {
		if s.Contains(int(slot)) {
			bits |= 1 << slot
		}
	}
	return bits
}

// successors returns the result of every possible action. It is valid until the next call.
func (m *model) successors(w world) []successor {
	m.next = m.next[:0]
	for i := range m.shards {
		m.shardActions(&w, i)
		m.operatorActions(&w, i)
		m.disasters(&w, i)
	}
	for n := range w.streams {
		m.streamActions(&w, n)
	}
	for n, t := range w.tools {
		m.try(&w, t.step%m.shards, "continues a repair", 0, func(w *world) { m.continueRepair(w, &w.tools[n]) })
	}
	if r := w.delayed; r.event != 0 {
		m.try(&w, r.shard, "receives the delayed", r.event, func(w *world) {
			if m.deliver(w, r) == nil {
				w.delayed = request{}
			}
		})
	}
	return m.next
}

// try adds a successor, unless change has no effect.
func (m *model) try(w *world, shard int8, action string, event ref, change func(w *world)) {
	m.next = append(m.next, successor{*w, shard, action, event})
	next := &m.next[len(m.next)-1].world
	change(next)
	slices.SortFunc(next.streams[:], func(a, b stream) int { return cmp.Compare(a.sender, b.sender) })
	if *next == *w {
		m.next = m.next[:len(m.next)-1]
	}
}

// delay keeps a copy of a request, which may be a duplicate or a stale report when it arrives.
func (m *model) delay(w *world, r request) {
	if w.left.delays > 0 && r.event != 0 {
		m.try(w, r.shard, "will later receive", r.event, func(w *world) { w.delayed = r; w.left.delays-- })
	}
}

func (m *model) deliver(w *world, r request) error {
	sh, prev := &w.shards[r.shard], m.state(w, r.shard)
	op := ref(1)
	_, opens := m.events.all[r.event].(Open)
	if opens {
		op += ref(w.ops)
	}
	o := m.steps.get([3]ref{sh.state, r.event, op}, func() outcome {
		s, err := Step(prev, m.events.all[r.event], Env{Op: uint64(op)})
		if err != nil {
			return outcome{err: err}
		}
		return outcome{state: m.addState(s)}
	})
	if o.err != nil {
		return o.err
	}
	if sh.state, sh.unapplied = o.state, 0; opens {
		w.ops++
	}
	for slot, effect := range r.effects {
		sh.keys[slot] = max(0, cmp.Or(effect, sh.keys[slot]))
	}
	w.disturbed = w.disturbed || !w.restored && m.disturbs(w, m.events.all[r.event], prev, m.state(w, r.shard))
	return nil
}

// disturbs reports whether an event has ended a migration or a stream that it does not belong to.
func (m *model) disturbs(w *world, e Event, prev, next *State) bool {
	switch e := e.(type) {
	case Abort:
		return next.Out.ID != prev.Out.ID && e.ID != prev.Out.ID
	case Open, Merge:
		in := &prev.In
		return in.Stream != 0 && (next.In.Source != in.Source || next.In.ID != in.ID) &&
			m.state(w, int8(slices.Index(names, in.Source))).Out.ID == in.ID
	}
	return false
}

func (m *model) commit(w *world, i int8, event ref) bool {
	return event != 0 && m.deliver(w, request{event: event, shard: i}) == nil
}

// report returns the Merge event for the current state of a shard, or 0 if the shard is offline.
func (m *model) report(w *world, i int8) ref {
	return m.calls.get([3]ref{'r', w.shards[i].state, ref(w.shards[i].cluster)}, func() ref {
		if m.state(w, i).Offline() {
			return 0
		}
		return m.addEvent(MergeOf(peer(i, w.shards[i].cluster), m.state(w, i)))
	})
}

// sweep scans one key for garbage. It returns false if there is no garbage.
func (m *model) sweep(w *world, i int8) bool {
	sh, s := &w.shards[i], m.state(w, i)
	if s.Garbage.IsZero() {
		return false
	}
	if s.Garbage.Contains(int(s.Cursor)) {
		sh.keys[s.Cursor] = 0
	}
	sh.state = m.calls.get([3]ref{'s', sh.state}, func() ref { return m.addState(s.Swept((s.Cursor + 1) % uint64(m.slots))) })
	return true
}

func (m *model) shardActions(w *world, i int8) {
	m.try(w, i, "sweeps", 0, func(w *world) { m.sweep(w, i) })
	for j := range m.shards {
		if e := m.report(w, j); j != i {
			m.try(w, i, "applies", e, func(w *world) { m.commit(w, i, e) })
			m.delay(w, request{event: e, shard: i})
		}
	}
	if x := m.newStream(w, i); x.sender != 0 && w.left.streams > 0 {
		m.try(w, i, "starts an attempt", 0, func(w *world) { w.streams[0] = x; w.left.streams-- })
	}
	for slot := range m.slots {
		if w.left.writes == 0 || !m.state(w, i).Serves(int(slot)) {
			continue
		}
		value := 2 + m.writes - w.left.writes
		m.try(w, i, "writes", 0, func(w *world) { m.write(w, i, slot, value) })
		m.try(w, i, "fails over and writes", 0, func(w *world) { w.depose(i); m.write(w, i, slot, value) })
		if m.copies == 0 && w.latest[slot] != 0 { // isCurrent needs ascending values after a restore
			m.try(w, i, "deletes", 0, func(w *world) { m.write(w, i, slot, deleted) })
		}
	}
}

func (m *model) write(w *world, i, slot, effect int8) {
	w.left.writes--
	sh := &w.shards[i]
	if sh.keys[slot], w.latest[slot] = max(0, effect), max(0, effect); m.copies > 0 {
		sh.wrote[slot] = effect
	}
	for n, x := range w.streams {
		if x.source == i && x.slots&(1<<slot) != 0 && !x.deposed {
			w.streams[n].backlog[slot] = effect
		}
	}
}

func (w *world) depose(i int8) {
	for n, x := range w.streams {
		w.streams[n].deposed = x.deposed || x.sender != 0 && x.source == i
	}
}

func (m *model) operatorActions(w *world, i int8) {
	s := m.state(w, i)
	for n, slots := range m.choices() {
		for j := range m.shards {
			if w.left.offers == 0 || j == i {
				continue
			}
			e := m.calls.get([3]ref{'o', ref(s.Offers), ref(3*n) + ref(j)}, func() ref { return m.addEvent(Offer{s.Offers + 1, names[j], slots}) })
			accepted := false
			m.try(w, i, "applies", e, func(w *world) {
				if accepted = m.commit(w, i, e); accepted {
					w.left.offers--
				}
			})
			if accepted {
				m.delay(w, request{event: e, shard: i})
			}
		}
	}
	if s.Out.ID != 0 {
		e := m.event(Abort{ID: s.Out.ID})
		m.try(w, i, "aborts", 0, func(w *world) { m.commit(w, i, e) })
		m.delay(w, request{event: e, shard: i})
	}
	m.try(w, i, "leaves", 0, func(w *world) {
		if w.left.leaves > 0 && m.commit(w, i, m.event(Leave{})) {
			w.left.leaves--
		}
	})
}

var offerable = []Set{All(), Range(0, 0), Range(1, Count-1)}

// choices returns the sets of slots that can be offered. The last slot stands for all higher ones.
func (m *model) choices() []Set { return offerable[:2*m.slots-1] }

// newStream returns an attempt by a node that has applied all committed entries, even if the master
// has not. It returns the zero stream if there is nothing to migrate.
func (m *model) newStream(w *world, i int8) (x stream) {
	s := m.state(w, i)
	if s.Out.ID == 0 || s.Suspended || s.Repairing {
		return x
	}
	target := int8(slices.Index(names, s.Out.Target))
	if s.Peer(s.Out.Target).Cluster[0] != byte('0'+w.shards[target].cluster) {
		return x
	}
	x = stream{source: i, target: target, slots: m.bits(s.Out.Slots)}
	x.sender = m.calls.get([3]ref{'n', w.shards[i].state}, func() ref { return m.addSender(NewSender(s)) })
	for slot := range m.slots {
		x.backlog[slot] = w.shards[i].keys[slot] * (x.slots >> slot & 1)
	}
	return x
}

func (m *model) nextEvent(x *stream, backlog Backlog) ref {
	if x.backlog == (keys{}) {
		backlog = Drained
	}
	return m.calls.get([3]ref{'e', x.sender, ref(backlog)}, func() ref { return m.addEvent(m.senders.all[x.sender].Next(backlog)) })
}

func (m *model) requestFor(x *stream, event ref) request {
	switch m.events.all[event].(type) {
	case Release:
		return request{event: event, shard: x.source}
	case Stage:
		return request{event, x.target, x.backlog}
	}
	return request{event: event, shard: x.target}
}

func (m *model) streamActions(w *world, n int) {
	x := &w.streams[n]
	if x.sender == 0 {
		return
	}
	for _, e := range slices.Compact([]ref{m.nextEvent(x, Behind), m.nextEvent(x, CaughtUp)}) {
		_, releases := m.events.all[e].(Release)
		if releases && x.deposed {
			continue
		}
		m.try(w, x.source, "sends", e, func(w *world) { _ = m.send(w, &w.streams[n], e) })
		if m.delay(w, m.requestFor(x, e)); releases && !m.state(w, x.source).Out.Released {
			m.try(w, x.source, "commits but does not apply", e, func(w *world) {
				if m.commit(w, x.source, e) {
					w.shards[x.source].unapplied = x.slots
				}
			})
		}
	}
}

// send commits the next event of a stream, as package migrator does.
func (m *model) send(w *world, x *stream, event ref) error {
	r, e := m.requestFor(x, event), m.events.all[event]
	err := m.deliver(w, r)
	switch _, adopts := e.(Adopt); {
	case errors.Is(err, ErrSweeping):
	case err != nil, adopts:
		*x = stream{}
	default:
		if r.effects == x.backlog {
			x.backlog = keys{}
		}
		x.sender = m.calls.get([3]ref{-event, x.sender, w.shards[r.shard].state}, func() ref {
			return m.addSender(m.senders.all[x.sender].Committed(e, m.state(w, r.shard)))
		})
	}
	return err
}

// disasters replaces a shard with a backup, or with a standby that was cut off, and starts repairs.
func (m *model) disasters(w *world, i int8) {
	if w.copies[i].state != 0 {
		m.try(w, i, "is restored", 0, func(w *world) { w.restore(i) })
	} else if w.left.copies > 0 {
		m.try(w, i, "is copied", 0, func(w *world) {
			w.left.copies--
			c := &w.copies[i]
			*c = w.shards[i]
			c.state = m.calls.get([3]ref{'c', c.state}, func() ref {
				s := m.state(w, i).Suspend()
				s.In.Steps = 0 // not sent to a standby
				return m.addState(s)
			})
			c.cluster, c.unapplied = c.cluster+1, 0
		})
	}
	if i == 0 && w.left.repairs > 0 {
		m.try(w, i, "starts a repair", 0, func(w *world) {
			t := &w.tools[min(w.tools[0].generation, 1)] // the first, unless it is in use
			*t = newTool(w, w.left.repairs)
			m.continueRepair(w, t)
			w.left.repairs--
		})
	}
}

// restore also discards the requests to the replaced cluster. Those that it has sent still arrive.
func (w *world) restore(i int8) {
	w.shards[i], w.copies[i], w.restored = w.copies[i], shard{}, true
	w.depose(i)
	for n, x := range w.streams {
		if x.target == i {
			w.streams[n] = stream{}
		}
	}
	if w.delayed.shard == i {
		w.delayed = request{}
	}
}

func newTool(w *world, generation int8) tool {
	return tool{generation: generation, clusters: [3]int8{w.shards[0].cluster, w.shards[1].cluster, w.shards[2].cluster}}
}

// toolStep is the next event of a tool, and the slots whose loss the tool has reported.
type toolStep struct {
	event ref
	lost  int8
}

// continueRepair sends one event, as "holdfast shard repair --accept-loss" does.
func (m *model) continueRepair(w *world, t *tool) {
	i := t.step % m.shards
	if t.generation == 0 || t.clusters[i] != w.shards[i].cluster {
		*t = tool{}
		return
	}
	next := m.plans.get(*t, func() toolStep { return m.plan(t) })
	if !m.commit(w, i, next.event) {
		return
	}
	if w.reported |= next.lost; t.step < m.shards {
		t.prepared[i] = w.shards[i].state
	}
	if t.step++; t.step == 2*m.shards {
		*t = tool{}
	}
}

func (m *model) plan(t *tool) toolStep {
	generation := fmt.Sprint(t.generation)
	if t.step < m.shards {
		return toolStep{event: m.event(Prepare{generation})}
	}
	var states []*State
	var peers []Peer
	for i := range m.shards {
		states, peers = append(states, m.states.all[t.prepared[i]]), append(peers, peer(i, t.clusters[i]))
	}
	p := PlanRepair(states)
	return toolStep{m.addEvent(Repair{generation, p.Table, peers}), m.bits(p.Stale.Union(p.Missing))}
}
