package respserver_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/testkit"
)

// writeOutcome is the result of a write as seen by the client.
type writeOutcome uint8

const (
	unanswered writeOutcome = iota // the connection closed first
	acknowledged
	rejected
)

// writeHistory records one client's writes, each to a distinct key, and their outcomes.
type writeHistory struct {
	keys      []string
	outcomes  []writeOutcome
	violation string // description of a violated invariant, if any
}

// write sends random pipelines until the connection closes and records each write's outcome.
func (d *writeHistory) write(p *peer, name string, rnd *rand.Rand) {
	for n := 0; ; n++ {
		var lines []string
		var writes []int // indexes of the replies to writes
		replies := 0
		for range 1 + rnd.IntN(8) {
			key := fmt.Sprintf("%s:%d:%d", name, n, replies)
			switch rnd.IntN(5) {
			case 0:
				lines = append(lines, "GET "+key)
				replies++
				continue
			case 1:
				lines = append(lines, "MULTI", "SET "+key+" 1", "GET "+key, "EXEC")
				replies += 4
			case 2:
				lines = append(lines, "KEYS nothing*", "SET "+key+" 1")
				replies += 2
			default:
				lines = append(lines, "SET "+key+" 1")
				replies++
			}
			d.keys, d.outcomes = append(d.keys, key), append(d.outcomes, unanswered)
			writes = append(writes, replies-1)
		}
		var out []byte
		for _, l := range lines {
			out = append(out, encode(l)...)
		}
		if _, err := p.conn.Write(out); err != nil {
			return
		}
		if !d.readReplies(p, replies, writes) {
			return
		}
	}
}

// readReplies reads the replies to one pipeline and reports whether the connection is still usable.
func (d *writeHistory) readReplies(p *peer, replies int, writes []int) bool {
	first := len(d.outcomes) - len(writes)
	for i := range replies {
		v, err := p.tryRead(testTimeout)
		if timedOut(err) {
			d.violation = "the connection stayed open without a reply"
		}
		if err != nil {
			return false
		}

		switch k := slices.Index(writes, i); {
		case k < 0:
		case v.IsError():
			d.outcomes[first+k] = rejected
		default:
			d.outcomes[first+k] = acknowledged
		}
	}
	return true
}

// Under random leadership and log faults, acknowledged writes persist and rejected writes never
// happen. After an unknown outcome, the connection is closed.
func TestWriteOutcomesAreAccurateUnderFaults(t *testing.T) {
	t.Parallel()
	rounds := 12
	if testing.Short() {
		rounds = 4
	}
	w := startFullStack(t)
	seed := testkit.Seed(t)
	rnd := rand.New(rand.NewPCG(seed, 23))
	counts := map[writeOutcome]int{}
	for round := range rounds {
		histories := make([]writeHistory, 8)
		var clients sync.WaitGroup
		for i := range histories {
			p, own := w.dial(t), rand.New(rand.NewPCG(seed, uint64(round*100+i)))
			p.want("PING", "PONG") // a step-down closes only the connections already accepted
			clients.Go(func() { histories[i].write(p, fmt.Sprintf("r%dc%d", round, i), own) })
		}
		before := w.Stats().Commands
		eventually(t, "the clients are running", func() bool { return w.Stats().Commands > before+500 })
		for range rnd.IntN(4) {
			w.loop.Fail([]error{raft.ErrEnqueueTimeout, raft.ErrLeadershipTransferInProgress}[rnd.IntN(2)])
		}
		w.loop.Hold()
		eventually(t, "raft holds an entry", func() bool { return w.loop.Pending() > 0 })
		switch rnd.IntN(3) {
		case 0:
			w.loop.LoseLeadership(rnd.IntN(2) == 0)
			w.stepDown()
		case 1: // the node steps down before Raft reports the loss
			w.stepDown()
			w.loop.LoseLeadership(rnd.IntN(2) == 0)
		default: // no other node was elected
			w.stepDown()
		}
		w.loop.Release()
		clients.Wait()
		w.reelect(t)
		checker := w.dial(t)
		for i := range histories {
			d := &histories[i]
			if d.violation != "" {
				t.Error(d.violation)
			}
			for k, key := range d.keys {
				counts[d.outcomes[k]]++
				got := checker.do("GET " + key)
				if (d.outcomes[k] == acknowledged && got != "1") || (d.outcomes[k] == rejected && got != "null") {
					t.Fatalf("client %d saw outcome %d for %s, whose value is %s", i, d.outcomes[k], key, got)
				}
			}
		}
		_ = checker.conn.Close()
	}
	t.Logf("done %d, rejected %d, unanswered %d", counts[acknowledged], counts[rejected], counts[unanswered])
	if counts[acknowledged] == 0 || counts[unanswered] == 0 {
		t.Errorf("outcomes %v: the faults affected no client", counts)
	}
}
