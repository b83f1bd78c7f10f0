package workload

import (
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// command is the input of an operation in a history.
type command struct {
	name string // GET, SET or INCR
	key  string
	arg  int64 // the value to SET
}

// result is the output of an operation in a history.
type result struct {
	value   int64 // reply to GET or INCR; a missing key reads as 0, which SET never writes
	unknown bool  // in doubt: the command may take effect now, later or never
}

// register models each key as an integer. An operation with an unknown outcome stays open until the
// end of the history, which allows it to have no visible effect.
var register = porcupine.Model{
	Partition: byKey,
	Init:      func() any { return int64(0) },
	Step: func(state, input, output any) (bool, any) {
		value, in, out := state.(int64), input.(command), output.(result)
		switch in.name {
		case "SET":
			return true, in.arg
		case "INCR":
			return out.unknown || out.value == value+1, value + 1
		default:
			return out.value == value, value
		}
	},
	DescribeOperation: func(input, output any) string {
		in, out := input.(command), output.(result)
		if out.unknown {
			return fmt.Sprintf("%s %d → ?", in.name, in.arg)
		}
		return fmt.Sprintf("%s %d → %d", in.name, in.arg, out.value)
	},
}

func byKey(history []porcupine.Operation) [][]porcupine.Operation {
	parts := map[string][]porcupine.Operation{}
	for _, op := range history {
		key := op.Input.(command).key
		parts[key] = append(parts[key], op)
	}
	var list [][]porcupine.Operation
	for _, part := range parts {
		list = append(list, part)
	}
	return list
}

// KillMaster is a nemesis that kills the master and restarts it.
func KillMaster(c *testkit.Cluster) {
	node := c.Nodes[c.WaitMaster(harness.Timeout)]
	node.Kill9()
	time.Sleep(1500 * time.Millisecond)
	node.Start()
	time.Sleep(1500 * time.Millisecond)
}

// SuspendMaster is a nemesis that suspends the master and resumes it.
func SuspendMaster(c *testkit.Cluster) {
	node := c.Nodes[c.WaitMaster(harness.Timeout)]
	node.Stop()
	time.Sleep(1200 * time.Millisecond)
	node.Cont()
	time.Sleep(1300 * time.Millisecond)
}

// CheckLinearizable records a history while calling nemesis repeatedly, and checks that the history
// is linearizable.
func CheckLinearizable(t testing.TB, c *testkit.Cluster, nemesis func()) {
	t.Helper()
	CheckLinearizableWith(t, c, nemesis, func(int) Client { return testkit.NewSentinelClient(c.Sentinels(), time.Second) })
}

// Client is the connection that a workload sends its commands on.
type Client interface {
	Connect() error
	Do(args ...string) (testkit.Reply, testkit.Outcome, error)
	Close()
}

// checkTimeout is how long the checker may search for a linearization of one history.
const checkTimeout = 2 * time.Minute

// CheckLinearizableWith is like CheckLinearizable but obtains its clients from dial. If the check
// times out, it records a new history.
func CheckLinearizableWith(t testing.TB, c *testkit.Cluster, nemesis func(), dial func(i int) Client) {
	t.Helper()
	const maxAttempts = 3
	for n := int64(1); ; n++ {
		h := &history{dial: dial, stop: make(chan struct{})}
		h.epoch.Store(n * 1000) // use fresh keys for each history
		h.record(t, c, nemesis)
		verdict, info := porcupine.CheckOperationsVerbose(register, h.ops, checkTimeout)
		t.Logf("%d operations, %d with unknown outcome: %s", len(h.ops), h.unknown, verdict)
		if verdict == porcupine.Unknown && n < maxAttempts {
			continue
		}
		if verdict != porcupine.Ok {
			path := filepath.Join(os.TempDir(), "holdfast-"+strings.ReplaceAll(t.Name(), "/", "-")+".html")
			if err := porcupine.VisualizePath(register, info, path); err != nil {
				t.Log(err)
			}
			t.Errorf("linearizability check: %s; see %s", verdict, path)
		}
		if h.unknown == len(h.ops) || len(h.ops) < 100 {
			t.Errorf("history is inconclusive: %d operations, %d with unknown outcome", len(h.ops), h.unknown)
		}
		return
	}
}

// record runs the clients and the nemesis, and then reads all keys.
func (h *history) record(t testing.TB, c *testkit.Cluster, nemesis func()) {
	t.Helper()
	seed, first := rand.Uint64(), h.epoch.Load()
	t.Logf("seed %d", seed)
	const clients, keys = 8, 4
	var wait sync.WaitGroup
	for i := range clients {
		wait.Go(func() { h.client(i, keys, rand.New(rand.NewPCG(seed, uint64(i)))) })
	}
	for range harness.Pick(3, 15) {
		nemesis()
		h.epoch.Add(1)
	}
	close(h.stop)
	wait.Wait()
	c.WaitHealthy(harness.Timeout)
	h.finish(t, first, keys, harness.NewRetryClient(t, c))
}

// history collects operations.
type history struct {
	dial func(i int) Client
	stop chan struct{}
	// epoch is part of every key and changes after each nemesis run. If keys were reused, the
	// checker would have to try each unknown outcome at every later position in the history.
	epoch atomic.Int64

	mu      sync.Mutex
	ops     []porcupine.Operation // guarded by mu
	unknown int                   // number of ops with an unknown outcome; guarded by mu
}

func (h *history) client(id, keys int, random *rand.Rand) {
	f := h.dial(id)
	defer f.Close()
	for n := int64(1); ; n++ {
		select {
		case <-h.stop:
			return
		case <-time.After(3 * time.Millisecond):
		}
		if f.Connect() != nil {
			continue
		}
		a := command{key: keyOf(h.epoch.Load(), random.IntN(keys))}
		switch random.IntN(3) {
		case 0:
			a.name = "GET"
		case 1:
			a.name, a.arg = "SET", int64(id+1)*1_000_000+n
		default:
			a.name = "INCR"
		}
		h.do(id, a, f)
	}
}

func keyOf(epoch int64, i int) string { return fmt.Sprintf("key%d:%d", epoch, i) }

// do executes one command and records it. Failed reads and rejected commands are left out because
// they have no effect.
func (h *history) do(id int, a command, f Client) {
	args := []string{a.name, a.key}
	if a.name == "SET" {
		args = append(args, strconv.FormatInt(a.arg, 10))
	}
	call := testkit.Now()
	reply, outcome, err := f.Do(args...)
	op := porcupine.Operation{ClientId: id, Input: a, Call: int64(call), Return: int64(testkit.Now())}
	switch {
	case err == nil:
		op.Output = result{value: reply.Int()}
	case outcome == testkit.Unknown && a.name != "GET":
		op.Output, op.Return = result{unknown: true}, math.MaxInt64
	default:
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ops = append(h.ops, op)
	if err != nil {
		h.unknown++
	}
}

// finish appends a final read of every key, so that the check detects lost writes.
func (h *history) finish(t testing.TB, first int64, keys int, c harness.Doer) {
	t.Helper()
	for i := range int64(keys) * (h.epoch.Load() - first + 1) {
		key := keyOf(first+i/int64(keys), int(i)%keys)
		call := testkit.Now()
		reply := c.MustDo(t, "GET", key)
		h.ops = append(h.ops, porcupine.Operation{
			Input: command{name: "GET", key: key}, Output: result{value: reply.Int()},
			Call: int64(call), Return: int64(testkit.Now()),
		})
	}
}
