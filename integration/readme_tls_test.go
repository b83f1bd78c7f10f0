package integration_test

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/clientlib"
	"github.com/holdfast/holdfast/internal/testkit/deployment"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// tlsBlocks holds the code blocks of the README's TLS section: the config file, the three commands
// that create a cluster, and a client command.
type tlsBlocks struct{ file, cluster, client string }

func readTLSBlocks(t testing.TB) tlsBlocks {
	t.Helper()
	section := harness.Between(t, harness.ReadRepoFile(t, "README.md"), "\n### With your own settings: users and TLS\n", "\n### ")
	blocks := regexp.MustCompile("(?s)\n```\n(.*?\n)```\n").FindAllStringSubmatch(section, -1)
	if len(blocks) != 3 {
		t.Fatalf("README's TLS section has %d code blocks, want 3", len(blocks))
	}
	return tlsBlocks{blocks[0][1], blocks[1][1], blocks[2][1]}
}

// tlsSetup returns the setup in the README section "With your own settings". On the workstation, it
// runs the commands that create and copy the certificates.
func tlsSetup(t testing.TB, ws *workstation) setup {
	t.Helper()
	blocks := readTLSBlocks(t)
	lines := strings.Split(strings.TrimSpace(blocks.cluster), "\n")
	if len(lines) != 3 {
		t.Fatalf("README's TLS setup has %d commands, want 3", len(lines))
	}
	out := ws.run(t, "", lines[0])
	_, settings, _ := strings.Cut(out, "configuration of every node:\n")
	for line := range strings.Lines(settings) {
		if line == "\n" {
			break
		}
		if !strings.Contains(blocks.file, strings.TrimSpace(line)) {
			t.Errorf("README's config file lacks a line printed by holdfast certs: %s", line)
		}
	}
	s := setup{name: "README with TLS", hosts: addresses(blocks.file), disks: ws.disks}
	for _, host := range s.hosts {
		harness.WriteExecutable(t, filepath.Join(ws.disks, host, "etc/holdfast/holdfast.conf"), []byte(blocks.file+webappUsers(t)))
	}
	ws.run(t, "", lines[1])
	command := strings.Fields(lines[2])
	for _, id := range []string{"n1", "n2", "n3"} {
		args := slices.Clone(command[1:])
		args[slices.Index(args, "--node-id")+1] = id
		s.nodes = append(s.nodes, testkit.Command{Name: id, Path: harness.InstalledBinary, Args: args})
	}
	files := &deployment.TLSFiles{CA: ws.file("certs/app/ca.crt"), Cert: ws.file("certs/app/tls.crt"), Key: ws.file("certs/app/tls.key")}
	s.operator = deployment.Credentials{Data: parseLogin(t, blocks.file, "user operator"), TLS: files}
	s.application = deployment.Credentials{Data: parseLogin(t, blocks.file, "user app"), TLS: files}
	return s
}

// parseLogin finds the ACL line in file that starts with prefix and returns its user and password.
func parseLogin(t testing.TB, file, prefix string) deployment.Login {
	t.Helper()
	return deployment.Login{User: prefix[strings.LastIndexByte(prefix, ' ')+1:], Password: harness.Between(t, file, "\n"+prefix+" on >", " ")}
}

// webappUsers returns the ACL lines that docs/security.md recommends for a web application, one for
// the data port and one for the Sentinel port.
func webappUsers(t testing.TB) string {
	t.Helper()
	text := harness.ReadRepoFile(t, "docs/security.md")
	lines := ""
	for _, begin := range []string{"\nuser webapp ", "\nsentinel-acl-user lookup "} {
		lines += begin + harness.Between(t, text, begin, "\n")
	}
	return lines + "\n"
}

// checkUserPermissions checks which commands the web application's users may run.
func checkUserPermissions(t testing.TB, s *clientlib.Scenario, as deployment.Credentials) {
	t.Helper()
	lines := webappUsers(t)
	as.Data, as.Sentinel = parseLogin(t, lines, "user webapp"), parseLogin(t, lines, "sentinel-acl-user lookup")
	m := s.System.Machines[s.System.WaitMaster(t, -1)]
	for _, k := range []struct {
		port    string
		login   deployment.Login
		command string
		allowed bool
	}{
		{m.Data, as.Data, "SET sess:1 x", true},
		{m.Data, as.Data, "ROLE", true},
		{m.Data, as.Data, "GET other", false},
		{m.Data, as.Data, "FLUSHALL", false},
		{m.Data, as.Data, "ACL LIST", false},
		{m.Sentinel, as.Sentinel, "SENTINEL GET-MASTER-ADDR-BY-NAME " + testkit.MasterName, true},
		{m.Sentinel, as.Sentinel, "SENTINEL FAILOVER " + testkit.MasterName, false},
		{m.Sentinel, as.Sentinel, "SHUTDOWN", false},
	} {
		_, err := as.Query(k.port, k.login, strings.Fields(k.command)...)
		if denied := err != nil && strings.Contains(err.Error(), "NOPERM"); denied == k.allowed || k.allowed && err != nil {
			t.Errorf("%s as %s: error %v, want allowed = %v", k.command, k.login.User, err, k.allowed)
		}
	}
}

// workstation simulates an operator's machine with a working directory. Its fake scp copies files
// into the hosts' root directories.
type workstation struct{ dir, disks string }

