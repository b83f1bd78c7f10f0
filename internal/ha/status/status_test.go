package status_test

import (
	"encoding/json"
	"fmt"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/ha/status"
)

// cluster builds n1's view of a healthy cluster of nodes n1, n2, …, in which the last node is the
// master. It applies change to the view and returns it.
func cluster(size int, change func(c *status.Cluster)) *status.Cluster {
	c := &status.Cluster{ReportedBy: "n1", ID: "c", Quorum: true, Master: "n" + string(rune('0'+size))}
	for i := range size {
		n := status.Node{ID: "n" + string(rune('1'+i)), Role: status.Replica, Votes: true, Responding: true, Ready: true}
		n.Health.Free, n.Health.Clock = new(int64(20e9)), new(int64(3))
		c.Nodes = append(c.Nodes, n)
	}
	c.Nodes[size-1].Role = status.Master
	change(c)
	return c
}

// markDown marks the nodes with the given numbers as unresponsive.
func markDown(c *status.Cluster, since int64, numbers ...int) {
	for _, i := range numbers {
		c.Nodes[i-1].Responding, c.Nodes[i-1].SilentMillis, c.Nodes[i-1].Role = false, since, status.Down
	}
}

// Each problem has its own advice, and the most severe problem takes precedence.
func TestAdviceForEachProblem(t *testing.T) {
	runbook, err := os.ReadFile("../../../docs/runbook.md")
	if err != nil {
		t.Fatal(err)
	}
	headings := strings.ReplaceAll(strings.ToLower(strings.Join(regexp.MustCompile(`(?m)^#+ .*\n`).FindAllString(string(runbook), -1), "")), " ", "-")
	for _, s := range []struct {
		name   string
		size   int
		change func(c *status.Cluster)
		level  status.Level
		want   string
	}{
		{"all responding", 3, func(*status.Cluster) {}, status.Healthy, "Healthy: n3 is master, 3 of 3 nodes responding. The cluster tolerates 1 node failure."},
		{"two nodes", 2, func(*status.Cluster) {}, status.Healthy, "Healthy: n2 is master, 2 of 2 nodes responding. The cluster cannot tolerate a node failure. Add a node."},
		{"one node", 1, func(*status.Cluster) {}, status.Healthy, "Healthy: n1 is master. A single node tolerates no failures."},
		{
			"not bootstrapped", 1, func(c *status.Cluster) { c.ID, c.Master, c.Waiting = "", "", "waiting for n2" },
			status.NoService, "NO CLUSTER yet. Waiting for n2.",
		},
		{
			"two of three down", 3, func(c *status.Cluster) {
				c.Quorum, c.Master, c.NoMasterMillis = false, "", 42_700
				markDown(c, 42_900, 2, 3)
			},
			status.NoService, "NO MASTER for 42 s: 1 of 3 nodes responding, 2 required. Start n2 or n3.",
		},
		{
			"one of two just went down", 2, func(c *status.Cluster) { c.Quorum, c.Master, c.NoMasterMillis = false, "", 400; markDown(c, 700, 2) },
			status.NoService, "NO MASTER: 1 of 2 nodes responding, 2 required. Start n2.",
		},
		{
			"four of five down", 5, func(c *status.Cluster) {
				c.Quorum, c.Master, c.NoMasterMillis = false, "", 300_000
				markDown(c, 1, 2, 3, 4, 5)
			},
			status.NoService, "NO MASTER for 5 min: 1 of 5 nodes responding, 3 required. Start 2 of n2, n3, n4 and n5.",
		},
		{
			"election", 3, func(c *status.Cluster) { c.Master, c.NoMasterMillis = "", 2000; markDown(c, 2000, 3) },
			status.NoService, "NO MASTER for 2 s: 2 of 3 nodes responding, enough to elect a new master. Wait a few seconds.",
		},
		{
			"endless elections", 3, func(c *status.Cluster) { c.Master, c.NoMasterMillis = "", 90_000 },
			status.NoService, "NO MASTER for 90 s, despite 3 of 3 nodes responding. Check the node logs to find out why elections are failing.",
		},
		{
			"an election on slow disks", 3, func(c *status.Cluster) {
				c.Master, c.NoMasterMillis, c.Nodes[0].Health.SlowSync, c.Nodes[2].Health.SlowSync = "", 6000, 500, 480
			},
			status.NoService, "NO MASTER for 6 s. Slow disk: fsync is taking 500 ms on n1 and 480 ms on n3. Use a faster disk, ",
		},
		{"a hung disk", 1, func(c *status.Cluster) { c.Nodes[0].Health.DiskHung = true }, status.NoService, "WRITES BLOCKED: the disk on n1 "},
		{"a disk that has recovered", 1, func(c *status.Cluster) { c.Nodes[0].Health.SlowSync = 8000 }, status.Degraded, "Slow disk: "},
		{"a slow disk", 3, func(c *status.Cluster) { c.Nodes[1].Health.SlowSync = 100 }, status.Degraded, "Slow disk: fsync is taking 100 ms on n2. "},
		{"large packets are lost", 3, func(c *status.Cluster) { c.Nodes[2].Health.Blocked = true }, status.NoService, "WRITES STALLED: "},
		{
			"disk full", 3, func(c *status.Cluster) {
				c.Nodes[2].Health.Refuses, c.Nodes[2].Health.Low, c.Nodes[2].Health.Free = status.RefusesWrites, true, new(int64(12_300_000))
			},
			status.NoService, "ALL WRITES REJECTED: the disk on n3 has 12 MB free. Free up space or enlarge the disk; writes then resume automatically.",
		},
		{
			"disks low", 3, func(c *status.Cluster) {
				c.Nodes[2].Health.Refuses = status.RefusesData
				for i := range 2 {
					c.Nodes[i].Health.Low, c.Nodes[i].Health.Free = true, nil
				}
			},
			status.NoService, "NEW DATA REJECTED: the disk on n1 has too little space and the disk on n2 has too little space. ",
		},
		{"memory", 3, func(c *status.Cluster) { c.Nodes[2].Health.Refuses = status.RefusesMemory }, status.NoService, "NEW DATA REJECTED: memory usage is close to memory-limit"},
		{"maxmemory", 3, func(c *status.Cluster) { c.Nodes[2].Health.Refuses = status.RefusesKeys }, status.NoService, "NEW DATA REJECTED: maxmemory has been reached."},
		{"reverted disk", 3, func(c *status.Cluster) { c.Nodes[0].Health.Reverted = true }, status.Degraded, "The data on n1 was reverted"},
		{
			"lost writes", 3, func(c *status.Cluster) { markDown(c, 42_000, 2); c.Nodes[0].Health.Conflicts = []string{"n2"} },
			status.Degraded, "LOST WRITES: acknowledged writes on n2 are missing on n1",
		},
		{"digests differ", 3, func(c *status.Cluster) { c.Nodes[0].Health.Differs = true }, status.Degraded, "Data has diverged: "},
		{
			"one of three down", 3, func(c *status.Cluster) { markDown(c, 42_000, 2) },
			status.Degraded, "n2 has not responded for 42 s. Start it. One more node failure will cause an outage.",
		},
		{
			"one of five down, and a clock is wrong", 5, func(c *status.Cluster) { markDown(c, 7_200_000, 2); c.Nodes[3].Health.Clock = new(int64(9000)) },
			status.Degraded, "n2 has not responded for 2 h. Start it. The cluster still tolerates 1 node failure.",
		},
		{
			"two of five down", 5, func(c *status.Cluster) { markDown(c, 200_000_000, 2, 3) },
			status.Degraded, "n2 and n3 have not responded for 2 days. Start them. One more node failure will cause an outage.",
		},
		{
			"a node starts", 3, func(c *status.Cluster) { c.Nodes[1].Ready, c.Nodes[1].Behind = false, 1234 },
			status.Degraded, "n2 is catching up and is 1234 entries behind. Let it finish before stopping another node.",
		},
		{
			"a node that a quorum needs is starting", 3, func(c *status.Cluster) {
				markDown(c, 5000, 2, 3)
				c.Master, c.Quorum, c.Nodes[1].Starting = "", false, true
			},
			status.NoService, "NO MASTER: n2 is starting. Wait for loading to finish.",
		},
		{
			"a node joins", 3, func(c *status.Cluster) { c.Nodes[1].Votes = false },
			status.Degraded, "n2 is joining and is not a voter yet. Let it finish before stopping another node.",
		},
		{
			"a spare waits", 4, func(c *status.Cluster) { c.Settings.ExpectedVoters, c.Nodes[1].Votes = 3, false },
			status.Degraded, "n2 is waiting for a seat. The number of voters is 3 and expected-voters is 3. " +
				"Stop the node that it replaces, or raise the setting.",
		},
		{
			"a spare replaces a voter", 4, func(c *status.Cluster) {
				c.Settings.ExpectedVoters, c.Nodes[1].Votes = 3, false
				markDown(c, 5000, 3)
			},
			status.Degraded, "No response from n3, which the master is about to replace with n2. Let it finish before stopping another node.",
		},
		{
			"too few voters", 3, func(c *status.Cluster) { c.Settings.ExpectedVoters = 5 },
			status.Degraded, "The number of voters is 3 and expected-voters is 5. Start the missing nodes, or lower the setting.",
		},
		{
			"too many voters", 5, func(c *status.Cluster) { c.Settings.ExpectedVoters = 3 },
			status.Degraded, "The number of voters is 5 and expected-voters is 3. Stop the nodes that are to be removed, or raise the setting.",
		},
		{
			"surplus voters are down", 5, func(c *status.Cluster) { c.Settings.ExpectedVoters = 3; markDown(c, 5000, 4, 5) },
			status.Degraded, "No response from n4 and n5. The number of voters is 5 and expected-voters is 3, so the master is about to remove " +
				"unresponsive voters. Let it finish before stopping another node.",
		},
		{
			"a voter is configured as a read replica", 3, func(c *status.Cluster) { c.Nodes[1].ReadReplica = true },
			status.Degraded, "n2 has read-replica set, but it is a voter. Rebuild the node to make it a read replica, or remove the directive.",
		},
		{
			"a disk is low", 3, func(c *status.Cluster) {
				c.Nodes[1].Health.Low, c.Nodes[1].Health.Free = true, new(int64(1_250_000_000))
			},
			status.Degraded, "The disk on n2 has 1.2 GB free. Free up space or enlarge the disk before writes are rejected.",
		},
		{
			"two of three clocks are wrong", 3, func(c *status.Cluster) {
				c.Nodes[0].Health.Clock, c.Nodes[2].Health.Clock = new(int64(3600_100)), new(int64(3600_000))
			},
			status.Degraded, "The clocks on n1 and n3 are 60 min ahead, and cluster time will be adjusted to match this majority within a minute. If these clocks are wrong, correct one of them immediately, ",
		},
		{
			"expired certificate, one node down", 3, func(c *status.Cluster) { markDown(c, 8000, 2); c.Nodes[0].Health.Cert = new(int64(-8)) },
			status.Degraded, "n2 has not responded for 8 s. A certificate on n1 has expired, so the nodes cannot connect to each other. Renew it (see ",
		},
		{
			"expired certificate, no quorum", 3, func(c *status.Cluster) {
				c.Quorum, c.Master, c.NoMasterMillis = false, "", 8000
				markDown(c, 8000, 2, 3)
				c.Nodes[0].Health.Cert = new(int64(-8))
			},
			status.NoService, "NO MASTER for 8 s: 1 of 3 nodes responding, 2 required. A certificate on n1 has expired, so the nodes cannot connect to each other. Renew it (see ",
		},
		{"a clock is wrong by an hour", 3, func(c *status.Cluster) { c.Nodes[1].Health.Clock = new(int64(7_199_995)) }, status.Degraded, "The clock on n2 is 2 h ahead. "},
		{"a clock is wrong", 3, func(c *status.Cluster) { c.Nodes[1].Health.Clock = new(int64(-3200)) }, status.Degraded, "The clock on n2 is 3 s behind. "},
		{"a certificate expires soon", 3, func(c *status.Cluster) { c.Nodes[1].Health.Cert = new(int64(6*86400 + 5)) }, status.Degraded, "A certificate on n2 expires in 6 days. "},
		{"a certificate has expired", 3, func(c *status.Cluster) { c.Nodes[1].Health.Cert = new(int64(-5)) }, status.Degraded, "A certificate on n2 has expired. "},
		{
			"a cluster with a standby", 3, func(c *status.Cluster) {
				c.Nodes[2].Health.Standbys = []status.StandbyLink{{Host: "10.1.0.1", Behind: 1200}}
			},
			status.Healthy, "Healthy: n3 is master, 3 of 3 nodes responding. The cluster tolerates 1 node failure. The standby at 10.1.0.1 is 1.2 kB behind.",
		},
		{"paused", 3, func(c *status.Cluster) { c.Nodes[2].Health.Refuses = status.RefusesPaused }, status.NoService, "WRITES PAUSED: a client has sent CLIENT PAUSE to n3."},
		{"replica not queried", 3, func(c *status.Cluster) { c.Nodes[1].Unchecked = true }, status.Degraded, "n2 did not report its status in time"},
		{"master not queried", 3, func(c *status.Cluster) { c.MasterUnchecked = true }, status.Degraded, "The master, n3, did not report its status in time"},
		{"a certificate is new", 3, func(c *status.Cluster) { c.Nodes[1].Health.Cert = new(int64(80 * 86400)) }, status.Healthy, "Healthy"},
	} {
		got := cluster(s.size, s.change).Judge()
		if (got.Runbook == "") != (s.level == status.Healthy) || got.Runbook != "" && !strings.Contains(headings, got.Runbook+"\n") {
			t.Errorf("%s: the runbook has no section %q", s.name, got.Runbook)
		}
		if got.Level != s.level || !strings.HasPrefix(got.Advice, s.want) {
			t.Errorf("%s: got %d %q, want %d %q", s.name, got.Level, got.Advice, s.level, s.want)
		}
	}
}

