package raftnode

import (
	"fmt"
	"testing"

	"github.com/holdfast/holdfast/internal/consensus/host"
	"github.com/holdfast/holdfast/internal/consensus/lineage"
	"github.com/holdfast/holdfast/internal/consensus/roster"
)

// P1, P3: a takeover needs proof that the node has all committed entries and no rival.
func TestPlanTakeover(t *testing.T) {
	const configuration = 7
	voter := roster.Member{Voter: true}
	kinds := map[rune]surveyedMember{
		'V': {Member: voter, report: &lineage.Report{Term: 3, Configuration: configuration}},
		'A': {Member: voter, report: &lineage.Report{Term: 3, Configuration: configuration, Last: host.Position{Index: 1}}},
		'R': {Member: voter, report: &lineage.Report{Term: 1, Reverted: true}},
		'E': {Member: voter, empty: true},
		'D': {Member: voter},
		'l': {wantsVote: true, report: &lineage.Report{Term: 4, Configuration: configuration}},
		'p': {wantsVote: true, report: &lineage.Report{Term: 4, Configuration: configuration + 1}},
		'c': {wantsVote: true, report: &lineage.Report{Term: 4, JoinIndex: configuration}},
		'r': {report: &lineage.Report{Term: 4, Configuration: configuration}},
		'd': {},
	}

	for _, tt := range []struct {
		name, members string
		want          string // the node that acts and its plan
	}{
		{"empty voter", "VEl", "n1 {n2 n3 5}"},
		{"reverted voter", "RVl", "n2 {n1 n3 5}"},
		{"equal logs", "VVEEl", "n1 {n3 n5 5}"},
		{"one log is ahead", "VAEEl", "n2 {n3 n5 5}"},
		{"voter is down", "VDl", ""},
		{"another learner is down", "VEld", ""},
		{"quorum is intact", "VVEl", ""},
		{"quorum is lost", "VEEll", ""},
		{"learner has been promoted", "VEp", ""},
		{"learner is still copying", "VEc", ""},
		{"read replica", "VEr", ""},
	} {
		var members []surveyedMember
		for i, kind := range tt.members {
			m := kinds[kind]
			m.ID = fmt.Sprint("n", i+1)
			members = append(members, m)
		}

		got := ""
		for _, m := range members {
			if plan, ok := planTakeover(m.ID, configuration, members); ok {
				got += fmt.Sprint(m.ID, " ", plan)
			}
		}
		if got != tt.want {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
}
