package ttl_test

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/holdfast/holdfast/ttl"
)

// queue is an index whose items are positions in a slice of timers.
type queue struct {
	*ttl.Index[int]
	timers  []ttl.Timer
	lookups int // calls to locate a timer, which measure the index's work
}

func newQueue(items int) *queue {
	q := &queue{timers: make([]ttl.Timer, items)}
	q.Index = ttl.New(func(i int) *ttl.Timer {
		q.lookups++
		return &q.timers[i]
	})
	return q
}

func (q *queue) due(now int64) (items []int) {
	for item := range q.Due(now) {
		items = append(items, item)
	}
	return items
}

// After any sequence of operations, Due yields exactly the expired items, earliest first.
func TestIndexMatchesModel(t *testing.T) {
	for _, items := range []int{1, 2, 30, 5000} {
		t.Run(fmt.Sprint(items), func(t *testing.T) {
			rnd := rand.New(rand.NewPCG(1, uint64(items)))
			q, model := newQueue(items), map[int]int64{}
			for step := range 100_000 {
				// Alternate between growing and shrinking, so that pages are added and removed.
				item, disarms := rnd.IntN(items), 1+8*(step/20_000%2)
				switch other := rnd.IntN(items); {
				case rnd.IntN(10) < disarms:
					q.Disarm(item)
					delete(model, item)
				case rnd.IntN(10) == 0 && model[item] != 0 && model[other] == 0:
					q.timers[other], q.timers[item] = q.timers[item], 0
					q.Moved(other)
					model[other] = model[item]
					delete(model, item)
				default:
					model[item] = 1 + rnd.Int64N(1000)
					q.Arm(item, model[item])
				}
				if q.Len() != len(model) || q.Deadline(item) != model[item] {
					t.Fatalf("step %d: Len = %d, Deadline = %d; want %d, %d", step, q.Len(), q.Deadline(item), len(model), model[item])
				}
				if step%500 == 0 {
					checkDue(t, q, model, rnd.Int64N(1100))
				}
			}
		})
	}
}

func checkDue(t *testing.T, q *queue, model map[int]int64, now int64) {
	t.Helper()
	want, last := maps.Clone(model), int64(0)
	maps.DeleteFunc(want, func(_ int, deadline int64) bool { return deadline > now })
	for item, deadline := range q.Due(now) {
		if want[item] != deadline || deadline < last {
			t.Fatalf("Due(%d) yielded item %d at %d after %d, want it at %d", now, item, deadline, last, want[item])
		}
		delete(want, item)
		last = deadline
	}
	if len(want) > 0 {
		t.Fatalf("Due(%d) missed %v", now, want)
	}
}

func TestDueIsExactToTheMillisecond(t *testing.T) {
	for _, deadline := range []int64{1, 1_700_000_000_000, math.MaxInt64} {
		q := newQueue(1)
		q.Arm(0, deadline)
		if early, onTime := q.due(deadline-1), q.due(deadline); len(early) != 0 || len(onTime) != 1 {
			t.Errorf("deadline %d: %v are due before it and %v at it", deadline, early, onTime)
		}
	}
}

func TestDueItemsStayArmed(t *testing.T) {
	q := newQueue(3)
	for item, deadline := range []int64{30, 10, 20} {
		q.Arm(item, deadline)
	}
	for range 2 {
		if got := q.due(25); !slices.Equal(got, []int{1, 2}) {
			t.Fatalf("due items are %v, want [1 2]", got)
		}
	}
	q.Arm(1, 40)
	q.Disarm(2)
	q.Disarm(2)
	if got := q.due(35); !slices.Equal(got, []int{0}) || q.Len() != 2 {
		t.Errorf("due items are %v of %d, want [0] of 2", got, q.Len())
	}
}

// Extending the TTL of a random session moves only a few others, however many there are.
func TestSlidingDeadlineMovesFewItems(t *testing.T) {
	const items = 100_000
	q, rnd := newQueue(items), rand.New(rand.NewPCG(1, 2))
	for i := range items {
		q.Arm(i, int64(1+i))
	}
	q.lookups = 0
	for i := range 3 * items {
		q.Arm(rnd.IntN(items), int64(items+i))
	}
	if perArm := float64(q.lookups) / (3 * items); perArm > 3 {
		t.Errorf("Arm accessed %.1f timers on average, want at most 3", perArm)
	}
}

func TestRearmingAllocatesNothing(t *testing.T) {
	q, deadline := newQueue(100), int64(1)
	for i := range q.timers {
		q.Arm(i, deadline)
	}
	if n := testing.AllocsPerRun(1000, func() {
		deadline++
		q.Arm(int(deadline%100), deadline)
	}); n != 0 {
		t.Errorf("%v allocations per Arm, want 0", n)
	}
}

const benchItems = 1 << 20

func filledQueue() *queue {
	q := newQueue(benchItems)
	for i := range benchItems {
		q.Arm(i, int64(1+i))
	}
	return q
}

func BenchmarkSlide(b *testing.B) {
	q, rnd := filledQueue(), rand.New(rand.NewPCG(1, 2))
	for deadline := int64(benchItems); b.Loop(); deadline++ {
		q.Arm(rnd.IntN(benchItems), deadline)
	}
}

func BenchmarkExpire(b *testing.B) {
	q := filledQueue()
	for i := 0; b.Loop(); i++ {
		q.Disarm(i % benchItems)
		q.Arm(i%benchItems, int64(1+benchItems+i))
	}
}
