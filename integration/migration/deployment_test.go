package migration_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"text/template"
	"time"

	"github.com/holdfast/holdfast/integration/internal/clientlib"
	"github.com/holdfast/holdfast/internal/security/pki"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/deployment"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// deployedHosts lists the machines of a Redis and Sentinel deployment, starting with the initial
// master.
var deployedHosts = []string{"10.83.0.11", "10.83.0.12", "10.83.0.13"}

// deployedService is the master name in testdata/sentinel.conf.
const deployedService = "sessions"

// deployedPasswords holds the passwords of the users in the testdata files.
var deployedPasswords = map[string]string{
	"replication": "FhQ0p2uVwqkS7", "sentinel": "c8LrT5eXb1MzK", "webapp": "Yw3nJ9sGd6RtA",
	"operator": "uP7kE2mZx4HvB", "peer": "qN5fD8wLc3JyS", "lookup": "tR6gB1hVk9XeM",
}

// redisDeployment is a set of three machines, provisioned for Redis and Sentinel as if by a
// deployment tool. Each machine has a private root directory. Applications run on a fourth machine,
// along with the test.
type redisDeployment struct {
	roots       []string // root directory of each machine
	network     *testkit.Network
	application deployment.Credentials
	operator    deployment.Credentials // has all permissions on the data port
}

// deploy provisions the machines without starting anything.
func deploy(t testing.TB) *redisDeployment {
	t.Helper()
	d := &redisDeployment{network: testkit.NewNetworkOf(t, deployedHosts...)}
	authority, err := pki.OpenAuthority(filepath.Join(t.TempDir(), "certs"), time.Now())
	if err != nil {
		t.Fatal(err)
	}
	issue := func(o pki.Request) string {
		o.Validity = 24 * time.Hour
		issued, err := authority.Issue(o)
		if err != nil {
			t.Fatal(err)
		}
		return issued.Dir
	}
	for i, host := range deployedHosts {
		root := t.TempDir()
		d.roots = append(d.roots, root)
		for _, dir := range []string{"var/lib/redis", "var/log/redis", "run/redis", "run/sentinel", "etc/redis", "tmp", "dev"} {
			if err := os.MkdirAll(filepath.Join(root, dir), 0o750); err != nil {
				t.Fatal(err)
			}
		}
		if err := os.CopyFS(filepath.Join(root, "etc/redis/tls"), os.DirFS(issue(pki.Request{Name: "redis" + string(rune('1'+i)), Node: true, Addresses: []string{host}}))); err != nil {
			t.Fatal(err)
		}
		for _, name := range []string{"redis.conf", "sentinel.conf"} {
			harness.WriteExecutable(t, filepath.Join(root, "etc/redis", name), deployedFile(t, name, host))
		}
		dumpLogsOnFailure(t, root)
	}
	dir := issue(pki.Request{Name: "webapp"})
	files := &deployment.TLSFiles{CA: filepath.Join(dir, pki.AuthorityFile), Cert: filepath.Join(dir, pki.CertFile), Key: filepath.Join(dir, pki.KeyFile)}
	operator := deployment.Login{User: "operator", Password: deployedPasswords["operator"]}
	d.operator = deployment.Credentials{Data: operator, Sentinel: operator, TLS: files}
	d.application = deployment.Credentials{Data: deployment.Login{User: "webapp", Password: deployedPasswords["webapp"]}, Sentinel: deployment.Login{User: "webapp", Password: deployedPasswords["lookup"]}, TLS: files}
	return d
}

// deployedFile renders a config template from testdata for a host.
func deployedFile(t testing.TB, name, host string) []byte {
	t.Helper()
	hash := sha256.Sum256([]byte(deployedPasswords["operator"]))
	var text bytes.Buffer
	form, err := template.ParseFiles(filepath.Join("testdata", name))
	if err == nil {
		err = form.Execute(&text, map[string]any{
			"Host": host, "First": deployedHosts[0], "Replica": host != deployedHosts[0],
			"Passwords": deployedPasswords, "Hash": hex.EncodeToString(hash[:]),
		})
	}
	if err != nil {
		t.Fatal(err)
	}
	return text.Bytes()
}

// dumpLogsOnFailure logs the tail of a machine's log files if the test fails.
func dumpLogsOnFailure(t testing.TB, root string) {
	t.Helper()
	const enough = 4000
	t.Cleanup(func() {
		logs, _ := filepath.Glob(filepath.Join(root, "var/log/redis/*"))
		for _, path := range logs {
			if text, err := os.ReadFile(path); t.Failed() && err == nil {
				t.Logf("end of %s:\n%s", path, text[max(0, len(text)-enough):])
			}
		}
	})
}

