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

// delivery is a batch being forwarded to the master.
type delivery struct {
	relay *Relay
	batch *command.Batch
	total int           // batch length, cached because the batch is reused once it completes
	from  int           // index of the first request that has not completed
	until time.Duration // clock.Mono after which no new attempt starts
	since time.Duration // clock.Mono when the batch arrived or its last part completed
	wait  time.Duration // most recent backoff
	conn  *Conn
	part  *Part // nil if nothing is in flight
	// awaitsApply is set if this node must apply the batch before replying, because the batch
	// changes shared state, such as ACL users, or invalidates the client's cache.
	awaitsApply bool
	client      []byte // the batch's Client, or nil if the master may not understand it
}

// mayBeAbandoned reports whether a half-closed connection means that the client is gone. That is
// assumed if the client has waited longer than lateAfter or may have moved to a new master, and for
// a blocking command, which must not pop an element for a disconnected client. Otherwise, the
// client may be one of those that half-close after sending their commands and still read the
// replies.
func (d *delivery) mayBeAbandoned() bool {
	return d.batch.ExpectsMaster || d.batch.Requests[0].MayWait() || clock.Mono() > d.since+lateAfter
}

// abandoned reports whether the client has disconnected and, if so, marks the remaining requests as
// in doubt. When clients learn of a new master, they disconnect and retry their commands there, so
// the original requests must not be executed too.
func (d *delivery) abandoned() bool {
	if d.batch.Abandoned == nil || !d.batch.Abandoned() {
		return false
	}
	d.end(d.total, command.InDoubt, resp.Err(resp.ErrInDoubt))
	return true
}

func (d *delivery) run() {
	for d.from < d.total {
		if d.part == nil {
			d.send()
			continue
		}

		index, list, err := d.part.Wait(d.conn)
		final, coded := errors.AsType[resp.Error](err)
		switch {
		case err == nil:
			d.relay.wrote(index)
			d.await(index)
			d.complete(list)
		case coded:
			d.end(d.total, command.Rejected, resp.Err(final))
		case errors.Is(err, ErrUnknown) && d.onlyReads():
			d.backoff()
		case errors.Is(err, ErrUnknown):
			d.end(d.part.To, command.InDoubt, resp.Err(resp.ErrInDoubt))
			d.reject()
		default:
			d.backoff()
		}
		d.part = nil
	}
}

// onlyReads reports whether the part is read-only and thus safe to execute twice.
func (d *delivery) onlyReads() bool {
	return !slices.ContainsFunc(d.batch.Requests[d.from:d.part.To], isLogged)
}

// await waits until index is applied locally, if the batch requires that. The command has already
// succeeded, so the client gets its reply even if this node lags and the wait times out.
func (d *delivery) await(index uint64) {
	if d.awaitsApply {
		ctx, cancel := d.relay.cfg.Timeouts.WithTimeout(d.relay.ctx, d.relay.cfg.MasterWait)
		defer cancel()
		_ = d.relay.cfg.Applied(ctx, index)
	}
}

// backoff waits before rejected requests are resent, doubling the delay each time. The delay is
// needed during a handover, when the old master rejects everything but is still reported as the
// master for a while.
func (d *delivery) backoff() {
	d.relay.stats.retries.Add(1)
	d.wait = min(max(2*d.wait, retryPause), maxRetryPause)
	clock.Sleep(d.relay.ctx, d.wait)
}

// send makes one attempt to pass the remaining requests to the master. It sets d.part if they are
// in flight to a peer.
func (d *delivery) send() {
	r := d.relay
	ctx, cancel := context.WithTimeout(r.ctx, max(0, d.until-clock.Mono()))
	defer cancel()

	conn, self := r.Reach(ctx)
	switch {
	case d.mayBeAbandoned() && d.abandoned():
	case self:
		d.executeLocally()
	case conn == nil:
		d.reject()
	default:
		d.conn, d.part = conn, conn.sendFor(d.client, d.batch, d.from)
	}
}

// executeLocally executes the remaining requests on this node, which has become the master or has
// yet to notice that it was deposed. It uses a copy of the batch so that they can be retried.
func (d *delivery) executeLocally() {
	rest := command.NewBatch()
	rest.Requests = slices.Clone(d.batch.Requests[d.from:])
	rest.Abandoned, rest.Origin, rest.Client = d.batch.Abandoned, d.batch.Origin, d.batch.Client
	d.relay.cfg.Execute(rest)
	<-rest.Done()

	list := make([]Result, len(rest.Requests))
	for i := range rest.Requests {
		list[i] = Result{rest.Requests[i].Outcome, rest.Requests[i].Reply}
	}
	d.complete(list)
}

// complete passes the master's results to the part's requests. Requests rejected because the peer
// is not the master are retried, unless an earlier one is in doubt or the client has waited too
// long.
func (d *delivery) complete(list []Result) {
	doubt := false
	for i, e := range list {
		if e.Outcome == command.Rejected && !doubt && notMaster(list[i:]) {
			if i > 0 {
				d.since = clock.Mono()
			}
			if clock.Mono() >= d.since+d.relay.cfg.MasterWait || d.relay.ctx.Err() != nil {
				d.reject()
				return
			}
			d.backoff()
			return
		}
		if e.Outcome == command.Rejected && resp.Error(e.Reply.Bytes()).Resubmits() {
			// Reject the unsent requests too, so that they cannot overtake this one.
			d.end(d.total, e.Outcome, e.Reply)
			return
		}
		doubt = doubt || e.Outcome == command.InDoubt
		d.end(d.from+1, e.Outcome, e.Reply)
	}
	d.since = clock.Mono()
	if doubt {
		d.reject()
	}
}

// notMaster reports whether all requests were rejected because the peer is not the master.
func notMaster(list []Result) bool {
	for _, e := range list {
		if e.Outcome != command.Rejected || string(e.Reply.Bytes()) != string(resp.ErrReadOnly) {
			return false
		}
	}
	return true
}

func (d *delivery) reject() { d.end(d.total, command.Rejected, resp.Err(resp.ErrNoMaster)) }

// end completes all pending requests whose index is less than to.
func (d *delivery) end(to int, o command.Outcome, reply resp.Value) {
	for d.from < to {
		d.from++
		d.batch.Complete(d.from-1, o, reply)
	}
}
