package harness

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

// RetryTimeout is how long a command is repeated.
const RetryTimeout = time.Minute

// Doer is a client that fails the test unless it gets a reply.
type Doer interface {
	MustDo(t testing.TB, args ...string) testkit.Reply
}

// RetryClient is a client that follows the master and repeats a command until it gets a reply. It is
// for commands that may be executed twice.
type RetryClient struct{ *testkit.Follower }

// NewRetryClient returns an insisting client.
func NewRetryClient(t testing.TB, c *testkit.Cluster) RetryClient {
	t.Helper()
	f := testkit.NewFollower(c.Sentinels(), 20*time.Second)
	t.Cleanup(f.Close)
	return RetryClient{f}
}

// MustDo repeats a command until it gets a reply. An error reply fails the test.
func (f RetryClient) MustDo(t testing.TB, args ...string) testkit.Reply {
	t.Helper()
	var reply testkit.Reply
	testkit.Eventually(t, RetryTimeout, "an answer to "+args[0], func() error {
		r, outcome, err := f.Do(args...)
		if err != nil && outcome == testkit.Done {
			t.Fatalf("%s: %v", args[0], err)
		}
		reply = r
		return err
	})
	return reply
}

// Query sends a command to a node on a new connection and returns the reply. An error reply is
// an error.
func Query(n *testkit.Node, args ...string) (testkit.Reply, error) {
	client, err := testkit.Dial(n.Addr(), 5*time.Second)
	if err != nil {
		return testkit.Reply{}, err
	}
	defer client.Close()
	return client.Do(args...)
}

// MustQuery repeats a command to a node until the reply is not an error.
func MustQuery(t testing.TB, n *testkit.Node, args ...string) testkit.Reply {
	t.Helper()
	var reply testkit.Reply
	testkit.Eventually(t, Timeout, n.ID+" answers "+strings.Join(args[:min(2, len(args))], " "), func() (err error) {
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

// MasterAddr waits until there is a master, and returns the address of its data port.
func MasterAddr(c *testkit.Cluster) string { return c.Nodes[c.WaitMaster(Timeout)].Addr() }

func ReplyErrors(replies []testkit.Reply) []error {
	var list []error
	for _, r := range replies {
		list = append(list, r.Err())
	}
	return list
}

// DoOnMaster sends a command to the master until it gets a reply from a node that is still master
// afterwards. The command may be executed twice.
func DoOnMaster(t testing.TB, c *testkit.Cluster, args ...string) testkit.Reply {
	t.Helper()
	return PipelineOnMaster(t, c, args)[0]
}

// PipelineOnMaster is atMaster for several commands in one pipeline.
func PipelineOnMaster(t testing.TB, c *testkit.Cluster, commands ...[]string) (replies []testkit.Reply) {
	t.Helper()
	testkit.Eventually(t, Timeout, commands[0][0]+" is answered", func() error {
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
		role, err := client.Do("ROLE")
		if err == nil {
			err = testkit.Check(string(role.Elems[0].Text) == "master", "the node is %s", role.Elems[0].Text)
		}
		return errors.Join(append(ReplyErrors(replies), err)...)
	})
	return replies
}

// MasterClient sends commands with atMaster.
type MasterClient struct{ Cluster *testkit.Cluster }

// MustDo is atMaster.
func (w MasterClient) MustDo(t testing.TB, args ...string) testkit.Reply {
	t.Helper()
	return DoOnMaster(t, w.Cluster, args...)
}

// NodeClient is a client of one node that knows no Sentinels and repeats nothing.
type NodeClient struct {
	Addr     string
	Password string          // sent on each connection, unless empty
	conn     *testkit.Client // nil when not connected
}

// Connect connects to the node, unless connected.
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

// Do sends one command. After an error of the connection the next call connects again.
func (p *NodeClient) Do(args ...string) (testkit.Reply, testkit.Outcome, error) {
	if err := p.Connect(); err != nil {
		return testkit.Reply{}, testkit.Refused, err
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

// RetryPause is a short pause for clients without a master, so that the nodes have enough processor
// time for the election.
const RetryPause = 2 * time.Millisecond
