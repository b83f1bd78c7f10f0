package status

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
)

// Level is the severity of a verdict, and the exit code of "holdfast status".
type Level int

// Severity levels.
const (
	Healthy   Level = iota
	Degraded        // clients are served, but action is needed
	NoService       // there is no master, or it rejects writes
)

// Verdict summarizes the cluster's health and the recommended action.
type Verdict struct {
	Level   Level  `json:"level"`
	Advice  string `json:"advice"`
	Runbook string `json:"runbook"` // section of docs/runbook.md; "" if healthy
}

const (
	second = int64(1000) // in milliseconds
	day    = int64(24 * 60 * 60)

	longElection    = 10 * second // an election that takes longer needs attention
	maxClockSkew    = second      // nodes log a warning at the same threshold
	certWarnSeconds = 14 * day    // seconds before expiry to start warning
)

// checks lists the possible problems, most severe first, each with its runbook section. A check
// returns its advice, or "" if the problem is absent.
var checks = []struct {
	level   Level
	section string
	advise  func(c *Cluster) string
}{
	{NoService, "no-master", notBootstrapped},
	{NoService, "node-down", reporterLoading},
	{NoService, "lost-writes", ifNoMaster(lostWrites)},
	{NoService, "reverted-disk", ifNoMaster(revertedDisk)},
	{NoService, "crash-loop", fatalRequest},
	{NoService, "node-down", quorumLoading},
	{NoService, "certificate-expired", ifCertExpired(noQuorum)},
	{NoService, "quorum-lost", noQuorum},
	{NoService, "slow-disk", slowElection},
	{NoService, "slow-disk", masterDiskHung},
	{NoService, "no-master", noMaster},
	{NoService, "mtu-mismatch", writesStalled},
	{NoService, peerSection, fenced},
	{NoService, peerSection, changingPrimary},
	{NoService, "disk-full", diskRejection},
	{NoService, "out-of-memory", memoryRejection},
	{NoService, "writes-paused", clientPause},
	{NoService, ShardNeedsRepair, shardOutage(ShardNeedsRepair)},
	{NoService, ShardUnavailable, shardOutage(ShardUnavailable)},
	{NoService, MigrationStalled, shardOutage(MigrationStalled)},
	{Degraded, "lost-writes", lostWrites},
	{Degraded, "reverted-disk", revertedDisk},
	{Degraded, "digest-mismatch", diverged},
	{Degraded, "crash-loop", paused},
	{Degraded, peerSection, unfencedPeer},
	{Degraded, peerSection, halted},
	{Degraded, peerSection, peerProblem},
	{Degraded, peerSection, lagging},
	{Degraded, peerSection, preflightFindings},
	{Degraded, peerSection, copying},
	{Degraded, "clock-skew", majoritySkew},
	{Degraded, "certificate-expired", ifCertExpired(unresponsive)},
	{Degraded, voterSection, awaitingRemoval},
	{Degraded, voterSection, awaitingReplacement},
	{Degraded, "node-down", unresponsive},
	{Degraded, "node-down", loading},
	{Degraded, "node-down", masterUnchecked},
	{Degraded, "node-down", replicaUnchecked},
	{Degraded, ShardNeedsRepair, shardProblem(ShardNeedsRepair)},
	{Degraded, ShardUnavailable, shardProblem(ShardUnavailable)},
	{Degraded, MigrationStalled, shardProblem(MigrationStalled)},
	{Degraded, ShardsDiffer, shardProblem(ShardsDiffer)},
	{Degraded, "dns-failures", failingLookups},
	{Degraded, "replication-lag", catchingUp},
	{Degraded, "replication-lag", joining},
	{Degraded, voterSection, votingReadReplica},
	{Degraded, voterSection, unexpectedVoters},
	{Degraded, voterSection, awaitingSeat},
	{Degraded, "disk-full", lowDisk},
	{Degraded, "slow-disk", slowDisk},
	{Degraded, "clock-skew", clockSkew},
	{Degraded, "certificate-expired", certExpiry},
	{Degraded, "backup-failures", backupProblem},
}

