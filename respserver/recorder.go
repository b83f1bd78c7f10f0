package respserver

import (
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/frontend/clientconn"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// recorder reports a client's commands to INFO, SLOWLOG, LATENCY and MONITOR. It is owned by the
// connection's goroutine.
type recorder struct {
	srv  *Server
	sock *clientconn.Socket
	info *clientInfo

	shard         *statShard
	run           callRun       // calls not yet added to the shard
	executed      int64         // commands executed in the current pipeline
	slowThreshold time.Duration // copied from RuntimeConfig at the start of the pipeline
}

// count records statistics for an executed command; share is its portion of the segment's time. It
// is called for every command, including those in transactions. If the command may have been slow,
// the caller must also pass it to recordSlow.
func (r *recorder) count(q *call, reply resp.Value, share time.Duration) {
	r.executed++
	if q.entry != r.run.entry || share != r.run.elapsed {
		r.flush()
		r.run.entry, r.run.elapsed = q.entry, share
	}
	r.run.calls++
	if r.srv.diag.monitors.Active() && !q.monitored {
		r.monitor(q)
	}
	if reply.IsError() {
		q.entry.failed.Add(1)
		if !reply.IsCounted() {
			r.srv.stats.errors.count(resp.Error(reply.Bytes()))
		}
		return
	}
	r.run.countLookups(q.entry.lookups, reply)
}

// countSingle records statistics for a command that ran outside a segment.
func (r *recorder) countSingle(q *call, reply resp.Value, elapsed time.Duration) {
	r.count(q, reply, elapsed)
	r.flush()
	if elapsed >= r.slowThreshold {
		r.recordSlow(q, &timeBreakdown{running: elapsed})
	}
}

func (r *recorder) flush() { r.shard.add(&r.run) }

// recordSlow records q if it was slow. It zeroes w so that the same delay is not attributed to the
// following commands.
func (r *recorder) recordSlow(q *call, w *timeBreakdown) {
	r.srv.recordSlow(q, w, func() (from, name string) { return r.sock.RemoteAddr(), r.info.attrs().name })
	w.waited, w.running = 0, 0
}

// monitorEarly reports scripts and blocking commands to MONITOR before they run. Other commands are
// reported after they have run.
func (r *recorder) monitorEarly(q *call) {
	if r.srv.diag.monitors.Active() && (q.Spec.Do.Wait != nil || q.Spec.Has(command.FlagSkipMonitor)) {
		r.monitor(q)
		q.monitored = true
	}
}

func (r *recorder) monitor(q *call) {
	db, from := q.DB, r.sock.RemoteAddr()
	if q.Spec.Do.Route == command.RouteLocal { // SELECT is reported with the new database
		db = int(r.info.db.Load())
	}
	if r.sock.IsUnix() {
		from = "unix:" + from
	}
	r.srv.feedMonitors(db, from, q)
}
