package reconfig

import (
	"fmt"
	"slices"
	"testing"

	"github.com/holdfast/holdfast/internal/consensus/roster"
)

// memberStates lists the states that a member can be in, as the leader sees it.
var memberStates = []observation{
	{Member: roster.Member{Voter: true}, candidate: true},
	{Member: roster.Member{Voter: true}, missed: deadSamples - 1},
	{Member: roster.Member{Voter: true}, missed: deadSamples},
	{Member: roster.Member{Voter: true}, missed: 100 * deadSamples},
	{candidate: true},
	{}, // lagging, or a read replica
	{missed: 100 * deadSamples},
}

// everyCluster calls f with each cluster that has up to more members in addition to the given ones.
func everyCluster(members []observation, more int, f func([]observation)) {
	f(slices.Clone(members))
	if more == 0 {
		return
	}
	for _, m := range memberStates {
		m.ID = fmt.Sprint("n", len(members)+1)
		everyCluster(append(members, m), more-1, f)
	}
}

// tolerance returns the number of voters, and how many more of them may fail.
func tolerance(members []observation) (voters, failures int) {
	running := 0
	for _, m := range members {
		if m.Voter {
			voters++
			if m.missed == 0 {
				running++
			}
		}
	}
	return voters, running - (voters/2 + 1)
}

// From every state of up to six members, autopilot takes only safe steps, and ends with no
// candidate that could take a vacant seat or a dead voter's, and no dead voter to spare.
func TestAutopilotIsSafeAndConverges(t *testing.T) {
	leader := observation{Member: roster.Member{ID: "n1", Voter: true}}
	for expected := range 7 {
		everyCluster([]observation{leader}, 5, func(members []observation) {
			for s := nextStep(members, expected); s != (step{}); s = nextStep(members, expected) {
				members = checkStep(t, members, expected, s)
			}
			for _, m := range members {
				if mayPromote(m, members, expected) || mayRemove(m, members, expected) {
					t.Fatalf("expecting %d voters, autopilot ignores %s in %+v", expected, m.ID, members)
				}
			}
		})
	}
}

func waitsForSeat(m observation) bool { return !m.Voter && m.candidate }

func mayPromote(m observation, members []observation, expected int) bool {
	voters, _ := tolerance(members)
	return waitsForSeat(m) && (expected == 0 || voters+1 <= expected)
}

// mayRemove reports whether m is a dead voter without which all seats can be filled.
func mayRemove(m observation, members []observation, expected int) bool {
	available, _ := tolerance(members)
	if slices.ContainsFunc(members, waitsForSeat) {
		available++
	}
	return m.Voter && m.missed >= deadSamples && expected > 0 && available-1 >= expected
}

// checkStep returns the members after a step, and fails the test if the step is not allowed.
func checkStep(t *testing.T, before []observation, expected int, s step) []observation {
	t.Helper()
	_, failures := tolerance(before)
	i := slices.IndexFunc(before, func(m observation) bool { return m.ID == s.promote+s.remove })
	m, after := before[i], slices.Clone(before)
	allowed := mayPromote(m, before, expected)
	if after[i].Voter = true; s.remove != "" {
		after = slices.Delete(after, i, i+1)
		allowed = mayRemove(m, before, expected)
	}
	if _, left := tolerance(after); !allowed || left < failures {
		t.Fatalf("expecting %d voters, autopilot takes step %+v in %+v", expected, s, before)
	}
	return after
}

func TestLongestUnreachableVoterIsRemoved(t *testing.T) {
	var members []observation
	for i, missed := range []int{0, deadSamples, 2 * deadSamples, 0, 0, 0} {
		members = append(members, observation{Member: roster.Member{ID: fmt.Sprint("n", i+1), Voter: true}, missed: missed})
	}
	if got := nextStep(members, 5); got != (step{remove: "n3"}) {
		t.Errorf("got %+v", got)
	}
}
