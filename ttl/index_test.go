package ttl_test

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/holdfast/holdfast/ttl"
)

const unlimited = math.MaxInt // effectively no limit or budget

// wheel pairs an Index with a map-based model.
type wheel struct {
	t      *testing.T
	index  *ttl.Index[int]
	timers []*ttl.Timer[int]
	model  map[int]int64 // deadlines of the armed timers
	now    int64         // latest time passed to the index
}

func newWheel(t *testing.T, timers int) *wheel {
	t.Helper()
	w := &wheel{t: t, index: ttl.New[int](), model: map[int]int64{}}
	for i := range timers {
		w.timers = append(w.timers, &ttl.Timer[int]{Item: i})
	}
	return w
}

func (w *wheel) arm(i int, deadline int64) {
	w.index.Arm(w.timers[i], deadline)
	w.model[i] = deadline
}

func (w *wheel) disarm(i int) {
	w.index.Disarm(w.timers[i])
	delete(w.model, i)
}

// due calls Due and checks the invariants of its result.
func (w *wheel) due(now int64, limit, budget int) ([]*ttl.Timer[int], bool) {
	w.t.Helper()
	w.now = max(w.now, now)
	due, done := w.index.Due(nil, now, limit, budget)
	if len(due) > limit {
		w.t.Fatalf("got %d timers, want at most %d", len(due), limit)
	}
	seen := map[int]bool{}
	for _, timer := range due {
		deadline, armed := w.model[timer.Item]
		if !armed || deadline > w.now || seen[timer.Item] || timer.Deadline() != deadline {
			w.t.Fatalf("got timer %d with deadline %d at time %d; model has deadline %d, armed %v, duplicate %v",
				timer.Item, timer.Deadline(), w.now, deadline, armed, seen[timer.Item])
		}
		seen[timer.Item] = true
	}
	if want := w.dueInModel(); done && len(due) != len(want) {
		w.t.Fatalf("Due reported done at time %d, but returned %d of %d due timers", w.now, len(due), len(want))
	}
	return due, done
}

func (w *wheel) dueInModel() []int {
	var due []int
	for i, deadline := range w.model {
		if deadline <= w.now {
			due = append(due, i)
		}
	}
	return due
}

// deadlineNear returns a random deadline that exercises the wheel's edge cases: within a slot or
// level, far in the future, in the past, or at a byte boundary.
func deadlineNear(rnd *rand.Rand, now int64) int64 {
	spread := int64(1) << rnd.IntN(44)
	switch rnd.IntN(8) {
	case 0:
		return max(1, now-rnd.Int64N(300))
	case 1:
		return 1<<62 - rnd.Int64N(3)
	case 2:
		return now | (1<<(8*rnd.IntN(5)) - 1) + rnd.Int64N(3)
	case 3:
		return math.MaxInt64
	default:
		return now + 1 + rnd.Int64N(spread)
	}
}

// An index matches a map-based model after any sequence of Arm, Disarm and Due, with any limits.
func TestIndexMatchesModel(t *testing.T) {
	for _, timers := range []int{1, 2, 30, 1000} {
		for seed := range uint64(12) {
			w := newWheel(t, timers)
			rnd := rand.New(rand.NewPCG(seed, uint64(timers)))
			now := int64(1)
			if seed%2 == 0 {
				now = 1_700_000_000_000
			}
			for range 3000 {
				switch i := rnd.IntN(timers); rnd.IntN(10) {
				case 0, 1, 2, 3:
					w.arm(i, deadlineNear(rnd, now))
				case 4:
					w.arm(i, w.timers[i].Deadline()/2+now/2+1)
				case 5:
					w.disarm(i)
				case 6:
					w.index.Advance(now, rnd.IntN(20))
					w.now = max(w.now, now)
				case 7:
					due, _ := w.due(now, rnd.IntN(10), rnd.IntN(100))
					for _, timer := range due {
						if rnd.IntN(4) > 0 {
							w.disarm(timer.Item)
						}
					}
				case 8:
					now += rnd.Int64N(1 << rnd.IntN(30))
				default:
					if due, done := w.due(now-rnd.Int64N(5), unlimited, unlimited); !done {
						t.Fatalf("seed %d: Due is not done despite an unlimited budget; it returned %d timers", seed, len(due))
					}
				}
				if w.index.Len() != len(w.model) {
					t.Fatalf("seed %d: Len() = %d, want %d", seed, w.index.Len(), len(w.model))
				}
			}
		}
	}
}

