package monitor

import (
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/redis/latency"
)

// A period without a master starts at the last contact with the old master and is recorded when it
// ends.
func TestAbsenceStartsAtLastContact(t *testing.T) {
	const ms = time.Millisecond
	delays := latency.NewEvents(func() int64 { return 1 })
	delays.SetThreshold(100 * ms)
	var a absence
	for _, at := range []struct {
		now, age time.Duration
		master   string
		longest  time.Duration // longest period recorded so far
	}{
		{now: 1000 * ms, master: ""}, // startup
		{now: 1500 * ms, master: "n2", age: 10 * ms},
		{now: 2000 * ms, master: "n2", age: 10 * ms},
		{now: 2100 * ms, master: "n2", age: 110 * ms}, // last contact at 1990 ms
		{now: 2300 * ms, master: ""},
		{now: 2400 * ms, master: "n3", longest: 410 * ms},
		{now: 2450 * ms, master: "n2", age: 5 * ms, longest: 410 * ms}, // a handover
	} {
		v := raftnode.View{Leader: at.master, Peers: []raftnode.PeerView{{ID: at.master, Age: at.age}}}
		a.observe(&v, at.now, delays)
		if _, longest := delays.History(latency.EventNoMaster); longest != at.longest {
			t.Errorf("at %v: %v, want %v", at.now, longest, at.longest)
		}
	}
}

// A node warns once a minute while there is no master. The time before it joined a cluster does not
// count, because a new node is expected to wait for its peers.
func TestNoMasterWarningIgnoresTimeBeforeJoin(t *testing.T) {
	const start = time.Hour
	var a alarm
	for _, at := range []struct {
		now     time.Duration // time since startup; no master is ever known
		cluster string
		warn    bool
	}{
		{now: 6 * time.Second},
		{now: 60 * time.Second},
		{now: 61 * time.Second, cluster: "c"},
		{now: 64 * time.Second, cluster: "c"},
		{now: 66 * time.Second, cluster: "c", warn: true},
		{now: 100 * time.Second, cluster: "c"},
		{now: 127 * time.Second, cluster: "c", warn: true},
	} {
		if warn := a.shouldWarn(&raftnode.View{Cluster: at.cluster}, at.now, start+at.now); warn != at.warn {
			t.Errorf("after %v in cluster %q: %v", at.now, at.cluster, warn)
		}
	}
}
