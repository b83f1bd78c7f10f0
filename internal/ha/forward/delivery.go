package forward

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// delivery is a batch on its way to the master.
type delivery struct {
	relay *Relay
	batch *command.Batch
	all   int           // requests of the batch, which is not ours once the last one has ended
	from  int           // the first request that has not ended
	until time.Duration // clock.Mono; no attempt begins after it
	since time.Duration // clock.Mono when the batch came, or when the last part ended
	wait  time.Duration // before the last attempt
	conn  *Conn
	part  *Part // nil if nothing is sent
	// shares says that this node must have the result before the client has it: who may log in here,
	// for example.
	shares bool
}

// late reports whether the client may have given up: it has waited for a while, or learns of
// a new master. Only then does the end of its side of the connection mean that it has:
// other clients end their side when they have sent everything, and read the replies.
func (d *delivery) late() bool {
	return d.relay.cfg.HandingOver() || clock.Mono() > d.since+lateAfter
}

// waits reports whether the batch is a call that may wait, such as BLPOP. It must take nothing for
// a client that has gone.
func (d *delivery) waits() bool { return d.batch.Requests[0].MayWait() }

// abandoned reports whether the client has disconnected, and ends the requests that wait if
// so. Clients disconnect when they learn of a new master, and repeat their commands there:
// what waits here must not be executed as well. The client's later requests are in doubt with
// it, as after every unknown outcome.
func (d *delivery) abandoned() bool {
	if d.batch.Abandoned == nil || !d.batch.Abandoned() {
		return false
	}
	d.end(d.all, command.InDoubt, resp.Err(resp.ErrInDoubt))
	return true
}

// run ends every request of the batch.
func (d *delivery) run() {
	for d.from < d.all {
		if d.part == nil && !d.send() {
			return
		}
		index, list, err := d.part.Wait(d.conn)
		final, coded := errors.AsType[resp.Error](err)
		switch {
		case err == nil:
			d.relay.wrote(index)
			d.await(index)
			d.take(list)
		case coded:
			d.end(d.all, command.Refused, resp.Err(final))
		case errors.Is(err, ErrUnknown) && d.onlyReads():
			d.pause()
		case errors.Is(err, ErrUnknown):
			d.end(d.part.To, command.InDoubt, resp.Err(resp.ErrInDoubt))
			d.refuse()
		default:
			d.pause()
		}
		d.part = nil
	}
}

// onlyReads reports whether the part can be carried out twice, because it changes nothing.
func (d *delivery) onlyReads() bool {
	return !slices.ContainsFunc(d.batch.Requests[d.from:d.part.To], func(r command.Request) bool {
		return r.Exec != nil || r.Spec.Do.Route != command.RouteRead
	})
}

// await waits for the log up to index if the batch needs that. The master has answered: if this node
// lags too far behind, the client has its answer first.
func (d *delivery) await(index uint64) {
	if d.shares {
		ctx, cancel := d.relay.cfg.Timeouts.WithTimeout(d.relay.ctx, masterBound)
		defer cancel()
		_ = d.relay.cfg.Applied(ctx, index)
	}
}

// pause waits before refused requests are sent again, longer each time. During a handover the
// old master is named for a while, and refuses everything.
func (d *delivery) pause() {
	d.relay.stats.retries.Add(1)
	d.wait = min(max(2*d.wait, retryPause), maxRetryPause)
	clock.Pause(d.relay.ctx, d.wait)
}

// send sends the requests that have not ended, and refuses them if no master takes them in
// time. It returns false if nothing was sent on a connection.
func (d *delivery) send() bool {
	r := d.relay
	ctx, cancel := context.WithTimeout(r.ctx, max(0, d.until-clock.Mono()))
	defer cancel()
	conn, self := r.Reach(ctx)
	switch {
	case (d.waits() || d.late()) && d.abandoned():
		return false
	case self && d.from == 0:
		r.cfg.Submit(d.batch)
		return false
	case conn == nil:
		d.refuse()
		return false
	}
	d.conn, d.part = conn, conn.Send(d.batch, d.from)
	return true
}

// take ends the requests of the part as the master says. Requests that were refused because
// the node is not the master are sent again, unless one before them is in doubt or the client
// has waited for too long.
func (d *delivery) take(list []Ending) {
	doubt := false
	for i, e := range list {
		if e.Outcome == command.Refused && !doubt && notMaster(list[i:]) {
			if i > 0 {
				d.since = clock.Mono()
			}
			if clock.Mono() >= d.since+masterBound {
				d.refuse()
				return
			}
			d.pause()
			return
		}
		if e.Outcome == command.Refused && resubmitted(resp.Error(e.Reply.Bytes())) {
			d.end(d.all, e.Outcome, e.Reply) // with what is not sent yet: it must not come before
			return
		}
		doubt = doubt || e.Outcome == command.InDoubt
		d.end(d.from+1, e.Outcome, e.Reply)
	}
	d.since = clock.Mono()
	if doubt {
		d.refuse()
	}
}

// resubmitted reports whether the client's connection submits a request again after this refusal.
func resubmitted(why resp.Error) bool {
	return why == resp.ErrPutOff || why == resp.ErrScriptThrottled
}

// notMaster reports whether all requests were refused because the node is not the master.
func notMaster(list []Ending) bool {
	for _, e := range list {
		if e.Outcome != command.Refused || string(e.Reply.Bytes()) != string(resp.ErrReadOnly) {
			return false
		}
	}
	return true
}

// refuse refuses the requests that have not ended.
func (d *delivery) refuse() {
	for d.from < d.all {
		why := resp.ErrReadOnly
		if r := &d.batch.Requests[d.from]; r.Exec == nil && r.Spec.Do.Route == command.RouteRead {
			why = resp.ErrMasterDown
		}
		d.end(d.from+1, command.Refused, resp.Err(why))
	}
}

// end ends the requests before number to.
func (d *delivery) end(to int, o command.Outcome, reply resp.Value) {
	for d.from < to {
		d.from++
		d.batch.End(d.from-1, o, reply)
	}
}