// Judge returns the verdict for the most severe problem.
func (c *Cluster) Judge() Verdict {
	for _, s := range checks {
		if advice := s.advise(c); advice != "" {
			return Verdict{s.level, c.noteEphemeral(advice), cmp.Or(s.section, c.Primacy.section())}
		}
	}
	return Verdict{Level: Healthy, Advice: c.noteEphemeral(c.healthyAdvice())}
}

// noteEphemeral adds a warning to the advice for an ephemeral cluster.
func (c *Cluster) noteEphemeral(advice string) string {
	if !c.Settings.Ephemeral {
		return advice
	}
	return advice + " Ephemeral mode: nothing is persisted."
}

// toleranceText describes the master and how many node failures the cluster tolerates.
func (c *Cluster) toleranceText() string {
	all, up, needed := c.voters()
	switch spare := up - needed; {
	case all == 1:
		return c.Master + " is master. A single node tolerates no failures."
	case spare == 0:
		return fmt.Sprintf("%s is master, %s. The cluster cannot tolerate a node failure. Add a node.", c.Master, responding(up, all))
	default:
		return fmt.Sprintf("%s is master, %s. The cluster tolerates %s.", c.Master, responding(up, all), failures(spare))
	}
}

func notBootstrapped(c *Cluster) string {
	switch {
	case c.ID != "":
		return ""
	case c.Waiting == "":
		return "NO CLUSTER yet. Wait a few seconds."
	}
	return "NO CLUSTER yet. " + sentence(c.Waiting) + "."
}

func noQuorum(c *Cluster) string {
	all, up, needed := c.voters()
	if c.Quorum || up >= needed {
		return ""
	}
	down := c.nodeIDs(func(n *Node) bool { return n.Votes && n.stopped() })
	start := joinNames(down, "and")
	switch missing := needed - (all - len(down)); {
	case missing == 1:
		start = joinNames(down, "or")
	case missing < len(down):
		start = fmt.Sprintf("%d of %s", missing, joinNames(down, "and"))
	}
	return fmt.Sprintf("NO MASTER%s: %s, %d required. %s", forDuration(c.NoMasterMillis), responding(up, all), needed, c.remedy("Start "+start+"."))
}

// ifCertExpired wraps advise, a check for unresponsive nodes, so that it runs only if a certificate
// has expired. In that case, the nodes may be running but unable to connect.
func ifCertExpired(advise func(c *Cluster) string) func(c *Cluster) string {
	return func(c *Cluster) string {
		if len(c.expiredCerts()) == 0 {
			return ""
		}
		return advise(c)
	}
}

func (c *Cluster) expiredCerts() []string {
	return c.nodeIDs(func(n *Node) bool { return n.Health.Cert != nil && *n.Health.Cert <= 0 })
}

// remedy returns advice to renew a certificate if one has expired. Otherwise it returns start,
// which tells the operator to start nodes, followed by any failing DNS lookups.
func (c *Cluster) remedy(start string) string {
	if expired := c.expiredCerts(); len(expired) > 0 {
		return "A certificate on " + joinNames(expired, "and") + " has expired, so the nodes cannot connect to each other. " + renewAdvice
	}
	return strings.TrimSpace(start + " " + c.describeLookups())
}

func (c *Cluster) describeLookups() string {
	var names []string
	for i := range c.Nodes {
		names = append(names, c.Nodes[i].Health.Unresolved...)
	}
	if len(names) == 0 {
		return ""
	}
	slices.Sort(names)
	ids := c.nodeIDs(func(n *Node) bool { return len(n.Health.Unresolved) > 0 })
	return fmt.Sprintf("DNS lookups of %s are failing on %s.", joinNames(slices.Compact(names), "and"), joinNames(ids, "and"))
}

func failingLookups(c *Cluster) string {
	if text := c.describeLookups(); text != "" {
		return text + " The last known addresses are in use. Repair DNS before you move or restart nodes."
	}
	return ""
}

const renewAdvice = "Renew it (see \"holdfast certs --help\")."

func noMaster(c *Cluster) string {
	all, up, _ := c.voters()
	switch {
	case c.Master != "":
		return ""
	case c.NoMasterMillis < longElection:
		return fmt.Sprintf("NO MASTER%s: %s, enough to elect a new master. Wait a few seconds.", forDuration(c.NoMasterMillis), responding(up, all))
	}
	return fmt.Sprintf("NO MASTER%s, despite %s. Check the node logs to find out why elections are failing.", forDuration(c.NoMasterMillis), responding(up, all))
}

