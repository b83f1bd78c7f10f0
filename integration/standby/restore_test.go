package standby_test

import (
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// backup saves a backup and returns its location.
func (s *site) backup() string {
	s.t.Helper()
	dir := s.t.TempDir()
	s.operate("backup save " + dir)
	return dir
}

// offline executes the holdfast command on the data directory of the stopped first node.
func (s *site) offline(args ...string) (string, error) {
	n := s.Nodes[0]
	args = append(args, "--dir", n.DataDir, "--node-id", n.ID, "--bind", "127.0.0.1", "--raft-port", strconv.Itoa(n.RaftPort))
	out, err := exec.CommandContext(s.t.Context(), testkit.Binary(s.t), args...).CombinedOutput()
	return string(out), err
}

// restore rebuilds a stopped single-node cluster from a backup and starts it. It returns the output
// of the restore command.
func (s *site) restore(backup string) string {
	s.t.Helper()
	if err := os.RemoveAll(s.Nodes[0].DataDir); err != nil {
		s.t.Fatal(err)
	}
	out, err := s.offline("restore", "--from", backup, "--at", "latest")
	if err != nil {
		s.t.Fatalf("restore: %s (%v)", out, err)
	}
	s.start()
	return out
}

// P1: an old primary that is rebuilt from a backup keeps its cluster ID and is fenced, whether the
// backup precedes the promotion or not. It can become the standby again.
func TestRestoredClusterStaysFenced(t *testing.T) {
	t.Parallel()
	a, b := startPair(t)
	id, asPrimary := a.field("cluster"), a.backup()
	b.operate(promote)
	b.do("DEL session")
	for _, backup := range []string{a.backup(), asPrimary} {
		a.kill()
		out := strings.Join(strings.Fields(a.restore(backup)), " ")
		for _, want := range []string{"is fenced", "holdfast standby unfence --accept-loss", "holdfast standby start"} {
			if !strings.Contains(out, want) {
				t.Errorf("the output of restore lacks %q: %s", want, out)
			}
		}
		if got := a.field("cluster"); got != id {
			t.Errorf("the restored cluster has the ID %s, want %s", got, id)
		}
		a.expectFenced()
		a.waitVerdict("restored from a backup")
		b.waitField("problem", "the other cluster has left the pair")
		a.refuse("standby unfence --accept-loss", "running and serving clients")
		a.refuse("standby start --from "+b.addr, "--discard")
		a.follow(b, "--discard")
		a.expect("EXISTS session", ":0")
		b.waitVerdict("Healthy")
	}
	b.do("SET session bob")
	a.operate(promote)
	a.expect("GETSET session eve", "bob")
	b.expectFenced()
}

// P1: a backup that precedes the pairing has no record of it, so the restored cluster is fenced
// only when the new primary reaches it.
func TestClusterRestoredFromBeforePairingIsFencedByPeer(t *testing.T) {
	t.Parallel()
	a, b := startSite(t, 1), startSite(t, 1)
	backup := a.backup()
	b.follow(a)
	b.operate(promote)
	a.kill()
	a.restore(backup)
	a.waitField("phase", "fenced")
	a.expectFenced()
	b.do("SET session bob")
	a.follow(b, "--discard")
	a.expect("GET session", "bob")
}

// P1, P8: a copy of either cluster that is restored at other addresses and released for testing
// never disturbs the pair.
func TestRestoredCopyLeavesPairUndisturbed(t *testing.T) {
	t.Parallel()
	a, b := startPair(t)
	epoch := a.field("epoch")
	var copies []*site
	for _, original := range []*site{a, b} {
		c := newSite(t, testkit.ClusterOptions{})
		c.restore(original.backup())
		c.expectFenced()
		c.refuse("standby unfence", "--accept-loss")
		c.operate("standby unfence --accept-loss")
		c.expect("GETSET session copy", "ann")
		copies = append(copies, c)
	}
	b.waitCurrent()
	if gotA, gotB := a.field("epoch"), b.field("epoch"); gotA != epoch || gotB != epoch {
		t.Errorf("the epochs changed from %s to %s and %s", epoch, gotA, gotB)
	}
	a.expect("GETSET session bob", "ann")
	b.operate(promote)
	b.expect("GET session", "bob")
	for _, c := range copies {
		c.expect("GETSET session v", "copy")
	}
}

// P1, P8: if the primary is rebuilt from a backup or recovered, the standby keeps its data, which
// may be newer. The operator can then continue with the data of either cluster.
func TestRebuiltPrimaryAndStandbyCanBePairedAgain(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name string
		// rebuild pairs the clusters and writes the key "later". It then rebuilds the primary.
		rebuild func(a, b *site)
		// before lists the commands that the primary needs before the promotion, and release those
		// that it needs to continue as the primary.
		before, release []string
	}{
		{"restored", restoreWhilePaired, nil, []string{"standby unfence --accept-loss"}},
		{"restored from before pairing", restoreFromBeforePairing, []string{"standby fence"}, nil},
		{"recovered", recoverFromStaleNode, nil, nil},
	} {
		rebuild := func(t *testing.T) (a, b *site) {
			t.Helper()
			t.Parallel()
			a, b = startSite(t, 1), startSite(t, 1)
			a.do("SET session ann")
			c.rebuild(a, b)
			return a, b
		}
		t.Run(c.name+", keeping the standby's data", func(t *testing.T) {
			a, b := rebuild(t)
			b.refuse(promote, "")
			for _, line := range c.before {
				a.operate(line)
			}
			b.operate(forcePromote)
			b.expect("GETSET later v", "acknowledged")
			a.waitReply("SET k v", "READONLY")
			a.follow(b, "--discard")
			a.expect("EXISTS session later", ":2")
			b.waitVerdict("Healthy")
		})
		t.Run(c.name+", keeping the primary's data", func(t *testing.T) {
			a, b := rebuild(t)
			for _, line := range c.release {
				a.operate(line)
			}
			b.refuse("standby start --from "+a.addr, "--discard")
			b.follow(a, "--discard")
			b.expect("KEYS *", `*[$"session"]`)
			a.waitVerdict("Healthy")
			b.operate(promote)
			a.expectFenced()
		})
	}
}

