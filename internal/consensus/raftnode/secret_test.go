package raftnode_test

import (
	"context"
	"encoding/base64"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/datadir"
	"github.com/holdfast/holdfast/internal/consensus/raftnode"
	"github.com/holdfast/holdfast/internal/testkit"
)

// awaitSecret waits until all running nodes have only the given secret.
func (c *testCluster) awaitSecret(secret string) {
	c.t.Helper()
	c.eventually("all nodes have the secret "+secret, func() bool {
		for _, m := range c.live() {
			if !slices.Equal(m.node.Secrets(), []string{secret}) {
				return false
			}
		}
		return true
	})
}

// changeSecret rotates the secret on the leader and returns the members that have not stored it
// yet.
func (c *testCluster) changeSecret(secret string) (waits []string) {
	c.t.Helper()
	c.eventually("the secret changes to "+secret, func() bool {
		var err error
		waits, err = c.leader().node.Rotation().Rotate(c.t.Context(), secret)
		return err == nil
	})
	return waits
}

// rotateStep stores the next step of a rotation to the given secret on the leader m and on the
// given members, as if the leader had not yet reached the others.
func (m *member) rotateStep(t *testing.T, secret string, others ...*member) {
	t.Helper()
	old, term := m.node.Keyring().Current(), m.node.Stats().Term
	next := old.StartRotation([]byte(secret), term, false)
	if old.Rotating() {
		next = old.NextStep(term)
	}
	for _, to := range append([]*member{m}, others...) {
		if changed, err := to.node.Keyring().Adopt(&next, true); !changed || err != nil {
			t.Fatalf("%s did not adopt step %d: %v", to.id, next.Step, err)
		}
	}
}

func (m *member) wipe(t testing.TB) {
	t.Helper()
	if err := os.RemoveAll(m.cfg.Dir); err != nil {
		t.Fatal(err)
	}
}

// P7: the secret is rotated online without an election. Afterward, a wiped node can rejoin only
// with the new secret.
func TestSecretChangesWhileNodesRun(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		l := c.leader()
		term := l.node.View().Term
		if waits := c.changeSecret("new"); len(waits) > 0 {
			t.Fatalf("rotation waits for %v", waits)
		}
		c.awaitSecret("new")
		c.put("k", "v")
		if v := l.node.View(); v.Term != term || !v.IsLeader {
			t.Errorf("%s led term %d; view is now %+v", l.id, term, v)
		}
		out := c.others(l)[0]
		c.kill(out.id)
		out.wipe(t)
		c.start(out.id)
		pause(4 * testElection)
		if out.node.RaftStarted() {
			c.t.Error("a retired secret was accepted")
		}
		c.kill(out.id)
		out.cfg.Secret = "new"
		c.start(out.id)
		c.awaitValue(out, "k", "v")
	})
}

// P7: a node that has only the old secret does not receive the new one, whether it joined before
// the rotation or tries to join during it.
func TestIntruderDoesNotReceiveTheNewSecret(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		c.put("k", "1")
		l := c.leader()
		absent := c.others(l)[0]

		intruder := c.join("n4", l.id)
		intruder.cfg.ReadReplica = true
		c.start(intruder.id)
		c.awaitValue(intruder, "k", "1")

		_, err := l.node.Rotation().Rotate(t.Context(), "new", "n1", "n2", "n3")
		if err == nil || !strings.Contains(err.Error(), "member n4") || slices.Contains(l.node.Secrets(), "new") {
			t.Fatalf("rotation with an unlisted member: %v", err)
		}

		c.kill(intruder.id)
		c.change("removal", "is not a member", func(ctx context.Context, n *raftnode.Node) error {
			return n.Membership().Remove(ctx, intruder.id)
		})
		c.kill(absent.id) // keeps the rotation from completing
		if _, err := l.node.Rotation().Rotate(t.Context(), "new", "n1", "n2", "n3"); err != nil {
			t.Fatal(err)
		}

		intruder.wipe(t)
		c.start(intruder.id)
		c.eventually("the intruder is rejected", func() bool {
			return strings.Contains(intruder.node.View().Local.Waiting, "secret is being replaced")
		})
		c.kill(intruder.id)

		// A member that is rebuilt with the new secret lets the rotation complete.
		absent.wipe(t)
		absent.cfg.Secret = "new"
		c.start(absent.id)
		c.awaitSecret("new")
		c.awaitValue(absent, "k", "1")
	})
}

