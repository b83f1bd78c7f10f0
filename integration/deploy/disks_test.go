package deploy_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// on runs a script as root on host i.
func (r *rotation) on(i int, script string) {
	r.t.Helper()
	r.supervise(r.t, r.services, "ssh "+r.hosts[i]+" bash -e <<'EOF'\n"+script+"\nEOF")
}

// awaitOutput runs a command until its output contains want.
func (r *rotation) awaitOutput(command, want string) {
	r.t.Helper()
	r.await(command, func(out string) bool { return strings.Contains(out, want) })
}

// awaitReply sends a command to the hosts until one of the replies contains want.
func (r *rotation) awaitReply(hosts []string, command, want string) {
	r.t.Helper()
	r.awaitOutput("for host in "+strings.Join(hosts, " ")+"; do REDISCLI_AUTH="+r.app.Data.Password+
		" redis-cli -h $host "+command+" || true; done", want)
}

// expectRefusal starts the node on host i, which must exit and name the given runbook entry.
func (r *rotation) expectRefusal(i int, entry string) {
	r.t.Helper()
	node := r.services[i]
	node.Start()
	if code := node.WaitExit(harness.Timeout); code <= 0 || !node.LogContains("holdfast runbook "+entry) {
		r.t.Fatalf("exit code %d:\n%s", code, node.Tail(1000))
	}
}

// P1: on the hosts of deploy.md, a reverted disk causes lost writes, and the runbook's procedure
// makes the cluster healthy again.
func TestRunbookResolvesLostWrites(t *testing.T) {
	t.Parallel()
	testkit.SkipIfShort(t)
	r := newRotation(t, "10.0.0.1", "10.0.0.2", "10.0.0.3")
	if r == nil {
		return
	}
	const intact, reverted, behind = 0, 1, 2
	r.deploy()

	r.on(reverted, "systemctl stop holdfast; cp -a /var/lib/holdfast /tmp/snapshot; systemctl start holdfast")
	r.services[behind].Kill9()
	r.awaitReply(r.hosts, "SET k acknowledged", "OK")
	r.awaitReply(r.hosts[:1], "GET k", "acknowledged")

	r.services[intact].Kill9()
	r.services[reverted].Kill9()
	r.on(reverted, "rm -r /var/lib/holdfast; mv /tmp/snapshot /var/lib/holdfast; systemctl start holdfast")
	r.services[behind].Start()
	r.awaitReply(r.hosts, "SET k later", "OK")

	r.expectRefusal(intact, "lost-writes")
	r.awaitOutput("ssh 10.0.0.3 sudo holdfast status", "LOST WRITES: acknowledged writes on n1")

	r.on(intact, codeBlocks(t, "../runbook.md", "Lost writes", "sh")[0])
	r.on(intact, codeBlocks(t, "../runbook.md", "Rebuild a node", "sh")[0])
	r.awaitOutput("ssh 10.0.0.3 sudo holdfast status", "tolerates 1 node failure")
	r.awaitReply(r.hosts[:1], "GET k", "later")
}

// P7: clones of the hosts of deploy.md refuse to start with their own secret, and backup.md turns
// them into a separate cluster.
func TestBackupGuideCopiesAClusterFromClones(t *testing.T) {
	t.Parallel()
	testkit.SkipIfShort(t)
	production := []string{"10.0.0.1", "10.0.0.2", "10.0.0.3"}
	staging := []string{"10.0.0.11", "10.0.0.12", "10.0.0.13"}
	r := newRotation(t, slices.Concat(production, staging)...)
	if r == nil {
		return
	}
	r.deploy()
	r.awaitReply(production, "SET k production", "OK")
	r.awaitReply(production[:1], "GET k", "production")

	steps := codeBlocks(t, "backup.md", "Restore from a backup", "sh")
	setAside, restore, start := steps[0], steps[1], steps[2]
	for i, original := range production {
		clone := len(production) + i
		r.services[i].Stop()
		r.run(t, "ssh "+original+" tar -cSC / etc/holdfast var/lib/holdfast | ssh "+staging[i]+" tar -xC /")
		r.services[i].Cont()

		r.on(clone, `sed -i 's/=10.0.0./&1/g; s/^cluster-secret /&staging/' /etc/holdfast/holdfast.conf
			systemctl enable --now holdfast`)
		r.services = append(r.services, r.service(t, clone))
		r.expectRefusal(clone, "cloned-disk")
		r.on(clone, setAside)
	}

	r.on(3, strings.Replace(restore, "/mnt/backups --identity key.txt", "/var/lib/holdfast.*", 1)+"\n"+start)
	r.services[4].Start()
	r.services[5].Start()
	r.awaitOutput("ssh 10.0.0.11 holdfast status", "tolerates 1 node failure")

	r.awaitReply(staging, "SET k staging GET", "production")
	r.awaitReply(production, "SET k later GET", "production")
}