// Repeated calls return every due timer, however small the budget.
func TestSmallBudgetsMakeProgress(t *testing.T) {
	for _, budget := range []int{2, 3, 7, 64} {
		w := newWheel(t, 500)
		rnd := rand.New(rand.NewPCG(1, uint64(budget)))
		for i := range w.timers {
			w.arm(i, 1+rnd.Int64N(1<<30))
		}
		calls := 0
		for done := false; !done; calls++ {
			var due []*ttl.Timer[int]
			due, done = w.due(1<<30, 5, budget)
			for _, timer := range due {
				w.disarm(timer.Item)
			}
			if calls > 500*16 {
				t.Fatalf("budget %d: not done after %d calls, %d timers left", budget, calls, w.index.Len())
			}
		}
		if w.index.Len() != 0 {
			t.Fatalf("budget %d: %d timers left when done", budget, w.index.Len())
		}
	}
}

// A timer becomes due at the exact millisecond of its deadline.
func TestDueIsExactToTheMillisecond(t *testing.T) {
	for _, distance := range []int64{1, 2, 255, 256, 257, 65_535, 65_536, 1 << 24, 30 * 60_000, 1 << 32, 400 * 24 * 3_600_000, 1 << 61} {
		w := newWheel(t, 1)
		const start = 1_700_000_000_123
		w.due(start, unlimited, unlimited)
		w.arm(0, start+distance)
		if due, done := w.due(start+distance-1, unlimited, unlimited); len(due) != 0 || !done {
			t.Errorf("distance %d: %d timers due 1 ms before the deadline, done %v", distance, len(due), done)
		}
		if due, done := w.due(start+distance, unlimited, unlimited); len(due) != 1 || !done {
			t.Errorf("distance %d: %d timers due at the deadline, done %v", distance, len(due), done)
		}
	}
}

func TestFarDeadlinesDoNotOverflow(t *testing.T) {
	w := newWheel(t, 4)
	for i, deadline := range []int64{1 << 62, 1<<62 - 1, math.MaxInt64, 1} {
		w.arm(i, deadline)
	}
	if due, done := w.due(1<<62-1, unlimited, unlimited); len(due) != 2 || !done {
		t.Errorf("at 1<<62-1: got %d, done %v; want 2, true", len(due), done)
	}
	if due, done := w.due(math.MaxInt64, unlimited, unlimited); len(due) != 4 || !done {
		t.Errorf("at MaxInt64: got %d, done %v; want 4, true", len(due), done)
	}
}

// The wheel skips empty slots, so advancing by a year takes only a few steps.
func TestEmptySlotsAreSkipped(t *testing.T) {
	w := newWheel(t, 1)
	const start, year = 1_700_000_000_000, 365 * 24 * 3_600_000
	w.due(start, 0, 1)
	w.arm(0, start+year)
	if left := w.index.Advance(start+year, 64); left < 64-16 {
		t.Errorf("advancing by a year with one timer took %d steps", 64-left)
	}
	w.arm(0, start+2*year)
	w.disarm(0) // the slot's occupancy bit stays set
	if left := w.index.Advance(start+3*year, 1); left != 1 {
		t.Errorf("advancing an empty index consumed budget")
	}
}

// A timer that is re-armed frequently, as with sliding session expiry, consumes steps only when the
// wheel reaches its slot.
func TestSlidingDeadlineCostsFewSteps(t *testing.T) {
	w := newWheel(t, 1)
	const ttlMillis = 30 * 60_000
	now, steps := int64(1_700_000_000_000), 0
	w.due(now, 0, 1)
	for range 1_000_000 { // one request per second for eleven days
		w.arm(0, now+ttlMillis)
		steps += 100 - w.index.Advance(now, 100)
		now += 1000
	}
	if slots := 1_000_000_000 / ttlMillis; steps > 6*slots {
		t.Errorf("the wheel took %d steps over %d TTL periods", steps, slots)
	}
}

