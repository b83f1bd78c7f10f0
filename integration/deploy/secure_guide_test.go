package deploy_test

import (
	"errors"
	"io"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/integration/internal/clientlib"
	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/deployment"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// guideBlocks returns the shell blocks in the section of docs/guides/secure.md whose heading starts
// with the given text.
func guideBlocks(t testing.TB, heading string) []string {
	t.Helper()
	return codeBlocks(t, "secure.md", heading, "sh")
}

// codeBlocks is like guideBlocks for any guide and language.
func codeBlocks(t testing.TB, guide, heading, language string) (blocks []string) {
	t.Helper()
	section := harness.Between(t, harness.ReadRepoFile(t, "docs/guides/"+guide)+"\n#", "# "+heading, "\n#")
	for _, m := range regexp.MustCompile("(?s)```"+language+"\n(.*?)\n *```").FindAllStringSubmatch(section, -1) {
		blocks = append(blocks, m[1])
	}
	if len(blocks) == 0 {
		t.Fatalf("section %q has no %s block", heading, language)
	}
	return blocks
}

// step runs the first shell block in a section of the guide and returns its output.
func (w *workstation) step(t testing.TB, heading string) string {
	t.Helper()
	return w.run(t, guideBlocks(t, heading)[0])
}

// login returns the credentials of a user whose passwords are in the named files of the guide.
func (w *workstation) login(t testing.TB, data, sentinel deployment.Login) deployment.Credentials {
	t.Helper()
	for _, l := range []*deployment.Login{&data, &sentinel} {
		l.Password = strings.TrimSpace(w.run(t, "cat "+l.Password))
	}
	files := &deployment.TLSFiles{CA: w.file("certs/app/ca.crt"), Cert: w.file("certs/app/tls.crt"), Key: w.file("certs/app/tls.key")}
	return deployment.Credentials{Data: data, Sentinel: sentinel, TLS: files}
}

// tlsLibraries lists the libraries that are tested with ACL users and TLS.
var tlsLibraries = harness.Pick(
	clientlib.Representative,
	[]string{
		"go-redis FailoverClient", "go-redis FailoverClusterClient, RouteRandomly", "rueidis", "redis-cli",
		"ioredis 5", "ioredis 6", "iovalkey", "redis-py", "redis-py asyncio", "phpredis",
	},
)

// P1, P8: the TLS recipe, run verbatim against hosts with the Debian package installed, creates a
// cluster that runs as the service user and requires a login on every port. Applications on another
// host first need client certificates, which later become optional. All clients keep working
// through a master crash, a rotation of the certificates and the CA, and a handover.
func TestSecureGuideWithDebianPackage(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		testkit.Unavailable(t, "starting processes as another user requires root")
	}
	testkit.Need(t, "dpkg", "curl", "openssl")
	libraries := clientlib.Build(t, slices.DeleteFunc(clientlib.All(), func(l clientlib.Library) bool { return !slices.Contains(tlsLibraries, l.Name) }))
	if !testkit.Sandbox(t) {
		return
	}
	w := newWorkstation(t, harness.PeerHosts(guideBlocks(t, "2. ")[0]))
	s := &clientlib.Scenario{T: t, System: followRecipe(t, w)}
	defer s.CheckLosses()
	application := w.login(t, deployment.Login{User: "app", Password: "app.password"}, deployment.Login{Password: "sentinel.password"})
	checkInstallation(t, w)
	checkMetricsPort(t, w)
	checkPermissions(t, s, application)
	checkLogout(t, s, w, application)
	checkBastion(t, w)
	s.StartClients(t, libraries, s.System.Sentinels(), application)

	noCert := application
	noCert.TLS = &deployment.TLSFiles{CA: application.TLS.CA}
	for i, m := range s.System.Machines {
		for port, login := range map[string]deployment.Login{m.Data: noCert.Data, m.Sentinel: noCert.Sentinel} {
			if r, err := noCert.Query(port, login, "PING"); err == nil {
				t.Errorf("%s accepted a client without a certificate: %v", port, r)
			}
		}
		if _, err := m.Query("CONFIG", "SET", "tls-auth-clients", "optional"); err != nil {
			t.Fatal(err)
		}
		w.run(t, "echo tls-auth-clients optional | ssh "+w.hosts[i]+" tee -a /etc/holdfast/holdfast.conf")
	}
	for i := range libraries {
		libraries[i].Name += " without a certificate"
	}
	s.StartClients(t, libraries, s.System.Sentinels(), noCert)

	s.Crash(t)
	renewCertificates(t, s, w)
	s.HandOver(t)
	s.Finish(t)
	for _, c := range s.Clients {
		s.CheckClient(t, c)
	}
}

