package main

import (
	"bytes"
	"crypto/tls"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/testkit/authority"
)

// runInstalled runs "standby status" as if dir were /etc/holdfast, and returns the error output.
func runInstalled(t *testing.T, dir string, environ []string, args ...string) string {
	t.Helper()
	var stdout, stderr bytes.Buffer
	program{args: append([]string{"standby", "status"}, args...), environ: environ, installDir: dir, stdout: &stdout, stderr: &stderr}.run(t.Context())
	return stderr.String()
}

func writeInstalled(t *testing.T, dir, name, text string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func replyOK(string) resp.Value { return resp.Simple("OK") }

// Subcommands take the address and login from the installed files and the environment. They do not
// send a login from a file to a server named on the command line, unless --config is given.
func TestSubcommandsUseTheNodesLogin(t *testing.T) {
	l, dir := listen(t), t.TempDir()
	received := serveFake(t, l, replyOK)
	addr, file := l.Addr().String(), filepath.Join(dir, configFileName)
	_, port, _ := net.SplitHostPort(addr)
	const users = "user app on >a +@all -@admin\nuser old off >o +@all\nuser ada on >x resetpass >b +@all\nuser bob on >c +@all\n"
	const noDefault = users + "user default off\n"
	writeInstalled(t, dir, "users.acl", noDefault)
	for _, tc := range []struct {
		conf, secrets string
		environ, args []string
		want          string
	}{
		{want: "ROLE"},
		{conf: "requirepass p", want: "AUTH default p"},
		{conf: users + "requirepass p", want: "AUTH default p"},
		{conf: users + "user default on >d +@all", want: "AUTH default d"},
		{conf: noDefault, want: "AUTH ada b"},
		{conf: "aclfile " + filepath.Join(dir, "users.acl"), want: "AUTH ada b"},
		{conf: noDefault, args: []string{"--user", "bob"}, want: "AUTH bob c"},
		{conf: noDefault, environ: []string{"REDISCLI_AUTH=r"}, want: "AUTH ada r"},
		{secrets: "#HOLDFAST_PORT=1\nHOLDFAST_REQUIREPASS='s s'\n", want: "AUTH default s s"},
		{secrets: "HOLDFAST_REQUIREPASS=s", environ: []string{"HOLDFAST_REQUIREPASS=e"}, want: "AUTH default e"},
		{conf: noDefault, secrets: "HOLDFAST_REQUIREPASS=s", args: []string{"--server", addr}, want: "ROLE"},
		{conf: noDefault + "port 1", args: []string{"--server", addr, "--config", file}, want: "AUTH ada b"},
	} {
		writeInstalled(t, dir, configFileName, "port "+port+"\n"+tc.conf)
		writeInstalled(t, dir, secretsFileName, tc.secrets)
		stderr := runInstalled(t, dir, tc.environ, tc.args...)
		if got := received(); len(got) == 0 || got[0] != tc.want {
			t.Errorf("%+v: the server received %q: %s", tc, got, stderr)
		}
	}
	// The container image has no files.
	stderr := runInstalled(t, t.TempDir(), []string{"HOLDFAST_PORT=" + port, "HOLDFAST_REQUIREPASS=e", "HOLDFAST_PEERS=a=h:1"})
	if got := received(); !slices.Contains(got, "AUTH default e") {
		t.Errorf("without files, the server received %q: %s", got, stderr)
	}
}

// An unset shell variable must not redirect a command to the local node.
func TestEmptyTargetIsRejected(t *testing.T) {
	for _, flag := range []string{"--server", "--config"} {
		if got := runInstalled(t, t.TempDir(), nil, flag, ""); !strings.Contains(got, flag+" needs a value") {
			t.Errorf("%s: got %q", flag, got)
		}
	}
}

// Subcommands use the node's TLS files, even if its certificate does not cover the loopback
// address, and reject a server whose certificate is from another CA.
func TestSubcommandsUseTheNodesCertificates(t *testing.T) {
	dir, other := t.TempDir(), t.TempDir()
	for _, d := range []string{dir, other} {
		authority.New(t).Write(t, d, authority.CertSpec{Names: []string{"10.0.0.1"}})
	}
	for _, tc := range []struct {
		served string
		args   []string
		want   string
	}{
		{dir, nil, ""},
		{dir, []string{"--sni", "10.0.0.2"}, "issued for another host"},
		{dir, []string{"--cacert", filepath.Join(other, authority.CAFile)}, "unknown authority"},
		{other, nil, "unknown authority"},
		{other, []string{"--insecure"}, ""},
	} {
		pair, err := tls.LoadX509KeyPair(filepath.Join(tc.served, authority.CertFile), filepath.Join(tc.served, authority.KeyFile))
		if err != nil {
			t.Fatal(err)
		}
		l := tls.NewListener(listen(t), &tls.Config{Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequireAnyClientCert})
		serveFake(t, l, replyOK)
		_, port, _ := net.SplitHostPort(l.Addr().String())
		writeInstalled(t, dir, configFileName, "dir "+dir+"\nport 0\ntls-port "+port+
			"\ntls-cert-file "+authority.CertFile+"\ntls-key-file "+authority.KeyFile+"\ntls-ca-cert-file "+authority.CAFile)
		if got := runInstalled(t, dir, nil, tc.args...); (got == "") != (tc.want == "") || !strings.Contains(got, tc.want) {
			t.Errorf("%q: got %q, want %q", tc.args, got, tc.want)
		}
	}
}

// If a file was unreadable, the advice to use sudo replaces the advice for the connection error.
func TestUnreadableConfigIsExplained(t *testing.T) {
	c := connection{node: localNode{denied: fs.ErrPermission}}
	if got := c.withRemedy(resp.Error("NOAUTH no")).Error(); !strings.HasSuffix(got, "with sudo.") || strings.Contains(got, "REDISCLI_AUTH") {
		t.Errorf("got %q", got)
	}
	if got := c.withRemedy(resp.Error("ERR no")).Error(); got != "ERR no" {
		t.Errorf("an unrelated error became %q", got)
	}
}
