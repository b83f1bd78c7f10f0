package monitor

import (
	"time"

	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/redis/latency"
)

// absence measures how long this node is without a master, from its last contact with the old
// master until it learns of the next one.
type absence struct {
	master string        // the last master, or ""
	seen   time.Duration // clock.Boot time of the last contact with that master
	absent bool          // whether there has been no known master since then
}

// observe records a latency event at the end of each period without a master.
func (a *absence) observe(v *raftnode.View, now time.Duration, delays *latency.Events) {
	if v.Leader == "" {
		a.absent = true
		return
	}
	lastContact := now
	if p := v.Peer(v.Leader); p != nil {
		lastContact -= p.Age
	}
	if a.master != "" && (a.absent || a.master != v.Leader) {
		delays.Record(latency.EventNoMaster, now-a.seen)
	}
	a.master, a.seen, a.absent = v.Leader, lastContact, false
}
