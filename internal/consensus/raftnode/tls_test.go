package raftnode_test

import (
	"bytes"
	"context"
	"log/slog"
	"net"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/consensus/peerconn"
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/security/certs"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit/authority"
)

// nodeCerts returns node certificates signed by ca.
func nodeCerts(tb testing.TB, ca *authority.Authority) *certs.Reloader {
	tb.Helper()
	dir := tb.TempDir()
	ca.Write(tb, dir, authority.CertSpec{Names: []string{"127.0.0.1"}})
	use := certs.Options{Nodes: true, TLS: config.TLS{
		CertFile: filepath.Join(dir, authority.CertFile), KeyFile: filepath.Join(dir, authority.KeyFile), CACertFile: filepath.Join(dir, authority.CAFile),
	}}
	k, err := certs.New("raft port", func() certs.Options { return use }, clock.System{}, slog.New(slog.DiscardHandler))
	if err != nil {
		tb.Fatal(err)
	}
	return k
}

// tap records all bytes of the connections that pass through it. It is safe for concurrent use.
type tap struct {
	mu    sync.Mutex
	bytes bytes.Buffer
}

func (t *tap) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.bytes.Write(p)
}

func (t *tap) contains(text string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return bytes.Contains(t.bytes.Bytes(), []byte(text))
}

type tapped struct {
	net.Conn
	tap *tap
}

func (c tapped) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	_, _ = c.tap.Write(p[:n])
	return n, err
}

func (c tapped) Write(p []byte) (int, error) {
	_, _ = c.tap.Write(p)
	return c.Conn.Write(p)
}

// attach records all traffic on the node's outbound connections.
func (t *tap) attach(cfg *raftnode.Config) {
	dial := cfg.Dial
	cfg.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return tapped{conn, t}, nil
	}
}

// P1, P7: a cluster works the same with TLS, including failover, and its traffic is not readable on
// the network.
func TestNothingIsReadableBetweenNodesWithTLS(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		const token = "4a1f-planted-token"
		for _, secure := range []bool{true, false} {
			ca, wire := authority.New(t), new(tap)
			tweaked := map[string]bool{}
			c := startCluster(t, func(cfg *raftnode.Config) {
				if tweaked[cfg.NodeID] {
					return
				}
				tweaked[cfg.NodeID] = true
				wire.attach(cfg)
				if secure {
					cfg.TLS = nodeCerts(t, ca)
				}
			})
			c.put("session", token)
			old := c.leader()
			c.kill(old.id)
			c.put("after", "kill")
			c.start(old.id)
			c.awaitValue(c.members[old.id], "session", token)
			c.awaitValue(c.members[old.id], "after", "kill")
			if seen := wire.contains(token) || wire.contains("info of n"); seen == secure {
				t.Errorf("TLS = %v: token or info record readable = %v", secure, seen)
			}
		}
	})
}

// P7: a node that does not use TLS, or whose certificate is from another CA, can neither receive
// data nor participate. This holds even if it has the secret and the cluster's data. The failure is
// logged.
func TestForeignCertificatesAreRejected(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		ca, log := authority.New(t), new(tap)
		configs := map[string]peerconn.TLS{}
		c := newCluster(t, func(cfg *raftnode.Config) {
			cfg.TLS = configs[cfg.NodeID]
			cfg.Logger = slog.New(slog.NewTextHandler(log, nil))
		})
		for _, id := range c.ids {
			configs[id] = nodeCerts(t, ca)
			c.start(id)
		}
		c.put("k", "1")
		out := c.others(c.leader())[0]
		c.awaitValue(out, "k", "1")
		for name, foreign := range map[string]peerconn.TLS{"another authority": nodeCerts(t, authority.New(t)), "no TLS": nil} {
			c.kill(out.id)
			configs[out.id] = foreign
			c.start(out.id)
			c.put("k", name)
			c.eventually("the failure is logged", func() bool { return log.contains("TLS handshake with peer failed") })
			if v := out.node.View(); v.Leader != "" || v.Quorum || out.fsm.get("k") == name {
				t.Errorf("%s: the node sees leader %q, quorum %v, k=%s", name, v.Leader, v.Quorum, out.fsm.get("k"))
			}
		}
		c.kill(out.id)
		configs[out.id] = nodeCerts(t, ca)
		c.start(out.id)
		c.put("k", "3")
		c.awaitValue(out, "k", "3")
	})
}

// P8: a dialer's TLS handshake times out if the peer accepts the connection but never responds.
func TestSilentPeersTimeOutWithTLS(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		ca := authority.New(t)
		secure := func(cfg *raftnode.Config) { cfg.TLS = nodeCerts(t, ca) }
		c := startCluster(t, secure)
		c.put("k", "1")
		l := c.leader()
		rest := c.others(l)
		c.wires.isolate(l.id, rest[0].id, rest[1].id)
		next := c.leaderAmong(rest[0].id, rest[1].id)
		if next == l {
			t.Fatal("no new leader")
		}
		start := clock.Mono()
		c.put("k", "2")
		if took := clock.Mono() - start; took > 5*time.Second {
			t.Errorf("a write took %v", took)
		}
		c.wires.heal()
		c.awaitValue(l, "k", "2")
	})
}
