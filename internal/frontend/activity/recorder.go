package activity

import (
	"strconv"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/frontend/clientconn"
	"github.com/holdfast/holdfast/internal/redis/pubsub"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// Client is the sender of the commands that a Recorder reports.
type Client interface {
	DB() int      // selected database
	Name() string // as set by CLIENT SETNAME
}

// Recorder reports one client's commands to a Registry. It is not safe for concurrent use.
type Recorder struct {
	// SlowThreshold is the duration at or above which a command must be passed to RecordSlow.
	SlowThreshold time.Duration

	registry *Registry
	client   Client
	sock     *clientconn.Socket
	shard    *statShard
	run      callRun // calls not yet added to the shard
	executed int64   // commands executed in the current pipeline
}

// Recorder returns a Recorder for the client with the given ID. Call Refresh before using it.
func (g *Registry) Recorder(id int64, c Client, sock *clientconn.Socket) Recorder {
	return Recorder{registry: g, client: c, sock: sock, shard: &g.shards[id%int64(len(g.shards))]}
}

// Refresh updates SlowThreshold after Registry.Configure.
func (r *Recorder) Refresh() { r.SlowThreshold = r.registry.config.Load().slowThreshold }

// Count records an executed command; share is its portion of the time spent on its batch. It is
// called for every command, including those in transactions.
func (r *Recorder) Count(c *Command, reply resp.Value, share time.Duration) {
	r.executed++
	if c != r.run.cmd || share != r.run.elapsed {
		r.Flush()
		r.run.cmd, r.run.elapsed = c, share
	}
	r.run.calls++
	if reply.IsError() {
		c.failed.Add(1)
		if !reply.IsCounted() {
			r.registry.CountError(resp.Error(reply.Bytes()))
		}
		return
	}
	r.run.countLookups(c.lookups, reply)
}

// Flush makes the counted calls visible in the per-command statistics.
func (r *Recorder) Flush() { r.shard.add(&r.run) }

// EndPipeline adds the counted calls to the server's total.
func (r *Recorder) EndPipeline() {
	r.registry.Count.Commands.Add(r.executed)
	r.executed = 0
}

// RecordSlow records q if it was slow. It zeroes w so that the same delay is not attributed to the
// following commands.
func (r *Recorder) RecordSlow(c *Command, q *command.Call, w *Breakdown) {
	r.registry.recordSlow(c, q.Args, w, func() (from, name string) { return r.sock.RemoteAddr(), r.client.Name() })
	w.Waited, w.Running = 0, 0
}

// Monitored reports whether any client is running MONITOR. It costs a single atomic load.
func (r *Recorder) Monitored() bool { return r.registry.monitors.Active() }

// Monitor reports q to the clients that are running MONITOR.
func (r *Recorder) Monitor(c *Command, q *command.Call) {
	db, from := q.DB, r.sock.RemoteAddr()
	if q.Spec.Do.Route == command.RouteLocal { // SELECT is reported with the new database
		db = r.client.DB()
	}
	if r.sock.IsUnix() {
		from = "unix:" + from
	}
	r.registry.feedMonitors(db, from, c, q.Args)
}

// Scripts block all writes, and formatting a command can take longer than running it. A script's
// commands are therefore reported to MONITOR and SLOWLOG only until their combined argument count
// reaches about maxScriptArgs. After that, only commands that take at least slowScriptCall are
// reported.
const (
	maxScriptArgs  = 1000
	slowScriptCall = time.Millisecond
)

// RecordScriptCall records a command called by a client's script. The command's duration is
// estimated at about one nanosecond per work unit.
func (g *Registry) RecordScriptCall(q *command.Call, reply resp.Value, work int64) {
	c := g.bySpec[q.Spec]
	if reply.IsError() {
		g.CountError(resp.Error(reply.Bytes()))
	}
	if q.Rejected {
		if c != nil {
			c.CountRejection()
		}
		return
	}
	k := callRun{cmd: c, elapsed: time.Duration(work), calls: 1}
	if reply.IsError() {
		c.failed.Add(1)
	} else {
		k.countLookups(c.lookups, reply)
	}
	g.shards[0].add(&k)
	if q.PriorArgs >= maxScriptArgs && k.elapsed < slowScriptCall {
		return
	}
	if g.monitors.Active() {
		g.feedMonitors(q.DB, "lua", c, q.Args)
	}
	if w := (Breakdown{Running: time.Duration(work)}); w.Running >= g.config.Load().slowThreshold {
		// Use the same placeholder address as Redis.
		g.recordSlow(c, q.Args, &w, func() (from, name string) { return "?:0", "" })
	}
}

// MONITOR output is published on the only channel of a dedicated hub. Slow readers are therefore
// disconnected like slow subscribers, and there is no cost while no client is monitoring.
const monitorChannel = "commands"

const (
	maxMonitorArgs       = 1 << 10 // arguments per command
	maxMonitorArgBytes   = 4 << 10 // bytes per argument
	maxMonitorQueue      = 16 << 20
	maxMonitorQueueTotal = 64 << 20 // bytes queued for all clients together
)

// Monitor returns a subscription whose messages are the lines of MONITOR output. overflow is called
// if too many lines are left unread.
func (g *Registry) Monitor(overflow func()) *pubsub.Subscriber {
	s := g.monitors.NewSubscriber(pubsub.Plain, overflow)
	s.Subscribe(pubsub.ToChannel, monitorChannel)
	return s
}

// feedMonitors sends a call and its sender's address to MONITOR clients, except for admin commands.
func (g *Registry) feedMonitors(db int, from string, c *Command, args [][]byte) {
	if c.spec.Has(command.FlagAdmin) {
		return
	}
	now := time.Duration(g.clock.WallMilli()) * time.Millisecond
	line := strconv.AppendInt(nil, int64(now/time.Second), 10)
	line = append(line, '.')
	for unit := time.Second / 10; unit >= time.Microsecond; unit /= 10 {
		line = append(line, '0'+byte(now/unit%10))
	}
	line = append(strconv.AppendInt(append(line, " ["...), int64(db), 10), ' ')
	line = append(append(line, from...), ']')
	for _, arg := range c.formatArgs(args, maxMonitorArgs, maxMonitorArgBytes, g.config.Load().Arguments) {
		line = appendQuoted(append(line, ' '), arg)
	}
	g.monitors.Publish(monitorChannel, line)
}

// appendQuoted appends text in quotes, escaping non-printable bytes as Redis does.
func appendQuoted(dst []byte, text string) []byte {
	const hex = "0123456789abcdef"
	dst = append(dst, '"')
	for _, b := range []byte(text) {
		switch {
		case b == '"' || b == '\\':
			dst = append(dst, '\\', b)
		case b == '\n':
			dst = append(dst, `\n`...)
		case b == '\r':
			dst = append(dst, `\r`...)
		case b == '\t':
			dst = append(dst, `\t`...)
		case b == '\a':
			dst = append(dst, `\a`...)
		case b == '\b':
			dst = append(dst, `\b`...)
		case b < ' ' || b > '~':
			dst = append(dst, '\\', 'x', hex[b>>4], hex[b&15])
		default:
			dst = append(dst, b)
		}
	}
	return append(dst, '"')
}
