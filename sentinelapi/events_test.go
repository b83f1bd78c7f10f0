package sentinelapi_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/sentinelapi"
)

// recordedView returns a view of the cluster with Recorded set, after applying an optional change.
func recordedView(change func(v *sentinelapi.View)) sentinelapi.View {
	v := setup()
	v.Recorded, v.Term, v.Quorum = true, 4, 2
	for i := range v.Nodes {
		v.Nodes[i].Process = uint64(10 + i)
	}
	if change != nil {
		change(&v)
	}
	return v
}

// elect makes n2 the master in the next term.
func elect(v *sentinelapi.View) { v.Master, v.Term = "n2", 5 }

// named formats an instance as in event payloads, given the current master.
func named(kind string, node, master int) string {
	tail := fmt.Sprintf(" @ mymaster 127.0.0.1 %d", 17100+master)
	if kind == "slave" {
		return fmt.Sprintf("slave 127.0.0.1:%d 127.0.0.1 %d", 17100+node, 17100+node) + tail
	}
	return fmt.Sprintf("sentinel %s 127.0.0.1 %d", strings.Repeat(fmt.Sprint(node), 40), 17200+node) + tail
}

// P8: Diff returns Sentinel's events for node changes and failovers, and lists all replicas
// immediately after +switch-master.
func TestDiffReportsNodeChanges(t *testing.T) {
	down := func(v *sentinelapi.View) { v.Nodes[2].Down = true }
	crashed := func(v *sentinelapi.View) {
		elect(v)
		v.Nodes[0].Down, v.Nodes[0].Deposed = true, true
	}
	handed := []string{
		"+new-epoch 5", "+try-failover master mymaster 127.0.0.1 17101", "+elected-leader master mymaster 127.0.0.1 17101",
		"+selected-slave " + named("slave", 2, 1), "-role-change " + named("slave", 2, 1) + " new reported role is master",
		"+promoted-slave " + named("slave", 2, 1), "+slave-reconf-done " + named("slave", 3, 1),
		"+failover-end master mymaster 127.0.0.1 17101", "+switch-master mymaster 127.0.0.1 17101 127.0.0.1 17102",
		"+slave " + named("slave", 3, 2), "+slave " + named("slave", 1, 2),
		"switch-master mymaster 127.0.0.1 17101 127.0.0.1 17102", "failover-end master mymaster 127.0.0.1 17101", "selected-slave " + named("slave", 2, 1),
	}
	converted := []string{"+convert-to-slave " + named("slave", 1, 2), "+role-change " + named("slave", 1, 2) + " new reported role is slave"}
	crash := slices.Concat([]string{"+sdown master mymaster 127.0.0.1 17101", "+sdown " + named("sentinel", 1, 1), "+odown master mymaster 127.0.0.1 17101 #quorum 2/2"},
		handed[:7], []string{"-odown master mymaster 127.0.0.1 17101"}, handed[7:], []string{"+sdown " + named("slave", 1, 2)})
	for name, tt := range map[string]struct {
		prev, next sentinelapi.View
		want       []string
	}{
		"nothing":              {recordedView(nil), recordedView(nil), nil},
		"another term":         {recordedView(nil), recordedView(func(v *sentinelapi.View) { v.Term = 9 }), nil},
		"a replica fails":      {recordedView(nil), recordedView(down), []string{"+sdown " + named("slave", 3, 1), "+sdown " + named("sentinel", 3, 1)}},
		"it stays down":        {recordedView(down), recordedView(down), nil},
		"it comes back":        {recordedView(down), recordedView(nil), []string{"-sdown " + named("slave", 3, 1), "-sdown " + named("sentinel", 3, 1)}},
		"the master is marked": {recordedView(nil), recordedView(func(v *sentinelapi.View) { v.Nodes[0].Down = true }), nil},
		"it restarts": {recordedView(down), recordedView(func(v *sentinelapi.View) { v.Nodes[2].Process = 99 }), []string{
			"+reboot " + named("slave", 3, 1), "-sdown " + named("slave", 3, 1), "-sdown " + named("sentinel", 3, 1),
		}},
		"first contact":          {recordedView(func(v *sentinelapi.View) { v.Nodes[2].Process = 0 }), recordedView(nil), nil},
		"the master is rebooted": {recordedView(nil), recordedView(func(v *sentinelapi.View) { v.Nodes[0].Process = 99 }), []string{"+reboot master mymaster 127.0.0.1 17101"}},
		"a handover":             {recordedView(nil), recordedView(elect), slices.Concat(handed, converted)},
		"a crash":                {recordedView(nil), recordedView(crashed), crash},
		"the old master returns": {recordedView(crashed), recordedView(elect), slices.Concat(
			[]string{"-sdown " + named("slave", 1, 2), "-sdown " + named("sentinel", 1, 2)}, converted)},
		"a Sentinel port moves": {recordedView(nil), recordedView(func(v *sentinelapi.View) { v.Nodes[2].Sentinel.Port = 5 }), []string{
			"+sentinel-address-switch master mymaster 127.0.0.1 17101 ip 127.0.0.1 port 5 for " + strings.Repeat("3", 40),
			"+sentinel sentinel " + strings.Repeat("3", 40) + " 127.0.0.1 5 @ mymaster 127.0.0.1 17101",
		}},
		"a node leaves": {recordedView(nil), recordedView(func(v *sentinelapi.View) { v.Nodes = v.Nodes[:2] }), []string{
			"+sdown " + named("slave", 3, 1), "+sdown " + named("sentinel", 3, 1), "+reset-master master mymaster 127.0.0.1 17101",
			"+slave " + named("slave", 2, 1), "+sentinel " + named("sentinel", 1, 1), "+sentinel " + named("sentinel", 2, 1),
		}},
		"a failed node leaves": {recordedView(down), recordedView(func(v *sentinelapi.View) { v.Nodes = v.Nodes[:2] }), []string{
			"+reset-master master mymaster 127.0.0.1 17101",
			"+slave " + named("slave", 2, 1), "+sentinel " + named("sentinel", 1, 1), "+sentinel " + named("sentinel", 2, 1),
		}},
	} {
		var got []string
		for _, m := range sentinelapi.Diff(tt.prev, tt.next) {
			got = append(got, m.Channel+" "+m.Payload)
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("%s:\n%s\nwant\n%s", name, strings.Join(got, "\n"), strings.Join(tt.want, "\n"))
		}
	}
}