// P7: a handshake that starts before its secret is retired cannot complete afterward.
func TestHandshakeFailsAfterSecretIsRetired(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		c.put("k", "1")
		l := c.leader()
		half := func() func() error {
			conn, err := c.wires.dial(t.Context(), "outsider", l.cfg.Bind)
			if err != nil {
				t.Fatal(err)
			}
			finish, err := raftnode.HalfOpen(conn, l.id, "open sesame")
			if err != nil {
				t.Fatal(err)
			}
			return finish
		}
		if err := half()(); err != nil {
			t.Errorf("before the change: %v", err)
		}
		finish := half()
		c.changeSecret("new")
		c.awaitSecret("new")
		if finish() == nil {
			t.Error("a retired secret was accepted")
		}
	})
}

// A member that is down receives the new secret when it returns. Both secrets are valid until then.
func TestAbsentMemberLearnsTheNewSecret(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		c.put("k", "1")
		out := c.others(c.leader())[0]
		c.kill(out.id)
		if waits := c.changeSecret("new"); !slices.Equal(waits, []string{out.id}) {
			t.Errorf("rotation waits for %v", waits)
		}
		if _, err := c.leader().node.Rotation().Rotate(t.Context(), "third"); err == nil || !strings.Contains(err.Error(), "waiting for "+out.id) {
			t.Errorf("second rotation: %v", err)
		}
		c.start(out.id)
		c.awaitSecret("new")
		c.put("k", "2")
		c.awaitValue(out, "k", "2")
	})
}

// If the leader is killed at any point of a rotation, the nodes keep serving and converge on one
// secret.
func TestSecretChangeSurvivesALostLeader(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		complete int // steps that all members have stored
		members  int // other members that have stored the next step
	}{
		"first step on the leader":  {0, 0},
		"first step on one member":  {0, 1},
		"first step everywhere":     {0, 2},
		"second step on the leader": {1, 0},
		"last step on the leader":   {2, 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, nil)
			c.put("k", "0")
			l := c.leader()
			rest := c.others(l)
			for range tc.complete {
				l.rotateStep(t, "new", rest...)
			}
			l.rotateStep(t, "new", rest[:tc.members]...)
			c.kill(l.id)
			c.put("k", "1")
			c.start(l.id)
			c.put("k", "2")
			c.awaitValue(l, "k", "2")
			c.eventually("one secret everywhere", func() bool {
				first := l.node.Secrets()
				return len(first) == 1 && slices.Equal(first, rest[0].node.Secrets()) && slices.Equal(first, rest[1].node.Secrets())
			})
		})
	}
}

// P3: an isolated leader starts a rotation that no other node sees, and its successor starts a
// second one. All nodes adopt the second rotation.
func TestTwoLeadersChangeTheSecret(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		c.put("k", "0")
		l := c.leader()
		l.rotateStep(t, "of the old leader")
		rest := c.others(l)
		c.wires.isolate(l.id, rest[0].id, rest[1].id)
		next := c.leaderAmong(rest[0].id, rest[1].id)
		if _, err := l.node.Rotation().Rotate(t.Context(), "too late"); err == nil {
			c.t.Error("a leader without a quorum changed the secret")
		}
		c.eventually("the new leader changes the secret", func() bool {
			_, err := next.node.Rotation().Rotate(t.Context(), "of the new leader")
			return err == nil
		})
		c.wires.heal()
		c.awaitSecret("of the new leader")
		c.put("k", "1")
		c.awaitValue(l, "k", "1")
	})
}

// P7: the old secret stays valid until an absent member is removed. After the removal, the secret
// can be rotated again, and the member can return only as a new node.
func TestRemovingMemberRetiresOldSecret(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		c.put("k", "1")
		out := c.others(c.leader())[0]
		c.kill(out.id)
		if waits := c.changeSecret("second"); !slices.Equal(waits, []string{out.id}) {
			t.Errorf("rotation waits for %v", waits)
		}
		c.change("removal", "is not a member", func(ctx context.Context, n *raftnode.Node) error { return n.Membership().Remove(ctx, out.id) })
		c.awaitSecret("second")
		c.changeSecret("third")
		c.awaitSecret("third")
		c.start(out.id)
		c.put("k", "2")
		pause(4 * testElection)
		if v := out.node.View(); v.Leader != "" || v.Quorum || out.fsm.get("k") == "2" {
			t.Errorf("with the original secret, the node sees leader %q, quorum %v, k=%s", v.Leader, v.Quorum, out.fsm.get("k"))
		}
		c.kill(out.id)
		out.wipe(t)
		out.cfg.Secret, out.cfg.Join, out.cfg.Advertise, out.cfg.Peers = "third", []string{c.leader().cfg.Bind}, out.cfg.Bind, nil
		c.start(out.id)
		c.awaitValue(out, "k", "2")
	})
}

