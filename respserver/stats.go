package respserver

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/frontend/clientconn"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/crash"
)

// counters are the counts of a server. CONFIG RESETSTAT sets them to 0.
type counters struct {
	received, refused atomic.Int64 // connections
	commands          atomic.Int64
	netIn             atomic.Int64
	tooSlow, panics   atomic.Int64
	evicted           atomic.Int64 // clients

	rate rates
}

func (n *counters) reset() {
	for _, v := range []*atomic.Int64{&n.received, &n.refused, &n.commands, &n.netIn, &n.tooSlow, &n.evicted} {
		v.Store(0)
	}
}

// ratePoints is how many rounds of the housekeeping the present rates cover.
const ratePoints = 16

// rates are sliding means over the last rounds, for the instantaneous figures of INFO.
type rates struct {
	mu     sync.Mutex
	points [ratePoints]ratePoint
	next   int
}

type ratePoint struct{ tick, commands, in, out int64 }

// sample records the counters of one round.
func (n *counters) sample(tick, out int64) {
	r := &n.rate
	r.mu.Lock()
	defer r.mu.Unlock()
	r.points[r.next%ratePoints] = ratePoint{tick: tick, commands: n.commands.Load(), in: n.netIn.Load(), out: out}
	r.next++
}

// perSecond are the commands, and the bytes in and out, per second.
func (r *rates) perSecond() (commands, in, out float64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.next < 2 {
		return 0, 0, 0
	}
	last := r.points[(r.next-1)%ratePoints]
	first := r.points[max(r.next-ratePoints, 0)%ratePoints]
	seconds := float64(last.tick-first.tick) * clientconn.TickPeriod.Seconds()
	if seconds <= 0 {
		return 0, 0, 0
	}
	mean := func(a, b int64) float64 { return float64(max(b-a, 0)) / seconds }
	return mean(first.commands, last.commands), mean(first.in, last.in), mean(first.out, last.out)
}

const (
	// errorCodes is how many codes are counted apart. This program has far fewer.
	errorCodes = 64
	// longestCode is how many letters a code can have.
	longestCode = 16
)

// codeOf is the code of an error, its first word. Scripts answer with any text, also with keys, values
// and bytes that no label of a metric can have: what does not look like a code counts as ERR.
func codeOf(err resp.Error) string {
	code, _, _ := strings.Cut(string(err), " ")
	if code == "" || len(code) > longestCode || strings.Trim(code, "ABCDEFGHIJKLMNOPQRSTUVWXYZ") != "" {
		return "ERR"
	}
	return code
}

// errorCounts counts error replies by their code.
type errorCounts struct {
	sum atomic.Int64
	mu  struct {
		sync.Mutex
		byCode map[string]int64
	}
}

func (n *errorCounts) count(err resp.Error) {
	n.sum.Add(1)
	code := codeOf(err)
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.mu.byCode == nil {
		n.mu.byCode = make(map[string]int64)
	}
	if _, known := n.mu.byCode[code]; !known {
		if len(n.mu.byCode) == errorCodes {
			return
		}
		code = strings.Clone(code) // without the text behind it
	}
	n.mu.byCode[code]++
}

// codeCount is how often one code was answered.
type codeCount struct {
	code string
	n    int64
}

// list is sorted by code.
func (n *errorCounts) list() []codeCount {
	n.mu.Lock()
	defer n.mu.Unlock()
	all := make([]codeCount, 0, len(n.mu.byCode))
	for code, count := range n.mu.byCode {
		all = append(all, codeCount{code, count})
	}
	slices.SortFunc(all, func(a, b codeCount) int { return strings.Compare(a.code, b.code) })
	return all
}

func (n *errorCounts) reset() {
	n.sum.Store(0)
	n.mu.Lock()
	defer n.mu.Unlock()
	clear(n.mu.byCode)
}

// panicked counts and logs a read that panics.
func (s *Server) panicked(c *command.Call) {
	s.counters.panics.Add(1)
	s.cfg.Log.Error("a read panicked", "cmd", c.Spec.FullName(), "place", crash.Place())
}
