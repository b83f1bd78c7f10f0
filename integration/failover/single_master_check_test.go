package failover_test

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"
)

// span is a closed interval on the testkit.Now clock.
type span struct{ from, to time.Duration }

func (s span) String() string {
	return fmt.Sprintf("%.3f…%.3f s", s.from.Seconds(), s.to.Seconds())
}

// claim is a reply or event in which a node says which node is the master. Its span starts when the
// request was sent or, for an event, when the event was received.
type claim struct {
	by, master string // IDs of the reporting node and the reported master
	via        string
	span
}

// ack is an acknowledged increment of the shared counter.
type ack struct {
	node  string
	value int64
	span
}

// observations holds everything that the clients saw.
type observations struct {
	claims []claim
	acks   []ack
	// silent maps each node to the intervals in which it was suspended or fully partitioned.
	silent map[string][]span
	// leaving maps each node to the intervals in which it was handing over. A node forwards
	// commands during a handover, so its acknowledgments do not prove that it is master.
	leaving map[string][]span
}

// maxAckGap is shorter than any election. If a node acknowledges two writes within this interval,
// no other node was master in between.
const maxAckGap = 100 * time.Millisecond

// masterships returns, for each node, the intervals in which it was provably master. Such an
// interval lies between closely spaced, consecutive acknowledgments from that node, outside of any
// handover.
func (h *observations) masterships() map[string][]span {
	acks := slices.Clone(h.acks)
	slices.SortFunc(acks, func(a, b ack) int { return cmp.Compare(a.value, b.value) })
	known := map[string][]span{}
	for first := 0; first < len(acks); {
		last := first
		for next := last + 1; next < len(acks); next++ {
			a, b := &acks[last], &acks[next]
			if a.node != b.node || b.value != a.value+1 || b.from-a.to > maxAckGap || overlaps(h.leaving[b.node], b.span) {
				break
			}
			last = next
		}
		if run := (span{acks[first].to, acks[last].from}); run.from < run.to {
			known[acks[first].node] = append(known[acks[first].node], run)
		}
		first = last + 1
	}
	return known
}

// mergeSpans sorts the spans and merges those that overlap.
func mergeSpans(list []span) []span {
	list = slices.Clone(list)
	slices.SortFunc(list, func(a, b span) int { return cmp.Compare(a.from, b.from) })
	var out []span
	for _, s := range list {
		if n := len(out); n > 0 && s.from <= out[n-1].to {
			out[n-1].to = max(out[n-1].to, s.to)
			continue
		}
		out = append(out, s)
	}
	return out
}

// overlaps reports whether s overlaps any span in list.
func overlaps(list []span, s span) bool {
	return slices.ContainsFunc(list, func(k span) bool { return k.from <= s.to && s.from <= k.to })
}

// within reports whether a span in list contains s.
func within(list []span, s span) bool {
	return slices.ContainsFunc(list, func(k span) bool { return k.from < s.from && s.to < k.to })
}

// check returns the violations of P3: writes accepted by two masters, and claims that were false
// throughout their span. A claim about another node may be up to maxAge out of date. The checked
// result is the number of claims that the history had enough evidence to verify.
func (h *observations) check(maxAge time.Duration) (wrong []string, checked int) {
	wrong = h.splitBrain()
	known := h.masterships()
	ids := map[string]bool{}
	for _, c := range h.claims {
		ids[c.by], ids[c.master] = true, true
	}
	never := map[string][]span{} // intervals in which a node was provably not master
	var all []span
	for id := range ids {
		list := slices.Clone(h.silent[id])
		for other, spans := range known {
			if other != id {
				list = append(list, spans...)
			}
		}
		never[id] = mergeSpans(list)
		all = append(all, never[id]...)
	}
	all = mergeSpans(all)
	for _, c := range h.claims {
		must := c.span
		if c.by != c.master || c.via == "event" {
			must.from -= maxAge
		}
		if within(all, must) {
			checked++
		}
		if within(never[c.master], must) {
			wrong = append(wrong, fmt.Sprintf("%s reported at %v via %s that %s is master, but it was not master at any time in %v", c.by, c.span, c.via, c.master, must))
		}
	}
	return wrong, checked
}

