package verify

import (
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

func TestDeliveryCheckerRejectsAnomalies(t *testing.T) {
	sent := []sentMessage{
		{"before", testkit.Done, millis(0, 1)},
		{"a", testkit.Done, millis(10, 11)},
		{"rejected", testkit.Rejected, millis(12, 13)},
		{"doubtful", testkit.Unknown, millis(14, 15)},
		{"b", testkit.Done, millis(20, 21)},
		{"c", testkit.Done, millis(30, 31)},
	}
	for ids, want := range map[string]string{
		"a b":                   "",
		"before a b c doubtful": "",
		"a c":                   `missed "b"`,
		"b c":                   `missed "a"`,
		"a b b":                 "twice",
		"b a":                   "after",
		"a rejected":            "no executed command",
		"a invented":            "no executed command",
	} {
		s := &messageStream{subscribed: millis(5, 5).end, ids: strings.Fields(ids)}
		wantAnomaly(t, ids, checkDeliveries(sent, []*messageStream{s}), want)
	}
}

func TestMessageOrderCheckerRejectsDivergence(t *testing.T) {
	for ids, want := range map[string]string{
		"b c d": "",
		"a c":   `after "a"`,
		"x b":   `before "b"`,
		"c b":   "opposite orders",
	} {
		streams := []*messageStream{{ids: []string{"a", "b", "c"}}, {ids: strings.Fields(ids)}}
		wantAnomaly(t, ids, checkMessageOrder(streams), want)
	}
}
