package status

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Level is how bad things are. It is the exit code of "holdfast status".
type Level int

// The levels.
const (
	Well      Level = iota
	Degraded        // clients are served, but something is to be done
	NoService       // there is no master, or it refuses writes
)

// Verdict is how a cluster is, in a few words, and what to do.
type Verdict struct {
	Level   Level  `json:"level"`
	Advice  string `json:"advice"`
	Runbook string `json:"runbook"` // the section of docs/runbook.md that says more; "" if all is well
}

const (
	second = int64(1000) // ms
	day    = int64(24 * 60 * 60)

	longElection  = 10 * second // an election that takes longer needs help
	lateBackup    = 300 * second
	wrongClock    = second   // as in the log of the nodes
	certificateIn = 14 * day // s before its end in which a certificate should be renewed
)

// situations are what can be wrong, the worst first. Each returns what to do, "" if all is well. The
// section is that of the runbook.
var situations = []struct {
	level   Level
	section string
	advise  func(c *Cluster) string
}{
	{NoService, "no-master", unformed},
	{NoService, "crash-loop", fatalRequest},
	{NoService, "a-certificate-ends", refused(noMajority)},
	{NoService, "no-master", noMajority},
	{NoService, "slow-disk", slowElection},
	{NoService, "no-master", noMaster},
	{NoService, "the-network-loses-large-packets", blocked},
	{NoService, "take-over-from-a-running-redis", aborted},
	{NoService, "the-other-data-centre", fenced},
	{NoService, "the-disk-fills", refusingForDisk},
	{NoService, "memory-is-short", refusingForMemory},
	{Degraded, "digests-differ", damaged},
	{Degraded, "crash-loop", paused},
	{Degraded, "the-other-data-centre", unheard},
	{Degraded, "take-over-from-a-running-redis", unreached},
	{Degraded, "the-other-data-centre", stopped},
	{Degraded, "the-other-data-centre", lagging},
	{Degraded, "the-other-data-centre", hurried},
	{Degraded, "a-clock-is-wrong", clocksAgree},
	{Degraded, "a-certificate-ends", refused(silent)},
	{Degraded, "a-node-is-down", silent},
	{Degraded, "a-replica-is-behind", catchingUp},
	{Degraded, "the-disk-fills", lowDisk},
	{Degraded, "slow-disk", slowDisk},
	{Degraded, "a-clock-is-wrong", clockOff},
	{Degraded, "a-certificate-ends", certificateEnds},
	{Degraded, "no-backup-can-be-saved", oldBackup},
	{Degraded, "no-backup-can-be-saved", backupGap},
}

// Judge returns the advice for the worst that is wrong.
func (c *Cluster) Judge() Verdict {
	for _, s := range situations {
		if advice := s.advise(c); advice != "" {
			return Verdict{s.level, advice, s.section}
		}
	}
	return Verdict{Level: Well, Advice: c.calm()}
}

// wellness says how many nodes may fail.
func (c *Cluster) wellness() string {
	all, answer, needed := c.voters()
	switch spare := answer - needed; {
	case all == 1:
		return c.Master + " is master. No other node could take over from it."
	case spare == 0:
		return fmt.Sprintf("%s is master, and %s. None of them may fail: add a node.", c.Master, answering(answer, all))
	default:
		return fmt.Sprintf("%s is master, and %s. %d of them may fail.", c.Master, answering(answer, all), spare)
	}
}

func unformed(c *Cluster) string {
	switch {
	case c.ID != "":
		return ""
	case c.Waiting == "":
		return "NO CLUSTER yet. Wait a few seconds."
	}
	return "NO CLUSTER yet. " + sentence(c.Waiting) + "."
}

func noMajority(c *Cluster) string {
	all, answer, needed := c.voters()
	if c.Quorum || answer >= needed {
		return ""
	}
	down := c.which(func(n *Node) bool { return n.Votes && !n.Answers })
	start := list(down, "and")
	switch missing := needed - answer; {
	case missing == 1:
		start = list(down, "or")
	case missing < len(down):
		start = fmt.Sprintf("%d of %s", missing, list(down, "and"))
	}
	return fmt.Sprintf("NO MASTER%s: %s, %d are needed. %s Nothing acknowledged is lost.", since(c.Gone), answering(answer, all), needed, c.remedy("Start "+start+"."))
}

