package store_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/holdfast/holdfast/store"
)

type latencies []time.Duration

func (l latencies) String() string {
	slices.Sort(l)
	at := func(share float64) time.Duration { return l[min(len(l)-1, int(share*float64(len(l))))] }
	return fmt.Sprintf("n %d, p50 %v, p99 %v, p99.9 %v, max %v", len(l), at(0.5), at(0.99), at(0.999), l[len(l)-1])
}

func (l latencies) quantile(share float64) time.Duration {
	slices.Sort(l)
	return l[min(len(l)-1, int(share*float64(len(l))))]
}

// freezeLoad measures how freezes delay commands. Each round freezes the store and updates random
// keys while another goroutine reads the view, as a snapshot writer would. Initially, nearly every
// Update is the first write to its chunk.
func freezeLoad(tb testing.TB, keys, rounds int) (freezes, firstTouches, updates latencies) {
	tb.Helper()
	s := sessions(tb, keys)
	rnd := rand.New(rand.NewPCG(1, 2))
	key := make([]byte, 0, 64)
	update := func() time.Duration {
		key = benchKey(key, rnd.IntN(keys))
		value := store.StringValue(make([]byte, benchValue))
		start := time.Now()
		s.Update(1, 0, func(tx *store.Tx) {
			tx.Begin(0)
			tx.Set(key, value, benchTTL*2)
		})
		return time.Since(start)
	}
	for range rounds {
		start := time.Now()
		view := s.Freeze()
		freezes = append(freezes, time.Since(start))
		for range 2000 { // nothing has been read yet, so nearly every update copies a chunk
			firstTouches = append(firstTouches, update())
		}
		var reader sync.WaitGroup
		done := make(chan struct{})
		reader.Go(func() {
			defer close(done)
			written := 0
			err := view.Each(0, func(rec store.Record) error {
				written += len(rec.Value.Bytes())
				return nil
			})
			if err != nil || view.Len(0) != keys || written == 0 {
				tb.Errorf("read %d bytes of %d keys, %v", written, view.Len(0), err)
			}
		})
		for reading := true; reading; {
			select {
			case <-done:
				reading = false
			default:
				updates = append(updates, update())
			}
		}
		reader.Wait()
		view.Release()
	}
	return freezes, firstTouches, updates
}

// With 1,000,000 keys and 512-byte values, a freeze takes at most 1 ms (p99.9), as does the first
// write to each chunk. Set FREEZE_KEYS=1000000 to check this. By default the test uses fewer keys
// and does not enforce the limit, because the machine may be busy.
func TestFreezeCost(t *testing.T) {
	keys, err := strconv.Atoi(os.Getenv("FREEZE_KEYS"))
	enforce := err == nil
	rounds := 20
	if !enforce {
		keys, rounds = 20_000, 2
	}
	freezes, firstTouches, updates := freezeLoad(t, keys, rounds)
	t.Logf("%d keys\nfreeze                  %v\nfirst touches           %v\nupdates during reading  %v", keys, freezes, firstTouches, updates)
	if !enforce {
		return
	}
	for name, l := range map[string]latencies{"freeze": freezes, "first touches": firstTouches, "updates": updates} {
		if got := l.quantile(0.999); got > time.Millisecond {
			t.Errorf("%s: p99.9 is %v, above 1 ms", name, got)
		}
	}
}
