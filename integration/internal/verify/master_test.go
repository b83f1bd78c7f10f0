package verify

import (
	"testing"
	"time"
)

// failoverHistory returns a history in which a is the master from 0 to 1 s and b from 2 to 9 s.
func failoverHistory() (h *masterHistory, a, b Node) {
	h, a, b = new(masterHistory), Node{ID: "a", Data: "a:1"}, Node{ID: "b", Data: "b:1"}
	h.confirm(a, 1, millis(0, 1))
	h.confirm(a, 1, millis(1000, 1001))
	h.confirm(b, 2, millis(1999, 2000))
	h.confirm(b, 2, millis(9000, 9001))
	return h, a, b
}

func TestMasterCheckerRejectsFalseClaims(t *testing.T) {
	h, a, b := failoverHistory()
	c := Node{ID: "c", Data: "c:1"}
	for name, tt := range map[string]struct {
		claim masterClaim
		want  string
	}{
		"current master":          {masterClaim{b, b.Data, "ROLE", millis(3000, 3001)}, ""},
		"deposed master":          {masterClaim{a, a.Data, "ROLE", millis(2100, 2101)}, "master of term 2"},
		"delayed reply":           {masterClaim{a, a.Data, "ROLE", millis(900, 5000)}, ""},
		"future master":           {masterClaim{c, b.Data, "ROLE", millis(800, 801)}, "master of term 1"},
		"slightly outdated claim": {masterClaim{c, a.Data, "ROLE", millis(2400, 2401)}, ""},
		"outdated claim":          {masterClaim{c, a.Data, "ROLE", millis(2600, 2601)}, "master of term 2"},
	} {
		h.claims = []masterClaim{tt.claim}
		anomalies, _ := h.checkClaims(500 * time.Millisecond)
		wantAnomaly(t, name, anomalies, tt.want)
	}
}

func TestMasterCheckerRejectsPrematureSwitches(t *testing.T) {
	h, _, b := failoverHistory()
	h.disputes = []switchDispute{{"c", b.Data, "READONLY", 2, millis(1500, 1501)}}
	wantAnomaly(t, "before the tenure", h.checkSwitches(), "READONLY")
	h.confirm(b, 0, millis(0, 0))
	wantAnomaly(t, "possibly about an earlier tenure", h.checkSwitches(), "")

	h, _, b = failoverHistory()
	h.disputes = []switchDispute{{"c", b.Data, "READONLY", 2, millis(9500, 9501)}}
	wantAnomaly(t, "after the tenure", h.checkSwitches(), "")
}

func TestMasterCheckerRejectsSplitBrain(t *testing.T) {
	for name, tt := range map[string]struct {
		other increment
		want  string
	}{
		"later":        {increment{"b", 6, millis(30, 40)}, ""},
		"concurrent":   {increment{"b", 4, millis(15, 40)}, ""},
		"same value":   {increment{"b", 5, millis(15, 40)}, "5 on b"},
		"out of order": {increment{"b", 4, millis(30, 40)}, "4 on b"},
	} {
		wantAnomaly(t, name, checkIncrements([]increment{{"a", 5, millis(10, 20)}, tt.other}), tt.want)
	}
}