// refused is advice about nodes that do not answer, if they may run and be refused.
func refused(advise func(c *Cluster) string) func(c *Cluster) string {
	return func(c *Cluster) string {
		if len(c.ended()) == 0 {
			return ""
		}
		return advise(c)
	}
}

// ended are the nodes with a certificate that has ended.
func (c *Cluster) ended() []string {
	return c.which(func(n *Node) bool { return n.Health.Cert != nil && *n.Health.Cert <= 0 })
}

// remedy is what to do about nodes that do not answer: start them, unless they may run and be refused.
func (c *Cluster) remedy(start string) string {
	if ended := c.ended(); len(ended) > 0 {
		return "A certificate of " + list(ended, "and") + " has ended, so the nodes refuse each other. " + renewal
	}
	return start
}

// renewal says how to renew certificates.
const renewal = "Renew it: \"holdfast certs help\" says how."

func noMaster(c *Cluster) string {
	all, answer, _ := c.voters()
	switch {
	case c.Master != "":
		return ""
	case c.Gone < longElection:
		return fmt.Sprintf("NO MASTER%s: %s, which is enough to elect one. Wait a few seconds. Nothing acknowledged is lost.", since(c.Gone), answering(answer, all))
	}
	return fmt.Sprintf("NO MASTER%s, although %s. The end of each node's log says why none becomes master. Nothing acknowledged is lost.", since(c.Gone), answering(answer, all))
}

func blocked(c *Cluster) string {
	if len(c.which(func(n *Node) bool { return n.Health.Blocked })) == 0 {
		return ""
	}
	return "WRITES STAND STILL: entries of the log reach no majority, although small messages do. Have the network between the nodes carry large packets (MTU)."
}

// refusal is what the master refuses, "" for nothing.
func (c *Cluster) refusal() string {
	if master := c.Find(c.Master); master != nil {
		return master.Health.Refuses
	}
	return ""
}

func refusingForDisk(c *Cluster) string {
	switch c.refusal() {
	case RefusesData:
		return "NEW DATA IS REFUSED: " + c.shortDisks() + ". Free space there, or enlarge the disk. Writes then go on by themselves."
	case RefusesWrites:
		return "ALL WRITES ARE REFUSED: " + c.shortDisks() + ". Free space there, or enlarge the disk. Writes then go on by themselves."
	}
	return ""
}

func refusingForMemory(c *Cluster) string {
	switch c.refusal() {
	case RefusesMemory:
		return "NEW DATA IS REFUSED: the nodes have almost used the memory that memory-limit gives them. Give them more, or remove keys."
	case RefusesKeys:
		return "NEW DATA IS REFUSED: maxmemory is reached. Raise it, have maxmemory-policy evict keys, or remove some."
	}
	return ""
}

// shortDisks says which disks have too little space.
func (c *Cluster) shortDisks() string {
	var parts []string
	for i := range c.Nodes {
		if n := &c.Nodes[i]; n.Health.Low {
			parts = append(parts, "the disk of "+n.ID+" has "+free(n))
		}
	}
	if len(parts) == 0 {
		return "too little disk space is left on most nodes"
	}
	return list(parts, "and")
}

// fatalRequest returns the advice of paused if the request stops the service.
func fatalRequest(c *Cluster) string {
	_, _, needed := c.voters()
	if c.pausesMajority() || c.Master == "" && c.votersPast(c.pausedBefore()) < needed {
		return paused(c)
	}
	return ""
}

// paused names the nodes that have crashed twice on the same request, and the remedy. Whether there
// is a master does not decide that: paused nodes vote, and acknowledge entries for a while.
func paused(c *Cluster) string {
	request := c.pausedBefore()
	if request == "" {
		return ""
	}
	ids := c.which(func(n *Node) bool { return n.Health.Paused == request })
	survivors := c.which(func(n *Node) bool { return n.hasApplied(request) })
	var remedy string
	switch _, _, needed := c.voters(); {
	case len(survivors) == 0:
		remedy = "If it crashes all nodes, send RAFT SKIP " + request + " to one of them."
	case c.votersPast(request) >= needed:
		remedy = "A majority has applied it, so rebuild the paused node."
	case c.pausesMajority():
		remedy = "It was applied by " + list(survivors, "and") + ", so it cannot be skipped, and " +
			"too few nodes are left to rebuild the others. Stop all nodes, run \"holdfast " +
			"recover\" on " + list(survivors, "or") + ", start that node, and send it " +
			"RAFT SNAPSHOT before you add the others. Writes that its log lacks are lost, even " +
			"acknowledged ones: read the runbook first."
	default:
		remedy = "It was applied by " + list(survivors, "and") + ", so it cannot be skipped. " +
			"Start any node that is down, and wait until each has applied it or is paused."
	}
	return fmt.Sprintf("Request %s has crashed %s twice. %s", request, strings.Join(ids, ", "), remedy)
}

