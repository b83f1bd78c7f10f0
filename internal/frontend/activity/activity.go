// Package activity records the commands that a server executes. It keeps the statistics behind
// INFO, and implements SLOWLOG, LATENCY and the output of MONITOR. It does not execute commands.
package activity

import (
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/frontend/clientconn"
	"github.com/holdfast/holdfast/internal/redis/latency"
	"github.com/holdfast/holdfast/internal/redis/pubsub"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/redis/tracking"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// Registry holds the activity of one server. It is safe for concurrent use.
type Registry struct {
	Count   Counters
	Latency *latency.Events // immutable

	clock    clock.Clock
	config   atomic.Pointer[settings]
	table    *command.Table
	commands []*Command // in table order
	bySpec   map[*command.Spec]*Command
	shards   []statShard
	rate     rates
	errors   errorCounts
	slow     slowLog
	monitors *pubsub.Hub // carries MONITOR output; see monitorChannel
}

// Counters holds the totals that the server increments directly.
type Counters struct {
	Received, Rejected atomic.Int64 // number of connections
	Commands           atomic.Int64
	NetIn              atomic.Int64 // bytes
	TooSlow, Evicted   atomic.Int64 // see DisconnectStats
	Panics             atomic.Int64
}

type settings struct {
	config.Monitoring
	slowThreshold time.Duration
}

// New returns a Registry for the commands in table. Call Configure before using it.
func New(table *command.Table, events *latency.Events, c clock.Clock) *Registry {
	g := &Registry{
		Latency: events, clock: c, table: table, bySpec: map[*command.Spec]*Command{},
		monitors: pubsub.NewHub(pubsub.Limits{Bytes: maxMonitorQueue, Total: maxMonitorQueueTotal}),
	}
	for s := range table.Each() {
		g.bySpec[s] = &Command{spec: s, name: s.FullName(), lookups: lookupKindOf(s), index: len(g.commands), layout: parseLayout(s)}
		g.commands = append(g.commands, g.bySpec[s])
	}
	g.shards = newStatShards(len(g.commands))
	return g
}

// Configure changes the settings of SLOWLOG, LATENCY and MONITOR.
func (g *Registry) Configure(m config.Monitoring) {
	g.config.Store(&settings{m, minSlowThreshold(&m)})
	g.slow.trim(m.SlowMaxLen)
	g.Latency.SetThreshold(m.Threshold)
}

// Settings returns the argument of the last call to Configure. The caller must not modify it.
func (g *Registry) Settings() *config.Monitoring { return &g.config.Load().Monitoring }

// Command returns the record of a command, or nil if s is not in the table.
func (g *Registry) Command(s *command.Spec) *Command { return g.bySpec[s] }

// Reset clears the statistics that CONFIG RESETSTAT covers.
func (g *Registry) Reset() {
	n := &g.Count
	for _, v := range []*atomic.Int64{&n.Received, &n.Rejected, &n.Commands, &n.NetIn, &n.TooSlow, &n.Evicted} {
		v.Store(0)
	}
	for i := range g.shards {
		g.shards[i].reset()
	}
	for _, c := range g.commands {
		c.failed.Store(0)
		c.rejected.Store(0)
	}
	g.errors.mu.Lock()
	defer g.errors.mu.Unlock()
	g.errors.sum, g.errors.byCode = 0, nil
}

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
	Requests            int64 // total memory of unexecuted requests
	MaxInput, MaxOutput int64 // largest buffers of any one client
}

// DisconnectStats counts the connections that the server closed to limit resource usage.
type DisconnectStats struct {
	TooSlow int64 // the client did not read its replies in time
	Evicted int64 // closed to free memory or a connection slot
}

// Stats returns the counters. The server fills in the fields that describe its connections.
func (g *Registry) Stats() Stats {
	n := &g.Count
	st := Stats{
		Received: n.Received.Load(), Rejected: n.Rejected.Load(), Commands: n.Commands.Load(), Panics: n.Panics.Load(),
		Closed: DisconnectStats{TooSlow: n.TooSlow.Load(), Evicted: n.Evicted.Load()}, Slow: g.slow.stats(),
	}
	st.Net.In = n.NetIn.Load()
	for i := range g.shards {
		st.Keyspace.Hits += g.shards[i].hits.Load()
		st.Keyspace.Misses += g.shards[i].misses.Load()
	}
	g.errors.mu.Lock()
	defer g.errors.mu.Unlock()
	st.Errors = g.errors.sum
	return st
}

// RatePoints is the number of ticks over which rates are averaged.
const RatePoints = 16

// rates computes the moving averages for the instantaneous_* fields of INFO.
type rates struct {
	mu     sync.Mutex
	points [RatePoints]ratePoint
	next   int
}

type ratePoint struct{ tick, commands, in, out int64 }

// Sample records the totals at a server tick, for Rates. out is the number of bytes sent.
func (g *Registry) Sample(tick, out int64) {
	r := &g.rate
	r.mu.Lock()
	defer r.mu.Unlock()
	r.points[r.next%RatePoints] = ratePoint{tick: tick, commands: g.Count.Commands.Load(), in: g.Count.NetIn.Load(), out: out}
	r.next++
}

// Rates returns the recent number of commands, input bytes and output bytes per second.
func (g *Registry) Rates() (commands, in, out float64) {
	r := &g.rate
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.next < 2 {
		return 0, 0, 0
	}
	last := r.points[(r.next-1)%RatePoints]
	first := r.points[max(r.next-RatePoints, 0)%RatePoints]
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
	mu     sync.Mutex
	sum    int64
	byCode map[string]int64
}

// CountError records an error reply.
func (g *Registry) CountError(err resp.Error) {
	n, code := &g.errors, errorCode(err)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.sum++
	if n.byCode == nil {
		n.byCode = make(map[string]int64)
	}
	if _, known := n.byCode[code]; !known {
		if len(n.byCode) == maxErrorCodes {
			return
		}
		code = strings.Clone(code) // do not retain the whole message
	}
	n.byCode[code]++
}

// Errors returns the number of error replies by error code. The caller owns the map.
func (g *Registry) Errors() map[string]int64 {
	g.errors.mu.Lock()
	defer g.errors.mu.Unlock()
	return maps.Clone(g.errors.byCode)
}
