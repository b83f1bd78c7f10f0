package tracking_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/tracking"
)

// fixture is a table together with the inboxes of its connections.
type fixture struct {
	*tracking.Table
	t      *testing.T
	boxes  map[int64]*tracking.Inbox
	closed map[int64]int // number of overflow callbacks per connection
}

func newFixture(t *testing.T, limits tracking.Limits) *fixture {
	t.Helper()
	return &fixture{Table: tracking.New(limits), t: t, boxes: map[int64]*tracking.Inbox{}, closed: map[int64]int{}}
}

func (b *fixture) open(ids ...int64) {
	b.t.Helper()
	for _, id := range ids {
		in, opened := b.Open(id, func() { b.closed[id]++ })
		if !opened {
			b.t.Fatalf("connection %d already has an inbox", id)
		}
		b.boxes[id] = in
	}
}

func (b *fixture) track(id int64, o tracking.Options) {
	b.t.Helper()
	if b.boxes[id] == nil {
		b.open(id)
	}
	b.Track(id, o)
}

func (b *fixture) read(id int64, keys ...string) { b.Read(id, byteKeys(keys)) }

func byteKeys(keys []string) [][]byte {
	out := make([][]byte, len(keys))
	for i, k := range keys {
		out[i] = []byte(k)
	}
	return out
}

func (b *fixture) change(origin int64, keys ...string) {
	changes := make([]tracking.Change, len(keys))
	for i, k := range keys {
		changes[i] = tracking.Change{Key: k, Origin: origin}
	}
	b.Changed(changes)
}

// received formats the messages that a connection has received since the last call. Keys are joined
// by "+", "*" stands for all keys, and "!id" for a broken redirection. Redirected messages are
// prefixed with ">".
func (b *fixture) received(id int64) string {
	var words []string
	for _, m := range b.boxes[id].Take(nil) {
		word := strings.Join(m.Keys, "+")
		switch {
		case m.All:
			word = "*"
		case m.Lost != 0:
			word = fmt.Sprintf("!%d", m.Lost)
		}
		if m.Redirected {
			word = ">" + word
		}
		words = append(words, word)
	}
	return strings.Join(words, " ")
}

func (b *fixture) want(id int64, want string) {
	b.t.Helper()
	if got := b.received(id); got != want {
		b.t.Errorf("connection %d got %q, want %q", id, got, want)
	}
}

func (b *fixture) wantStats(want tracking.Stats) {
	b.t.Helper()
	if got := b.Stats(); got != want {
		b.t.Errorf("stats %+v, want %+v", got, want)
	}
}

// Only a key's readers are notified, and each is notified only of the first change after its read.
func TestReadersGetOneMessage(t *testing.T) {
	b := newFixture(t, tracking.Limits{})
	b.track(1, tracking.Options{})
	b.track(2, tracking.Options{})
	b.track(3, tracking.Options{})
	b.read(1, "a", "b", "a")
	b.read(2, "a")
	b.read(9, "a") // connection 9 has not enabled tracking
	b.wantStats(tracking.Stats{Clients: 3, Keys: 2, Items: 3})
	b.change(0, "a", "c", "a")
	b.want(1, "a")
	b.want(2, "a")
	b.want(3, "")
	b.change(1, "a", "b")
	b.want(1, "b")
	b.wantStats(tracking.Stats{Clients: 3})
}

func TestKeyWithManyReaders(t *testing.T) {
	const many = 100
	b := newFixture(t, tracking.Limits{})
	for id := int64(1); id <= many; id++ {
		b.track(id, tracking.Options{})
		b.read(id, "k")
		b.read(id, "k")
	}
	b.wantStats(tracking.Stats{Clients: many, Keys: 1, Items: many})
	b.change(0, "k")
	for id := int64(1); id <= many; id++ {
		b.want(id, "k")
	}
	b.wantStats(tracking.Stats{Clients: many})
}

// A NoLoop connection is not notified of its own change. Because it caches the value it wrote, it
// must still be notified when another connection changes the key.
func TestNoLoopSkipsOnlyOwnChanges(t *testing.T) {
	b := newFixture(t, tracking.Limits{})
	b.track(1, tracking.Options{NoLoop: true})
	b.track(2, tracking.Options{NoLoop: true})
	b.read(1, "k")
	b.read(2, "k")
	b.change(1, "k")
	b.want(1, "")
	b.want(2, "k")
	b.change(2, "k")
	b.want(1, "k")
	b.want(2, "")
	b.wantStats(tracking.Stats{Clients: 2})
}

