package sessions

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

const (
	// slack is the tolerated difference between the actual and the expected expire time. Holdfast
	// guarantees 250 ms; the larger margin distinguishes a lost EXPIRE from a busy machine.
	slack = time.Second
	// mgetKeys is the number of sessions that one MGET reads.
	mgetKeys = 10
	// scanCount is the COUNT argument of SCAN.
	scanCount = "100"
)

// span is the interval from sending a command to learning its outcome.
type span struct{ sent, done time.Duration }

// command is a Redis command with callbacks for its outcome. At most one of the callbacks is
// called, and only once.
type command struct {
	kind      kind
	args      []string
	onReply   func(r testkit.Reply, at span) // called with a non-error reply
	onUnknown func()                         // called if the outcome is unknown; writes only
}

// session is the expected state of a session, as tracked by its only writer.
type session struct {
	id       int
	version  int           // last acknowledged version
	earliest time.Duration // lower bound of the expire time, on the testkit.Now clock
	latest   time.Duration // upper bound of the expire time
}

// mayBeGone reports whether the session may have expired by the time the reply arrived.
func (s session) mayBeGone(at span) bool { return at.done >= s.earliest-slack }

// mustBeGone reports whether the session must have expired before the command was sent.
func (s session) mustBeGone(at span) bool { return at.sent > s.latest+slack }

// doubt is a session for which a write had an unknown outcome. The writer stops using such a
// session, because the in-doubt write could still take effect after a later one.
type doubt struct {
	session
	newer  bool // the key may hold the next version
	absent bool // the key may not exist
}

// model tracks the expected state of one writer's sessions. It is not safe for concurrent use.
type model struct {
	values *values
	ttl    time.Duration
	quota  int // target number of live sessions

	nextID, idStep int
	live           []session
	ended          []int // IDs of sessions that were deleted or found to have expired
	doubts         []doubt
	cursor         string // cursor of the SCAN in progress

	checked    int // number of replies checked against the model
	mismatches int // number of replies that disagreed with the model
	findings   []string
}

// maxFindings is the maximum number of mismatch descriptions recorded per writer.
const maxFindings = 5

// newModels returns one model per connection and divides the sessions among them.
func newModels(o Options) []*model {
	v := newValues(o.Seed)
	all := make([]*model, o.Connections)
	for i := range all {
		quota := o.Sessions / o.Connections
		if i < o.Sessions%o.Connections {
			quota++
		}
		all[i] = &model{values: v, ttl: o.TTL, quota: quota, nextID: i, idStep: o.Connections, cursor: "0"}
	}
	return all
}

// vacant returns the number of additional sessions needed to reach the quota.
func (b *model) vacant() int { return b.quota - len(b.live) }

// mismatch records a reply that contradicts the model.
func (b *model) mismatch(format string, args ...any) {
	b.mismatches++
	if len(b.findings) < maxFindings {
		b.findings = append(b.findings, fmt.Sprintf(format, args...))
	}
}

// remove removes live session i by moving the last session into its position.
func (b *model) remove(i int) {
	last := len(b.live) - 1
	b.live[i] = b.live[last]
	b.live = b.live[:last]
}

// end records that live session i was deleted or expired and must not reappear.
func (b *model) end(i int) {
	b.ended = append(b.ended, b.live[i].id)
	b.remove(i)
}

// markInDoubt retires live session i after a write of unknown outcome.
func (b *model) markInDoubt(i int, d doubt) {
	d.session = b.live[i]
	b.doubts = append(b.doubts, d)
	b.remove(i)
}

// seconds returns the TTL as a command argument.
func (b *model) seconds() string { return strconv.Itoa(int(b.ttl / time.Second)) }

// touched returns s with the bounds on its expire time updated for a TTL that was set during the
// span at.
func (b *model) touched(s session, at span) session {
	s.earliest, s.latest = at.sent+b.ttl, at.done+b.ttl
	return s
}

// login returns a command that creates a session.
func (b *model) login() command {
	s := session{id: b.nextID, version: 1}
	b.nextID += b.idStep
	return command{
		kind: write,
		args: []string{"SET", b.values.key(s.id), b.values.value(s.id, s.version), "EX", b.seconds()},
		onReply: func(r testkit.Reply, at span) {
			b.checkStored(r, s)
			b.live = append(b.live, b.touched(s, at))
		},
		onUnknown: func() {
			s.version = 0
			b.doubts = append(b.doubts, doubt{session: s, newer: true, absent: true})
		},
	}
}

// set returns a command that creates a session if the model is below its quota. Otherwise it
// returns a SET that overwrites a random session.
func (b *model) set(random *rand.Rand) command {
	if b.vacant() > 0 {
		return b.login()
	}
	i := random.IntN(len(b.live))
	s := b.live[i]
	s.version++
	return command{
		kind: write,
		args: []string{"SET", b.values.key(s.id), b.values.value(s.id, s.version), "EX", b.seconds()},
		onReply: func(r testkit.Reply, at span) {
			b.checkStored(r, s)
			b.live[i] = b.touched(s, at)
		},
		onUnknown: func() { b.markInDoubt(i, doubt{newer: true}) },
	}
}