// Without a configured secret, nodes derive one from their password on first start. If the password
// changes later, they only log a warning.
func TestSecretIsDerivedOnce(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		log := new(testkit.LogBuffer)
		password := "pass word"
		c := startCluster(t, func(cfg *raftnode.Config) {
			cfg.Secret, cfg.Password = "", password
			cfg.Logger = slog.New(slog.NewTextHandler(log, nil))
		})
		c.put("k", "1")
		c.awaitSecret(datadir.DeriveSecret(password))
		out := c.others(c.leader())[0]
		c.kill(out.id)
		password = "edited"
		c.start(out.id)
		c.put("k", "2")
		c.awaitValue(out, "k", "2")
		c.eventually("a warning", func() bool { return log.Contains("was not derived from the current masterauth") })
		if log.Contains("pass word") || log.Contains("=edited") || log.Contains(c.leader().node.Secret()) {
			t.Error("the log contains a secret")
		}
		if info, err := os.Stat(filepath.Join(out.cfg.Dir, "secret.json")); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("secret.json: %v, %v", info, err)
		}
	})
}

// P7: a copy of a data directory does not start with the configuration of another deployment.
func TestCopyWithAnotherSecretDoesNotStart(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, nil)
		c.changeSecret("current")
		c.awaitSecret("current")
		c.kill("n1")

		for _, tt := range []struct {
			secret, password string
			moved            int // number of peers with a new address
			want             error
		}{
			{secret: "staging", want: datadir.ErrUnknownSecret},
			{password: "staging", moved: 3, want: datadir.ErrUnknownSecret},
			{password: "changed", moved: 1},
			{secret: "current", moved: 3},
			{secret: "open sesame"},
		} {
			m := c.members["n1"]
			m.cfg.Secret, m.cfg.Password, m.cfg.Peers = tt.secret, tt.password, slices.Clone(c.members["n2"].cfg.Peers)
			for i := range tt.moved {
				m.cfg.Peers[i].Addr = c.freeAddr()
			}

			if err := raftnode.Check(m.cfg); !errors.Is(err, tt.want) {
				t.Errorf("%+v: Check returned %v", tt, err)
			}
			if err := m.start(); !errors.Is(err, tt.want) {
				t.Errorf("%+v: Open returned %v", tt, err)
			}
			c.kill("n1")
		}
	})
}

// A standalone node needs no secret, but can be given one.
func TestStandaloneNodeCanSetSecret(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, nil)
		m := c.members["n1"]
		m.cfg.Peers, m.cfg.Secret = nil, ""
		c.start("n1")
		c.eventually("the node leads", func() bool { return confirm(m, time.Second) == nil })
		if m.node.Secret() != "" {
			t.Error("the node unexpectedly has a secret")
		}
		if waits, err := m.node.Rotation().Rotate(t.Context(), "first"); err != nil || len(waits) > 0 {
			t.Fatal(waits, err)
		}
		c.kill("n1")
		c.start("n1")
		if got := m.node.Secret(); got != "first" {
			t.Errorf("secret after restart = %q", got)
		}
	})
}

// P7: encryption at rest covers the secret, before and after a rotation, and "holdfast rekey"
// preserves it.
func TestSecretIsEncryptedWithTheFiles(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		const first, second = "planted-first-secret", "planted-second-secret"
		key := mustKey(t, "\x01")
		m := single(t, func(cfg *raftnode.Config) { cfg.Secret, cfg.Bind, cfg.EncryptionKeyFile = first, "127.0.0.1:1", key })
		eventually(t, "leadership", func() bool { return confirm(m, time.Second) == nil })
		if _, err := m.node.Rotation().Rotate(t.Context(), second); err != nil {
			t.Fatal(err)
		}
		end := func() {
			t.Helper()
			m.stop()
			<-m.ended
			if err := errors.Join(m.result, m.node.Close()); err != nil {
				t.Fatal(err)
			}
		}
		end()
		for _, step := range []struct{ now, old string }{{key, ""}, {"", key}, {key, ""}} {
			m.cfg.EncryptionKeyFile = step.now
			if _, err := datadir.Rekey(dirOptions(m.cfg), step.old); err != nil {
				t.Fatal(err)
			}
			for _, text := range []string{first, second} {
				found, err := filesContaining(m.cfg.Dir, base64.StdEncoding.EncodeToString([]byte(text)))
				if readable := text == second && step.now == ""; err != nil || len(found) > 0 != readable {
					t.Errorf("with key %q: %s is in %v, %v", step.now, text, found, err)
				}
			}
			if err := m.start(); err != nil {
				t.Fatal(err)
			}
			if got := m.node.Secret(); got != second {
				t.Errorf("with key %q the secret is %q", step.now, got)
			}
			end()
		}
	})
}
