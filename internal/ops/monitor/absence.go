package monitor

import (
	"time"

	"github.com/holdfast/holdfast/internal/consensus/cluster"
	"github.com/holdfast/holdfast/internal/redis/latency"
	"github.com/holdfast/holdfast/respserver"
)

// absence measures how long there is no master, as this node sees it: from the last sign of one to the next
// master, or to the return of the same one. It belongs to the goroutine of roles.run.
type absence struct {
	master string        // the last one, "" before the first
	seen   time.Duration // clock.Boot of its last sign
	absent bool          // no master is known since then
}

// look notes the end of an absence.
func (a *absence) look(v *cluster.View, now time.Duration, delays *latency.Events) {
	if v.Leader == "" {
		a.absent = true
		return
	}
	sign := now
	if p := v.Peer(v.Leader); p != nil {
		sign -= p.Age
	}
	if a.master != "" && (a.absent || a.master != v.Leader) {
		delays.Note(respserver.DelayMaster, now-a.seen)
	}
	a.master, a.seen, a.absent = v.Leader, sign, false
}
