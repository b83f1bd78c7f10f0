package respserver

import (
	"fmt"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/redis/latency"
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
		"SLOWLOG GET shows the slow commands and whether they were running or waiting. Process less data per command: use SCAN instead of KEYS, and ranges instead of whole collections.",
	},
	{
		"fast-command", "a normally fast command was slow",
		"The command was waiting for something else. Check the other events, the CPU load, and any long-running commands.",
	},
	{
		EventLogSync, "a write to the local log was slow, including its fsync",
		"The disk is slow or busy. Put the data directory on a dedicated local SSD, and check for other processes that write to it. The master waits only for the fastest quorum, so one slow disk out of three is harmless unless it belongs to the master.",
	},
	{
		EventSnapshot, "a snapshot was written",
		"Snapshots do not block commands. If commands are slow while snapshots are being written, the disk or the CPU is overloaded.",
	},
	{
		EventConfirmation, "leadership confirmation was slow, which delays reads",
		`A peer or the network between the nodes is slow. If read-mode is set to "lease", most reads need no round trip to other nodes.`,
	},
	{
		EventNoMaster, "no master was known, so clients had to wait",
		"The node's log shows why the master changed. Check whether a node was killed, starved of CPU, or cut off from the network.",
	},
	{
		EventHandover, "clients waited during a planned handover to another node",
		"Pauses shorter than a second need no action.",
	},
}

func latencyReport(events *latency.Events) string {
	names := events.Names()
	threshold := events.Threshold()
	switch {
	case len(names) == 0 && threshold == 0:
		return "Latency monitoring is disabled. Use CONFIG SET latency-monitor-threshold 100 to record spikes of 100 ms or more.\n"
	case len(names) == 0:
		return fmt.Sprintf("No latency spike of %d ms or more was recorded.\n", threshold.Milliseconds())
	}
	var text strings.Builder
	for i, name := range names {
		samples, worst := events.History(name)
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