// The text contains the advice, a row per node, and the recent master changes with their reasons.
// Control characters are replaced.
func TestText(t *testing.T) {
	c := cluster(3, func(c *status.Cluster) {
		markDown(c, 42_000, 1)
		c.Nodes[0].Health.Free, c.Nodes[0].Health.Clock = nil, nil
		c.Nodes[1].Address, c.Nodes[1].Version, c.Nodes[1].Health.Cert = "10.0.0.2:6379", "1.2\x1b[31m", new(int64(7_000_000))
		c.Nodes[1].Health.Restorable = new(int64(84_000_000))
		c.Nodes[2].Health.Backup = &status.Backup{Restorable: 1_766_499_990_600, AgeMillis: 9_400}
		c.At = 1_766_500_000_000
		c.Masters = []status.Change{{Term: 7, Master: "n3", At: 1_766_499_000_000, Why: "n1 did not respond for 260 ms"}}
	})
	c.Verdict = c.Judge()
	want := `n1 has not responded for 42 s. Start it. One more node failure will cause an outage.
More: holdfast runbook node-down

NODE  ROLE     ADDRESS        VERSION   LAST SEEN  BEHIND  DISK FREE  CLOCK   CERTIFICATE  BACKUP   RESTORE FROM
n1    down     -              -         42 s ago   0       -          -       -            -        -
n2    replica  10.0.0.2:6379  1.2?[31m  now        0       20 GB      +0.0 s  81 days      -        23 h ago
n3    master   -              -         now        0       20 GB      +0.0 s  -            9 s ago  -

backups are restorable up to 2025-12-23 14:26:30Z
reported by n1 at 2025-12-23 14:26:40Z

recent master changes
2025-12-23 14:10:00Z  n3 is master: n1 did not respond for 260 ms
`
	if got := c.Text(); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

// Different nodes record different master changes, and not every node knows the reason for a
// change.
func TestMergeKeepsTheReasons(t *testing.T) {
	var long []status.Change
	for term := uint64(20); term > 8; term-- {
		long = append(long, status.Change{Term: term, Master: "n1"})
	}
	known := []status.Change{{Term: 19, Master: "n1", Why: "known"}, {Term: 3, Master: "n2", Why: "old"}}
	got := status.Merge(long, known)
	want := slices.Clone(long[:8])
	want[1].Why = "known"
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// pausedCluster returns a cluster in which the nodes are paused (p), have applied the request (a),
// are still executing it (e) or are down (d).
func pausedCluster(nodes, master, reporter string, noMasterMillis int64) *status.Cluster {
	return cluster(len(nodes), func(c *status.Cluster) {
		c.Master, c.ReportedBy, c.NoMasterMillis = master, reporter, noMasterMillis
		for i, state := range nodes {
			c.Nodes[i].Applied = 99
			switch state {
			case 'p':
				c.Nodes[i].Health.Paused = "7-100-2"
			case 'a':
				c.Nodes[i].Applied = 100
			case 'd':
				markDown(c, 5000, i+1)
			}
		}
	})
}

// The remedy for a request that crashes nodes depends on which nodes have applied it.
func TestRemedyForFatalRequest(t *testing.T) {
	for _, tc := range []struct {
		nodes, master, reporter string
		noMasterMillis          int64
		want                    string
		level                   status.Level
	}{
		{"ppp", "n1", "n1", 0, "send RAFT SKIP 7-100-2", status.NoService},
		{"ppd", "", "n1", 0, "send RAFT SKIP 7-100-2", status.NoService},
		{"paa", "n2", "n1", 0, "rebuild the paused node", status.Degraded},
		{"ppaaa", "n3", "n1", 0, "rebuild the paused node", status.Degraded},
		{"paa", "", "n1", 0, "NO MASTER", status.NoService}, // a rebuild must wait for the election
		{"ppa", "n3", "n3", 0, "n3 is still serving", status.Degraded},
		{"ppa", "", "n3", 2000, "Wait a few seconds", status.NoService},
		{"ppa", "", "n3", 60000, `"holdfast recover" on n3, start that node, and send it RAFT SN`, status.NoService},
		{"pa", "", "n2", 60000, "will be lost, even acknowledged ones", status.NoService},
		{"pa", "", "n1", 60000, `run "holdfast status" against n2`, status.NoService},
		{"pda", "", "n3", 60000, "Start any node that is down", status.NoService},
	} {
		v := pausedCluster(tc.nodes, tc.master, tc.reporter, tc.noMasterMillis).Judge()
		if v.Level != tc.level || !strings.Contains(v.Advice, tc.want) {
			t.Errorf("%+v: got %+v", tc, v)
		}
	}
}

// P1: no combination of node states leads to advice that loses data while a master is serving. A
// paused node, whose membership may lack the master, never advises "holdfast recover".
func TestNoLossyAdviceWhileMasterServes(t *testing.T) {
	var check func(nodes string)
	check = func(nodes string) {
		for i, state := range nodes {
			id := fmt.Sprint("n", i+1)
			advice, lossy := pausedCluster(nodes, id, id, 0).Judge().Advice, "holdfast recover|RAFT SKIP"
			if state == 'p' {
				advice, lossy = pausedCluster(nodes, "", id, 60000).Judge().Advice, "holdfast recover"
			}
			if state != 'd' && regexp.MustCompile(lossy).MatchString(advice) {
				t.Errorf("%s, seen by %s: %s", nodes, id, advice)
			}
		}
		for _, state := range "paed" {
			if len(nodes) < 5 {
				check(nodes + string(state))
			}
		}
	}
	check("")
}

// Failing lookups are reported on their own, and as a possible reason for an unreachable node.
func TestFailingLookupsAreReported(t *testing.T) {
	const want = "DNS lookups of b.test and c.test are failing on n1 and n2."
	c := cluster(3, func(c *status.Cluster) {
		c.Nodes[0].Health.Unresolved, c.Nodes[1].Health.Unresolved = []string{"c.test", "b.test"}, []string{"c.test"}
	})
	if v := c.Judge(); v.Level != status.Degraded || v.Runbook != "dns-failures" || !strings.HasPrefix(v.Advice, want) {
		t.Errorf("got %+v", v)
	}
	markDown(c, 5000, 3)
	if v := c.Judge(); v.Runbook != "node-down" || !strings.Contains(v.Advice, "Start it. "+want) {
		t.Errorf("with a node down: got %+v", v)
	}
}

// Clients and peers read a node as one flat JSON object.
func TestNodeJSONIsFlat(t *testing.T) {
	n := status.Node{ID: "n1", Applied: 7, Health: status.Health{Free: new(int64(9)), Paused: "1-2-3"}}
	const want = `{"id":"n1","role":"","voter":false,"responding":false,"last-contact-ms":0,"address":"",` +
		`"version":"","ready":false,"applied":7,"behind":0,"disk-free-bytes":9,"disk-low":false,` +
		`"clock-skew-ms":null,"certificate-expiry-s":null,"slow-sync-ms":0,"restorable-ms":null,` +
		`"backup":null,"rejects":"","blocked":false,"digest-mismatch":false,` +
		`"paused-before":"1-2-3","standbys":null}`
	if got, err := json.Marshal(n); err != nil || string(got) != want {
		t.Errorf("Marshal = %s, %v; want %s", got, err, want)
	}
	var got status.Node
	if err := json.Unmarshal([]byte(want), &got); err != nil || !reflect.DeepEqual(got, n) {
		t.Errorf("Unmarshal = %+v, %v; want %+v", got, err, n)
	}
}
