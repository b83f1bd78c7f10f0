package respserver

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/frontend/clientconn"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/redis/tracking"
	"github.com/holdfast/holdfast/internal/sys/crash"
)

// Stats are figures of the server since its start or the last CONFIG RESETSTAT.
type Stats struct {
	Connected, Blocked, PubSub int
	Received, Refused          int64 // connections
	Commands                   int64
	Net                        struct{ In, Out int64 } // bytes
	Keyspace                   struct{ Hits, Misses int64 }
	Buffers                    BufferStats
	Errors                     int64 // error replies
	MaxClients                 int
	Closed                     DisconnectStats
	Tracking                   tracking.Stats
	Panics                     int64
	Slow                       SlowStats
}

// BufferStats describes the memory in client buffers, in bytes.
type BufferStats struct {
	Pending             int64 // total output queued for slow readers
	MaxInput, MaxOutput int64 // largest buffers of any one client
}

// DisconnectStats counts the connections that the server closed to limit resource usage.
type DisconnectStats struct {
	TooSlow int64 // did not read their replies
	Evicted int64 // closed to free memory or a connection slot
}

// Stats returns the present figures.
func (s *Server) Stats() Stats {
	all := s.crowd()
	st := Stats{
		Connected: all.connected, Blocked: all.blocked, PubSub: all.pubSub, MaxClients: s.tuning().MaxClients,
		Received: s.stats.received.Load(), Refused: s.stats.refused.Load(),
		Commands: s.stats.commands.Load(), Errors: s.stats.errors.sum.Load(), Panics: s.stats.panics.Load(),
		Buffers:  BufferStats{Pending: s.outputs.Pending(), MaxInput: all.input, MaxOutput: all.output},
		Closed:   DisconnectStats{TooSlow: s.stats.tooSlow.Load(), Evicted: s.stats.evicted.Load()},
		Tracking: s.tracking.Stats(), Slow: s.diag.slow.stats(),
	}
	st.Net.In, st.Net.Out = s.stats.netIn.Load(), s.outputs.Sent()
	st.Keyspace.Hits, st.Keyspace.Misses = s.lookups()
	return st
}

// crowd is what Stats says of the clients themselves.
type crowd struct {
	tick                       int64 // at which they were counted
	connected, blocked, pubSub int
	input, output              int64
}

// crowdedFrom is how many clients are not counted anew for each question: after a failover all of them connect,
// and some libraries begin with INFO.
const crowdedFrom = 500

// crowd counts the clients. If there are many the figures may be a tick old.
func (s *Server) crowd() *crowd {
	all := &crowd{tick: s.tick.Load()}
	if last := s.stats.counted.Load(); last != nil && last.tick == all.tick && last.connected >= crowdedFrom {
		return last
	}
	for _, c := range s.clients() {
		if c.card.follows.Load() != nil {
			continue // as in Redis
		}
		all.connected++
		if c.life.is(stateBlocked) {
			all.blocked++
		}
		if c.card.subscribed() {
			all.pubSub++
		}
		u := c.card.read().usage
		all.input, all.output = max(all.input, u.input()), max(all.output, c.out.Pending())
	}
	s.stats.counted.Store(all)
	return all
}

// serverStats holds the counters and cached statistics of a server.
type serverStats struct {
	started time.Duration // clock.Mono
	lastID  atomic.Int64  // most recently assigned client ID

	received, refused atomic.Int64 // connections
	commands          atomic.Int64
	netIn             atomic.Int64
	tooSlow, panics   atomic.Int64
	evicted           atomic.Int64 // clients

	rate    rates
	errors  errorCounts
	tallies []tally
	census  census
	counted atomic.Pointer[crowd]
}

func (n *serverStats) reset() {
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
func (n *serverStats) sample(tick, out int64) {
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
	s.stats.panics.Add(1)
	s.cfg.Log.Error("a read panicked", "cmd", c.Spec.FullName(), "place", crash.Place())
}
