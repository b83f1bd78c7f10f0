package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/config"
)

// The first run issues all certificates and prints valid directives for them. Later runs renew
// them.
func TestCertsIssuesAndRenews(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "certs")
	o := runProgram(t, nil, nil, "certs", "--dir", dir, "--node", "n1=10.0.0.1,n1.example", "--node", "n2=10.0.0.2", "--client", "app")
	if o.code != exitOK || o.cfg != nil {
		t.Fatalf("got exit code %d: %s", o.code, o.stderr)
	}
	for _, want := range []string{"10.0.0.1 n1.example\n", "/etc/holdfast/$f < " + dir + "/n2/$f", "--cacert " + dir + "/app/ca.crt", "keep it off the nodes"} {
		if !strings.Contains(o.stdout, want) {
			t.Errorf("output is missing %q:\n%s", want, o.stdout)
		}
	}
	_, lines, _ := strings.Cut(o.stdout, "configuration of every node:\n")
	lines, _, _ = strings.Cut(lines, "\n\n")
	file := filepath.Join(dir, "tls.conf")
	if err := os.WriteFile(file, []byte(lines), 0o600); err != nil {
		t.Fatal(err)
	}
	cfg, err := config.Load(config.Sources{File: file, ReadFile: os.ReadFile})
	if err != nil || cfg.TLS.Port != 6379 || cfg.TLS.KeyFile != installDir+"/tls.key" || !cfg.TLSReplication {
		t.Errorf("the printed directives load as %+v, %v", cfg, err)
	}

	o = runProgram(t, nil, nil, "certs", "--dir", dir)
	if o.code != exitOK || strings.Count(o.stdout, "valid until") != 3 || !strings.Contains(o.stdout, "without a restart") {
		t.Errorf("renewal: exit code %d: %s%s", o.code, o.stdout, o.stderr)
	}
	o = runProgram(t, nil, nil, "certs", "--dir", dir, "--new-authority")
	if o.code != exitOK || strings.Count(o.stdout, "valid until") != 3 || !strings.Contains(o.stdout, "previous.*") {
		t.Errorf("--new-authority: exit code %d: %s%s", o.code, o.stdout, o.stderr)
	}
}

// The certs command fails without creating any files if its arguments are invalid or the directory
// is empty.
func TestCertsRejectsInvalidArguments(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "certs")
	for want, args := range map[string][]string{
		"no certificates in " + dir: {},
		"takes no arguments":        {"n1"},
		"--days must be at least 1": {"--days", "0", "--client", "a"},
		"unknown flag":              {"--nodes", "n1"},
	} {
		if o := runProgram(t, nil, nil, append([]string{"certs", "--dir", dir}, args...)...); o.code == exitOK || !strings.Contains(o.stderr, want) {
			t.Errorf("%q: got exit code %d and %q, want %q", args, o.code, o.stderr, want)
		}
	}
	if _, err := os.Stat(dir); err == nil {
		t.Error("a directory was created")
	}
	if o := runProgram(t, nil, nil, "certs", "help"); o.code != exitOK || !strings.Contains(o.stdout, "--new-authority") {
		t.Errorf("got exit code %d and %q", o.code, o.stdout)
	}
}