func writesStalled(c *Cluster) string {
	if len(c.nodeIDs(func(n *Node) bool { return n.Health.Blocked })) == 0 {
		return ""
	}
	return "WRITES STALLED: log entries are not reaching a quorum, although small messages are getting through. Check the MTU of the network between the nodes."
}

func (c *Cluster) masterRejects() string {
	if master := c.Find(c.Master); master != nil {
		return master.Health.Refuses
	}
	return ""
}

func diskRejection(c *Cluster) string {
	switch c.masterRejects() {
	case RefusesData:
		return "NEW DATA REJECTED: " + c.describeLowDisks() + ". Free up space or enlarge the disk; writes then resume automatically."
	case RefusesWrites:
		return "ALL WRITES REJECTED: " + c.describeLowDisks() + ". Free up space or enlarge the disk; writes then resume automatically."
	}
	return ""
}

func memoryRejection(c *Cluster) string {
	switch c.masterRejects() {
	case RefusesMemory:
		return "NEW DATA REJECTED: memory usage is close to memory-limit. Raise the limit or delete keys."
	case RefusesKeys:
		return "NEW DATA REJECTED: maxmemory has been reached. Raise the limit, enable eviction with maxmemory-policy, or delete keys."
	}
	return ""
}

func clientPause(c *Cluster) string {
	if c.masterRejects() != RefusesPaused {
		return ""
	}
	return "WRITES PAUSED: a client has sent CLIENT PAUSE to " + c.Master + ". Wait for the pause to end, or send CLIENT UNPAUSE."
}

func (c *Cluster) describeLowDisks() string {
	var parts []string
	for i := range c.Nodes {
		if n := &c.Nodes[i]; n.Health.Low {
			parts = append(parts, "the disk on "+n.ID+" has "+formatFree(n))
		}
	}
	if len(parts) == 0 {
		return "a majority of the nodes are low on disk space"
	}
	return joinNames(parts, "and")
}

// fatalRequest is like paused, but it reports a problem only if the paused nodes cause an outage.
func fatalRequest(c *Cluster) string {
	_, _, needed := c.voters()
	if !c.masterServes() && (c.pausesMajority() || c.Master == "" && c.votersPast(c.pausedBefore()) < needed) {
		return paused(c)
	}
	return ""
}

// masterServes reports whether there is a master that is still applying the log.
func (c *Cluster) masterServes() bool { return c.Master != "" && !c.isPaused(c.Master) }

func (c *Cluster) isPaused(id string) bool {
	n := c.Find(id)
	return n != nil && n.Health.Paused != ""
}

// paused reports the nodes that crashed twice on the same request, and what to do about it. It
// never advises a step that loses data while a master may be serving. A paused node cannot rule
// that out, because it may not know the current members.
func paused(c *Cluster) string {
	request := c.pausedBefore()
	if request == "" {
		return ""
	}
	ids := c.nodeIDs(func(n *Node) bool { return n.Health.Paused == request })
	survivors := c.nodeIDs(func(n *Node) bool { return n.hasApplied(request) })
	const retries = "Paused nodes retry the request automatically. "
	remedy := "It was applied by " + joinNames(survivors, "and") + ", so it cannot be skipped. "
	switch _, _, needed := c.voters(); {
	case c.votersPast(request) >= needed:
		remedy = retries + "A majority of the nodes applied it successfully, so if the crashes continue, rebuild the paused node."
	case c.masterServes():
		remedy = retries + c.Master + " is still serving clients. If the crashes continue, add memory and restart the paused nodes."
	case len(survivors) == 0:
		remedy = "If it crashes all nodes, send RAFT SKIP " + request + " to one of them to skip the request."
	case !c.pausesMajority():
		remedy += "Start any node that is down and wait until every node has either applied the request or paused."
	case !slices.Contains(survivors, c.ReportedBy):
		remedy += "This node's view may be out of date, so run \"holdfast status\" against " + joinNames(survivors, "or") + "."
	case c.NoMasterMillis < longElection:
		remedy += retries + "Wait a few seconds."
	default:
		remedy += "Too few healthy nodes remain to rebuild the paused ones. Stop all nodes, run \"holdfast " +
			"recover\" on " + joinNames(survivors, "or") + ", start that node, and send it " +
			"RAFT SNAPSHOT before you add the others back. Writes missing from its log will be lost, even " +
			"acknowledged ones, so read the runbook first."
	}
	return fmt.Sprintf("Request %s has caused %s to crash twice. %s", request, strings.Join(ids, ", "), remedy)
}

