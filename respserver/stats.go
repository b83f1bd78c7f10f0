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

// Stats holds the server's statistics since startup or the last CONFIG RESETSTAT.
type Stats struct {
	Connected, Blocked, PubSub int
	Received, Rejected         int64 // number of connections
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
	TooSlow int64 // the client did not read its replies in time
	Evicted int64 // closed to free memory or a connection slot
}

// Stats returns the current statistics.
func (s *Server) Stats() Stats {
	all := s.clientStats()
	st := Stats{
		Connected: all.connected, Blocked: all.blocked, PubSub: all.pubSub, MaxClients: s.runtimeConfig().MaxClients,
		Received: s.stats.received.Load(), Rejected: s.stats.rejected.Load(),
		Commands: s.stats.commands.Load(), Errors: s.stats.errors.sum.Load(), Panics: s.stats.panics.Load(),
		Buffers:  BufferStats{Pending: s.outputs.Pending(), MaxInput: all.input, MaxOutput: all.output},
		Closed:   DisconnectStats{TooSlow: s.stats.tooSlow.Load(), Evicted: s.stats.evicted.Load()},
		Tracking: s.tracking.Stats(), Slow: s.diag.slow.stats(),
	}
	st.Net.In, st.Net.Out = s.stats.netIn.Load(), s.outputs.Sent()
	st.Keyspace.Hits, st.Keyspace.Misses = s.lookups()
	return st
}

type clientStats struct {
	tick                       int64 // tick at which the statistics were collected
	connected, blocked, pubSub int
	input, output              int64
}

// minClientsForCache is the number of clients at which the result of clientStats starts being
// cached for a tick. This matters after a failover, when all clients reconnect at once and some
// libraries start by sending INFO.
const minClientsForCache = 500

// clientStats aggregates statistics over all clients. The result may be up to one tick old.
func (s *Server) clientStats() *clientStats {
	all := &clientStats{tick: s.tick.Load()}
	if last := s.stats.clients.Load(); last != nil && last.tick == all.tick && last.connected >= minClientsForCache {
		return last
	}
	for _, c := range s.clients() {
		if c.info.psync.Load() != nil {
			continue // like Redis, do not count replicas as clients
		}
		all.connected++
		if c.lc.is(stateBlocked) {
			all.blocked++
		}
		if c.info.subscribed() {
			all.pubSub++
		}
		u := c.info.attrs().usage
		all.input, all.output = max(all.input, u.input()), max(all.output, c.out.Pending())
	}
	s.stats.clients.Store(all)
	return all
}

type serverStats struct {
	started time.Duration // clock.Mono time
	lastID  atomic.Int64  // most recently assigned client ID

	received, rejected atomic.Int64 // number of connections
	commands           atomic.Int64
	netIn              atomic.Int64
	tooSlow, panics    atomic.Int64
	evicted            atomic.Int64

	rate    rates
	errors  errorCounts
	shards  []statShard
	slots   slotCounts
	clients atomic.Pointer[clientStats]
}

func (n *serverStats) reset() {
	for _, v := range []*atomic.Int64{&n.received, &n.rejected, &n.commands, &n.netIn, &n.tooSlow, &n.evicted} {
		v.Store(0)
	}
}

// ratePoints is the number of ticks over which rates are averaged.
const ratePoints = 16

// rates computes the moving averages for the instantaneous_* fields of INFO.
type rates struct {
	mu     sync.Mutex
	points [ratePoints]ratePoint
	next   int
}

type ratePoint struct{ tick, commands, in, out int64 }

func (n *serverStats) sample(tick, out int64) {
	r := &n.rate
	r.mu.Lock()
	defer r.mu.Unlock()
	r.points[r.next%ratePoints] = ratePoint{tick: tick, commands: n.commands.Load(), in: n.netIn.Load(), out: out}
	r.next++
}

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
	// maxErrorCodes limits how many distinct codes are counted. Holdfast itself uses far fewer.
	maxErrorCodes   = 64
	maxErrorCodeLen = 16
)

// errorCode returns the first word of an error, or ERR if that word does not look like an error
// code. Scripts can return arbitrary errors, which may contain user data or bytes that are invalid
// in a metric label.
func errorCode(err resp.Error) string {
	code, _, _ := strings.Cut(string(err), " ")
	if code == "" || len(code) > maxErrorCodeLen || strings.Trim(code, "ABCDEFGHIJKLMNOPQRSTUVWXYZ") != "" {
		return "ERR"
	}
	return code
}

type errorCounts struct {
	sum atomic.Int64
	mu  struct {
		sync.Mutex
		byCode map[string]int64
	}
}

func (n *errorCounts) count(err resp.Error) {
	n.sum.Add(1)
	code := errorCode(err)
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.mu.byCode == nil {
		n.mu.byCode = make(map[string]int64)
	}
	if _, known := n.mu.byCode[code]; !known {
		if len(n.mu.byCode) == maxErrorCodes {
			return
		}
		code = strings.Clone(code) // do not retain the whole message
	}
	n.mu.byCode[code]++
}

type codeCount struct {
	code string
	n    int64
}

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

func (s *Server) recordPanic(c *command.Call) {
	s.stats.panics.Add(1)
	s.cfg.Log.Error("read command panicked", "cmd", c.Spec.FullName(), "location", crash.Location())
}