func newWorkstation(t testing.TB) *workstation {
	t.Helper()
	d := &workstation{dir: t.TempDir(), disks: t.TempDir()}
	const scp = `#!/bin/bash
# scp FILE … HOST:DIRECTORY/
to=${*: -1}
cp "${@:1:$#-1}" "$DISKS/${to%%:*}${to#*:}"
`
	harness.WriteExecutable(t, d.file("bin/scp"), []byte(scp))
	if err := os.Symlink(testkit.Binary(t), d.file("bin/holdfast")); err != nil {
		t.Fatal(err)
	}
	return d
}

func (d *workstation) file(path string) string { return filepath.Join(d.dir, path) }

// run runs a command and returns its output.
func (d *workstation) run(t testing.TB, input, command string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "bash", "-euo", "pipefail", "-c", command)
	cmd.Dir, cmd.Stdin = d.dir, strings.NewReader(input)
	cmd.Env = append(os.Environ(), "DISKS="+d.disks, "PATH="+d.file("bin")+":"+os.Getenv("PATH"))
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s", command, err, stderr.String())
	}
	return string(out)
}

// tlsLibraries lists the libraries that are tested with ACL users and TLS.
var tlsLibraries = harness.Pick(
	clientlib.Representative,
	[]string{
		"go-redis FailoverClient", "go-redis FailoverClusterClient, RouteRandomly", "rueidis", "redis-cli",
		"ioredis 5", "ioredis 6", "iovalkey", "redis-py", "redis-py asyncio", "phpredis",
	},
)

// P1, P8: the README's three commands create a fully encrypted cluster, and applications on another
// host authenticate over TLS. The nodes first require client certificates and later make them
// optional. All clients keep working through a master crash, a rotation of the certificates and the
// CA, and a handover.
func TestREADMESetupWithTLS(t *testing.T) {
	harness.Parallel(t)
	if testing.Short() {
		t.Skip("starts processes")
	}
	libraries := clientlib.Build(t, slices.DeleteFunc(clientlib.All(), func(l clientlib.Library) bool { return !slices.Contains(tlsLibraries, l.Name) }))
	if !harness.Sandbox(t) {
		return
	}
	ws := newWorkstation(t)
	d := tlsSetup(t, ws)
	s := &clientlib.Scenario{T: t, System: startSetup(t, d)}
	defer s.CheckLosses()
	if out := ws.run(t, d.application.Data.Password+"\n", strings.TrimSpace(readTLSBlocks(t).client)+" PING"); !strings.Contains(out, "PONG") {
		t.Errorf("README's redis-cli command printed %q", out)
	}
	checkBastion(t, ws, d.operator)
	checkUserPermissions(t, s, d.application)
	s.StartClients(t, libraries, s.System.Sentinels(), d.application)

	noCert := d.application
	noCert.TLS = &deployment.TLSFiles{CA: d.application.TLS.CA}
	for _, m := range s.System.Machines {
		for _, port := range []string{m.Data, m.Sentinel} {
			if r, err := noCert.Query(port, deployment.Login{}, "PING"); err == nil {
				t.Errorf("%s accepted a client without a certificate: %v", port, r)
			}
		}
		// Persist the setting across restarts.
		for _, command := range []string{"SET tls-auth-clients optional", "REWRITE"} {
			if _, err := m.Query(append([]string{"CONFIG"}, strings.Fields(command)...)...); err != nil {
				t.Fatal(err)
			}
		}
	}
	for i := range libraries {
		libraries[i].Name += " without a certificate"
	}
	s.StartClients(t, libraries, s.System.Sentinels(), noCert)

	s.RunStep(t, s.Crash)
	replaceCertificates(t, s, ws)
	s.RunStep(t, s.HandOver)
	s.Finish(t)
	for _, c := range s.Clients {
		s.CheckClient(t, c)
	}
}

// checkBastion follows the bastion host instructions in docs/security.md, with a TCP forwarder in
// place of ssh.
func checkBastion(t testing.TB, ws *workstation, operator deployment.Credentials) {
	t.Helper()
	section := harness.Between(t, harness.ReadRepoFile(t, "docs/security.md"), "\n## Through a bastion\n", "\nIf the master")
	blocks := regexp.MustCompile("(?s)\n```\n(.*?)\n```\n").FindAllStringSubmatch(section, -1)
	if len(blocks) != 2 {
		t.Fatalf("bastion section of docs/security.md has %d code blocks, want 2", len(blocks))
	}
	for _, ports := range regexp.MustCompile(`-L (\d+):(\S+)`).FindAllStringSubmatch(blocks[0][1], -1) {
		forwardPort(t, "127.0.0.1:"+ports[1], ports[2])
	}
	ws.run(t, "", "holdfast certs --client ada")
	out := ws.run(t, operator.Data.Password+"\n", blocks[1][1]+" PING")
	if !strings.HasPrefix(out, "10.0.0.") || !strings.HasSuffix(out, "PONG\n") {
		t.Errorf("redis-cli through the bastion printed %q", out)
	}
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

// replaceCertificates creates a new CA and new certificates, copies them as the README describes,
// and waits until every port presents its new certificate. The clients still trust only the old CA.
func replaceCertificates(t testing.TB, s *clientlib.Scenario, ws *workstation) {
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
	if out := ws.run(t, "", "holdfast certs --new-keys --new-authority"); !strings.Contains(out, "without a restart") {
		t.Errorf("unexpected output from holdfast certs: %s", out)
	}
	ws.run(t, "", strings.Split(readTLSBlocks(t).cluster, "\n")[1])
	for _, m := range s.System.Machines {
		for _, port := range []string{m.Data, m.Sentinel} {
			testkit.Eventually(t, harness.Timeout, "a new certificate on "+port, func() error {
				serial, err := certSerial(m.Credentials, port)
				return errors.Join(err, testkit.Check(serial != before[port], "certificate has not changed"))
			})
		}
	}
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
