package node

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/authority"
)

// slotsOf returns the ports in CLUSTER SLOTS, master first.
func slotsOf(t testing.TB, c *testkit.Client) (ports []int64) {
	t.Helper()
	for _, node := range c.MustDo(t, "CLUSTER", "SLOTS").Elems[0].Elems[2:] {
		ports = append(ports, node.Elems[1].Int())
	}
	return ports
}

// P8: a Redis Cluster client is redirected to the master's cluster-client-port, and the data port
// is unaffected. After READONLY, a replica serves reads that reflect all earlier writes.
func TestClusterClientsAreRedirectedToClusterPort(t *testing.T) {
	t.Parallel()
	first := testkit.Ports(t)
	own := map[string][]string{}
	for i := range 3 {
		own["n"+strconv.Itoa(i+1)] = []string{"cluster-client-port", strconv.Itoa(first + i)}
	}
	all := trio(t, own)
	master := waitHealthy(t, all)
	addr := func(m *member) string { return testkit.Loopback(m.cfg.ClusterClientPort) }
	for _, m := range others(all, master) {
		c := testkit.MustDial(t, addr(m))
		moved := fmt.Sprintf("MOVED 12182 127.0.0.1:%d", master.cfg.ClusterClientPort)
		if _, err := c.Do("SET", "foo", "1"); err == nil || err.Error() != moved {
			t.Errorf("%s returned %v, want %s", m.cfg.NodeID, err, moved)
		}
		if _, err := m.do("SET", "foo", "1"); err != nil {
			t.Errorf("the data port of %s returned %v", m.cfg.NodeID, err)
		}
		if ports := slotsOf(t, c); len(ports) != 3 || ports[0] != int64(master.cfg.ClusterClientPort) {
			t.Errorf("%s shows the ports %v", m.cfg.NodeID, ports)
		}
		info := testkit.ParseInfo(string(c.MustDo(t, "INFO").Text))
		if info["master_port"] != strconv.Itoa(master.cfg.ClusterClientPort) || info["tcp_port"] != strconv.Itoa(m.cfg.ClusterClientPort) {
			t.Errorf("%s shows other ports: %v", m.cfg.NodeID, info)
		}
		c.MustDo(t, "READONLY")
		if got := c.MustDo(t, "GET", "foo"); string(got.Text) != "1" {
			t.Errorf("%s returned %v", m.cfg.NodeID, got)
		}
	}
}

// If the node is started with the redis.conf of a Redis Cluster node, the data port serves cluster
// clients and advertises the configured addresses.
func TestRedisClusterConfigStartsNode(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "redis.conf")
	text := "cluster-enabled yes\ncluster-config-file nodes.conf\ncluster-node-timeout 5000\nappendonly yes\n" +
		"cluster-announce-ip 10.0.0.9\ncluster-announce-port 7009\ncluster-announce-bus-port 17009\n" +
		"cluster-announce-hostname node.example\ncluster-preferred-endpoint-type hostname\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	m := &member{tb: t, cfg: *confWith(t, file, "n1", testkit.Ports(t))}
	m.start()
	m.waitRole("master")
	c := m.dial()
	c.MustDo(t, "SET", "foo", "1")
	if _, err := c.Do("MGET", "foo", "bar"); err == nil || !strings.HasPrefix(err.Error(), "CROSSSLOT ") {
		t.Errorf("keys in two slots: %v", err)
	}
	node := c.MustDo(t, "CLUSTER", "SLOTS").Elems[0].Elems[2]
	if got := node.String(); !strings.HasPrefix(got, `*[$"node.example" :7009 `) || !strings.HasSuffix(got, `*[$"ip" $"10.0.0.9"]]`) {
		t.Errorf("SLOTS shows %s", got)
	}
	if got := c.MustDo(t, "CONFIG", "GET", "cluster-enabled").Map()["cluster-enabled"]; string(got.Text) != "yes" {
		t.Errorf("CONFIG GET returned %v", got)
	}
}

// TLS clients are given the TLS port, and other clients are given the plaintext port.
func TestClusterPortWithTLS(t *testing.T) {
	t.Parallel()
	ca, dir, first := authority.New(t), t.TempDir(), testkit.Ports(t)
	ca.Write(t, dir, authority.CertSpec{Names: []string{"127.0.0.1"}})
	m := single(t, append(authority.Directives(dir),
		"cluster-client-port", strconv.Itoa(first), "cluster-client-tls-port", strconv.Itoa(first+1))...)
	plain := testkit.MustDial(t, testkit.Loopback(m.cfg.ClusterClientPort))
	secure := testkit.MustDialTLS(t, testkit.Loopback(first+1), ca.Client(t))
	secure.MustDo(t, "SET", "foo", "1")
	if a, b := slotsOf(t, plain), slotsOf(t, secure); a[0] != int64(first) || b[0] != int64(first+1) {
		t.Errorf("without TLS %v, with TLS %v", a, b)
	}
}
