package sessions

import (
	"math/rand/v2"
	"time"
)

// schedule generates the send times of one connection's commands. The times do not depend on the
// server's replies, so commands that queue up behind a stall have their wait counted as latency.
// This avoids coordinated omission.
//
// Time is divided into slots of one command each, and each command is scheduled at a random offset
// within its slot. The rate is therefore exact, while the combined traffic is as irregular as that
// of independent users.
type schedule struct {
	slot   time.Duration
	left   int           // commands remaining
	begin  time.Duration // start of the next slot, relative to the start of the run
	random *rand.Rand
}

// newSchedule returns the schedule of connection i. The schedules of all connections add up to
// exactly rate × duration commands.
func newSchedule(o Options, i int, random *rand.Rand) *schedule {
	total := totalCommands(o)
	n := total / o.Connections
	if i < total%o.Connections {
		n++
	}
	return &schedule{
		slot: time.Duration(float64(time.Second) * float64(o.Connections) / float64(o.Rate)),
		left: n, random: random,
	}
}

// totalCommands returns the number of commands in the run.
func totalCommands(o Options) int { return int(float64(o.Rate) * o.Duration.Seconds()) }

// next returns the send time of the next command, relative to the start of the run. It returns
// false when the schedule is exhausted.
func (s *schedule) next() (time.Duration, bool) {
	if s.left == 0 {
		return 0, false
	}
	s.left--
	due := s.begin + time.Duration(s.random.Int64N(int64(s.slot)))
	s.begin += s.slot
	return due, true
}
