package respserver_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/holdfast/holdfast/internal/redis/resp"
)

// writeOutcome is the result of a write as seen by the client.
type verdict uint8

const (
	unheard verdict = iota // the connection closed first
	done
	refused
	inTheDark
)

// writeHistory records one client's writes, each to a distinct key, and their outcomes.
type diary struct {
	keys     []string
	verdicts []verdict
	wrong    string // description of a violated invariant, if any
}

// write sends random pipelines until the connection closes, and records the outcome of each write.
func (d *diary) write(p *peer, name string, rnd *rand.Rand) {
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
			d.keys, d.verdicts = append(d.keys, key), append(d.verdicts, unheard)
			writes = append(writes, replies-1)
		}
		var out []byte
		for _, l := range lines {
			out = append(out, encode(l)...)
		}
		if _, err := p.conn.Write(out); err != nil {
			return
		}
		if !d.hear(p, replies, writes) {
			return
		}
	}
}

// readReplies reads the replies to one pipeline and reports whether the connection is still usable.
func (d *diary) hear(p *peer, replies int, writes []int) bool {
	first, ended := len(d.verdicts)-len(writes), false
	for i := range replies {
		v, err := p.tryRead(testBound)
		if err != nil {
			return false
		}
		k := slices.Index(writes, i)
		if k < 0 {
			continue
		}
		got := verdictOf(v)
		if ended && got == done {
			d.wrong = "executed after an unknown outcome: " + show(v)
		}
		ended = ended || got == inTheDark
		d.verdicts[first+k] = got
	}
	if ended {
		if v, err := p.tryRead(testBound); err == nil {
			d.wrong = "got a reply after an unknown outcome: " + show(v)
		} else if late, ok := errors.AsType[net.Error](err); ok && late.Timeout() {
			d.wrong = "the connection stayed open after an unknown outcome"
		}
	}
	return !ended
}

func verdictOf(v resp.Value) verdict {
	switch text := string(v.Bytes()); {
	case !v.IsError():
		return done
	case strings.HasPrefix(text, "INDOUBT "):
		return inTheDark
	default:
		return refused
	}
}

// Under random leadership and log faults, acknowledged writes persist and rejected writes never
// happen. After an unknown outcome, the connection executes nothing more and is closed.
func TestEveryEndingIsHonest(t *testing.T) {
	rounds := 12
	if testing.Short() {
		rounds = 4
	}
	w := startWhole(t)
	seed := rand.Uint64()
	rnd := rand.New(rand.NewPCG(seed, 23))
	counts := map[verdict]int{}
	for round := range rounds {
		diaries := make([]diary, 8)
		var clients sync.WaitGroup
		for i := range diaries {
			p, own := w.dial(t), rand.New(rand.NewPCG(seed, uint64(round*100+i)))
			clients.Go(func() { diaries[i].write(p, fmt.Sprintf("r%dc%d", round, i), own) })
		}
		before := w.Stats().Commands
		eventually(t, "the clients are running", func() bool { return w.Stats().Commands > before+500 })
		for range rnd.IntN(4) {
			w.loop.Fail([]error{raft.ErrEnqueueTimeout, raft.ErrLeadershipTransferInProgress}[rnd.IntN(2)])
		}
		w.loop.Hold()
		eventually(t, "raft holds an entry", func() bool { return w.loop.Waiting() > 0 })
		switch rnd.IntN(3) {
		case 0:
			w.loop.Lose(rnd.IntN(2) == 0)
			w.stepDown()
		case 1: // the node steps down before Raft reports the loss
			w.stepDown()
			w.loop.Lose(rnd.IntN(2) == 0)
		default: // no other node was elected
			w.stepDown()
		}
		w.loop.Release()
		clients.Wait()
		w.again(t)
		judge := w.dial(t)
		for i := range diaries {
			d := &diaries[i]
			if d.wrong != "" {
				t.Errorf("seed %d: %s", seed, d.wrong)
			}
			for k, key := range d.keys {
				counts[d.verdicts[k]]++
				got := judge.do("GET " + key)
				if (d.verdicts[k] == done && got != "1") || (d.verdicts[k] == refused && got != "null") {
					t.Fatalf("seed %d: client %d saw outcome %d for %s, whose value is %s", seed, i, d.verdicts[k], key, got)
				}
			}
		}
		_ = judge.conn.Close()
	}
	t.Logf("done %d, rejected %d, in doubt %d, unanswered %d", counts[done], counts[refused], counts[inTheDark], counts[unheard])
	if counts[done] == 0 || counts[inTheDark] == 0 {
		t.Errorf("outcomes %v: the faults affected no client", counts)
	}
}
