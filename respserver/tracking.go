package respserver

import (
	"strings"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/redis/tracking"
	"github.com/holdfast/holdfast/store"
)

// invalidateChannel is the channel on which RESP2 clients receive invalidations.
const invalidateChannel = "__redis__:invalidate"

// tracker is a connection's CLIENT TRACKING state. It is owned by the connection's goroutine.
type tracker struct {
	table *tracking.Table
	id    int64 // client ID
	trackOptions
	caching bool // CLIENT CACHING applies to the next command or transaction
}

type trackOptions struct {
	on, broadcast, optIn, optOut, noLoop bool
	// redirect is the ID of the client that receives the invalidations, or 0 for this client.
	redirect int64
}

// start enables tracking. The recipient's inbox must already be open.
func (t *tracker) start(o trackOptions, prefixes []string) {
	t.trackOptions, t.caching = o, false
	t.on = true
	t.table.Track(t.id, tracking.Options{Redirect: o.redirect, Broadcast: o.broadcast, NoLoop: o.noLoop, Prefixes: prefixes})
}

func (t *tracker) stop() {
	if t.on {
		t.table.Untrack(t.id)
		*t = tracker{table: t.table, id: t.id}
	}
}

func (t *tracker) tracksReads() bool {
	switch {
	case !t.on || t.broadcast:
		return false
	case t.optIn:
		return t.caching
	case t.optOut:
		return !t.caching
	}
	return true
}

// covers reports whether the client will receive invalidations for the keys that it reads next.
func (t *tracker) covers() bool { return t.on && (t.broadcast || t.tracksReads()) }

// remember tracks the keys that the given steps are about to read. Every later change to those keys
// causes an invalidation, which is sent after this pipeline's replies. Undeclared keys that a
// script reads are tracked by RecordScriptCall.
func (t *tracker) remember(steps []step) {
	if !t.on {
		return
	}
	for i := range steps {
		switch s := &steps[i]; {
		case s.tx != nil && s.tx.tracked:
			for _, q := range s.tx.queue {
				rememberCall(t.table, t.id, &q.Call)
			}
		case s.tracked:
			rememberCall(t.table, t.id, &s.call.Call)
		}
	}
}

func rememberCall(table *tracking.Table, id int64, q *command.Call) {
	if keys := keysRead(q); len(keys) > 0 {
		table.Read(id, keys)
	}
}

// invalidate immediately invalidates the keys read by q if tracking was enabled inside tx. This is
// necessary because the transaction's reads run before tracking takes effect.
func (t *tracker) invalidate(tx *transaction, q *command.Call) {
	if tx.covered || !t.covers() {
		return
	}
	var names []string
	for _, k := range keysRead(q) {
		names = append(names, string(k))
	}
	t.table.Stale(t.id, names)
}

// keysRead returns the keys of a read-only command, or the declared keys of a script.
func keysRead(q *command.Call) [][]byte {
	if !q.Spec.IsReadOnly() && q.Spec.Do.Script == nil {
		return nil
	}
	var keys [][]byte
	for _, at := range q.Spec.KeysOf(nil, q.Args) {
		keys = append(keys, q.Args[at.Pos])
	}
	return keys
}

// endCaching clears the CLIENT CACHING flag once the command or transaction that it applies to has
// run. CLIENT commands do not clear the flag.
func (t *tracker) endCaching(name []byte) {
	if !isKeyword(name, "CLIENT") {
		t.caching = false
	}
}

// openInbox starts delivering invalidations to the connection. It may be called from another
// client's goroutine. It returns false if the connection is closed.
func (p *pushes) openInbox() bool {
	in, opened := p.srv.tracking.Open(p.id, p.replies.closeSlow)
	if !opened {
		return true
	}
	p.inbox.Store(in)
	p.start(in.Ready(), p.sendInvalidations)
	if p.lc.is(stateClosed) { // client.finish may have run before the inbox existed
		p.srv.tracking.Remove(p.id)
		return false
	}
	return true
}