// splitBrain returns evidence that two masters accepted writes: counter values that were
// acknowledged twice or out of real-time order.
func (h *observations) splitBrain() (wrong []string) {
	acks := slices.Clone(h.acks)
	slices.SortFunc(acks, func(a, b ack) int { return cmp.Compare(a.value, b.value) })
	latest := span{from: -1}
	for i, a := range acks {
		if i > 0 && a.value == acks[i-1].value {
			wrong = append(wrong, fmt.Sprintf("%s and %s both acknowledged value %d", acks[i-1].node, a.node, a.value))
		}
		if a.to < latest.from {
			wrong = append(wrong, fmt.Sprintf("%s acknowledged value %d before a lower value was requested", a.node, a.value))
		}
		latest.from = max(latest.from, a.from)
	}
	return wrong
}

// The P3 checker reports every violation and has no false positives.
func TestSingleMasterChecker(t *testing.T) {
	const ms = time.Millisecond
	at := func(from, to int) span { return span{time.Duration(from) * ms, time.Duration(to) * ms} }
	var acks []ack
	value := int64(0)
	write := func(node string, from, to int) { // one 4 ms write every 10 ms
		for ; from < to; from += 10 {
			value++
			acks = append(acks, ack{node, value, at(from, from+4)})
		}
	}
	write("a", 0, 1000)
	write("b", 2000, 4000)
	for name, tt := range map[string]struct {
		claims  []claim
		extra   []ack
		silent  map[string][]span
		leaving map[string][]span
		wrong   bool
	}{
		"self-claim while master":                 {claims: []claim{{"a", "a", "ROLE", at(500, 501)}}},
		"self-claim while the master is unknown":  {claims: []claim{{"c", "c", "ROLE", at(1500, 1501)}}},
		"self-claim with a delayed reply":         {claims: []claim{{"a", "a", "ROLE", at(900, 3000)}}},
		"self-claim while another node is master": {claims: []claim{{"a", "a", "ROLE", at(2100, 2101)}}, wrong: true},
		"self-claim during a handover": {
			claims: []claim{{"b", "b", "ROLE", at(900, 901)}}, leaving: map[string][]span{"a": {at(800, 1000)}},
		},
		"self-claim before a handover": {
			claims: []claim{{"b", "b", "ROLE", at(700, 701)}}, leaving: map[string][]span{"a": {at(800, 1000)}}, wrong: true,
		},
		"peer claim, recent enough": {claims: []claim{{"c", "a", "ROLE", at(2400, 2401)}}},
		"peer claim, stale":         {claims: []claim{{"c", "a", "ROLE", at(2600, 2601)}}, wrong: true},
		"event about self":          {claims: []claim{{"a", "a", "event", at(2400, 2400)}}},
		"event, stale":              {claims: []claim{{"c", "a", "event", at(2600, 2600)}}, wrong: true},
		"claim about a suspended node": {
			claims: []claim{{"c", "a", "ROLE", at(1700, 1701)}, {"c", "a", "ROLE", at(1300, 1301)}},
			silent: map[string][]span{"a": {at(1000, 1950)}}, wrong: true,
		},
		"claim about a silent, replaced node": {
			claims: []claim{{"c", "a", "ROLE", at(2300, 2301)}}, silent: map[string][]span{"a": {at(1000, 2100)}}, wrong: true,
		},
		"duplicate counter value":       {extra: []ack{{"c", 150, at(2500, 2501)}}, wrong: true},
		"old master keeps writing":      {extra: []ack{{"a", 101, at(2200, 2204)}}, wrong: true},
		"counter value from the future": {extra: []ack{{"a", 400, at(10, 14)}}, wrong: true},
		"gap from a write in doubt":     {extra: []ack{{"b", 302, at(4100, 4104)}}},
	} {
		h := observations{claims: tt.claims, acks: append(slices.Clone(acks), tt.extra...), silent: tt.silent, leaving: tt.leaving}
		if wrong, _ := h.check(500 * ms); (len(wrong) > 0) != tt.wrong {
			t.Errorf("%s: violations = %q, violations expected = %t", name, wrong, tt.wrong)
		}
	}
}