// P8: for any sequence of views, each +switch-master is followed by one +slave per replica, and the
// events agree with the views about which nodes are down.
func TestDiffsAreConsistent(t *testing.T) {
	prev, down := recordedView(nil), map[string]bool{}
	for i := range 200 {
		next := recordedView(func(v *sentinelapi.View) {
			v.Term = uint64(5 + i)
			v.Master = fmt.Sprint("n", 1+i*i%3)
			for k := range v.Nodes {
				v.Nodes[k].Down = i>>k&1 == 1
				v.Nodes[k].Process = uint64(i / (k + 3))
			}
		})
		list := sentinelapi.Diff(prev, next)
		for k, m := range list {
			parts := strings.Fields(m.Payload)
			switch {
			case m.Channel == "+switch-master":
				for _, s := range list[k+1 : k+3] {
					if s.Channel != "+slave" || !strings.HasSuffix(s.Payload, parts[3]+" "+parts[4]) {
						t.Fatalf("%d: %v follows %v", i, s, m)
					}
				}
			case m.Channel == "+sdown" && parts[0] == "sentinel", m.Channel == "-sdown" && parts[0] == "sentinel":
				if down[parts[1]] == (m.Channel == "+sdown") {
					t.Fatalf("%d: %v is repeated", i, m)
				}
				down[parts[1]] = m.Channel == "+sdown"
			}
		}
		for _, n := range next.Nodes {
			if want := n.Down && n.ID != next.Master; down[n.RunID] != want {
				t.Fatalf("step %d: %s has down=%t in the view but %t according to the events", i, n.ID, want, down[n.RunID])
			}
		}
		prev = next
	}
}