// sendInvalidations encodes the queued invalidations. The caller must hold the reply lock. It must
// not be called between a read and the encoding of that read's reply, or the client could receive a
// stale value after the invalidation.
func (p *pushes) sendInvalidations() {
	in := p.inbox.Load()
	if in == nil {
		return
	}
	batch := in.Take(p.spare.invalidations)
	p.spare.invalidations = batch
	if len(batch) > 0 && !p.isAuthorized() {
		return
	}
	for i := range batch {
		// As in Redis, invalidations are sent regardless of the CLIENT REPLY mode and of which
		// channels the client subscribes to.
		if v := invalidation(&batch[i], p.replies.proto, p.info.subscribed()); v.Kind() != resp.KindNone {
			p.replies.write(v, false)
		}
	}
}

// invalidation returns the push message for m, or resp.None if the client cannot receive it. A
// RESP2 client receives only redirected invalidations, and only while it is subscribed.
func invalidation(m *tracking.Message, proto int, subscribed bool) resp.Value {
	if m.Lost != 0 {
		if proto < 3 {
			return resp.None
		}
		return resp.Push(resp.BulkString("tracking-redir-broken"), resp.Int(m.Lost))
	}
	keys := resp.Null
	if !m.All {
		keys = resp.Array(bulks(m.Keys)...)
	}
	switch {
	case proto >= 3:
		return resp.Push(resp.BulkString("invalidate"), keys)
	case m.Redirected && subscribed:
		return resp.Push(resp.BulkString("message"), resp.BulkString(invalidateChannel), keys)
	}
	return resp.None
}

// CloseTracking is like CloseClients but closes only connections that have subscribed to messages
// or may receive invalidations. Use it after state changes that cannot be reported key by key.
func (s *Server) CloseTracking() {
	s.closeIf(func(c *client) bool { return c.pushes.inbox.Load() != nil || c.info.topics.Load() != nil })
}

// CloseCaching disconnects the clients that receive invalidations so that they drop their caches.
// Unlike CloseTracking, it leaves other subscribers connected.
func (s *Server) CloseCaching() {
	s.closeIf(func(c *client) bool { return c.pushes.inbox.Load() != nil })
}

// Invalidator reports key changes from the log to a tracking table. Only its Watching method is
// safe for concurrent use.
type Invalidator struct {
	table   *tracking.Table
	pending []tracking.Change // reused buffer
}

// NewInvalidator returns an Invalidator for table.
func NewInvalidator(table *tracking.Table) *Invalidator { return &Invalidator{table: table} }

// Watching reports whether any client has tracking enabled. It costs a single atomic load.
func (w *Invalidator) Watching() bool { return w.table.Watching() }

// Changed is called with a log unit's events after the unit is applied but before its reply is
// sent. origin is the ID of the local client that submitted the unit, or 0.
func (w *Invalidator) Changed(origin int64, events []store.Event) {
	flushed := false
	for i := range events {
		switch e := &events[i]; e.Class {
		case store.ClassFlushed:
			if !flushed {
				w.send()
				w.table.Flushed()
			}
			flushed = true
			continue
		case store.ClassMessage, store.ClassShardMessage:
			continue
		default:
			change := tracking.Change{Key: e.Key, Origin: origin}
			// A client cannot foresee these removals, even if its own command triggered them.
			if e.Class == store.ClassExpired || e.Class == store.ClassEvicted || e.ByPolicy {
				change.Origin = 0
			}
			w.pending = append(w.pending, change)
		}
		flushed = false
	}
	w.send()
}

const maxRetainedChanges = 1024

func (w *Invalidator) send() {
	if len(w.pending) > 0 {
		w.table.Changed(w.pending)
	}
	clear(w.pending)
	if w.pending = w.pending[:0]; cap(w.pending) > maxRetainedChanges {
		w.pending = nil
	}
}

func findOverlap(p string, prefixes []string) (other string, found bool) {
	for _, q := range prefixes {
		if strings.HasPrefix(p, q) || strings.HasPrefix(q, p) {
			return q, true
		}
	}
	return "", false
}
