package standby_test

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// site is a cluster in its own data center. Methods that take a command line split it at spaces.
type site struct {
	*testkit.Cluster
	t        *testing.T
	password string // of the default user
	inbound  *link  // carries the connections from other clusters; nil if they connect directly
	addr     string // the address of the first node for other clusters
}

// newSite prepares a site whose nodes advertise the ports of its inbound link. It has one node
// unless opts specifies a size. It is stable, because an election would make an operator's command
// fail.
func newSite(t *testing.T, opts testkit.ClusterOptions) *site {
	t.Helper()
	first := testkit.Ports(t)
	if opts.Size = cmp.Or(opts.Size, 1); opts.Size > 1 {
		opts.Args = append(harness.StableFlags(), opts.Args...)
	}
	opts.NodeArgs = func(i int) []string { return []string{"--replica-announce-port", strconv.Itoa(first + i)} }
	s := &site{Cluster: testkit.NewCluster(t, opts), t: t, inbound: newLink(t), addr: testkit.Loopback(first)}
	for i, n := range s.Nodes {
		s.inbound.forward(testkit.Loopback(first+i), n.Addr())
	}
	return s
}

func startSite(t *testing.T, nodes int) *site {
	t.Helper()
	s := newSite(t, testkit.ClusterOptions{Size: nodes})
	s.start()
	return s
}

// startPair starts two single-node clusters, and returns when the standby has the primary's only
// key, "session".
func startPair(t *testing.T) (primary, standby *site) {
	t.Helper()
	primary, standby = startSite(t, 1), startSite(t, 1)
	primary.do("SET session ann")
	standby.follow(primary)
	return primary, standby
}

func partition(a, b *site) {
	a.inbound.cut()
	b.inbound.cut()
}

func eventually(t *testing.T, what string, cond func() error) {
	t.Helper()
	testkit.Eventually(t, harness.Timeout, what, cond)
}

// start starts the nodes that are not running, and waits until there is a master and all nodes have
// caught up with it.
func (s *site) start() {
	s.t.Helper()
	for _, n := range s.Nodes {
		if !n.Running() {
			n.Start()
		}
	}
	s.master()
	for _, n := range s.Nodes {
		eventually(s.t, n.ID+" has caught up", func() error {
			r, err := s.query(n, "INFO", "persistence")
			loading := testkit.ParseInfo(string(r.Text))["loading"]
			return testkit.Check(loading == "0", "got loading:%s, %v", loading, err)
		})
	}
}

func (s *site) kill() {
	for _, n := range s.Nodes {
		n.Kill9()
	}
}

// query sends a command to a node on a new connection.
func (s *site) query(n *testkit.Node, args ...string) (testkit.Reply, error) {
	return harness.RetryIfClosed(func() (testkit.Reply, error) { return s.queryOnce(n, args) })
}

func (s *site) queryOnce(n *testkit.Node, args []string) (testkit.Reply, error) {
	c, err := testkit.Dial(n.Addr(), harness.Timeout)
	if err != nil {
		return testkit.Reply{}, err
	}
	defer c.Close()
	if s.password != "" {
		if _, err := c.Do("AUTH", s.password); err != nil {
			return testkit.Reply{}, err
		}
	}
	return c.Do(args...)
}

// master waits until the cluster has a master, whether or not it accepts writes, and the other
// running nodes follow it. After a restart, it also waits until a primary has asked its peer.
func (s *site) master() (master *testkit.Node) {
	s.t.Helper()
	eventually(s.t, "the cluster has a master", func() error {
		master = nil
		for _, i := range s.Alive() {
			r, err := s.query(s.Nodes[i], "INFO", "replication")
			switch info := testkit.ParseInfo(string(r.Text)); {
			case info["holdfast_phase"] == "resuming":
				return errors.New("the cluster is waiting for its peer")
			case info["role"] == "master" || info["holdfast_leader"] == "1":
				master = s.Nodes[i]
			case info["master_link_status"] != "up":
				return errors.Join(err, fmt.Errorf("%s follows no master", s.Nodes[i].ID))
			}
		}
		return testkit.Check(master != nil, "no node is the master")
	})
	return master
}

// try sends a command to the master.
func (s *site) try(line string) (testkit.Reply, error) {
	s.t.Helper()
	return s.query(s.master(), strings.Fields(line)...)
}