// pausedBefore returns the ID of the request that caused a node to pause, or "" if no node is
// paused.
func (c *Cluster) pausedBefore() string {
	if i := slices.IndexFunc(c.Nodes, func(n Node) bool { return n.Health.Paused != "" }); i >= 0 {
		return c.Nodes[i].Health.Paused
	}
	return ""
}

// pausesMajority reports whether the voters that are not paused are too few to form a majority.
func (c *Cluster) pausesMajority() bool {
	all, _, needed := c.voters()
	return all-len(c.nodeIDs(func(n *Node) bool { return n.Votes && n.Health.Paused != "" })) < needed
}

// votersPast counts the responding voters that have applied the request with the given ID.
func (c *Cluster) votersPast(request string) int {
	return len(c.nodeIDs(func(n *Node) bool { return n.Votes && n.Responding && n.hasApplied(request) }))
}

// hasApplied reports whether the node has applied a request. Request IDs are TERM-INDEX-UNIT.
func (n *Node) hasApplied(request string) bool {
	var term, index uint64
	_, err := fmt.Sscanf(request, "%d-%d-", &term, &index)
	return err == nil && n.Applied >= index
}

func diverged(c *Cluster) string {
	if len(c.nodeIDs(func(n *Node) bool { return n.Health.Differs })) == 0 {
		return ""
	}
	return "Data has diverged: one node's memory is corrupt. Identify the node with RAFT DIGEST, then restart it on another machine with an empty data directory."
}

func unresponsive(c *Cluster) string {
	var ids []string
	var longest int64
	for i := range c.Nodes {
		if n := &c.Nodes[i]; n.stopped() {
			ids, longest = append(ids, n.ID), max(longest, n.SilentMillis)
		}
	}
	if len(ids) == 0 {
		return ""
	}
	has, it := "has", "it"
	if len(ids) > 1 {
		has, it = "have", "them"
	}
	_, up, needed := c.voters()
	risk := "One more node failure will cause an outage."
	if spare := up - needed; spare > 0 {
		risk = "The cluster still tolerates " + failures(spare) + "."
	}
	return fmt.Sprintf("%s %s not responded%s. %s %s", joinNames(ids, "and"), has, forDuration(longest), c.remedy("Start "+it+"."), risk)
}

func masterUnchecked(c *Cluster) string {
	if !c.MasterUnchecked {
		return ""
	}
	return fmt.Sprintf("The master, %s, did not report its status in time, so it may be rejecting writes. Run \"holdfast status\" against %[1]s.", c.Master)
}

func replicaUnchecked(c *Cluster) string {
	ids := c.nodeIDs(func(n *Node) bool { return n.Unchecked })
	if len(ids) == 0 {
		return ""
	}
	return fmt.Sprintf("%s did not report its status in time, so it may be behind. Run \"holdfast status\" against %[1]s before stopping another node.", ids[0])
}

func catchingUp(c *Cluster) string {
	for i := range c.Nodes {
		if n := &c.Nodes[i]; !n.Ready && !n.joining() {
			return fmt.Sprintf("%s is catching up and is %d entries behind. Let it finish before stopping another node.", n.ID, n.Behind)
		}
	}
	return ""
}

func lowDisk(c *Cluster) string {
	if len(c.nodeIDs(func(n *Node) bool { return n.Health.Low })) == 0 {
		return ""
	}
	return sentence(c.describeLowDisks()) + ". Free up space or enlarge the disk before writes are rejected."
}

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
	return "Slow disk: fsync is taking " + joinNames(parts, "and") + ". Use a faster disk, or raise election-timeout to four times the fsync latency."
}

// masterDiskHung applies to a master that cannot step down because it is the only voter.
func masterDiskHung(c *Cluster) string {
	if len(c.nodeIDs(func(n *Node) bool { return n.ID == c.Master && n.Health.DiskHung })) == 0 {
		return ""
	}
	return fmt.Sprintf("WRITES BLOCKED: the disk on %s is not responding. Check the kernel log.", c.Master)
}