// pausedBefore returns the request before which a node is paused, or "" if none is.
func (c *Cluster) pausedBefore() string {
	if i := slices.IndexFunc(c.Nodes, func(n Node) bool { return n.Health.Paused != "" }); i >= 0 {
		return c.Nodes[i].Health.Paused
	}
	return ""
}

// pausesMajority reports whether every majority includes a paused node.
func (c *Cluster) pausesMajority() bool {
	all, _, needed := c.voters()
	return all-len(c.which(func(n *Node) bool { return n.Votes && n.Health.Paused != "" })) < needed
}

// votersPast counts the voters that answer and have applied a request.
func (c *Cluster) votersPast(request string) int {
	return len(c.which(func(n *Node) bool { return n.Votes && n.Answers && n.hasApplied(request) }))
}

// hasApplied reports whether the node has applied the log entry of a request, TERM-INDEX-UNIT.
func (n *Node) hasApplied(request string) bool {
	var term, index uint64
	_, err := fmt.Sscanf(request, "%d-%d-", &term, &index)
	return err == nil && n.Applied >= index
}

func damaged(c *Cluster) string {
	if len(c.which(func(n *Node) bool { return n.Health.Differs })) == 0 {
		return ""
	}
	return "The nodes' data differs: the memory of one of them is damaged. RAFT DIGEST says which: start that one with an empty data directory, on another machine."
}

func silent(c *Cluster) string {
	var ids []string
	var longest int64
	for i := range c.Nodes {
		if n := &c.Nodes[i]; !n.Answers {
			ids, longest = append(ids, n.ID), max(longest, n.Silent)
		}
	}
	if len(ids) == 0 {
		return ""
	}
	has, it := "has", "it"
	if len(ids) > 1 {
		has, it = "have", "them"
	}
	_, answer, needed := c.voters()
	risk := "If one more node fails, there is no master."
	if spare := answer - needed; spare > 0 {
		risk = fmt.Sprintf("Meanwhile %d more may fail.", spare)
	}
	return fmt.Sprintf("%s %s not answered%s. %s %s", list(ids, "and"), has, since(longest), c.remedy("Start "+it+"."), risk)
}

func catchingUp(c *Cluster) string {
	for i := range c.Nodes {
		if n := &c.Nodes[i]; !n.Ready {
			return fmt.Sprintf("%s catches up with the cluster, and is %d entries behind. Wait before you stop another node.", n.ID, n.Behind)
		}
	}
	return ""
}

func lowDisk(c *Cluster) string {
	if len(c.which(func(n *Node) bool { return n.Health.Low })) == 0 {
		return ""
	}
	return sentence(c.shortDisks()) + ". Free space there, or enlarge the disk, before writes are refused."
}

// slowDisk names the nodes whose disks are too slow for the election timeout.
func slowDisk(c *Cluster) string {
	var parts []string
	for i := range c.Nodes {
		if n := &c.Nodes[i]; n.Health.SlowSync > 0 {
			parts = append(parts, fmt.Sprintf("%d ms on %s", n.Health.SlowSync, n.ID))
		}
	}
	if len(parts) == 0 {
		return ""
	}
	return "Slow disk: a sync takes " + list(parts, "and") + ". Use a faster disk, or raise election-timeout to four times the sync time."
}

// slowElection reports slow disks as the likely reason why there is no master.
func slowElection(c *Cluster) string {
	advice := slowDisk(c)
	if c.Master != "" || advice == "" {
		return ""
	}
	return fmt.Sprintf("NO MASTER%s. %s Nothing acknowledged is lost.", since(c.Gone), advice)
}

// clocksAgree: a majority of the clocks shows another time than the cluster, which will follow them.
func clocksAgree(c *Cluster) string {
	_, _, needed := c.voters()
	for i := range c.Nodes {
		first := c.Nodes[i].Health.Clock
		if first == nil || *first >= -wrongClock && *first <= wrongClock {
			continue
		}
		alike := c.which(func(n *Node) bool {
			return n.Votes && n.Health.Clock != nil && *n.Health.Clock-*first <= wrongClock && *first-*n.Health.Clock <= wrongClock
		})
		if len(alike) >= max(needed, 2) {
			return fmt.Sprintf("The clocks of %s are %s, and cluster time follows a majority within a minute. If they are wrong, set one of them right at once: sessions end by that time.", list(alike, "and"), offset(*first))
		}
	}
	return ""
}

