package respserver

import (
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/frontend/clientconn"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// recorder accounts for the commands of a client: in the counts of INFO, in SLOWLOG and LATENCY,
// and to the clients that monitor. It belongs to the connection's goroutine.
type recorder struct {
	srv  *Server
	sock *clientconn.Socket
	card *card

	tally    *tally
	streak   streak        // of calls that are not in tally yet
	ran      int64         // commands carried out in this pipeline
	slowFrom time.Duration // see Tuning; as of the beginning of the pipeline
}

// count accounts for a command of the client, with its reply and its share of the time that
// commands took together. Every command that was carried out passes here, also those of a
// transaction. Behind it noteSlow gets those that may have taken long.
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

// countAlone accounts for a command that has run by itself.
func (r *recorder) countAlone(q *call, reply resp.Value, took time.Duration) {
	r.count(q, reply, took)
	r.endStreak()
	if took >= r.slowFrom {
		r.noteSlow(q, &spent{running: took})
	}
}

// endStreak adds what was counted to the counts that everybody sees.
func (r *recorder) endStreak() { r.tally.add(&r.streak) }

// noteSlow records a command if it took long, and sets w to 0: the commands behind it have not
// waited for the same again.
func (r *recorder) noteSlow(q *call, w *spent) {
	r.srv.noteSlow(q, w, func() (from, name string) { return r.sock.RemoteAddr(), r.card.read().name })
	w.waited, w.running = 0, 0
}

// showEarly shows a command to the clients that monitor before it runs, if it is a script or may
// wait. All others are shown when they have run.
func (r *recorder) showEarly(q *call) {
	if r.srv.diag.monitors.Active() && (q.Spec.Do.Wait != nil || q.Spec.Has(command.FlagSkipMonitor)) {
		r.show(q)
		q.shown = true
	}
}

// show shows a command to the clients that monitor.
func (r *recorder) show(q *call) {
	db, from := q.DB, r.sock.RemoteAddr()
	if q.Spec.Do.Route == command.RouteLocal { // as after SELECT
		db = int(r.card.db.Load())
	}
	if r.sock.OnUnixSocket() {
		from = "unix:" + from
	}
	r.srv.showMonitors(db, from, q)
}
