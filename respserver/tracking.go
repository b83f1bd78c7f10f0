package respserver

import (
	"slices"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/redis/tracking"
	"github.com/holdfast/holdfast/store"
)

// invalidateChannel is the channel on which clients in RESP2 get invalidations.
const invalidateChannel = "__redis__:invalidate"

// tracker is CLIENT TRACKING for one connection. It belongs to the connection's goroutine.
type tracker struct {
	table *tracking.Table
	id    int64 // of the connection
	trackOptions
	caching bool // CLIENT CACHING was given, for the next command or transaction
}

// trackOptions are the options of CLIENT TRACKING.
type trackOptions struct {
	on, broadcast, optIn, optOut, noLoop bool
	redirect                             int64 // who gets the invalidations, 0 for the connection itself
}

// start tracks from now on. The inbox that gets the invalidations must be open.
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

// reads reports whether the keys of a command that reads must be remembered.
func (t *tracker) reads() bool {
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

// covers reports whether the client gets an invalidation when what it reads now changes.
func (t *tracker) covers() bool { return t.on && (t.broadcast || t.reads()) }

// remember notes the keys that steps are about to read. From here on an invalidation follows each
// change of them, behind the replies of this pipeline. Which other keys a script reads is known when it
// does so: see CalledByScript.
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

// rememberCall notes the keys that a call reads for connection id. A script of it may have made the call.
func rememberCall(table *tracking.Table, id int64, q *command.Call) {
	if keys := keysRead(q); len(keys) > 0 {
		table.Read(id, keys)
	}
}

// invalidate reports the keys as changed that a command of a transaction has read, if the client
// began to track within that transaction: the command ran before that.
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

// keysRead are the keys of a call of a command that only reads, or those that the caller of a script has
// named.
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

// endCaching ends what CLIENT CACHING asked for behind the command, or the transaction, that
// followed it. Further commands of CLIENT may stand between.
func (t *tracker) endCaching(name []byte) {
	if !word(name, "CLIENT") {
		t.caching = false
	}
}

// openInbox has invalidations sent to the connection, which may be another's. It reports false if
// the connection has ended.
func (p *pushes) openInbox() bool {
	in, opened := p.srv.tracking.Open(p.id, p.replies.closeSlow)
	if !opened {
		return true
	}
	p.inbox.Store(in)
	p.start(in.Ready(), p.sendInvalidations)
	if p.life.is(stateClosed) { // finish may have found no inbox
		p.srv.tracking.Forget(p.id)
		return false
	}
	return true
}

// sendInvalidations encodes the invalidations that wait. The caller holds the turn, and no read
// waits for its reply: the invalidation for a change must come behind a reply that lacks the
// change.
func (p *pushes) sendInvalidations() {
	in := p.inbox.Load()
	if in == nil {
		return
	}
	p.taken = in.Take(p.taken)
	if len(p.taken) > 0 && !p.hears() {
		return
	}
	for i := range p.taken {
		// As in Redis they come whatever the client is subscribed to, and whether replies are off
		// or not.
		if v := invalidation(&p.taken[i], p.replies.proto, p.card.subscribed()); v.Kind() != resp.KindNone {
			p.replies.write(v, false)
		}
	}
}

// invalidation is a message as the client gets it; resp.None if it cannot. In RESP2 only a
// subscribed connection can, and only about the reads of another one.
func invalidation(m *tracking.Message, proto int, subscribed bool) resp.Value {
	if m.Lost != 0 {
		if proto < 3 {
			return resp.None
		}
		return resp.Push(resp.BulkString("tracking-redir-broken"), resp.Int(m.Lost))
	}
	keys := resp.Null
	if !m.All {
		names := make([]resp.Value, len(m.Keys))
		for i, k := range m.Keys {
			names[i] = resp.BulkString(k)
		}
		keys = resp.Array(names...)
	}
	switch {
	case proto >= 3:
		return resp.Push(resp.BulkString("invalidate"), keys)
	case m.Redirected && subscribed:
		return resp.Push(resp.BulkString("message"), resp.BulkString(invalidateChannel), keys)
	}
	return resp.None
}

// CloseTracking closes the connections that were ever subscribed or may get invalidations, as
// CloseClients does. It is for changes of the state that cannot be reported key by key.
func (s *Server) CloseTracking() {
	for _, c := range s.clients() {
		if c.pushes.inbox.Load() != nil || c.card.topics.Load() != nil {
			c.life.closeAfterReply()
		}
	}
}

// CloseCaching closes the clients that receive invalidations, so that they drop their caches.
// Unlike CloseTracking it leaves other subscribers connected.
func (s *Server) CloseCaching() {
	for _, c := range s.clients() {
		if c.pushes.inbox.Load() != nil {
			c.life.closeAfterReply()
		}
	}
}

// Changes reports to a table of tracked keys what the log has changed. It is for one goroutine,
// except Watching.
type Changes struct {
	table   *tracking.Table
	pending []tracking.Change // reused
}

// NewChanges returns the way from the log to table.
func NewChanges(table *tracking.Table) *Changes { return &Changes{table: table} }

// Watching reports whether any connection tracks. It is one atomic load.
func (w *Changes) Watching() bool { return w.table.Watching() }

// Changed reports the events of one unit, after it was applied and before it is answered. origin is
// the connection that submitted it here, 0 if it came from elsewhere.
func (w *Changes) Changed(origin int64, events []store.Event) {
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
		case store.ClassExpired, store.ClassEvicted: // nobody's change, though a client may have come across it
			w.pending = append(w.pending, tracking.Change{Key: e.Key})
		default:
			w.pending = append(w.pending, tracking.Change{Key: e.Key, Origin: origin})
		}
		flushed = false
	}
	w.send()
}

// keptChanges is the room for changes that is kept.
const keptChanges = 1024

func (w *Changes) send() {
	if len(w.pending) > 0 {
		w.table.Changed(w.pending)
	}
	clear(w.pending)
	if w.pending = w.pending[:0]; cap(w.pending) > keptChanges {
		w.pending = nil
	}
}

// overlapping is the first of the prefixes that begins with p, or with which p begins.
func overlapping(p string, prefixes []string) (other string, found bool) {
	at := slices.IndexFunc(prefixes, func(q string) bool {
		n := min(len(p), len(q))
		return p[:n] == q[:n]
	})
	if at < 0 {
		return "", false
	}
	return prefixes[at], true
}
