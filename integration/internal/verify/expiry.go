package verify

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit"
)

const (
	// masterExpiryMargin and replicaExpiryMargin are the tolerances that P4 allows.
	masterExpiryMargin  = 250 * time.Millisecond
	replicaExpiryMargin = time.Second
	// noExpiry is the TTL of a persistent item. Adding a time to it cannot overflow.
	noExpiry = time.Duration(math.MaxInt64 / 4)
	// expirySlots is the number of items at any time. Those in even slots are keys, and the others
	// are fields of one hash.
	expirySlots = 16
)

// expiryWorkload checks P4. One client creates and renews keys and hash fields, while one client
// per node reads all of them. Names are never reused, so an item that has expired must stay absent.
type expiryWorkload struct {
	created int // number of names used

	mu     sync.Mutex
	items  [expirySlots]*expiringItem
	latest timeReading // the highest TIME that a master has returned
}

// expiringItem is a key or hash field and its history.
type expiringItem struct {
	name      string
	hash      string        // "" for a key
	renewals  int           // number of writes still to come
	due       time.Duration // time of the next write or, after the last one, of the item's check
	writes    []ttlWrite    // sequential; the first creates the item, and only the last is in doubt
	sightings []sighting    // protected by the workload's mutex
}

// ttlWrite is a write that set an item's TTL. If its outcome is unknown, its period never ends.
type ttlWrite struct {
	ttl time.Duration
	period
}

// sighting is a reply that shows whether an item exists.
type sighting struct {
	source  string // the node and connection, or "a renewal"
	present bool
	stale   bool          // the read need not be linearizable
	asOf    time.Duration // the reply reflects all writes that were acknowledged by this time
	margin  time.Duration // how late the item may expire on this node
	renewal bool          // the reply is that of a write
	expires int64         // the reply to PEXPIRETIME, if known
	period
}

// timeReading is a reply to TIME.
type timeReading struct {
	source string
	time   time.Duration // since the Unix epoch
	period
}

func (w *expiryWorkload) Run(ctx context.Context, e *Env) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		e.onEachNode(ctx, func(ctx context.Context, n Node) {
			p := expiryProbe{node: n, link: e.linkTo(n.Data)}
			defer p.close()
			for e.pollPause(ctx) {
				w.probe(e, &p)
			}
		})
	})
	c := e.Client(0)
	defer c.Close()
	for e.Pause(ctx) {
		first := e.IntN(expirySlots)
		for i := range expirySlots {
			if w.advance(e, c, (first+i)%expirySlots) {
				break
			}
		}
	}
}

// advance takes the next step for a slot. It returns false if none is due.
func (w *expiryWorkload) advance(e *Env, c *Client, slot int) bool {
	switch item := w.items[slot]; {
	case item == nil:
		w.create(e, c, slot)
	case clock.Mono() < item.due:
		return false
	case item.renewals > 0:
		w.renew(e, c, item)
	default:
		w.retire(e, slot)
		if last := item.writes[len(item.writes)-1]; last.ttl == noExpiry {
			c.Do(item.command("PEXPIRE", "1")...)
		}
	}
	return true
}

// randomTTL returns a TTL of up to 1, 5 or 40 seconds, and the same in milliseconds.
func randomTTL(e *Env) (time.Duration, string) {
	ms := 100 + e.IntN([]int{900, 5000, 5000, 40000}[e.IntN(4)])
	return time.Duration(ms) * time.Millisecond, strconv.Itoa(ms)
}

// command returns a command for a key, or its equivalent for a hash field.
func (it *expiringItem) command(name string, args ...string) []string {
	if it.hash == "" {
		return append([]string{name, it.name}, args...)
	}
	return slices.Concat([]string{"H" + name, it.hash}, args, []string{"FIELDS", "1", it.name})
}

func (w *expiryWorkload) create(e *Env, c *Client, slot int) {
	w.created++
	item := &expiringItem{name: fmt.Sprint(e.Name, ":", w.created), renewals: e.IntN(4)}
	ttl, ms := randomTTL(e)
	command := []string{"SET", item.name, "1", "PX", ms}
	if slot%2 == 1 {
		item.hash = e.Name + ":hash"
		command = append(item.command("SETEX", "PX", ms), "1")
	}
	if r := c.Do(command...); r.Outcome == testkit.Done {
		w.mu.Lock()
		defer w.mu.Unlock()
		item.add(e, ttlWrite{ttl, r.period()})
		w.items[slot] = item
	}
}

// add records a write and schedules the next step. Renewals often race with expiry, and some items
// are watched for long enough afterward to span a restart.
func (it *expiringItem) add(e *Env, write ttlWrite) {
	it.writes = append(it.writes, write)
	wait := write.ttl
	if wait == noExpiry {
		wait, _ = randomTTL(e)
	}
	if it.renewals > 0 {
		wait = wait * time.Duration(50+e.IntN(55)) / 100
	} else {
		linger, _ := randomTTL(e)
		wait += 2*replicaExpiryMargin + linger
	}
	it.due = write.start + wait
}