// A command can change 250,000 keys, and writes wait until all messages are queued. Connections
// that receive the same keys therefore share one slice. Only a connection that made some of the
// changes gets a separate slice.
func TestBroadcastSharesKeySlice(t *testing.T) {
	b := newFixture(t, tracking.Limits{})
	for id := range int64(3) {
		b.track(id+1, tracking.Options{Broadcast: true, NoLoop: true})
	}
	b.Changed([]tracking.Change{{Key: "c"}, {Key: "b", Origin: 3}, {Key: "a", Origin: 9}, {Key: "c", Origin: 3}})
	first, second := b.boxes[1].Take(nil)[0].Keys, b.boxes[2].Take(nil)[0].Keys
	if len(first) != 3 || &first[0] != &second[0] {
		t.Errorf("got %v and %v, want one shared slice of 3 keys", first, second)
	}
	if got := b.received(3); got != "a+c" {
		t.Errorf("the connection that changed b got %q, want a+c", got)
	}
}

// A broadcast connection receives one message per prefix, listing all changed keys whether or not
// it has read them. With NoLoop, the connection's own changes are omitted.
func TestPrefixesAreBroadcast(t *testing.T) {
	b := newFixture(t, tracking.Limits{})
	b.track(1, tracking.Options{Broadcast: true, Prefixes: []string{"a:", "b:"}})
	b.track(2, tracking.Options{Broadcast: true, NoLoop: true})
	b.wantStats(tracking.Stats{Clients: 2, Prefixes: 3})
	b.change(7, "a:2", "c", "b:1", "a:1", "a:2")
	b.want(1, "a:1+a:2 b:1")
	b.want(2, "a:1+a:2+b:1+c")
	b.Changed([]tracking.Change{{Key: "a:1", Origin: 2}, {Key: "a:2", Origin: 2}, {Key: "a:2"}})
	b.want(2, "a:2")
	b.want(1, "a:1+a:2")
	b.track(1, tracking.Options{Broadcast: true, Prefixes: []string{"c"}})
	o, _, _ := b.Tracking(1)
	if !slices.Equal(o.Prefixes, []string{"a:", "b:", "c"}) {
		t.Errorf("prefixes %q", o.Prefixes)
	}
	b.change(2, "", "c")
	b.want(1, "c")
	b.Untrack(1)
	b.Untrack(2)
	b.wantStats(tracking.Stats{})
	b.change(0, "a:1")
	b.want(1, "")
}

// The lookup by prefix length finds the same prefixes as a linear scan.
func TestPrefixLookupMatchesLinearScan(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	word := func() string {
		w := make([]byte, rnd.IntN(5))
		for i := range w {
			w[i] = "ab"[rnd.IntN(2)]
		}
		return string(w)
	}
	b := newFixture(t, tracking.Limits{})
	model := map[int64]map[string]bool{}
	for range 2000 {
		id := int64(1 + rnd.IntN(6))
		if rnd.IntN(6) == 0 {
			b.Untrack(id)
			delete(model, id)
		} else if rnd.IntN(3) == 0 {
			p := word()
			b.track(id, tracking.Options{Broadcast: true, Prefixes: []string{p}})
			if model[id] == nil {
				model[id] = map[string]bool{}
			}
			model[id][p] = true
		}
		key := word()
		b.change(0, key)
		for id := range b.boxes {
			n := 0
			for p := range model[id] {
				if strings.HasPrefix(key, p) {
					n++
				}
			}
			if want := strings.TrimSuffix(strings.Repeat(key+" ", n), " "); b.received(id) != want {
				t.Fatalf("connection %d with %v, key %q: want %d messages", id, slices.Collect(maps.Keys(model[id])), key, n)
			}
		}
	}
}

