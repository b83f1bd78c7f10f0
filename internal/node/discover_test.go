package node

import (
	"context"
	"errors"
	"net"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

// whoAt asks the server at addr.
func whoAt(t *testing.T, addr, user, password string) (found, error) {
	t.Helper()
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		t.Fatal(err)
	}
	s := seeker{dial: new(net.Dialer).DialContext, user: user, password: password}
	return s.who(t.Context(), host, port)
}

// A node learns from the data port of another one where the raft ports of its cluster are.
func TestWhoFindsANodeThroughItsDataPort(t *testing.T) {
	t.Parallel()
	all := trio(t, nil)
	f, err := whoAt(t, all[1].data(), "", "")
	if err != nil {
		t.Fatal(err)
	}
	want := testkit.Loopback(all[1].cfg.RaftPort)
	if f.kind != kindHoldfast || f.ID != "n2" || f.Addr != want || f.Cluster != all[0].node.raft.View().Cluster {
		t.Errorf("got %+v", f)
	}
	if len(f.Members) != 2 || f.Members[0] != testkit.Loopback(all[0].cfg.RaftPort) {
		t.Errorf("the others are %v", f.Members)
	}
}

// A port with a password wants the login of masterauth, and the error says what is missing.
func TestWhoLogsIn(t *testing.T) {
	t.Parallel()
	m := single(t)
	m.dial().MustDo(t, "CONFIG", "SET", "requirepass", "right")
	if f, err := whoAt(t, m.data(), "", "right"); err != nil || f.kind != kindHoldfast || f.ID != "n1" {
		t.Errorf("got %+v, %v", f, err)
	}
	if f, err := whoAt(t, m.data(), "default", "right"); err != nil || f.kind != kindHoldfast {
		t.Errorf("with a name: %+v, %v", f, err)
	}
	for password, want := range map[string]string{"": "set masterauth", "wrong": "refuses the login"} {
		_, err := whoAt(t, m.data(), "", password)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "wrong") {
			t.Errorf("password %q: %v", password, err)
		}
	}
}

// A real Redis is recognised with no more rights than its replicas have, and nothing in it changes.
func TestWhoLeavesARealRedisAlone(t *testing.T) {
	t.Parallel()
	r := testkit.StartRedis(t)
	conn := testkit.MustDial(t, r.Addr())
	conn.MustDo(t, "CONFIG", "SET", "requirepass", "root")
	conn.MustDo(t, "ACL", "SETUSER", "replica", "on", ">pw", "-@all", "+psync", "+replconf", "+ping")
	conn.MustDo(t, "SET", "k", "v")
	before := conn.MustDo(t, "INFO", "replication").String()
	if f, err := whoAt(t, r.Addr(), "replica", "pw"); err != nil || f.kind != kindRedis {
		t.Errorf("got %+v, %v", f, err)
	}
	if after := conn.MustDo(t, "INFO", "replication").String(); after != before {
		t.Errorf("replication was\n%s\nand is\n%s", before, after)
	}
	if got := testkit.ParseInfo(string(conn.MustDo(t, "INFO", "persistence").Text))["rdb_changes_since_last_save"]; got != "1" {
		t.Errorf("%s changes, want the one of this test", got)
	}
	_, err := whoAt(t, r.Addr(), "replica", "no")
	if err == nil || !strings.Contains(err.Error(), "refuses the login") {
		t.Errorf("with a wrong password: %v", err)
	}
}

// A Sentinel port behind replicaof is a mistake that can be named.
func TestWhoRecognisesASentinelPort(t *testing.T) {
	t.Parallel()
	real1 := testkit.StartSentinel(t, testkit.StartRedis(t), testkit.MasterName)
	for name, addr := range map[string]string{"Redis": real1.Addr(), "Holdfast": single(t).sentinel()} {
		if f, err := whoAt(t, addr, "", ""); err != nil || f.kind != kindSentinel {
			t.Errorf("%s: %+v, %v", name, f, err)
		}
	}
}

// Where nobody listens, and where something else does, the error comes soon.
func TestWhoGivesUp(t *testing.T) {
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	testkit.Within(t, soon, "no answer", func() {
		if f, err := whoAt(t, l.Addr().String(), "", ""); err == nil {
			t.Errorf("a silent port: %+v", f)
		}
		if f, err := whoAt(t, testkit.Loopback(testkit.Ports(t)), "", ""); err == nil {
			t.Errorf("a closed port: %+v", f)
		}
	})
}

// A node that announces a loopback address is reached at the address that has answered.
func TestSeenFromReplacesLoopback(t *testing.T) {
	remote := &net.TCPAddr{IP: net.IPv4(10, 0, 0, 1), Port: 6379}
	for announced, want := range map[string]string{
		"127.0.0.1:16379": "10.0.0.1:16379", "[::1]:7": "10.0.0.1:7", "0.0.0.0:7": "10.0.0.1:7", "10.0.0.9:7": "10.0.0.9:7", "host:7": "host:7", "": "",
	} {
		if got := seenFrom(announced, remote); got != want {
			t.Errorf("%q became %q, want %q", announced, got, want)
		}
	}
}

// The real Redis follows a node, and gets what is written before and afterwards.
func TestRealRedisFollowsANode(t *testing.T) {
	t.Parallel()
	m := single(t)
	m.dial().MustDo(t, "SET", "before", "v")
	conn := testkit.MustDial(t, testkit.StartRedis(t).Addr())
	conn.MustDo(t, "REPLICAOF", "127.0.0.1", strconv.Itoa(m.cfg.Port))
	testkit.Eventually(t, soon, "the keys", func() error {
		return testkit.Check(string(conn.MustDo(t, "GET", "before").Text) == "v", "they are not there")
	})
	m.dial().MustDo(t, "SET", "after", "v")
	testkit.Eventually(t, soon, "the next key", func() error {
		return testkit.Check(string(conn.MustDo(t, "GET", "after").Text) == "v", "it is not there")
	})
}

// A node whose certificate is refused says so, and does not report that nobody is there.
func TestRefusedCertificateIsNamed(t *testing.T) {
	f := finder{dir: t.TempDir(), host: "h", port: "1", seeker: seeker{dial: func(context.Context, string, string) (net.Conn, error) {
		return nil, &net.OpError{Op: "remote error", Err: errors.New("tls: expired certificate")}
	}}}
	_, err := f.find(t.Context())
	const want = "cannot ask the node at h port 1, which replicaof names: it refuses the certificate or the TLS of this node: tls: expired certificate"
	if err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
}

// If replicaof names a running Redis, the error has the command that takes over from it.
func TestReplicaofARedisSaysHowToTakeOver(t *testing.T) {
	t.Parallel()
	old, c := testkit.StartRedis(t), local(t)
	c.ReplicaOf, c.Port = "127.0.0.1 "+strconv.Itoa(old.Port), 7000
	_, err := newFinder(c, new(net.Dialer).DialContext).find(t.Context())
	if want := "holdfast import start --from " + old.Addr() + " --server 127.0.0.1:7000"; err == nil || !strings.HasSuffix(err.Error(), want) {
		t.Errorf("got %v, want %s", err, want)
	}
}