func (w *expiryWorkload) renew(e *Env, c *Client, item *expiringItem) {
	ttl, ms := randomTTL(e)
	command := item.command("PEXPIRE", ms)
	if e.IntN(4) == 0 && item.writes[len(item.writes)-1].ttl != noExpiry {
		ttl, command = noExpiry, item.command("PERSIST")
	}
	r := c.Do(command...)
	w.mu.Lock()
	defer w.mu.Unlock()
	switch r.Outcome {
	case testkit.Rejected:
	case testkit.Unknown:
		item.renewals = 0
		item.add(e, ttlWrite{ttl, period{r.Start, noExpiry}})
	case testkit.Done:
		present := r.Int() == 1 || len(r.Elems) == 1 && r.Elems[0].Int() == 1
		item.sightings = append(item.sightings, sighting{
			source: "a renewal", present: present, asOf: r.Start, margin: masterExpiryMargin, renewal: true, period: r.period(),
		})
		if item.renewals--; present {
			item.add(e, ttlWrite{ttl, r.period()})
			e.Count("expiry: renewals")
		} else {
			item.renewals, item.due = 0, r.End+2*replicaExpiryMargin
		}
	}
}

// retire stops watching the item in a slot and checks its history.
func (w *expiryWorkload) retire(e *Env, slot int) {
	w.mu.Lock()
	item := *w.items[slot] // a copy, because a probe in flight may still add a sighting
	w.items[slot] = nil
	w.mu.Unlock()
	if err := item.check(&e.Target); err != nil {
		e.Violatef("P4", "%s %v; its TTLs were %v", item.name, err, item.writes)
	}
	if n := len(item.sightings); n > 0 && item.sightings[0].present && !item.sightings[n-1].present {
		e.Count("expiry: expirations observed")
	}
}

// expiryProbe is the state of the client that reads from one node.
type expiryProbe struct {
	*link
	node Node
	time timeReading // the previous one
}

// probe reads all items and the time from one node. It returns true if the node is the master.
func (w *expiryWorkload) probe(e *Env, p *expiryProbe) bool {
	w.mu.Lock()
	items, latest := w.items, w.latest
	w.mu.Unlock()
	reads := [2][]string{{"MGET"}, {"HMGET", e.Name + ":hash"}}
	for slot, item := range items {
		name := e.Name + ":none"
		if item != nil {
			name = item.name
		}
		reads[slot%2] = append(reads[slot%2], name)
	}
	sample := 2 * e.IntN(expirySlots/2)
	r := p.send([]string{"ROLE"}, reads[0], reads[1], []string{"PEXPIRETIME", reads[0][1+sample/2]}, []string{"TIME"})
	if slices.ContainsFunc(r, func(r Result) bool { return r.Outcome != testkit.Done }) {
		return false
	}
	s := newSighting(&e.Target, fmt.Sprintf("%s (connected at %v)", p.node.ID, p.opened), &r[0])
	master := isMasterRole(r[0].Reply)
	w.mu.Lock()
	defer w.mu.Unlock()
	if master || followsMaster(r[0].Reply) { // a node that is starting returns its wall clock
		clusterTime := time.Duration(r[4].Elems[0].Int())*time.Second + time.Duration(r[4].Elems[1].Int())*time.Microsecond
		w.recordTime(e, p, timeReading{s.source, clusterTime, s.period}, latest, master)
	}
	recordSightings(items[:], s, [2][]testkit.Reply{r[1].Elems, r[2].Elems})
	if item := items[sample]; item != nil {
		item.sightings[len(item.sightings)-1].expires = r[3].Int()
	}
	return master
}

// newSighting returns the properties of the reads that follow a reply to ROLE.
func newSighting(t *Target, source string, role *Result) sighting {
	s := sighting{source: source, stale: true, margin: noExpiry, period: role.period()}
	master := isMasterRole(role.Reply)
	switch {
	case (master || t.Forwarding) && !t.LocalReads:
		s.stale, s.asOf, s.margin = false, s.start, masterExpiryMargin
	case master:
		s.margin = masterExpiryMargin
	case followsMaster(role.Reply):
		s.margin = replicaExpiryMargin
	}
	return s
}

// followsMaster reports whether r is a connected replica's reply to ROLE.
func followsMaster(r testkit.Reply) bool {
	return len(r.Elems) > 3 && string(r.Elems[3].Text) == "connected"
}