// Messages go to the redirect target. If the target is gone, the tracking connection is notified,
// and calling Track again clears the broken state.
func TestRedirection(t *testing.T) {
	b := newFixture(t, tracking.Limits{})
	b.open(2)
	b.track(1, tracking.Options{Redirect: 2})
	b.read(1, "a", "b")
	b.change(0, "a")
	b.want(1, "")
	b.want(2, ">a")
	b.Remove(2)
	if _, broken, _ := b.Tracking(1); broken {
		t.Error("redirection is marked as broken before any message was lost")
	}
	b.change(0, "b")
	b.want(1, "!2")
	if _, broken, ok := b.Tracking(1); !broken || !ok {
		t.Error("redirection is not marked as broken")
	}
	if _, open := <-b.boxes[2].Ready(); open {
		if _, open = <-b.boxes[2].Ready(); open {
			t.Error("inbox of a removed connection is still open")
		}
	}
	b.track(1, tracking.Options{})
	if o, broken, _ := b.Tracking(1); broken || o.Redirect != 0 {
		t.Error("connection is still redirected")
	}
}

// A flush sends one message to every connection and empties the table. A second flush does not add
// a message while the first message is still queued.
func TestFlushNotifiesAllConnections(t *testing.T) {
	b := newFixture(t, tracking.Limits{})
	b.open(4)
	b.track(1, tracking.Options{})
	b.track(2, tracking.Options{Broadcast: true})
	b.track(3, tracking.Options{Redirect: 4})
	b.read(1, "k")
	b.Flushed()
	b.Flushed()
	b.want(1, "*")
	b.want(2, "*")
	b.want(4, ">*")
	b.wantStats(tracking.Stats{Clients: 3, Prefixes: 1})
	b.Flushed()
	b.want(1, "*")
}

// The number of keys stays within the limit, and readers of an evicted key are notified.
func TestExcessKeysAreEvicted(t *testing.T) {
	const limit = 50
	b := newFixture(t, tracking.Limits{Keys: limit})
	b.track(1, tracking.Options{})
	valid := map[string]bool{}
	drain := func() {
		for k := range strings.FieldsSeq(b.received(1)) {
			delete(valid, k)
		}
	}
	for i := range 500 {
		k := fmt.Sprintf("k%d", i)
		b.read(1, k)
		valid[k] = true
		drain()
		if n := b.Stats().Keys; n > limit || n != len(valid) {
			t.Fatalf("%d keys in the table, %d valid", n, len(valid))
		}
	}
	b.SetLimits(tracking.Limits{Keys: 10})
	drain()
	if n := b.Stats().Keys; n != 10 || len(valid) != 10 {
		t.Fatalf("%d keys in the table, %d valid, want 10", n, len(valid))
	}
	b.change(0, slices.Collect(maps.Keys(valid))...)
	drain()
	if len(valid) != 0 {
		t.Errorf("%d keys were dropped from the table without an invalidation", len(valid))
	}
}

// The table's memory is bounded even with no key limit, long names and many readers.
func TestTableMemoryIsBounded(t *testing.T) {
	const limit = 16 << 20
	b := newFixture(t, tracking.Limits{TableBytes: limit})
	b.track(1, tracking.Options{})
	long := strings.Repeat("x", 1<<20)
	for i := range 2 * limit / len(long) {
		b.read(1, fmt.Sprint(i, long))
	}
	if n := b.Stats().Keys; n >= limit/len(long) || n < limit/len(long)/2 {
		t.Errorf("%d names of 1 MiB in the table", n)
	}
}

// An inbox that is never drained is closed once and receives no further messages.
func TestSlowConnectionsAreClosed(t *testing.T) {
	b := newFixture(t, tracking.Limits{QueueBytes: 1000})
	b.track(1, tracking.Options{Broadcast: true})
	b.track(2, tracking.Options{Broadcast: true})
	for i := range 100 {
		b.change(0, fmt.Sprint(i))
		b.received(2)
	}
	if b.closed[1] != 1 || b.closed[2] != 0 {
		t.Errorf("overflow calls: %v", b.closed)
	}
	b.want(1, "")
	b.Remove(1)
	b.Remove(1)
	b.wantStats(tracking.Stats{Clients: 1, Prefixes: 1})
}

