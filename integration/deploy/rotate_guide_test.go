package deploy_test

import (
	"bufio"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/integration/internal/clientlib"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/deployment"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// rotationSteps returns the shell blocks in a section of docs/guides/rotate.md.
func rotationSteps(t testing.TB, heading string) []string {
	t.Helper()
	return codeBlocks(t, "rotate.md", heading, "sh")
}

// rotationScript returns a step along with the functions and the variables that the guide defines.
func rotationScript(t testing.TB, hosts []string, step, old, next string) string {
	t.Helper()
	return fmt.Sprintf("%s\nhosts=%q old=%s new=%s\n%s", strings.Join(rotationSteps(t, "Before you start"), "\n"), strings.Join(hosts, " "), old, next, step)
}

// rotation follows docs/guides/rotate.md while applications are writing.
type rotation struct {
	*workstation
	t         *testing.T
	system    *deployment.System
	services  []*testkit.Process // by host
	libraries []clientlib.Library
	apps      *clientlib.Scenario
	app       deployment.Credentials
	starts    int // number of times that the applications were started
}

// newRotation prepares the given hosts. It returns nil in the process that only runs the sandbox.
func newRotation(t *testing.T, hosts ...string) *rotation {
	t.Helper()
	if os.Geteuid() != 0 {
		testkit.Unavailable(t, "starting processes as another user requires root")
	}
	testkit.Need(t, "dpkg", "curl", "openssl", "redis-cli")
	names := harness.Pick([]string{"go-redis FailoverClient"}, []string{"go-redis FailoverClient", "ioredis 5", "redis-py"})
	libraries := clientlib.Build(t, slices.DeleteFunc(clientlib.All(), func(l clientlib.Library) bool { return !slices.Contains(names, l.Name) }))
	if !testkit.Sandbox(t) {
		return nil
	}
	return &rotation{workstation: newWorkstation(t, hosts), t: t, libraries: libraries}
}

// do runs a step on the first n hosts, and waits until their status has no warning, as the guide
// says.
func (r *rotation) do(n int, step, old, next string) string {
	r.t.Helper()
	out := r.supervise(r.t, r.services, rotationScript(r.t, r.hosts[:n], step, old, next))
	for _, host := range r.hosts[:n] {
		r.await("ssh "+host+" holdfast status", func(out string) bool {
			return strings.Contains(out, " master ") && !strings.Contains(out, "Warning")
		})
	}
	r.apps.WaitRecovered(r.t, testkit.Now())
	return out
}

// await runs a command until its output satisfies cond. It ignores the exit code.
func (r *rotation) await(command string, cond func(out string) bool) {
	r.t.Helper()
	testkit.Eventually(r.t, harness.Timeout, command, func() error {
		out, err := r.try(r.t, command)
		return testkit.Check(cond(out), "printed %s (%v)", out, err)
	})
}

// redeploy starts the applications with r.app, and then stops their previous instances.
func (r *rotation) redeploy() {
	r.t.Helper()
	r.starts++
	libraries := slices.Clone(r.libraries)
	for i := range libraries {
		libraries[i].Name += fmt.Sprint(" #", r.starts) // also names the key
	}
	next := &clientlib.Scenario{T: r.t, System: r.system}
	next.StartClients(r.t, libraries, r.system.Sentinels(), r.app)
	if r.apps != nil {
		r.finish()
	}
	r.apps = next
}

// closedByHandover is the error that redis-py reports if it sends a command just as a handover
// closes its idle connection. No server can prevent this race. Other libraries resend the command.
const closedByHandover = "ConnectionError Connection closed by server."

// finish stops the applications and checks that they lost no writes and saw no errors other than
// closedByHandover.
func (r *rotation) finish() {
	r.t.Helper()
	r.apps.Finish(r.t)
	r.apps.CheckLosses()
	for _, c := range r.apps.Clients {
		failed := c.Failed(0, testkit.Now())
		delete(failed, closedByHandover)
		if len(failed) > 0 {
			r.t.Errorf("%s saw errors: %v", c.Name, failed)
		}
	}
}

// rotatePassword follows a section of the guide for the password in login, which is part of r.app
// or of the operator's credentials. port selects the address at which the password is used.
func (r *rotation) rotatePassword(heading string, login *deployment.Login, port func(*deployment.Machine) string) {
	r.t.Helper()
	steps, old := rotationSteps(r.t, heading), *login
	next := rand.Text()
	r.do(3, steps[0], old.Password, next)
	for _, m := range r.system.Machines {
		for _, l := range []*deployment.Login{&m.Credentials.Data, &m.Credentials.Sentinel, &r.app.Data, &r.app.Sentinel} {
			if l.Password == old.Password {
				l.Password = next
			}
		}
	}
	r.redeploy()
	r.do(3, steps[1], old.Password, next)
	for _, m := range r.system.Machines {
		if _, err := r.app.Query(port(m), old, "PING"); err == nil || !strings.Contains(err.Error(), "WRONGPASS") {
			r.t.Errorf("%s with the old password of %q: %v", port(m), old.User, err)
		}
	}
}

// deploy follows deploy.md on the first three hosts.
func (r *rotation) deploy() {
	t := r.t
	setup := codeBlocks(t, "deploy.md", "2. Write the configuration", "sh")[0]
	r.run(t, setup+"\n"+codeBlocks(t, "deploy.md", "3. Install the configuration", "sh")[0])

	file := r.run(t, "cat holdfast.conf")
	r.app.Data.Password = harness.Between(t, file, "\nrequirepass ", "\n")
	r.app.Sentinel.Password = harness.Between(t, file, "\nsentinel-requirepass ", "\n")

	r.system = &deployment.System{Name: "deploy.md"}
	for i, host := range r.hosts[:3] {
		r.services = append(r.services, r.service(t, i))
		r.system.Machines = append(r.system.Machines, &deployment.Machine{
			Data: host + ":6379", Sentinel: host + ":26379", Credentials: r.app, Processes: r.services[i : i+1],
		})
	}
	r.system.Start(t)
}

func dataPort(m *deployment.Machine) string     { return m.Data }
func sentinelPort(m *deployment.Machine) string { return m.Sentinel }

// P1, P8: on the three hosts of deploy.md, requirepass and sentinel-requirepass are changed as the
// guide says, and applications see no error. A plain edit of requirepass takes effect as well.
func TestRotateRequirepassWithDebianPackage(t *testing.T) {
	t.Parallel()
	setup := codeBlocks(t, "deploy.md", "2. Write the configuration", "sh")[0]
	r := newRotation(t, harness.PeerHosts(setup)...)
	if r == nil {
		return
	}
	r.deploy()
	r.redeploy()
	r.rotatePassword("requirepass and", &r.app.Data, dataPort)
	if testkit.Full() {
		r.rotatePassword("requirepass and", &r.app.Sentinel, sentinelPort)
	}
	r.finish()

	old := r.app.Data.Password
	const edit = `rollout "s/^requirepass .*/requirepass $new/"`
	r.supervise(t, r.services, rotationScript(t, r.hosts[:2], edit, old, "edited"))
	r.awaitOutput("ssh 10.0.0.3 holdfast status", `n1 and n2 differs from the cluster's in user "default" (requirepass). To apply it, restart n3`)
	if _, err := r.try(t, "ssh 10.0.0.1 holdfast status"); err == nil || !strings.Contains(err.Error(), "until all nodes have restarted") {
		t.Errorf("holdfast status with a password that is not in effect yet: %v", err)
	}
	r.supervise(t, r.services, rotationScript(t, r.hosts[2:], edit, old, "edited"))
	for _, host := range r.hosts {
		r.await("redis-cli -h "+host+" AUTH edited; redis-cli -h "+host+" AUTH "+old, func(out string) bool { return strings.HasPrefix(out, "OK\nWRONGPASS") })
	}
}

// P1, P8: deploy.md, secure.md and rotate.md work one after another on the same hosts. Every secret
// of the cluster and its standby is replaced, and applications see no error during the rotations.
func TestRotateEverySecretWithDebianPackage(t *testing.T) {
	t.Parallel()
	testkit.SkipIfShort(t)
	r := newRotation(t, append(harness.PeerHosts(guideBlocks(t, "2. ")[0]), standbyHost)...)
	if r == nil {
		return
	}

	r.deploy()
	r.redeploy()
	r.rotateClusterSecret()
	r.finish()
	r.apps = nil
	if _, err := r.system.Machines[r.system.WaitSettled(t)].Query("SET", "deployed", "kept"); err != nil {
		t.Fatal(err)
	}
	deployed := r.app.Data

	primary := *r.workstation
	primary.hosts = r.hosts[:3]
	r.system = followRecipe(t, &primary, r.services...)
	r.services = nil
	for _, m := range r.system.Machines {
		r.services = append(r.services, m.Processes...)
	}
	r.app = r.login(t, deployment.Login{User: "app", Password: "app.password"}, deployment.Login{Password: "sentinel.password"})
	r.disconnectUser()
	r.redeploy()

	master := r.system.Machines[r.system.WaitSettled(t)]
	if got, err := master.Query("GET", "deployed"); string(got.Text) != "kept" {
		t.Errorf("a key from before secure.md: %v, %v", got, err)
	}
	if _, err := r.app.Query(master.Data, deployed, "PING"); err == nil {
		t.Error("the password from deploy.md is still valid")
	}

	r.rotateClusterSecret()
	r.rotateEncryptionKey()
	r.rotateMetricsPassword()
	r.rotateStandbyPassword()
	r.rotatePassword("Password of a user", &r.app.Data, dataPort)
	r.rotatePassword("Password of a user", &r.app.Sentinel, sentinelPort)
	r.rotatePassword("Password of a user", &r.system.Machines[0].Credentials.Data, dataPort)
	r.rotateCertificates()
	r.logInByCertificate()
	r.finish()
}

// disconnectUser checks the command that closes the connections of the user "app".
func (r *rotation) disconnectUser() {
	conn, err := r.app.TLS.Dial(r.system.Machines[2].Data)
	if err != nil {
		r.t.Fatal(err)
	}
	defer conn.Close()

	replies := bufio.NewReader(conn)
	send := func(line string) (string, error) {
		if _, err := fmt.Fprint(conn, line, "\r\n"); err != nil {
			return "", err
		}
		return replies.ReadString('\n')
	}
	if reply, err := send("AUTH app " + r.app.Data.Password); reply != "+OK\r\n" {
		r.t.Fatalf("AUTH: %q, %v", reply, err)
	}

	r.run(r.t, rotationScript(r.t, r.hosts[:3], rotationSteps(r.t, "Password of a user")[2], "", ""))
	if reply, err := send("PING"); err == nil {
		r.t.Errorf("the connection is still open: %q", reply)
	}
}

// rotateClusterSecret also checks that a node can rejoin with the new secret alone.
func (r *rotation) rotateClusterSecret() {
	steps := rotationSteps(r.t, "Cluster secret")
	next := rand.Text()
	r.await(rotationScript(r.t, r.hosts[:3], steps[0], "", next), func(out string) bool {
		return slices.Contains(strings.Split(out, "\n"), "OK")
	})
	r.awaitOutput("ssh 10.0.0.1 holdfast status", "n1, n2 and n3 differs from the cluster's in cluster-secret. To apply it, use RAFT SECRET")
	r.do(3, steps[1], "", next)

	master := r.system.WaitSettled(r.t)
	r.do(3, "ssh "+r.hosts[(master+1)%3]+` 'systemctl stop holdfast; find /var/lib/holdfast -mindepth 1 -delete; systemctl start holdfast'`, "", "")
	r.awaitOutput("ssh 10.0.0.1 holdfast status", "tolerates 1 node failure")
}

// rotateEncryptionKey first encrypts the data directories as secure.md says.
func (r *rotation) rotateEncryptionKey() {
	encrypt := strings.Join(guideBlocks(r.t, "Encrypt data at rest"), "\n")
	r.do(3, "for host in $hosts; do ssh $host bash -e <<'EOF'\n"+encrypt+"\nEOF\ndone", "", "")
	steps := rotationSteps(r.t, "Encryption keys")
	for _, step := range []string{steps[0], steps[1], steps[1], steps[2]} { // the second step may be repeated
		r.do(3, step, "", "")
	}
}

func (r *rotation) rotateMetricsPassword() {
	steps, old, next := rotationSteps(r.t, "Metrics password"), strings.TrimSpace(r.run(r.t, "cat metrics.password")), rand.Text()
	const scrape = `for password in $old $new; do for host in $hosts; do
		curl -s -o /dev/null -w '%{http_code} ' --cacert certs/app/ca.crt -u any:$password https://$host:9121/metrics
	done; done`
	for i, want := range []string{"200 200 200 200 200 200 ", "401 401 401 200 200 200 "} {
		r.do(3, steps[i], old, next)
		if got := r.do(3, scrape, old, next); got != want {
			r.t.Errorf("statuses with the old and the new password: %s, want %s", got, want)
		}
	}
}

const standbyHost = "10.0.0.4"

// rotateStandbyPassword sets up a standby that logs in as a restricted user, and dissolves the pair
// afterward. The primary must never reject the standby's login, nor the standby the primary's.
func (r *rotation) rotateStandbyPassword() {
	old, next := rand.Text(), rand.Text()
	rules := harness.Between(r.t, harness.ReadRepoFile(r.t, "docs/guides/disaster-recovery.md"), "ACL SETUSER repl ", "\n")
	r.do(3, `rollout '$a user repl on >'$old' resetchannels `+rules+`' '$a masteruser repl' '$a masterauth '$old '$a standby-addresses `+standbyHost+`:6379'
		holdfast certs --node n4=`+standbyHost+`
		ssh 10.0.0.1 cat /etc/holdfast/holdfast.conf | sed '/^peers/d; /^encryption/d; $a bootstrap-standby yes\nreplica-announce-ip `+standbyHost+`' > certs/n4/holdfast.conf
		for file in certs/n4/*; do ssh `+standbyHost+` install -m 640 -g holdfast /dev/stdin /etc/holdfast/${file##*/} < $file; done
		rm certs/n4/holdfast.conf
		ssh `+standbyHost+` "sed -i 's/^standby-addresses.*/standby-addresses 10.0.0.1:6379,10.0.0.2:6379,10.0.0.3:6379/' /etc/holdfast/holdfast.conf"
		ssh `+standbyHost+` systemctl enable --now holdfast`, old, "")
	r.services = append(r.services, r.service(r.t, 3))
	r.services[3].Start()
	standby := "ssh " + standbyHost + " holdfast standby "
	r.await(standby+"start --from 10.0.0.1:6379", func(out string) bool { return strings.HasPrefix(out, "OK") })
	following := func(out string) bool { return strings.Contains(out, "following") && !strings.Contains(out, "problem") }
	r.await(standby+"status", following)

	user := rotationSteps(r.t, "Password of a user")
	for _, step := range []string{user[0], rotationSteps(r.t, "Standby and shard passwords")[0], user[1]} {
		r.do(4, step, old, next)
		r.await(standby+"status", following)
	}
	checkNoLoginFailed(r.t, r.services, "repl")
	if _, err := r.app.Query(r.system.Machines[0].Data, deployment.Login{User: "repl", Password: old}, "TIME"); err == nil {
		r.t.Error("the old password is still valid")
	}
	r.services[3].Kill9()
	r.run(r.t, "ssh 10.0.0.1 holdfast standby dissolve")
}

// checkNoLoginFailed checks that none of the nodes has rejected a login of the user, or had one of
// its own logins rejected. It ignores the audit events of other users, whose old passwords the test
// tries on purpose.
func checkNoLoginFailed(t testing.TB, nodes []*testkit.Process, user string) {
	t.Helper()
	for _, node := range nodes {
		if node.LogContains("WRONGPASS", "msg=audit user="+user+" ") {
			t.Errorf("%s rejected a login of %s", node.Name(), user)
		}
		if node.LogLines("WRONGPASS") > node.LogLines("WRONGPASS", "msg=audit") {
			t.Errorf("a login of %s was rejected", node.Name())
		}
	}
}

// rotateCertificates replaces the CA and all keys, and checks that the old certificate is revoked.
func (r *rotation) rotateCertificates() {
	steps := rotationSteps(r.t, "Certificates")
	r.run(r.t, "cp -r certs/app revoked")
	files := func(dir string) *deployment.TLSFiles {
		return &deployment.TLSFiles{CA: r.file(dir + "/ca.crt"), Cert: r.file(dir + "/tls.crt"), Key: r.file(dir + "/tls.key")}
	}
	r.app.TLS = files("revoked")
	r.redeploy()
	r.do(3, strings.Replace(steps[0], "holdfast certs", "holdfast certs --new-keys --new-authority", 1), "", "")
	r.run(r.t, "cp -r certs/app renewed")
	r.app.TLS = files("renewed")
	r.redeploy()
	r.run(r.t, steps[1]+"\n"+steps[0])
	r.awaitOutput("ssh 10.0.0.1 holdfast status", "n1, n2 and n3 specify settings that are not in effect: the removal of a CA")
	r.do(3, steps[2], "", "")
	revoked := deployment.Credentials{TLS: files("revoked")}
	revoked.TLS.CA = r.app.TLS.CA
	for _, m := range r.system.Machines {
		testkit.Eventually(r.t, harness.Timeout, m.Data+" accepts only the new certificate", func() error {
			_, rejected := revoked.Query(m.Data, r.app.Data, "PING")
			_, err := r.app.Query(m.Data, r.app.Data, "PING")
			return errors.Join(err, testkit.Check(rejected != nil, "the old certificate is accepted"))
		})
	}
}

// logInByCertificate moves the applications to a user without a password, as secure.md describes.
func (r *rotation) logInByCertificate() {
	lines := codeBlocks(r.t, "secure.md", "Log in with certificates", "text")[0]
	r.do(3, "for host in $hosts; do ssh $host tee -a /etc/holdfast/holdfast.conf <<'EOF'\n"+lines+"\nEOF\ndone; rollout; holdfast certs --client web", "", "")
	r.app = deployment.Credentials{TLS: &deployment.TLSFiles{CA: r.file("certs/web/ca.crt"), Cert: r.file("certs/web/tls.crt"), Key: r.file("certs/web/tls.key")}}
	r.redeploy()
	r.system.Failover(r.t)
	r.apps.WaitRecovered(r.t, testkit.Now())
}