// followRecipe runs the steps that create the cluster, and those that show it working. running
// holds the services that the hosts already run, if any.
func followRecipe(t testing.TB, w *workstation, running ...*testkit.Process) *deployment.System {
	t.Helper()
	advice := harness.Between(t, w.step(t, "1. "), "configuration of every node:\n", "\n\n")
	w.step(t, "2. ")
	file := w.run(t, "cat holdfast.conf")
	for line := range strings.Lines(advice) {
		if !strings.Contains(file, strings.TrimSpace(line)) {
			t.Errorf("the guide's config file lacks a line printed by holdfast certs: %s", line)
		}
	}
	w.step(t, "3. ")
	w.supervise(t, running, guideBlocks(t, "4. ")[0])
	operator := deployment.Login{User: "operator", Password: "operator.password"}
	system := &deployment.System{Name: "secure.md"}
	for i, host := range w.hosts {
		system.Machines = append(system.Machines, &deployment.Machine{
			Data: host + ":6379", Sentinel: host + ":26379", Credentials: w.login(t, operator, operator),
			Processes: []*testkit.Process{w.service(t, i)},
		})
	}
	system.Start(t)
	w.waitForStatus(t, guideBlocks(t, "5. ")[0])
	if out := w.step(t, "6. "); !strings.HasPrefix(out, "10.0.0.") || !strings.HasSuffix(out, "\nPONG\n") {
		t.Errorf("redis-cli printed %q", out)
	}
	for _, m := range system.Machines {
		for port, login := range map[string]deployment.Login{m.Data: m.Credentials.Data, m.Sentinel: m.Credentials.Sentinel} {
			if r, err := m.Credentials.Query(port, login, "INFO"); !strings.Contains(string(r.Text), "config_file:/etc/holdfast/holdfast.conf\r") {
				t.Errorf("INFO on %s lacks the config file: %v, %v", port, r, err)
			}
		}
	}
	return system
}

// waitForStatus runs a "holdfast status" command until it lists a master and two replicas. It
// ignores the exit code, which is 1 for some time after a slow sync on a busy machine.
func (w *workstation) waitForStatus(t testing.TB, command string) {
	t.Helper()
	testkit.Eventually(t, harness.Timeout, command, func() error {
		out, err := w.try(t, command)
		roles := regexp.MustCompile(`(?m)^n\d+ +(master|replica) `).FindAllString(out, -1)
		return testkit.Check(len(roles) == 3 && strings.Contains(strings.Join(roles, ""), "master"), "printed %s (%v)", out, err)
	})
}

// checkInstallation checks that other users can neither read the secrets nor query the node.
func checkInstallation(t testing.TB, w *workstation) {
	t.Helper()
	for _, host := range w.hosts {
		if out := w.run(t, "ssh "+host+" find /etc/holdfast -type f -perm /027"); out != "" {
			t.Errorf("%s: other users can access %s", host, out)
		}
	}
	out, err := w.try(t, "ssh "+w.hosts[0]+" setpriv --reuid=nobody --regid=nogroup --clear-groups holdfast status")
	if err == nil || !strings.Contains(out, "with sudo") {
		t.Errorf("holdfast status as nobody printed %q, %v", out, err)
	}
	w.run(t, "ssh "+w.hosts[0]+" holdfast healthcheck")
	w.run(t, "ssh "+w.hosts[1]+" holdfast check-config /etc/holdfast/holdfast.conf")
}

// checkMetricsPort checks that only the health probes are available without the password.
func checkMetricsPort(t testing.TB, w *workstation) {
	t.Helper()
	if out := w.step(t, "7. "); !strings.HasPrefix(out, "ok\n") || !strings.Contains(out, "\nredis_up") {
		t.Errorf("curl printed %.200q", out)
	}
	const curl = "curl --silent --output /dev/null --write-out '%{http_code}' --cacert certs/app/ca.crt "
	base := "https://" + w.hosts[1] + ":9121"
	for args, want := range map[string]string{
		base + "/healthz":                  "200",
		base + "/":                         "401",
		base + "/metrics --user any:wrong": "401",
		base + "/metrics --cert certs/app/tls.crt --key certs/app/tls.key": "401",
		base + "/ --oauth2-bearer $(cat metrics.password)":                 "200",
		"http://" + w.hosts[1] + ":9121/metrics":                           "400",
	} {
		if got := w.run(t, curl+args); got != want {
			t.Errorf("curl %s: status %s, want %s", args, got, want)
		}
	}
}