func clockOff(c *Cluster) string {
	for i := range c.Nodes {
		n := &c.Nodes[i]
		if n.Health.Clock == nil || *n.Health.Clock >= -wrongClock && *n.Health.Clock <= wrongClock {
			continue
		}
		return fmt.Sprintf("The clock of %s is %s. Set it right, and have NTP keep it so.", n.ID, offset(*n.Health.Clock))
	}
	return ""
}

func certificateEnds(c *Cluster) string {
	for i := range c.Nodes {
		switch n := &c.Nodes[i]; {
		case n.Health.Cert == nil || *n.Health.Cert > certificateIn:
		case *n.Health.Cert <= 0:
			return fmt.Sprintf("A certificate of %s has ended. %s", n.ID, renewal)
		default:
			return fmt.Sprintf("A certificate of %s ends in %s. %s", n.ID, span(*n.Health.Cert*second), renewal)
		}
	}
	return ""
}

func oldBackup(c *Cluster) string {
	master := c.Find(c.Master)
	if master == nil || master.Health.Backup == nil || *master.Health.Backup < lateBackup {
		return ""
	}
	return fmt.Sprintf("The last backup is %s old. The log of %s says why no other can be saved.", span(*master.Health.Backup), master.ID)
}

func backupGap(c *Cluster) string {
	master := c.Find(c.Master)
	if master == nil || master.Health.Gap == nil {
		return ""
	}
	gap := *master.Health.Gap
	return fmt.Sprintf("The backups lack %s, from %s to %s: the log of that time was gone when it could be saved. Raise log-keep if their store may be down for so long again.",
		span(gap.To-gap.From), instant(gap.From), instant(gap.To))
}

// answering says how many voters answer.
func answering(answer, all int) string {
	verb := "nodes answer"
	if answer == 1 {
		verb = "nodes answers"
	}
	return fmt.Sprintf("%d of %d %s", answer, all, verb)
}

// list joins names: "n1, n2 or n3".
func list(names []string, last string) string {
	if len(names) < 2 {
		return strings.Join(names, "")
	}
	end := len(names) - 1
	return strings.Join(names[:end], ", ") + " " + last + " " + names[end]
}

// sentence begins a text with a capital and ends it without a full stop.
func sentence(text string) string {
	if text == "" {
		return ""
	}
	return strings.ToUpper(text[:1]) + strings.TrimSuffix(text[1:], ".")
}

// since says for how long something lasts, "" if it has just begun.
func since(ms int64) string {
	if ms < second {
		return ""
	}
	return " for " + span(ms)
}

// span is a time in its largest whole unit, such that it is at least 2 of them where that is
// possible.
func span(ms int64) string {
	d := time.Duration(ms) * time.Millisecond
	for _, u := range []struct {
		unit time.Duration
		name string
	}{{24 * time.Hour, " days"}, {time.Hour, " h"}, {time.Minute, " min"}} {
		if d >= 2*u.unit {
			return fmt.Sprint(int64(d/u.unit), u.name)
		}
	}
	if d < time.Second {
		return fmt.Sprint(d.Milliseconds(), " ms")
	}
	return fmt.Sprint(int64(d/time.Second), " s")
}

// offset says how far a clock is from cluster time.
func offset(ms int64) string {
	ms = (ms + second*int64(cmp.Compare(ms, 0))/2) / second * second // or an hour would be 59 min
	if ms < 0 {
		return span(-ms) + " behind"
	}
	return span(ms) + " ahead"
}

// free is the free space on a node's disk.
func free(n *Node) string {
	if n.Health.Free == nil {
		return "too little space"
	}
	return size(*n.Health.Free) + " free"
}

// size is a number of bytes in the largest unit of which there is at least one.
func size(bytes int64) string {
	const k = 1000
	value, units := float64(bytes), []string{"B", "kB", "MB", "GB", "TB"}
	for len(units) > 1 && value >= k {
		value, units = value/k, units[1:]
	}
	if value < 10 && units[0] != "B" {
		return fmt.Sprintf("%.1f %s", value, units[0])
	}
	return fmt.Sprintf("%.0f %s", value, units[0])
}