func (b *model) checkStored(r testkit.Reply, s session) {
	if string(r.Text) != "OK" {
		b.mismatch("SET of session %d returned %v", s.id, r)
	}
}

// get returns a GET command for a random session.
func (b *model) get(random *rand.Rand) command {
	if len(b.live) == 0 {
		return b.login()
	}
	i := random.IntN(len(b.live))
	return command{
		kind:    read,
		args:    []string{"GET", b.values.key(b.live[i].id)},
		onReply: func(r testkit.Reply, at span) { b.observe(i, r, at) },
	}
}

// mget returns an MGET command for a random range of sessions.
func (b *model) mget(random *rand.Rand) command {
	if len(b.live) == 0 {
		return b.login()
	}
	n := min(mgetKeys, len(b.live))
	first := random.IntN(len(b.live) - n + 1)
	args := []string{"MGET"}
	for _, s := range b.live[first : first+n] {
		args = append(args, b.values.key(s.id))
	}
	return command{kind: read, args: args, onReply: func(r testkit.Reply, at span) {
		if len(r.Elems) != n {
			b.mismatch("MGET of %d sessions returned %d values", n, len(r.Elems))
			return
		}
		// Iterate backward, because removing an expired session moves the last one into its
		// position.
		for i := n - 1; i >= 0; i-- {
			b.observe(first+i, r.Elems[i], at)
		}
	}}
}

// observe checks the result of reading live session i, and retires the session if its key is gone.
func (b *model) observe(i int, r testkit.Reply, at span) {
	b.checked++
	b.checkValue(b.live[i], r, at)
	if r.Null {
		b.end(i)
	}
}

// checkValue compares the value read from the server with the expected state of s.
func (b *model) checkValue(s session, r testkit.Reply, at span) {
	switch {
	case r.Null && !s.mayBeGone(at):
		b.mismatch("session %d is lost: version %d was acknowledged and had %v left to live", s.id, s.version, s.earliest-at.done)
	case !r.Null && s.mustBeGone(at):
		b.mismatch("session %d is readable %v after expiring", s.id, at.sent-s.latest)
	case !r.Null && !b.values.matches(r.Text, s.id, s.version):
		b.mismatch("version %d of session %d was acknowledged, but its key holds %s", s.version, s.id, b.values.describe(r.Text))
	}
}

// expire returns an EXPIRE command that renews the TTL of a random session.
func (b *model) expire(random *rand.Rand) command {
	if len(b.live) == 0 {
		return b.login()
	}
	i := random.IntN(len(b.live))
	return command{
		kind: write,
		args: []string{"EXPIRE", b.values.key(b.live[i].id), b.seconds()},
		onReply: func(r testkit.Reply, at span) {
			if b.existed(i, r, at) {
				b.live[i] = b.touched(b.live[i], at)
			} else {
				b.end(i)
			}
		},
		onUnknown: func() { b.markInDoubt(i, doubt{}) },
	}
}

// del returns a DEL command for a random session, simulating a logout.
func (b *model) del(random *rand.Rand) command {
	if len(b.live) == 0 {
		return b.login()
	}
	i := random.IntN(len(b.live))
	return command{
		kind: write,
		args: []string{"DEL", b.values.key(b.live[i].id)},
		onReply: func(r testkit.Reply, at span) {
			b.existed(i, r, at)
			b.end(i)
		},
		onUnknown: func() { b.markInDoubt(i, doubt{absent: true}) },
	}
}

// existed checks the integer reply to an EXPIRE or DEL and reports whether the key existed.
func (b *model) existed(i int, r testkit.Reply, at span) bool {
	s := b.live[i]
	b.checked++
	n := r.Int()
	switch {
	case n == 0 && !s.mayBeGone(at):
		b.mismatch("session %d is lost: a write did not find it with %v left to live", s.id, s.earliest-at.done)
	case n != 0 && s.mustBeGone(at):
		b.mismatch("session %d was found by a write %v after expiring", s.id, at.sent-s.latest)
	}
	return n != 0
}

// scan returns the next SCAN command in an ongoing scan of the keyspace.
func (b *model) scan(*rand.Rand) command {
	return command{
		kind: read,
		args: []string{"SCAN", b.cursor, "COUNT", scanCount},
		onReply: func(r testkit.Reply, _ span) {
			if len(r.Elems) != 2 {
				b.mismatch("SCAN returned %d elements", len(r.Elems))
				return
			}
			b.cursor = string(r.Elems[0].Text)
		},
	}
}
