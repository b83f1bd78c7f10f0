package respserver

import (
	"fmt"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/redis/latency"
)

// Events that a node notes, beside those of commands.
const (
	DelayLog      = "log-sync"
	DelaySnapshot = "snapshot"
	DelayConfirm  = "confirmation"
	DelayMaster   = "no-master"
	DelayHandover = "handover"
)

// advice says what an event is, and what to do about it.
type advice struct{ event, means, todo string }

var advices = []advice{
	{
		"command", "a command took long, from when the node had read it to its reply",
		"SLOWLOG GET shows which commands these are, and whether they ran or waited. Let large ones read or change less at a time: SCAN instead of KEYS, ranges instead of whole collections.",
	},
	{
		"fast-command", "a command took long that has little to do",
		"It has waited for something else. Look at the other events, at the load of the processors, and at commands that run for long.",
	},
	{
		DelayLog, "a write to this node's log took long, the sync to the disk included",
		"The disk is slow or busy. Give the data directory a local SSD of its own, and look for other programs that write to it. The master waits for the fastest majority, so one slow disk of three does no harm unless it is the master's.",
	},
	{
		DelaySnapshot, "a snapshot was written",
		"Commands go on meanwhile. Only if they are slow at the same times, the disk or the processors are too busy.",
	},
	{
		DelayConfirm, "other nodes took long to confirm this one as master, which reads wait for",
		"The network between the nodes, or one of them, is slow. With read-mode lease most reads need no message to the others.",
	},
	{
		DelayMaster, "this node knew no master, so clients had to wait",
		"The log of the node says why the master has changed. Look whether a node was killed, had no processor time, or lost its network.",
	},
	{
		DelayHandover, "clients waited while another node took over as planned",
		"It needs no attention below a second.",
	},
}

// diagnose explains delays to an operator.
func diagnose(delays *latency.Events) string {
	names := delays.Names()
	threshold := delays.Threshold()
	switch {
	case len(names) == 0 && threshold == 0:
		return "Delays are not recorded. CONFIG SET latency-monitor-threshold 100 records those of 100 ms and more.\n"
	case len(names) == 0:
		return fmt.Sprintf("No delay of %d ms or more was recorded.\n", threshold.Milliseconds())
	}
	var text strings.Builder
	for i, name := range names {
		samples, worst := delays.History(name)
		if len(samples) == 0 {
			continue // it was reset at this moment
		}
		sum, last := time.Duration(0), samples[len(samples)-1]
		for _, s := range samples {
			sum += s.Took
		}
		fmt.Fprintf(&text, "%d. %s: %d delays, %d ms on average, the longest %d ms, the last one at %s.\n",
			i+1, name, len(samples), (sum / time.Duration(len(samples))).Milliseconds(), worst.Milliseconds(), time.Unix(last.Second, 0).UTC().Format(time.RFC3339))
		for _, a := range advices {
			if a.event == name {
				fmt.Fprintf(&text, "   This means: %s.\n   %s\n", a.means, a.todo)
			}
		}
	}
	return text.String()
}
