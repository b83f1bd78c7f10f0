package sessions

import (
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

// checks returns the read commands that verify the entire model against the server. They must run
// after the load has finished, when no write is in flight.
func (b *model) checks() []command {
	var list []command
	for _, s := range b.live {
		list = append(list, b.checkLive(s), b.checkTTL(s))
	}
	for _, d := range b.doubts {
		list = append(list, b.checkDoubt(d))
	}
	for ids := b.ended; len(ids) > 0; {
		n := min(len(ids), batchSize)
		list = append(list, b.checkEnded(ids[:n]))
		ids = ids[n:]
	}
	return list
}

func (b *model) checkLive(s session) command {
	return b.check([]string{"GET", b.values.key(s.id)}, func(r testkit.Reply, at span) { b.checkValue(s, r, at) })
}

// checkTTL returns a read command that detects a lost EXPIRE.
func (b *model) checkTTL(s session) command {
	return b.check([]string{"PTTL", b.values.key(s.id)}, func(r testkit.Reply, at span) {
		const missing, noTTL = -2, -1
		left := time.Duration(r.Int()) * time.Millisecond
		switch {
		case r.Int() == missing:
			if !s.mayBeGone(at) {
				b.mismatch("session %d is lost: key does not exist", s.id)
			}
		case r.Int() == noTTL:
			b.mismatch("session %d has lost its TTL", s.id)
		case at.done+left < s.earliest-slack:
			b.mismatch("session %d expires %v earlier than acknowledged", s.id, s.earliest-at.done-left)
		case at.sent+left > s.latest+slack:
			b.mismatch("session %d expires %v later than requested", s.id, at.sent+left-s.latest)
		}
	})
}

func (b *model) checkDoubt(d doubt) command {
	return b.check([]string{"GET", b.values.key(d.id)}, func(r testkit.Reply, at span) {
		switch {
		case r.Null:
			if !d.absent && !d.mayBeGone(at) {
				b.mismatch("session %d is lost: version %d was acknowledged before a write of unknown outcome", d.id, d.version)
			}
		case d.version > 0 && b.values.matches(r.Text, d.id, d.version):
		case d.newer && b.values.matches(r.Text, d.id, d.version+1):
		default:
			b.mismatch("session %d should have version %d or the result of its in-doubt write, but its key holds %s", d.id, d.version, b.values.describe(r.Text))
		}
	})
}

func (b *model) checkEnded(ids []int) command {
	args := []string{"MGET"}
	for _, id := range ids {
		args = append(args, b.values.key(id))
	}
	return b.check(args, func(r testkit.Reply, _ span) {
		if len(r.Elems) != len(ids) {
			b.mismatch("MGET of %d keys returned %d values", len(ids), len(r.Elems))
			return
		}
		for i, e := range r.Elems {
			if !e.Null {
				b.mismatch("session %d reappeared after being deleted or expiring: %s", ids[i], b.values.describe(e.Text))
			}
		}
	})
}

// check returns a read command that passes its reply to verify and increments b.checked.
func (b *model) check(args []string, verify func(r testkit.Reply, at span)) command {
	return command{kind: read, args: args, onReply: func(r testkit.Reply, at span) {
		b.checked++
		verify(r, at)
	}}
}
