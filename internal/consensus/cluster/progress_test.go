package cluster

import (
	"testing"

	"github.com/hashicorp/raft"
)

// A node gets its vote soon although it falls behind for a moment now and then, as every node does
// under load, and none while it cannot follow: behind returns how many beats ago the entries were
// committed that it has at a beat.
func TestVoteIsForNodesThatFollow(t *testing.T) {
	const rate, most = 1000, 2000 // entries in a beat; beats
	steady := func(lag int) func(int) int { return func(int) int { return lag } }
	stands := func(long, every int) func(int) int { // still, for so many beats of so many
		return func(b int) int { return max(0, b%every-every+long+1) }
	}
	for name, tc := range map[string]struct {
		behind func(beat int) int
		within int // beats; 0 if it never gets a vote
	}{
		"always up to date":               {steady(0), trialBeats},
		"late, but within the timeout":    {steady(lagBeats), trialBeats},
		"a short lag every second":        {stands(5, 12), trialBeats + 6},
		"one long lag at the start":       {func(b int) int { return max(0, 40-b) }, 40 + trialBeats},
		"always later than the timeout":   {steady(lagBeats + 1), 0},
		"nine tenths of the rate":         {func(b int) int { return 2*lagBeats + b/10 }, 0},
		"stands still half of the time":   {stands(10, 20), 0},
		"not in contact, whatever it has": {nil, 0},
	} {
		t.Run(name, func(t *testing.T) {
			var p peer
			var c goals
			got := 0
			for beat := 1; beat <= most && got == 0; beat++ {
				committed := uint64(beat+100) * rate
				if tc.behind != nil {
					p.matched(&raft.AppendEntriesRequest{Term: 1, PrevLogEntry: committed - uint64(tc.behind(beat))*rate})
				}
				p.tried(1, c.push(committed), tc.behind != nil)
				if p.follows() {
					got = beat
				}
			}
			if (got == 0) != (tc.within == 0) || got > tc.within {
				t.Errorf("it has a vote after %d beats, want %d", got, tc.within)
			}
		})
	}
}

// A new term begins the trial again: what was acknowledged before may have been cut off.
func TestTrialBeginsWithTheTerm(t *testing.T) {
	var p peer
	p.matched(&raft.AppendEntriesRequest{Term: 1, PrevLogEntry: 1})
	for range trialBeats {
		p.tried(1, 1, true)
	}
	if !p.follows() {
		t.Fatal("it does not follow")
	}
	if p.tried(2, 1, true); p.follows() {
		t.Error("it follows in a term in which it has acknowledged nothing")
	}
}
