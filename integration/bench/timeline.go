//go:build linux

package main

import (
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast/holdfast/integration/bench/page"
	"github.com/holdfast/holdfast/internal/testkit"
)

// sample appends the server's current memory usage to its timeline.
func (s *server) sample(t *page.Timeline, at time.Duration) {
	ratio, err := strconv.ParseFloat(info(s.h, s.admin, "memory")["mem_fragmentation_ratio"], 64)
	if err != nil {
		s.h.Fatalf("%s: mem_fragmentation_ratio: %v", s.label, err)
	}
	sample := page.Sample{Millis: at.Milliseconds(), Resident: s.resident(), Keys: s.admin.MustDo(s.h, "DBSIZE").Int(), Fragmentation: ratio}
	t.System, t.Samples = s.label, append(t.Samples, sample)
	s.h.Logf("%-24s %6v: %d keys, %d MiB, fragmentation %.2f", s.label, at.Round(time.Second), sample.Keys, sample.Resident>>20, ratio)
}

// measureExpiry lets 90% of a million sessions expire, chosen at random, and follows the resident
// memory of Holdfast and of the baseline for o.duration. The clock starts before the first TTL is
// shortened, so the time that the server needs to expire the keys counts too.
func measureExpiry(o sectionOptions) (r page.Results, err error) {
	const samples, pipeline = 40, 128
	keys, value := o.scaled(1_000_000), strings.Repeat("v", 512)
	order := rand.New(rand.NewPCG(1, 1)).Perm(keys) //nolint:gosec // must be reproducible
	err = withHost(o.progress, func(h *host) error {
		servers := []*server{startServer(h, holdfast, o), startServer(h, everysec, o)}
		r.Expiry = make([]page.Timeline, len(servers))
		for i, s := range servers {
			s.write(keys, pipeline, func(i int) []string { return setSession(i, value) })
			s.sample(&r.Expiry[i], 0)
		}
		start := testkit.Now()
		for _, s := range servers {
			s.write(keys*9/10, pipeline, func(i int) []string { return []string{"PEXPIRE", sessionKey(order[i]), "100"} })
		}
		for n := 1; n <= samples; n++ {
			wait := start + o.duration*time.Duration(n)/samples - testkit.Now()
			if wait < 0 && n < samples {
				continue
			}
			testkit.Pause(h.Context(), wait)
			for i, s := range servers {
				s.sample(&r.Expiry[i], testkit.Now()-start)
			}
		}
		return nil
	})
	return r, err
}

// churnSizes returns the mean value size in each phase of a cycle of the churn workload.
func churnSizes() []int { return []int{100, 3000, 300, 1200} }

// measureChurn overwrites and deletes random sessions at a fixed rate for o.duration, and follows
// the resident memory of Holdfast and of the baseline. The value size changes with each phase, and
// the phases repeat in cycles, so that later cycles can be compared with earlier ones. A server
// that cannot keep up prolongs the run.
func measureChurn(o sectionOptions) (r page.Results, err error) {
	const samplesPerPhase, interval, perSecond = 5, 10 * time.Millisecond, 2000
	sizes := churnSizes()
	keys, filler := o.scaled(100_000), strings.Repeat("v", 8<<10)
	samples := page.ChurnCycles * len(sizes) * samplesPerPhase
	steps := max(1, int(o.duration/interval)/samples) // between samples
	random := rand.New(rand.NewPCG(1, 1))             //nolint:gosec // must be reproducible
	err = withHost(o.progress, func(h *host) error {
		servers := []*server{startServer(h, holdfast, o), startServer(h, everysec, o)}
		r.Churn = make([]page.Timeline, len(servers))
		start := testkit.Now()
		for step := range samples * steps {
			testkit.Pause(h.Context(), start+time.Duration(step)*interval-testkit.Now())
			size := sizes[step/steps/samplesPerPhase%len(sizes)]
			batch := make([][]string, perSecond*interval/time.Second)
			for i := range batch {
				batch[i] = churnCommand(random, keys, filler[:size/2+random.IntN(size)])
			}
			for i, s := range servers {
				if err := send(s.admin, batch); err != nil {
					return err
				}
				if (step+1)%steps == 0 {
					s.sample(&r.Churn[i], testkit.Now()-start)
				}
			}
		}
		return nil
	})
	return r, err
}

// churnCommand returns a command that sets a random session to value or, one time in ten, deletes
// it.
func churnCommand(random *rand.Rand, keys int, value string) []string {
	i := random.IntN(keys)
	if random.IntN(10) == 0 {
		return []string{"DEL", sessionKey(i)}
	}
	return setSession(i, value)
}
