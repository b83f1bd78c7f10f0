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
	card *card

	tally    *tally
	streak   streak        // calls not yet added to shard
	ran      int64         // commands executed in the current pipeline
	slowFrom time.Duration // copied from RuntimeConfig at the start of the pipeline
}

// count records an executed command, given its reply and its share of the segment's time. Every
// executed command passes through here, including those in transactions. The caller then passes
// potentially slow ones to recordSlow.
func (r *recorder) count(q *call, reply resp.Value, share time.Duration) {
	r.ran++
	if q.entry != r.streak.entry || share != r.streak.took {
		r.endStreak()
		r.streak.entry, r.streak.took = q.entry, share
	}
	r.streak.calls++
	if r.srv.diag.monitors.Active() && !q.shown {
		r.show(q)
	}
	if reply.IsError() {
		q.entry.failed.Add(1)
		r.srv.stats.errors.count(resp.Error(reply.Bytes()))
		return
	}
	r.streak.looked(q.entry.lookups, reply)
}

// countSingle records a command that ran outside a segment.
func (r *recorder) countAlone(q *call, reply resp.Value, took time.Duration) {
	r.count(q, reply, took)
	r.endStreak()
	if took >= r.slowFrom {
		r.noteSlow(q, &spent{running: took})
	}
}

// flush adds the batched counts to the server's statistics.
func (r *recorder) endStreak() { r.tally.add(&r.streak) }

// recordSlow records a command if it was slow. It zeroes w, so that the same wait is not attributed
// to the following commands.
func (r *recorder) noteSlow(q *call, w *spent) {
	r.srv.noteSlow(q, w, func() (from, name string) { return r.sock.RemoteAddr(), r.card.read().name })
	w.waited, w.running = 0, 0
}

// monitorEarly feeds scripts and blocking commands to MONITOR before they run. Other commands are
// fed after they have run.
func (r *recorder) showEarly(q *call) {
	if r.srv.diag.monitors.Active() && (q.Spec.Do.Wait != nil || q.Spec.Has(command.FlagSkipMonitor)) {
		r.show(q)
		q.shown = true
	}
}

func (r *recorder) show(q *call) {
	db, from := q.DB, r.sock.RemoteAddr()
	if q.Spec.Do.Route == command.RouteLocal { // SELECT is reported with the new database
		db = int(r.card.db.Load())
	}
	if r.sock.OnUnixSocket() {
		from = "unix:" + from
	}
	r.srv.showMonitors(db, from, q)
}