// losePrimary kills the primary after a last write has reached the standby.
func losePrimary(a, b *site) {
	a.do("SET later acknowledged")
	b.waitReply("GET later", "acknowledged")
	a.kill()
}

func restoreWhilePaired(a, b *site) {
	b.follow(a)
	backup := a.backup()
	losePrimary(a, b)
	a.restore(backup)
	b.waitField("phase", "fenced")
}

func restoreFromBeforePairing(a, b *site) {
	backup := a.backup()
	b.follow(a)
	losePrimary(a, b)
	a.restore(backup)
	b.waitVerdict("no longer paired")
}

// recoverFromStaleNode recovers the primary from the files of a node that missed the last write.
func recoverFromStaleNode(a, b *site) {
	b.follow(a)
	dir, stale := a.Nodes[0].DataDir, a.Nodes[0].DataDir+".stale"
	a.kill()
	if out, err := exec.CommandContext(a.t.Context(), "cp", "-Rp", dir, stale).CombinedOutput(); err != nil {
		a.t.Fatalf("cp: %s (%v)", out, err)
	}
	a.start()
	losePrimary(a, b)
	if err := os.RemoveAll(dir); err != nil {
		a.t.Fatal(err)
	}
	if err := os.Rename(stale, dir); err != nil {
		a.t.Fatal(err)
	}
	out, _ := a.offline("recover") // fails, and prints the flag that confirms the recovery
	if out, err := a.offline("recover", strings.Fields(harness.Between(a.t, out, "To confirm, add ", "\n"))[0]); err != nil {
		a.t.Fatalf("recover: %s (%v)", out, err)
	}
	a.start()
	b.waitField("halted", "restored or recovered")
}