// Timers that are not disarmed are returned again, oldest first, and do not stall the wheel.
func TestArmedTimersAreReturnedAgainInOrder(t *testing.T) {
	w := newWheel(t, 100)
	for i := range w.timers {
		w.arm(i, int64(1000+10*i))
	}
	for range 2 {
		due, done := w.due(5000, 10, unlimited)
		if done {
			t.Fatal("Due reported done with 90 timers remaining")
		}
		items := make([]int, 0, len(due))
		for _, timer := range due {
			items = append(items, timer.Item)
		}
		if want := []int{0, 1, 2, 3, 4, 5, 6, 7, 8, 9}; !slices.Equal(items, want) {
			t.Fatalf("got %v, want %v", items, want)
		}
	}
}

// A due timer that is re-armed is not returned before its new deadline.
func TestDueTimerMayBeRearmed(t *testing.T) {
	w := newWheel(t, 2)
	w.arm(0, 100)
	w.arm(1, 100)
	w.due(200, unlimited, unlimited)
	w.arm(0, 300)
	if due, _ := w.due(200, unlimited, unlimited); len(due) != 1 || due[0].Item != 1 {
		t.Errorf("after re-arming timer 0: %d timers due, want only timer 1", len(due))
	}
	if due, _ := w.due(300, unlimited, unlimited); len(due) != 2 {
		t.Errorf("at the later deadline: got %d, want 2", len(due))
	}
}

// Passing an earlier time does not move the wheel backward.
func TestWheelDoesNotMoveBackward(t *testing.T) {
	w := newWheel(t, 1)
	w.due(1000, unlimited, unlimited)
	w.arm(0, 900)
	if due, done := w.due(500, unlimited, unlimited); len(due) != 1 || !done {
		t.Errorf("got %d, done %v; want 1, true", len(due), done)
	}
}

// Disarm does nothing if the timer is not armed.
func TestDisarmIsIdempotent(t *testing.T) {
	w := newWheel(t, 1)
	w.index.Disarm(w.timers[0])
	w.arm(0, 5)
	w.disarm(0)
	w.index.Disarm(w.timers[0])
	if got := w.timers[0].Deadline(); got != 0 || w.index.Len() != 0 {
		t.Errorf("Deadline() = %d, Len() = %d; want 0, 0", got, w.index.Len())
	}
}

// Arming a timer, moving its deadline in either direction, and disarming it do not allocate.
func TestRearmingAllocatesNothing(t *testing.T) {
	index := ttl.New[int]()
	var timer ttl.Timer[int]
	now := int64(1_700_000_000_000)
	index.Arm(&timer, now+1) // allocate the level
	index.Arm(&timer, now+2)
	dst := make([]*ttl.Timer[int], 0, 8)
	step := func() {
		index.Arm(&timer, now+30*60_000)
		index.Arm(&timer, now+40*60_000)
		index.Arm(&timer, now+5)
		dst, _ = index.Due(dst[:0], now, 8, 100)
		index.Disarm(&timer)
		index.Arm(&timer, now+1000)
		now += 500
	}
	for range 10_000 {
		step()
	}
	if n := testing.AllocsPerRun(1000, step); n != 0 {
		t.Errorf("%v allocations per round, want 0", n)
	}
}

// BenchmarkSlide measures the per-request cost of extending a session's deadline.
func BenchmarkSlide(b *testing.B) {
	const sessions, ttlMillis = 100_000, 30 * 60_000
	index := ttl.New[int]()
	timers := make([]ttl.Timer[int], sessions)
	now := int64(1_700_000_000_000)
	index.Advance(now, 1)
	for i := range timers {
		index.Arm(&timers[i], now+ttlMillis+int64(i))
	}
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		index.Arm(&timers[i%sessions], now+ttlMillis)
		if i%100 == 0 { // 100,000 requests per second
			now++
			index.Advance(now, 4096)
		}
	}
}

// BenchmarkExpire measures collecting due timers and re-arming them.
func BenchmarkExpire(b *testing.B) {
	const timers = 100_000
	index := ttl.New[int]()
	pool := make([]ttl.Timer[int], timers)
	rnd := rand.New(rand.NewPCG(1, 2))
	now := int64(1_700_000_000_000)
	index.Advance(now, 1)
	for i := range pool {
		index.Arm(&pool[i], now+1+rnd.Int64N(30*60_000))
	}
	var dst []*ttl.Timer[int]
	b.ReportAllocs()
	for i := 0; i < b.N; now += 100 {
		dst, _ = index.Due(dst[:0], now, 512, 4096)
		for _, timer := range dst {
			index.Arm(timer, now+1+rnd.Int64N(30*60_000))
			i++
		}
	}
}
