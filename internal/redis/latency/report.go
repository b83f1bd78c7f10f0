package latency

import (
	"fmt"
	"strings"
	"time"
)

// Latency events that the node records in addition to the command events.
const (
	EventLogSync      = "log-sync"
	EventSnapshot     = "snapshot"
	EventConfirmation = "confirmation"
	EventNoMaster     = "no-master"
	EventHandover     = "handover"
)

type advice struct{ event, meaning, remedy string }

var eventAdvice = []advice{
	{
		"command", "a command took a long time from request to reply",
		"Run SLOWLOG GET to see which commands were slow and whether they spent the time running or waiting. Process less data per command: use SCAN instead of KEYS, and ranges instead of whole collections.",
	},
	{
		"fast-command", "a normally fast command was slow",
		"The delay was probably not caused by the command itself. Check the other latency events, the CPU load, and any long-running commands.",
	},
	{
		EventLogSync, "writing and syncing the local Raft log was slow",
		"The disk is slow or busy. Put the data directory on a dedicated local SSD, and check for other processes that write to it. The master waits only for the fastest quorum, so one slow disk out of three is harmless unless it belongs to the master.",
	},
	{
		EventSnapshot, "a snapshot was written",
		"Snapshots do not block commands. If commands are slow while snapshots are being written, the disk or the CPU is overloaded.",
	},
	{
		EventConfirmation, "reads were delayed while the master confirmed its leadership with the other nodes",
		`A peer or the network between the nodes is slow. Reads avoid this round trip while the master holds a lease, so check the lease field of RAFT STATUS.`,
	},
	{
		EventNoMaster, "clients had to wait because this node knew of no master",
		"See this node's log for why the master changed. Check whether any node was killed, starved of CPU, or cut off from the network.",
	},
	{
		EventHandover, "clients waited during a planned handover to another node",
		"No action is needed if the pauses are shorter than a second.",
	},
}

// Report analyzes the recorded spikes and suggests remedies, for LATENCY DOCTOR.
func (e *Events) Report() string {
	names := e.Names()
	threshold := e.Threshold()
	switch {
	case len(names) == 0 && threshold == 0:
		return "Latency monitoring is disabled. Use CONFIG SET latency-monitor-threshold 100 to record spikes of 100 ms or more.\n"
	case len(names) == 0:
		return fmt.Sprintf("No latency spike of %d ms or more was recorded.\n", threshold.Milliseconds())
	}
	var text strings.Builder
	for i, name := range names {
		samples, worst := e.History(name)
		if len(samples) == 0 {
			continue // the event was reset concurrently
		}
		sum, last := time.Duration(0), samples[len(samples)-1]
		for _, s := range samples {
			sum += s.Took
		}
		fmt.Fprintf(&text, "%d. %s: %d spikes, average %d ms, maximum %d ms, latest at %s.\n",
			i+1, name, len(samples), (sum / time.Duration(len(samples))).Milliseconds(), worst.Milliseconds(), time.Unix(last.Second, 0).UTC().Format(time.RFC3339))
		for _, a := range eventAdvice {
			if a.event == name {
				fmt.Fprintf(&text, "   Meaning: %s.\n   %s\n", a.meaning, a.remedy)
			}
		}
	}
	return text.String()
}
