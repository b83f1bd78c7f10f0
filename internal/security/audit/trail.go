package audit

import (
	"context"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/sys/wake"
)

// Limits on the events of one source in one window. They keep a flood far below journald's default
// limit of 10,000 lines in 30 seconds.
const (
	window       = time.Minute
	maxPerKind   = 10  // limited events of one kind that are logged individually
	maxPerSource = 100 // limited events of all kinds that are logged individually
	maxKinds     = 100 // kinds that are told apart by user and host
)

// Limits on the events that wait for a slow log. Further events are summarized, unless their
// client waits; see RecordOrWait.
const (
	maxQueuedPerSource = 8 << 10
	maxQueued          = 32 << 10
)

// flushTimeout is how long a stopping Trail waits for a slow log, and how long the log may accept
// no record before it counts as blocked.
const flushTimeout = time.Second

// Trail logs events in the background. An event is logged either individually or as part of a
// summary, and never dropped. A Trail is safe for concurrent use, and a nil Trail discards events.
type Trail struct {
	handler slog.Handler
	clock   clock.Clock
	arrived chan struct{}
	emptied wake.Signal  // broadcast when the queue has been emptied
	written atomic.Int64 // number of records that the handler has accepted
	blocked atomic.Bool  // the handler has not accepted a record for flushTimeout

	mu struct {
		sync.Mutex
		queue   []record
		sources map[source]*tally // of the current window
	}
}

// record is a line that is waiting to be logged.
type record struct {
	Event
	at    int64 // Unix time in milliseconds
	count int   // number of events that the line stands for; 0 for an individual event
}

// source identifies events that share a budget. Every user has its own budgets, one for each
// combination of the flags below, and so do all anonymous clients together. A flood can therefore
// push only events of its own source into a summary. The users bound the number of sources.
type source struct {
	user    string // "" for anonymous clients
	limited bool
	success bool
}

// tally holds the counts of one source.
type tally struct {
	queued int              // events in the queue
	logged int              // limited events that were logged individually in this window
	kinds  map[Event]*count // keyed by kindOf
}

type count struct{ logged, omitted int }

// New returns a Trail that writes to log while Run is running.
func New(log *slog.Logger, clk clock.Clock) *Trail {
	t := &Trail{handler: log.Handler(), clock: clk, arrived: make(chan struct{}, 1)}
	t.mu.sources = map[source]*tally{}
	return t
}

// Record adds an event. It never waits for the log.
func (t *Trail) Record(e Event) { t.record(&e, 1, false) }

// RecordOrWait is like Record, but waits for room in the queue unless the event is rate-limited or
// the log is blocked. Otherwise, a client could hide the details of one action by outrunning the
// log with harmless ones.
func (t *Trail) RecordOrWait(e Event) {
	if t == nil {
		return
	}

	for {
		emptied, written := t.emptied.Next(), t.written.Load()
		if t.record(&e, 1, !e.limited() && !t.blocked.Load()) {
			return
		}

		select {
		case <-emptied:
		case <-time.After(flushTimeout):
			t.blocked.Store(t.written.Load() == written)
		}
	}
}

// record adds n occurrences of an event, which share one line. If needsRoom is set and the queue is
// full, it does nothing and returns false.
func (t *Trail) record(e *Event, n int, needsRoom bool) bool {
	if t == nil {
		return true
	}

	r := record{Event: *e, at: t.clock.WallMilli()}
	if n > 1 {
		r.count = n
	}
	for _, field := range []*string{&r.User, &r.Client, &r.Object, &r.Detail, &r.Code} {
		*field = printable(*field)
	}

	defer wake.Notify(t.arrived)
	t.mu.Lock()
	defer t.mu.Unlock()

	s := t.tallyLocked(&r.Event)
	fits := s.queued < maxQueuedPerSource && len(t.mu.queue) < maxQueued
	if needsRoom && !fits {
		return false
	}
	if s.admit(&r.Event, n, fits) {
		t.mu.queue = append(t.mu.queue, r)
	}
	return true
}

// tallyLocked returns the tally of e's source.
func (t *Trail) tallyLocked(e *Event) *tally {
	from := source{user: e.User, limited: e.limited(), success: e.Outcome == OK}
	if e.Anonymous {
		from.user = ""
	}
	if t.mu.sources[from] == nil {
		t.mu.sources[from] = &tally{kinds: map[Event]*count{}}
	}
	return t.mu.sources[from]
}