// The combined memory of all queues and prefixes is limited. At the limit, only inboxes that exceed
// their Reserve are closed.
func TestTotalQueueMemoryIsBounded(t *testing.T) {
	const many, total = 50, 200 << 10
	b := newFixture(t, tracking.Limits{QueueBytes: 64 << 10, TotalBytes: total})
	for id := int64(1); id <= many; id++ {
		b.track(id, tracking.Options{Broadcast: true})
	}
	b.track(many+1, tracking.Options{})
	for i := range 300 {
		b.change(0, fmt.Sprint(i, strings.Repeat("k", 100)))
	}
	b.read(many+1, "k")
	b.change(0, "k")
	kept := 0
	for id := int64(1); id <= many; id++ {
		for _, m := range b.boxes[id].Take(nil) {
			kept += 64 + 16 + len(m.Keys[0])
		}
	}
	if limit := total + many*tracking.Reserve; kept > limit {
		t.Errorf("%d bytes queued, want at most %d", kept, limit)
	}
	b.want(many+1, "k")
	if b.closed[many+1] != 0 || len(b.closed) == 0 {
		t.Errorf("overflow calls: %v", b.closed)
	}
	for id := int64(1); id <= many; id++ {
		b.Remove(id)
	}
	var prefixes []string
	for i := range 100 {
		prefixes = append(prefixes, fmt.Sprintf("%03d%s", i, strings.Repeat("p", 500)))
	}
	clear(b.closed)
	for id := int64(100); id < 105; id++ {
		b.track(id, tracking.Options{Broadcast: true, Prefixes: prefixes})
	}
	if b.closed[100] != 0 || b.closed[104] != 1 {
		t.Errorf("overflow calls caused by prefixes: %v", b.closed)
	}
	for id := int64(100); id < 105; id++ {
		b.Remove(id)
	}
	b.track(200, tracking.Options{Broadcast: true, Prefixes: prefixes})
	if b.closed[200] != 0 {
		t.Error("memory of removed connections is still counted")
	}
}

// Once the last connection disables tracking, the table is empty and inactive.
func TestTableIsClearedAfterLastUntrack(t *testing.T) {
	b := newFixture(t, tracking.Limits{})
	if b.Watching() {
		t.Error("empty table is active")
	}
	b.track(1, tracking.Options{})
	b.track(1, tracking.Options{NoLoop: true})
	b.track(2, tracking.Options{})
	b.read(1, "k")
	b.Untrack(1)
	if !b.Watching() {
		t.Error("table is inactive although a connection is tracking")
	}
	b.Remove(2)
	if b.Watching() {
		t.Error("table is still active")
	}
	b.wantStats(tracking.Stats{})
	if _, _, ok := b.Tracking(1); ok {
		t.Error("connection 1 is still tracking")
	}
}

// Stale notifies only the given connection, whether or not the key is in the table.
func TestStaleNotifiesOneConnection(t *testing.T) {
	b := newFixture(t, tracking.Limits{})
	b.track(1, tracking.Options{})
	b.track(2, tracking.Options{})
	b.Stale(1, []string{"a", "b"})
	b.Stale(3, []string{"a"})
	b.want(1, "a b")
	b.want(2, "")
}

// After any sequence of reads and changes, a cache that honors invalidations holds no stale value.
func TestCachesAreNeverStale(t *testing.T) {
	for seed := range uint64(20) {
		rnd := rand.New(rand.NewPCG(seed, 3))
		b := newFixture(t, tracking.Limits{Keys: 6})
		truth := map[string]int{}
		caches := map[int64]map[string]int{}
		for id := int64(1); id <= 4; id++ {
			b.track(id, tracking.Options{NoLoop: id == 4, Broadcast: id == 3})
			caches[id] = map[string]int{}
		}
		for step := range 3000 {
			id, key := int64(1+rnd.IntN(4)), fmt.Sprint("k", rnd.IntN(10))
			switch rnd.IntN(20) {
			case 0:
				b.Flushed()
				for k := range truth {
					truth[k] = -step
				}
			case 1, 2, 3, 4, 5, 6, 7:
				truth[key] = step
				b.change(id, key)
				if id == 4 {
					if _, cached := caches[4][key]; cached {
						caches[4][key] = step
					}
				}
			default:
				b.read(id, key)
				caches[id][key] = truth[key]
			}
			for id, cache := range caches {
				applyInvalidations(b, id, cache)
				for k, v := range cache {
					if v != truth[k] {
						t.Fatalf("seed %d, step %d: connection %d has a stale value for %s", seed, step, id, k)
					}
				}
			}
		}
	}
}

func applyInvalidations(b *fixture, id int64, cache map[string]int) {
	for _, m := range b.boxes[id].Take(nil) {
		if m.All {
			clear(cache)
		}
		for _, k := range m.Keys {
			delete(cache, k)
		}
	}
}
