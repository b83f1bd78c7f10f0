package reference

// FailoverDifference is a way in which clients see a failover differently than with Redis Sentinel.
type FailoverDifference struct {
	// Redis and Holdfast are regular expressions for the transcript lines that only that system
	// has. Both are empty for a difference that the transcript does not show.
	Redis, Holdfast string
	What, Why       string
}

// Failover lists the differences from the transcripts in integration/testdata/failover. The list
// is published in docs/reference/compatibility.md.
var Failover = []FailoverDifference{
	{
		Redis: `^other replica, .*: closed$`, Holdfast: `^other replica, .*: [+*>][^,]*$`,
		What: "A replica that is not promoted keeps its connections.",
		Why: "Its role does not change, and it never discards data to follow the new master. " +
			"Closing the connections would only interrupt reads, subscriptions and forwarded commands.",
	},
	{
		What: "In a planned failover, the old master forwards commands and closes its connections within about a second of `+switch-master`, not 10 s. It disconnects go-redis and blocked clients before the event.",
		Why:  "Redis acknowledges writes in that interval and then discards them.",
	},
	{
		Redis: `^event: -role-change slave OLD `,
		What:  "No `-role-change` event reports the old master as master after `+switch-master`.",
		Why:   "The old master never claims that role again.",
	},
	{
		Redis: `^event: \+(vote-for-leader|failover-state-\S+|slave-reconf-(sent|inprog)) `,
		What:  "`+vote-for-leader`, `+failover-state-*`, `+slave-reconf-sent` and `+slave-reconf-inprog` are not published.",
		Why:   "They report Sentinel's internal steps, which a single Raft election replaces.",
	},
	{
		Holdfast: `^event: (switch-master|failover-end|selected-slave) `,
		What:     "`switch-master`, `failover-end` and `selected-slave` are also published without the plus sign.",
		Why:      "Some libraries subscribe to these names by mistake.",
	},
	{
		Holdfast: `^event: \+reset-master master mymaster OLD$`,
		What:     "A subscriber receives `+reset-master` when it subscribes, and when the same master returns after a period without one.",
		Why:      "The master can change while all subscribers are disconnected, and Lettuce queries again only after an event.",
	},
	{
		What: "After a failover, every node publishes all the events that the leading Sentinel would have published. No node publishes `+config-update-from`.",
		Why:  "The events are derived from the log, so a client can use the new master as soon as it receives any of them.",
	},
	{
		Redis: `^old master, blocked in WAIT: closed$`, Holdfast: `^old master, blocked in WAIT: :\d, closed$`,
		What: "Before it closes a connection, a running node answers the commands in flight, including WAIT, and gives an open transaction up to `handover-hold` to finish.",
		Why:  "No command may fail or run twice in a planned failover.",
	},
	{
		Redis:    `^promoted replica, (idle|subscribed|blocked in XREAD|watching|in MULTI): closed$|^order: the promoted `,
		Holdfast: `^promoted replica, .*: [+*][^,]*$`,
		What:     "Unless `replica-mode` is `redis`, the promoted replica closes only the connections that have learned its role from ROLE, INFO or HELLO.",
		Why:      "The other clients already use the node as a master.",
	},
}