// do is like try but fails the test on error.
func (s *site) do(line string) testkit.Reply {
	s.t.Helper()
	r, err := s.try(line)
	if err != nil {
		s.t.Fatalf("%.60s: %v", line, err)
	}
	return r
}

// checkReply returns an error unless the reply to a command, which may be an error, contains want.
func (s *site) checkReply(line, want string) error {
	s.t.Helper()
	r, err := s.try(line)
	return testkit.Check(strings.Contains(r.String(), want), "%s = %s (%v), want %s", line, r, err, want)
}

// expect fails the test unless the reply to a command contains want.
func (s *site) expect(line, want string) {
	s.t.Helper()
	if err := s.checkReply(line, want); err != nil {
		s.t.Fatal(err)
	}
}

// waitReply repeats a command until its reply contains want.
func (s *site) waitReply(line, want string) {
	s.t.Helper()
	eventually(s.t, "the expected reply", func() error { return s.checkReply(line, want) })
}

// expectFenced fails the test unless the cluster rejects both writes and reads.
func (s *site) expectFenced() {
	s.t.Helper()
	s.expect("SET rejected v", "READONLY")
	s.expect("GET session", "LOADING This cluster is fenced")
}

// field returns a field of STANDBY STATUS, or "" if it is missing.
func (s *site) field(name string) string {
	s.t.Helper()
	r, _ := s.try("STANDBY STATUS")
	return string(r.Map()[name].Text)
}

// waitField waits until a field of STANDBY STATUS contains want.
func (s *site) waitField(name, want string) {
	s.t.Helper()
	eventually(s.t, fmt.Sprintf("%s is %q", name, want), func() error {
		r, err := s.try("STANDBY STATUS")
		return testkit.Check(strings.Contains(string(r.Map()[name].Text), want), "%s (%v)", r, err)
	})
}

// waitCurrent waits until the cluster is a standby with every write that preceded the call.
func (s *site) waitCurrent() {
	s.t.Helper()
	s.waitField("phase", "following")
	for range 2 { // the first new value may result from a check that began before the call
		last := s.field("complete-until")
		eventually(s.t, "the standby has caught up", func() error {
			r, err := s.try("STANDBY STATUS")
			return testkit.Check(string(r.Map()["complete-until"].Text) > last, "%s (%v)", r, err)
		})
	}
}

// run executes the holdfast command against the first running node, with the given standard input.
func (s *site) run(line, stdin string) (string, error) {
	s.t.Helper()
	args := append(strings.Fields(line), "--server", s.Nodes[s.Alive()[0]].Addr())
	cmd := exec.CommandContext(s.t.Context(), testkit.Binary(s.t), args...)
	cmd.Env, cmd.Stdin = append(os.Environ(), "REDISCLI_AUTH="+s.password), strings.NewReader(stdin)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// operate executes the holdfast command and fails the test unless it succeeds.
func (s *site) operate(line string) string {
	s.t.Helper()
	s.master()
	out, err := s.run(line, "")
	if err != nil {
		s.t.Fatalf("holdfast %s: %s (%v)", line, out, err)
	}
	return out
}

// refuse fails the test unless the holdfast command fails with a message that contains want.
func (s *site) refuse(line, want string) {
	s.t.Helper()
	if out, err := s.run(line, ""); err == nil || !strings.Contains(out, want) {
		s.t.Fatalf("holdfast %s: %s (%v), want a failure with %q", line, out, err, want)
	}
}

// waitVerdict waits until the output of "holdfast status" contains want.
func (s *site) waitVerdict(want string) {
	s.t.Helper()
	eventually(s.t, fmt.Sprintf("status reports %q", want), func() error {
		out, err := s.run("status", "")
		return testkit.Check(strings.Contains(strings.Join(strings.Fields(out), " "), want), "%s (%v)", out, err)
	})
}

// follow makes the cluster the standby of primary, and waits for the initial copy.
func (s *site) follow(primary *site, flags ...string) {
	s.t.Helper()
	s.operate("standby start --from " + primary.addr + " " + strings.Join(flags, " "))
	s.waitField("phase", "following")
}

// Command lines for a planned promotion, which must not lose any writes, and for a forced one.
const (
	promote      = "standby promote"
	forcePromote = "standby promote --accept-loss 3600"
)