// system returns a System that runs the given command lines on each machine.
func (d *redisDeployment) system(t testing.TB, name string, commands ...[]string) *deployment.System {
	t.Helper()
	s := &deployment.System{Name: name}
	for i, host := range deployedHosts {
		m := &deployment.Machine{Data: host + ":6379", Sentinel: host + ":26379", Credentials: d.operator, Service: deployedService}
		for _, c := range commands {
			m.Processes = append(m.Processes, testkit.NewProcess(t, testkit.Command{
				Name: filepath.Base(c[0]) + "-" + host, Path: c[0], Args: c[1:], Host: d.network.Host(i), Root: d.roots[i], Dir: t.TempDir(),
			}))
		}
		s.Machines = append(s.Machines, m)
	}
	return s
}

// redis installs Redis and Sentinel on the machines.
func (d *redisDeployment) redis(t testing.TB) *deployment.System {
	t.Helper()
	const server, sentinel = "/usr/bin/redis-server", "/usr/bin/redis-sentinel"
	from, err := exec.LookPath("redis-server")
	if err != nil {
		t.Fatal(err)
	}
	for _, root := range d.roots {
		installBinary(t, root, from, server)
		installBinary(t, root, from, sentinel) // the binary's name selects Sentinel mode
	}
	s := d.system(t, "Redis", []string{server, "/etc/redis/redis.conf"}, []string{sentinel, "/etc/redis/sentinel.conf"})
	s.IsRedis = true
	return s
}

// holdfast installs Holdfast on the machines. It uses the guide's command line, which passes only
// the existing config files.
func (d *redisDeployment) holdfast(t testing.TB) *deployment.System {
	t.Helper()
	binary, err := os.ReadFile(testkit.Binary(t))
	if err != nil {
		t.Fatal(err)
	}
	for _, root := range d.roots {
		harness.WriteExecutable(t, filepath.Join(root, harness.InstalledBinary), binary)
	}
	step := harness.Between(t, harness.ReadRepoFile(t, "docs/guides/migrate.md"), "**Start Holdfast**", "\n3. ")
	command := strings.Fields(harness.Between(t, step, "```sh\n", "```\n"))
	return d.system(t, "Holdfast", append([]string{harness.InstalledBinary}, command[1:]...))
}

// installBinary copies a binary and its shared libraries into another root directory.
func installBinary(t testing.TB, root, from, to string) {
	t.Helper()
	libraries, err := exec.Command("ldd", from).Output()
	if err != nil {
		t.Fatalf("ldd %s: %v", from, err)
	}
	files := map[string]string{to: from}
	for _, path := range regexp.MustCompile(`(?m)(/\S+) \(0x`).FindAllStringSubmatch(string(libraries), -1) {
		files[path[1]] = path[1]
	}
	for to, from := range files {
		content, err := os.ReadFile(from)
		if err != nil {
			t.Fatal(err)
		}
		harness.WriteExecutable(t, filepath.Join(root, to), content)
	}
}

// startApplication starts the Express application with its own ACL user, and waits until all
// simulated users are logged in.
func (d *redisDeployment) startApplication(t testing.TB) *clientlib.Program {
	t.Helper()
	sentinels := strings.Join(deployedHosts, ":26379,") + ":26379"
	job := clientlib.StartProgramWith(t, d.application.Environ(nil), "node/job.js", "--users", strconv.Itoa(clientlib.ExpressUsers), "--sentinels", sentinels, "--name", deployedService)
	var in struct{ Users int }
	job.Await(t, "loggedIn", time.Minute, &in)
	return job
}

// redisDataDigests returns the digests of a machine's Redis data files, keyed by path.
func (d *redisDeployment) redisDataDigests(t testing.TB, machine int) map[string]string {
	t.Helper()
	data := filepath.Join(d.roots[machine], "var/lib/redis")
	found := map[string]string{}
	for _, pattern := range []string{"dump.rdb", "appendonlydir/*"} {
		paths, err := filepath.Glob(filepath.Join(data, pattern))
		if err != nil {
			t.Fatal(err)
		}
		for _, path := range paths {
			text, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			found[path] = fmt.Sprintf("%x", sha256.Sum256(text))
		}
	}
	return found
}
