package node

import (
	"net"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/ha/join"
	"github.com/holdfast/holdfast/internal/testkit"
)

// Probing a node's data port returns the Raft addresses of its cluster.
func TestProbeReturnsRaftAddresses(t *testing.T) {
	t.Parallel()
	all := trio(t, nil)
	f, err := identify(t, all[1].data(), "", "")
	if err != nil {
		t.Fatal(err)
	}
	want := testkit.Loopback(all[1].cfg.RaftPort)
	if f.Kind != join.KindHoldfast || f.ID != "n2" || f.Addr != want || f.Cluster != all[0].node.raft.View().Cluster {
		t.Errorf("got %+v", f)
	}
	if len(f.Members) != 2 || f.Members[0] != testkit.Loopback(all[0].cfg.RaftPort) {
		t.Errorf("Members = %v", f.Members)
	}
}

// A probe authenticates with masterauth. If it cannot, the error explains what is missing.
func TestProbeAuthenticates(t *testing.T) {
	t.Parallel()
	m := single(t)
	m.dial().MustDo(t, "CONFIG", "SET", "requirepass", "right")
	if f, err := identify(t, m.data(), "", "right"); err != nil || f.Kind != join.KindHoldfast || f.ID != "n1" {
		t.Errorf("got %+v, %v", f, err)
	}
	if f, err := identify(t, m.data(), "default", "right"); err != nil || f.Kind != join.KindHoldfast {
		t.Errorf("with a user name: %+v, %v", f, err)
	}
	for password, want := range map[string]string{"": "set masterauth", "wrong": "authentication with masteruser"} {
		_, err := identify(t, m.data(), "", password)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "wrong") {
			t.Errorf("password %q: %v", password, err)
		}
	}
}

// A probe recognizes a Sentinel port, so that a replicaof directive with the wrong port can be
// reported.
func TestProbeRecognizesSentinelPort(t *testing.T) {
	t.Parallel()
	real1 := testkit.StartSentinel(t, testkit.StartRedis(t), testkit.MasterName)
	for name, addr := range map[string]string{"Redis": real1.Addr(), "Holdfast": single(t).sentinel()} {
		if f, err := identify(t, addr, "", ""); err != nil || f.Kind != join.KindSentinel {
			t.Errorf("%s: %+v, %v", name, f, err)
		}
	}
}

// A Redis server can replicate from a node, and receives both existing and new keys.
func TestRedisReplicatesFromNode(t *testing.T) {
	t.Parallel()
	m := single(t)
	m.dial().MustDo(t, "SET", "before", "v")
	conn := testkit.MustDial(t, testkit.StartRedis(t).Addr())
	conn.MustDo(t, "REPLICAOF", "127.0.0.1", strconv.Itoa(m.cfg.Port))
	testkit.Eventually(t, soon, "the existing key", func() error {
		return testkit.Check(string(conn.MustDo(t, "GET", "before").Text) == "v", "key is missing")
	})
	m.dial().MustDo(t, "SET", "after", "v")
	testkit.Eventually(t, soon, "the new key", func() error {
		return testkit.Check(string(conn.MustDo(t, "GET", "after").Text) == "v", "key is missing")
	})
}

// If replicaof points to a Redis server, the error includes the command that migrates from it.
func TestReplicaofRedisSuggestsImport(t *testing.T) {
	t.Parallel()
	old, c := testkit.StartRedis(t), localConfig(t)
	c.ReplicaOf, c.Port = "127.0.0.1 "+strconv.Itoa(old.Port), 7000
	_, err := newFinder(c, new(net.Dialer).DialContext).Find(t.Context())
	if want := "holdfast import start --from " + old.Addr() + " --server 127.0.0.1:7000"; err == nil || !strings.HasSuffix(err.Error(), want) {
		t.Errorf("got %v, want %s", err, want)
	}
}

func identify(t *testing.T, addr, user, password string) (join.Server, error) {
	t.Helper()
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		t.Fatal(err)
	}
	s := join.Prober{Dial: new(net.Dialer).DialContext, User: user, Password: password}
	return s.Probe(t.Context(), host, port)
}
