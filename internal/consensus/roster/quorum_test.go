package roster

import "testing"

func TestQuorumNeedsEveryActiveConfiguration(t *testing.T) {
	abc := Configuration{Index: 1, mask: 0b111, Voters: make([]string, 3)}
	abcde := Configuration{Index: 9, mask: 0b11111, Voters: make([]string, 5)}
	other := Configuration{Index: 12, mask: 0b11011, Voters: make([]string, 4)}
	q := (*Quorum)(nil).with(abc, 0)
	for acks, want := range map[uint64]bool{0: false, 0b1: false, 0b11: true, 0b101: true, 0b11000: false} {
		if q.Met(acks) != want {
			t.Errorf("three voters, acks %b: %v", acks, !want)
		}
	}
	both := q.with(abcde, 5) // not committed yet
	for acks, want := range map[uint64]bool{0b111: true, 0b11: false, 0b11001: false, 0b11011: true} {
		if both.Met(acks) != want {
			t.Errorf("in transition, acks %b: %v", acks, !want)
		}
	}
	if later := both.with(other, 9); len(later.sets) != 2 || later.sets[0].Index != 9 {
		t.Errorf("after the commit: %+v", later.sets)
	}
	if got := both.with(abc, 5); len(got.sets) != 1 || got.sets[0].Index != 1 {
		t.Errorf("after truncating the new configuration: %+v", got.sets)
	}
	if (*Quorum)(nil).Met(0b111) {
		t.Error("met without any configuration")
	}
	// A voter without a known address never responds.
	unknown := (*Quorum)(nil).with(Configuration{Index: 1, mask: 0b1, Voters: make([]string, 2)}, 1)
	if unknown.Met(0b1) {
		t.Error("one of two voters counted as a quorum")
	}
}