// recordSightings adds a copy of s to every item, given the values of the keys and of the fields.
func recordSightings(items []*expiringItem, s sighting, values [2][]testkit.Reply) {
	// A node that shows a key has applied every write that preceded the key's creation.
	for slot := 0; slot < len(items); slot += 2 {
		if items[slot] != nil && !values[0][slot/2].Null {
			s.asOf = max(s.asOf, items[slot].writes[0].start)
		}
	}
	for slot, item := range items {
		if item != nil {
			s.present = !values[slot%2][slot/2].Null
			item.sightings = append(item.sightings, s)
		}
	}
}

// recordTime compares now with the probe's previous reading and, on the master, with the highest
// reading that was known when the request was sent.
func (w *expiryWorkload) recordTime(e *Env, p *expiryProbe, now, latest timeReading, master bool) {
	var err error
	if p.time.source == now.source {
		err = checkTimeAdvances(p.time, now)
	} else if master && !e.Sharded { // each shard has its own cluster time
		err = checkTimeAdvances(latest, now)
	}
	if err != nil {
		e.Violatef("P4", "%v", err)
	}
	if p.time = now; master && now.time > w.latest.time {
		w.latest = now
	}
}

func (w *expiryWorkload) Check(e *Env) {
	e.settle("P4", func() error {
		found := false
		for _, n := range e.Nodes() {
			p := expiryProbe{node: n, link: e.linkTo(n.Data)}
			found = w.probe(e, &p) || found
			p.close()
		}
		return testkit.Check(found, "no master serves reads")
	})
	for slot, item := range w.items {
		if item != nil {
			w.retire(e, slot)
		}
	}
}

// checkTimeAdvances returns an error if cluster time moved backward between two readings. Each node
// keeps its own estimate, so readings from different sources only have the accuracy of P4.
func checkTimeAdvances(before, after timeReading) error {
	back := before.time - after.time
	if back <= 0 || before.source != after.source && back <= masterExpiryMargin {
		return nil
	}
	return fmt.Errorf("TIME went back by %v between %s at %v and %s at %v", back, before.source, before.period, after.source, after.period)
}

func (w ttlWrite) String() string {
	ttl := w.ttl.String()
	if w.ttl == noExpiry {
		ttl = "none"
	}
	if w.end == noExpiry {
		return fmt.Sprintf("(%s from %.3fs, in doubt)", ttl, w.start.Seconds())
	}
	return fmt.Sprintf("(%s at %v)", ttl, w.period)
}

// check returns the first violation of P4 in the item's history.
func (it *expiringItem) check(t *Target) error {
	seen := map[string]bool{}        // sources that have shown the item
	expired := map[string]sighting{} // the first sighting after expiry, by source
	var sources []string             // the keys of expired, in order
	var expireTimes []int64
	for _, s := range it.sightings {
		if s.expires > 0 && !slices.Contains(expireTimes, s.expires) {
			expireTimes = append(expireTimes, s.expires)
		}
		if !s.present && s.stale && !seen[s.source] && s.asOf <= it.writes[0].end {
			continue // the node may not have created the item yet
		}
		if err := it.checkTiming(t, &s); err != nil {
			return err
		}
		if _, known := expired[s.source]; s.present {
			seen[s.source] = true
		} else if !known {
			expired[s.source], sources = s, append(sources, s.source)
		}
		for _, source := range sources {
			if gone := expired[source]; it.reappeared(&gone, &s) {
				return fmt.Errorf("had expired on %s at %v, but reappeared on %s at %v", source, gone.period, s.source, s.period)
			}
		}
	}
	return testkit.Check(len(expireTimes) <= len(it.writes), "had more expire times than writes: %v", expireTimes)
}

// reappeared reports whether s shows the item although an earlier reply showed it as expired.
func (it *expiringItem) reappeared(gone, s *sighting) bool {
	switch {
	case !s.present || s.start < gone.end:
		return false
	case s.stale && s.source != gone.source:
		return false // the other node may lag, and checkTiming limits how much
	case gone.stale: // the node may have missed a renewal
		return s.source == gone.source && len(it.writes) == 1
	}
	return true
}

// checkTiming returns an error if s is too early or too late for every TTL that it may reflect.
func (it *expiringItem) checkTiming(t *Target, s *sighting) error {
	if t.WrongClocks {
		return nil
	}
	earliest, latest := 2*noExpiry, time.Duration(0)
	for i, w := range it.writes {
		if i > 0 && (w.start > s.end || s.renewal && w.start >= s.start) {
			break
		}
		if w.end <= s.asOf { // the write supersedes all earlier ones
			earliest, latest = 2*noExpiry, 0
		}
		earliest, latest = min(earliest, w.start+w.ttl), max(latest, w.end+w.ttl)
	}
	switch {
	case s.present && s.start > latest+s.margin+t.Slack:
		return fmt.Errorf("was still present on %s at %v, at least %v late", s.source, s.period, s.start-latest)
	case !s.present && s.end < earliest-masterExpiryMargin-t.Slack:
		return fmt.Errorf("expired early on %s at %v", s.source, s.period)
	}
	return nil
}
