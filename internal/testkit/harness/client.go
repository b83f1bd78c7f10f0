package harness

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

// RetryTimeout is how long to keep retrying a command.
const RetryTimeout = time.Minute

// A Doer executes commands and fails the test if it receives no reply.
type Doer interface {
	MustDo(t testing.TB, args ...string) testkit.Reply
}

// RetryClient follows the master and retries each command until it receives a reply. Use it only
// for idempotent commands.
type RetryClient struct{ *testkit.SentinelClient }

// NewRetryClient returns a RetryClient for c that is closed when the test finishes.
func NewRetryClient(t testing.TB, c *testkit.Cluster) RetryClient {
	t.Helper()
	f := testkit.NewSentinelClient(c.Sentinels(), 20*time.Second)
	t.Cleanup(f.Close)
	return RetryClient{f}
}

// MustDo retries a command until it receives a reply. An error reply fails the test.
func (f RetryClient) MustDo(t testing.TB, args ...string) testkit.Reply {
	t.Helper()
	var reply testkit.Reply
	testkit.Eventually(t, RetryTimeout, "a reply to "+args[0], func() error {
		r, outcome, err := f.Do(args...)
		if err != nil && outcome == testkit.Done {
			t.Fatalf("%s: %v", args[0], err)
		}
		reply = r
		return err
	})
	return reply
}

// Query sends a command to n on a new connection and returns the reply. An error reply is returned
// as an error.
func Query(n *testkit.Node, args ...string) (testkit.Reply, error) {
	client, err := testkit.Dial(n.Addr(), 5*time.Second)
	if err != nil {
		return testkit.Reply{}, err
	}
	defer client.Close()
	return client.Do(args...)
}

// ReadLocal is like Query for a read that must come from n's own state. A replica does not forward
// the reads of a NO-TOUCH client, but serves them itself once it has caught up with the master.
func ReadLocal(n *testkit.Node, args ...string) (testkit.Reply, error) {
	client, err := testkit.Dial(n.Addr(), 5*time.Second)
	if err != nil {
		return testkit.Reply{}, err
	}
	defer client.Close()

	if _, err := client.Do("CLIENT", "NO-TOUCH", "ON"); err != nil {
		return testkit.Reply{}, err
	}
	return client.Do(args...)
}

// WaitLocalValue waits until n's own state has the given value for key.
func WaitLocalValue(t testing.TB, n *testkit.Node, key, want string) {
	t.Helper()
	testkit.Eventually(t, Timeout, n.ID+" has the key "+key, func() error {
		got, err := ReadLocal(n, "GET", key)
		return errors.Join(err, testkit.Check(string(got.Text) == want, "got %v, want %q", got, want))
	})
}

// MustQuery retries Query until it succeeds, and fails the test after Timeout.
func MustQuery(t testing.TB, n *testkit.Node, args ...string) testkit.Reply {
	t.Helper()
	var reply testkit.Reply
	testkit.Eventually(t, Timeout, n.ID+" replies to "+strings.Join(args[:min(2, len(args))], " "), func() (err error) {
		reply, err = Query(n, args...)
		return err
	})
	return reply
}

// DialMaster connects to the cluster's master.
func DialMaster(t testing.TB, c *testkit.Cluster) *testkit.Client {
	t.Helper()
	return testkit.MustDial(t, MasterAddr(c))
}

// MasterAddr waits for a master and returns the address of its data port.
func MasterAddr(c *testkit.Cluster) string { return c.Nodes[c.WaitMaster(Timeout)].Addr() }

// ReplyErrors returns the error of each reply, or nil for those that succeeded.
func ReplyErrors(replies []testkit.Reply) []error {
	var list []error
	for _, r := range replies {
		list = append(list, r.Err())
	}
	return list
}

// DoOnMaster sends a command to the master, retrying until the node that replied is still master
// afterward. The command may be executed more than once.
func DoOnMaster(t testing.TB, c *testkit.Cluster, args ...string) testkit.Reply {
	t.Helper()
	return PipelineOnMaster(t, c, args)[0]
}

// PipelineOnMaster is like DoOnMaster but sends several commands in one pipeline.
func PipelineOnMaster(t testing.TB, c *testkit.Cluster, commands ...[]string) (replies []testkit.Reply) {
	t.Helper()
	testkit.Eventually(t, Timeout, commands[0][0]+" succeeds", func() error {
		at, err := c.FindMaster()
		if err != nil {
			return err
		}
		client, err := testkit.Dial(c.Nodes[at].Addr(), Timeout)
		if err != nil {
			return err
		}
		defer client.Close()
		if replies, err = client.Pipeline(commands...); err != nil {
			return err
		}
		reply, err := client.Do("INFO", "replication")
		if info := testkit.ParseInfo(string(reply.Text)); err == nil {
			err = testkit.Check(info["role"] == "master" || info["holdfast_leader"] == "1", "role is %s", info["role"])
		}
		return errors.Join(append(ReplyErrors(replies), err)...)
	})
	return replies
}

// MasterClient is a Doer that sends commands with DoOnMaster.
type MasterClient struct{ Cluster *testkit.Cluster }

// MustDo implements Doer.
func (w MasterClient) MustDo(t testing.TB, args ...string) testkit.Reply {
	t.Helper()
	return DoOnMaster(t, w.Cluster, args...)
}

// NodeClient talks to a single node. It does not use Sentinel and never retries a command.
type NodeClient struct {
	Addr     string
	Password string          // if set, sent with AUTH on each new connection
	conn     *testkit.Client // nil when not connected
}

// Connect connects to the node if the client is not already connected.
func (p *NodeClient) Connect() (err error) {
	if p.conn == nil {
		p.conn, err = testkit.Dial(p.Addr, 10*time.Second)
		if err == nil && p.Password != "" {
			_, err = p.conn.Do("AUTH", p.Password)
		}
	}
	if err != nil {
		p.conn = nil
		time.Sleep(RetryPause)
	}
	return err
}

// Do sends one command. After a connection error, the next call reconnects.
func (p *NodeClient) Do(args ...string) (testkit.Reply, testkit.Outcome, error) {
	if err := p.Connect(); err != nil {
		return testkit.Reply{}, testkit.Rejected, err
	}
	r, err := p.conn.Do(args...)
	var reply testkit.ReplyError
	switch {
	case err == nil:
		return r, testkit.Done, nil
	case !errors.As(err, &reply):
		p.Close()
		return r, testkit.Unknown, err
	}
	outcome := testkit.OutcomeOf(reply)
	if outcome == testkit.Unknown {
		p.Close()
	}
	return r, outcome, err
}

// Close closes the connection, if there is one.
func (p *NodeClient) Close() {
	if p.conn != nil {
		_ = p.conn.Close()
		p.conn = nil
	}
}

// RetryPause is how long clients back off while there is no master, so that the nodes have enough
// CPU time for the election.
const RetryPause = 2 * time.Millisecond