// checkPermissions checks what a client with the application's certificate can do without a login,
// with the guide's logins, and as the restricted user in docs/reference/users.md.
func checkPermissions(t testing.TB, s *clientlib.Scenario, app deployment.Credentials) {
	t.Helper()
	m := s.System.Machines[s.System.WaitMaster(t, -1)]
	rules := harness.Between(t, harness.ReadRepoFile(t, "docs/reference/users.md"), "\nuser webapp ", "\n")
	if _, err := m.Query(strings.Fields("ACL SETUSER webapp " + rules)...); err != nil {
		t.Fatal(err)
	}
	var none deployment.Login
	webapp := deployment.Login{User: "webapp", Password: harness.Between(t, rules, ">", " ")}
	for _, k := range []struct {
		port             string
		login            deployment.Login
		command, wantErr string
	}{
		{m.Data, none, "GET sess:1", "NOAUTH"},
		{m.Data, app.Data, "FAILOVER", "NOPERM"},
		{m.Data, app.Data, "FLUSHALL", "NOPERM"},
		{m.Data, webapp, "SET sess:1 x", ""},
		{m.Data, webapp, "ROLE", ""},
		{m.Data, webapp, "GET other", "NOPERM"},
		{m.Data, webapp, "ACL LIST", "NOPERM"},
		{m.Sentinel, none, "SENTINEL FAILOVER mymaster", "NOAUTH"},
		{m.Sentinel, app.Sentinel, "SENTINEL FAILOVER mymaster", "NOPERM"},
		{m.Sentinel, app.Sentinel, "SENTINEL SET mymaster quorum 1", "NOPERM"},
		{m.Sentinel, app.Sentinel, "CLIENT KILL TYPE pubsub", "NOPERM"},
		{m.Sentinel, app.Sentinel, "SHUTDOWN", "NOPERM"},
	} {
		_, err := app.Query(k.port, k.login, strings.Fields(k.command)...)
		if (err == nil) != (k.wantErr == "") || err != nil && !strings.Contains(err.Error(), k.wantErr) {
			t.Errorf("%s as %q: got error %v, want %q", k.command, k.login.User, err, k.wantErr)
		}
	}
}

// checkLogout logs a user out as the application does, and then with the guide's commands.
func checkLogout(t testing.TB, s *clientlib.Scenario, w *workstation, app deployment.Credentials) {
	t.Helper()
	m := s.System.Machines[s.System.WaitMaster(t, -1)]
	if _, err := m.Query(strings.Fields("SESSION POLICY SET web PREFIX logout: OWNER @json TOMBSTONE 86400")...); err != nil {
		t.Fatal(err)
	}
	for _, command := range []string{"MSET logout:a 7 logout:b 42", "SESSION LIST web 7", "SESSION REVOKE web 7"} {
		if _, err := app.Query(m.Data, app.Data, strings.Fields(command)...); err != nil {
			t.Errorf("%s as the application: %v", command, err)
		}
	}

	out := w.step(t, "Log a user out")
	if !strings.Contains(out, "web: sessions ended: 1") || !strings.Contains(out, "web: sessions ended: 0") {
		t.Errorf("the guide's commands printed %q, want one logout and one repetition", out)
	}
}

// checkBastion follows the bastion host instructions, with a TCP forwarder in place of ssh.
func checkBastion(t testing.TB, w *workstation) {
	t.Helper()
	blocks := guideBlocks(t, "Connect through a bastion host")
	for _, ports := range regexp.MustCompile(`-L (\d+):(\S+)`).FindAllStringSubmatch(blocks[0], -1) {
		forwardPort(t, "127.0.0.1:"+ports[1], ports[2])
	}
	w.waitForStatus(t, blocks[1])
}

// forwardPort forwards connections from local to remote until the test finishes.
func forwardPort(t testing.TB, local, remote string) {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", local)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			server, err := (&net.Dialer{Timeout: deployment.ConnectTimeout}).Dial("tcp", remote)
			if err != nil {
				_ = client.Close()
				continue
			}
			for _, pair := range [][2]net.Conn{{client, server}, {server, client}} {
				go func() {
					_, _ = io.Copy(pair[0], pair[1])
					_ = pair[0].Close()
				}()
			}
		}
	}()
}

// renewCertificates follows the renewal procedure with a new CA and new keys, and waits until every
// port presents its new certificate. The running clients still trust only the old CA.
func renewCertificates(t testing.TB, s *clientlib.Scenario, w *workstation) {
	t.Helper()
	before := map[string]string{}
	for _, m := range s.System.Machines {
		for _, port := range []string{m.Data, m.Sentinel} {
			serial, err := certSerial(m.Credentials, port)
			if err != nil {
				t.Fatal(err)
			}
			before[port] = serial
		}
	}
	out := w.run(t, strings.Replace(rotationSteps(t, "Certificates")[0], "holdfast certs", "holdfast certs --new-keys --new-authority", 1))
	// The commands that holdfast certs suggests must be equivalent.
	w.run(t, harness.Between(t, out, "can read them:\n", "Running nodes will load"))
	for _, m := range s.System.Machines {
		for _, port := range []string{m.Data, m.Sentinel} {
			testkit.Eventually(t, harness.Timeout, "a new certificate on "+port, func() error {
				serial, err := certSerial(m.Credentials, port)
				return errors.Join(err, testkit.Check(serial != before[port], "certificate has not changed"))
			})
		}
	}
	checkInstallation(t, w)
}

// certSerial returns the serial number of the certificate presented at addr.
func certSerial(as deployment.Credentials, addr string) (string, error) {
	conn, err := as.TLS.Dial(addr)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	return conn.ConnectionState().PeerCertificates[0].SerialNumber.String(), nil
}