// slowElection reports slow disks as the likely reason that there is no master.
func slowElection(c *Cluster) string {
	advice := slowDisk(c)
	if c.Master != "" || advice == "" {
		return ""
	}
	return fmt.Sprintf("NO MASTER%s. %s", forDuration(c.NoMasterMillis), advice)
}

// majoritySkew detects when a majority of the clocks agree with each other but not with cluster
// time. In that case, cluster time is about to be corrected to match them.
func majoritySkew(c *Cluster) string {
	_, _, needed := c.voters()
	for i := range c.Nodes {
		first := c.Nodes[i].Health.Clock
		if first == nil || *first >= -maxClockSkew && *first <= maxClockSkew {
			continue
		}
		alike := c.nodeIDs(func(n *Node) bool {
			return n.Votes && n.Health.Clock != nil && *n.Health.Clock-*first <= maxClockSkew && *first-*n.Health.Clock <= maxClockSkew
		})
		if len(alike) >= max(needed, 2) {
			return fmt.Sprintf("The clocks on %s are %s, and cluster time will be adjusted to match this majority within a minute. If these clocks are wrong, correct one of them immediately, because cluster time determines when sessions expire.", joinNames(alike, "and"), formatSkew(*first))
		}
	}
	return ""
}

func clockSkew(c *Cluster) string {
	for i := range c.Nodes {
		n := &c.Nodes[i]
		if n.Health.Clock == nil || *n.Health.Clock >= -maxClockSkew && *n.Health.Clock <= maxClockSkew {
			continue
		}
		return fmt.Sprintf("The clock on %s is %s. Correct it and keep it synchronized with NTP.", n.ID, formatSkew(*n.Health.Clock))
	}
	return ""
}

func certExpiry(c *Cluster) string {
	for i := range c.Nodes {
		switch n := &c.Nodes[i]; {
		case n.Health.Cert == nil || *n.Health.Cert > certWarnSeconds:
		case *n.Health.Cert <= 0:
			return fmt.Sprintf("A certificate on %s has expired. %s", n.ID, renewAdvice)
		default:
			return fmt.Sprintf("A certificate on %s expires in %s. %s", n.ID, formatDuration(*n.Health.Cert*second), renewAdvice)
		}
	}
	return ""
}

func responding(up, all int) string {
	return fmt.Sprintf("%d of %d nodes responding", up, all)
}

func failures(n int) string {
	if n == 1 {
		return "1 node failure"
	}
	return fmt.Sprintf("%d node failures", n)
}

// joinNames formats names as a list, such as "n1, n2 or n3".
func joinNames(names []string, last string) string {
	if len(names) < 2 {
		return strings.Join(names, "")
	}
	end := len(names) - 1
	return strings.Join(names[:end], ", ") + " " + last + " " + names[end]
}

// sentence capitalizes text and removes a trailing period.
func sentence(text string) string {
	if text == "" {
		return ""
	}
	return strings.ToUpper(text[:1]) + strings.TrimSuffix(text[1:], ".")
}

// forDuration returns a suffix such as " for 5 s", or "" if the duration is under a second.
func forDuration(ms int64) string {
	if ms < second {
		return ""
	}
	return " for " + formatDuration(ms)
}

// formatDuration formats ms in the largest unit that yields a value of at least 2.
func formatDuration(ms int64) string {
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

func formatSkew(ms int64) string {
	// Round, so that an hour is not shown as 59 min.
	ms = (ms + second*int64(cmp.Compare(ms, 0))/2) / second * second
	if ms < 0 {
		return formatDuration(-ms) + " behind"
	}
	return formatDuration(ms) + " ahead"
}

func formatFree(n *Node) string {
	if n.Health.Free == nil {
		return "too little space"
	}
	return formatBytes(*n.Health.Free) + " free"
}

// formatBytes formats a size in decimal units. Unlike humanize.Bytes, it rounds ties to even.
func formatBytes(n int64) string {
	value, prefix := humanize.ComputeSI(float64(n))
	if value < 10 && prefix != "" {
		return fmt.Sprintf("%.1f %sB", value, prefix)
	}
	return fmt.Sprintf("%.0f %sB", value, prefix)
}