// admit reports whether n occurrences of e get a line of their own. If not, it counts them for a
// summary. fits says whether the queue has room.
func (s *tally) admit(e *Event, n int, fits bool) bool {
	if fits && !e.limited() {
		s.queued++
		return true
	}

	c := s.countOf(e)
	if !fits || s.logged >= maxPerSource || c.logged >= maxPerKind {
		c.omitted += n
		return false
	}
	s.queued++
	s.logged++
	c.logged++
	return true
}

// countOf returns the count of the events that share a summary with e.
func (s *tally) countOf(e *Event) *count {
	kind := kindOf(e)
	if s.kinds[kind] == nil && len(s.kinds) >= maxKinds {
		// The remaining fields have few values, whereas a flood can come from any number of hosts.
		kind.Client = ""
		if e.Anonymous {
			kind.User = ""
		}
	}

	if s.kinds[kind] == nil {
		s.kinds[kind] = new(count)
	}
	return s.kinds[kind]
}

// kindOf returns the fields of e that its summary shows.
func kindOf(e *Event) Event {
	kind := Event{User: e.User, Client: e.Client, Action: e.Action, Outcome: e.Outcome, Via: e.Via}
	if host, _, err := net.SplitHostPort(e.Client); err == nil {
		kind.Client = host
	}
	return kind
}

// Run logs events until ctx is canceled, and then logs the remaining events and summaries. If the
// log is still blocked after flushTimeout, Run returns and leaves the blocked goroutine behind.
func (t *Trail) Run(ctx context.Context) error {
	done := make(chan struct{})
	go func() {
		defer close(done)
		t.writeUntil(ctx)
	}()
	<-ctx.Done()

	limit := time.NewTimer(flushTimeout)
	defer limit.Stop()
	select {
	case <-done:
	case <-limit.C:
	}
	return nil
}

func (t *Trail) writeUntil(ctx context.Context) {
	var windowEnds <-chan time.Time // nil until the first event of a window
	for {
		select {
		case <-t.arrived:
			if windowEnds == nil {
				windowEnds = time.After(window)
			}
		case <-windowEnds:
			windowEnds = nil
			t.endWindow()
		case <-ctx.Done():
			t.endWindow()
			t.flush(context.WithoutCancel(ctx))
			return
		}
		t.flush(context.WithoutCancel(ctx))
	}
}

// endWindow queues the summaries and renews all budgets.
func (t *Trail) endWindow() {
	now := t.clock.WallMilli()
	t.mu.Lock()
	defer t.mu.Unlock()

	for _, s := range t.mu.sources {
		for kind, c := range s.kinds {
			if c.omitted > 0 {
				kind.Detail = "summary"
				t.mu.queue = append(t.mu.queue, record{Event: kind, at: now, count: c.omitted})
			}
		}
	}
	clear(t.mu.sources)
}

// flush logs the queued records.
func (t *Trail) flush(ctx context.Context) {
	t.mu.Lock()
	queue := t.mu.queue
	t.mu.queue = nil
	for _, s := range t.mu.sources {
		s.queued = 0
	}
	t.mu.Unlock()
	t.emptied.Broadcast()

	for i := range queue {
		// Unlike a Logger, this does not ask the handler whether the level is enabled.
		_ = t.handler.Handle(ctx, queue[i].format()) // there is nowhere to report the error
		t.written.Add(1)
		t.blocked.Store(false)
	}
}

func (r *record) format() slog.Record {
	line := slog.NewRecord(time.UnixMilli(r.at), slog.LevelInfo, Message, 0)
	line.AddAttrs(
		slog.String("user", r.User), slog.String("client", r.Client), slog.String("action", r.Action),
		slog.String("object", r.Object), slog.String("outcome", string(r.Outcome)), slog.String("via", r.Via),
	)
	if r.Detail != "" {
		line.AddAttrs(slog.String("detail", r.Detail))
	}
	if r.Code != "" {
		line.AddAttrs(slog.String("code", r.Code))
	}
	if r.count > 0 {
		line.AddAttrs(slog.Int("count", r.count))
	}
	return line
}
