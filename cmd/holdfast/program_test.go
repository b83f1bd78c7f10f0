package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/ops/pitr"
)

// outcome is the result of one run of the program.
type outcome struct {
	code           int
	stdout, stderr string
	cfg            *config.Config // passed to serve; nil if it was not called
	accept, oldKey string         // passed to recover and rekey
	point          pitr.Target    // passed to export and restore
}

// runProgram runs the command line with stubs that record their arguments and return err.
func runProgram(t *testing.T, environ []string, err error, args ...string) outcome {
	t.Helper()
	var stdout, stderr bytes.Buffer
	var o outcome
	p := program{
		args: args, environ: environ, version: "v1.2.3", stdout: &stdout, stderr: &stderr,
		serve: func(_ context.Context, cfg *config.Config, logger *slog.Logger, version string) error {
			o.cfg = cfg
			logger.Debug("served", "by", version)
			return err
		},
		recover: func(cfg *config.Config, _ *slog.Logger, accept string) (string, error) {
			o.accept = accept
			return "report of " + cfg.Dir, err
		},
		rekey: func(cfg *config.Config, _ *slog.Logger, oldKeyFile string) (string, error) {
			o.oldKey = oldKeyFile
			return "with " + cfg.EncryptionKeyFile, err
		},
		export: func(_ context.Context, _ *config.Config, _ *slog.Logger, point pitr.Target, to io.Writer) (int64, string, error) {
			o.point = point
			_, _ = io.WriteString(to, "keys")
			return 1, "report", err
		},
		restore: func(_ context.Context, cfg *config.Config, _ *slog.Logger, point pitr.Target, withSystem bool) (string, error) {
			o.point = point
			return fmt.Sprint(cfg.Dir, " with system ", withSystem), err
		},
	}
	o.code = p.run(t.Context())
	o.stdout, o.stderr = stdout.String(), stderr.String()
	return o
}

// Flags override the environment, and the environment overrides the file. The file name may appear
// anywhere among the flags.
func TestArgumentsReachTheNode(t *testing.T) {
	file := filepath.Join(t.TempDir(), "holdfast.conf")
	if err := os.WriteFile(file, []byte("port 1\ntimeout 1\nmaxclients 1\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	o := runProgram(t, []string{"HOLDFAST_TIMEOUT=2", "HOLDFAST_MAXCLIENTS=2"}, nil,
		"--maxclients", "3", file, "--bind=::1 127.0.0.1", "--slave-announce-port", "5", "--requirepass", "")
	if o.code != exitOK || o.cfg == nil {
		t.Fatalf("got exit code %d: %s", o.code, o.stderr)
	}
	if o.cfg.Port != 1 || o.cfg.Timeout.Seconds() != 2 || o.cfg.MaxClients != 3 || len(o.cfg.Bind) != 2 || o.cfg.ReplicaAnnouncePort != 5 {
		t.Errorf("got %+v", o.cfg)
	}
}

// Invalid arguments result in exit code 2. No node is started, and no values are echoed.
func TestInvalidArguments(t *testing.T) {
	for want, args := range map[string][]string{
		"flags: unknown directive 'prot'; did you mean 'port'?":     {"--prot", "hunter2"},
		"flag --port needs a value":                                 {"--port"},
		"flag --port: argument couldn't be parsed":                  {"--port", "hunter2"},
		"directives start with two dashes":                          {"-requirepass=hunter2"},
		"flags: unknown directive\n":                                {"--hunter2"},
		"expected at most one config file":                          {"requirepass", "hunter2"},
		"configuration file: open ":                                 {filepath.Join(t.TempDir(), "gone")},
		"sentinel-port: 6379 is already used by the port directive": {"--sentinel-port", "6379"},
		"environment variable HOLDFAST_PORT: argument ":             {"--timeout", "1"},
		"no such command or file 'statsu'; did you mean 'status'?":  {"statsu"},
		"'check-confg'; did you mean 'check-config'?":               {"check-confg", "redis.conf"},
	} {
		environ := []string{}
		if strings.HasPrefix(want, "environment") {
			environ = append(environ, "HOLDFAST_PORT=hunter2")
		}
		o := runProgram(t, environ, nil, args...)
		if o.code != exitUsage || o.cfg != nil || !strings.Contains(o.stderr, want) || strings.Contains(o.stderr, "hunter2") {
			t.Errorf("%q: got exit code %d and %q, want %q", args, o.code, o.stderr, want)
		}
	}
}

// A node failure is logged and results in exit code 1.
func TestNodeFailureSetsExitCode(t *testing.T) {
	o := runProgram(t, nil, errors.New("the disk is gone"))
	if o.code != exitFailed || !strings.Contains(o.stderr, `err="the disk is gone"`) {
		t.Errorf("got exit code %d and %q", o.code, o.stderr)
	}
	if o := runProgram(t, nil, nil); o.code != exitOK || !strings.Contains(o.stderr, "version=v1.2.3") {
		t.Errorf("got exit code %d and %q", o.code, o.stderr)
	}
}

// The logger honors loglevel and logfile, and logs configuration warnings.
func TestLogger(t *testing.T) {
	o := runProgram(t, nil, nil, "--loglevel", "debug", "--proto-max-bulk-len", "1gb")
	if !strings.Contains(o.stderr, "msg=served by=v1.2.3") || !strings.Contains(o.stderr, "level=WARN") {
		t.Errorf("got %q", o.stderr)
	}
	if o := runProgram(t, nil, nil); strings.Contains(o.stderr, "served") || o.cfg.Verbosity.Level() != slog.LevelInfo {
		t.Errorf("got %q at %v", o.stderr, o.cfg.Verbosity.Level())
	}
	file := filepath.Join(t.TempDir(), "log")
	for range 2 {
		if o := runProgram(t, nil, nil, "--logfile", file); o.stderr != "" || o.code != exitOK {
			t.Errorf("got exit code %d and %q", o.code, o.stderr)
		}
	}
	if text, err := os.ReadFile(file); err != nil || strings.Count(string(text), "msg=starting") != 2 {
		t.Errorf("got log %q, %v; want both runs in it", text, err)
	}
	if o := runProgram(t, nil, nil, "--logfile", t.TempDir()); o.code != exitUsage || !strings.Contains(o.stderr, "logfile") {
		t.Errorf("got exit code %d and %q", o.code, o.stderr)
	}
}

// The recover command forwards --accept-loss and the configuration, and prints the report even if
// recovery fails.
func TestRecoverCommand(t *testing.T) {
	o := runProgram(t, nil, nil, "recover", "--dir", "d", "--accept-loss=abc.1")
	if o.code != exitOK || o.cfg != nil || o.accept != "abc.1" || o.stdout != "report of d" {
		t.Errorf("with --accept-loss: %+v", o)
	}
	o = runProgram(t, nil, errors.New("nothing was changed"), "recover", "--dir", "d")
	if o.code != exitFailed || o.accept != "" || o.stdout != "report of d" || !strings.Contains(o.stderr, "nothing was changed") {
		t.Errorf("without --accept-loss: %+v", o)
	}
	if o := runProgram(t, nil, nil, "recover", "--accept-loss"); o.code != exitUsage {
		t.Errorf("--accept-loss without a value: %+v", o)
	}
}

// The version and help commands do not start a node, and "help directives" lists every directive.
func TestVersionAndHelp(t *testing.T) {
	if o := runProgram(t, nil, nil, "version"); o.code != exitOK || o.cfg != nil || !strings.HasPrefix(o.stdout, "holdfast v1.2.3 (go") {
		t.Errorf("got %+v", o)
	}
	o := runProgram(t, nil, nil, "help", "directives")
	if o.code != exitOK || o.cfg != nil {
		t.Errorf("got %+v", o)
	}
	for _, d := range config.Directives() {
		if !strings.Contains(o.stdout, "--"+d.Name+" ") {
			t.Errorf("help is missing %s", d.Name)
		}
	}
	for args, topic := range map[string]string{
		"rekey --help": "rekey", "check-config -h": "check-config", "healthcheck --help": "healthcheck",
		"holdfast.conf --help": "", "--help": "", "-h": "", "restore --server a --help": "restore",
	} {
		want := runProgram(t, nil, nil, strings.Fields("help "+topic)...).stdout
		if got := runProgram(t, nil, nil, strings.Fields(args)...); got.code != exitOK || got.cfg != nil || got.stdout != want {
			t.Errorf("%s: %+v", args, got)
		}
	}
}

// The healthcheck command queries /healthz at the node's IPv4 or IPv6 bind address and reports the
// result in its exit code.
func TestHealthcheck(t *testing.T) {
	status := http.StatusOK
	requests := map[string]bool{}
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests[r.URL.Path] = true
		if r.URL.Path == "/readyz" {
			http.Error(w, "NO MASTER", http.StatusServiceUnavailable)
			return
		}
		http.Error(w, "because", status)
	})
	for _, host := range []string{"127.0.0.1", "::1"} {
		listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", net.JoinHostPort(host, "0"))
		if err != nil {
			t.Logf("cannot listen on %s: %v", host, err)
			continue
		}
		server := httptest.NewUnstartedServer(handler)
		server.Listener = listener
		server.Start()
		_, port, _ := net.SplitHostPort(listener.Addr().String())
		environ := []string{"HOLDFAST_METRICS_PORT=" + port, "HOLDFAST_BIND=" + host, "http_proxy=http://192.0.2.1:1"}
		status = http.StatusOK
		if o := runProgram(t, environ, nil, "healthcheck"); o.code != exitOK || o.cfg != nil || !requests["/healthz"] || !strings.Contains(o.stdout, "healthy, but not ready: 503 Service Unavailable: NO MASTER") {
			t.Errorf("%s: got %+v, requested %v", host, o, requests)
		}
		if o := runProgram(t, environ, nil, "healthcheck", "--ready"); o.code != exitFailed || !strings.Contains(o.stderr, "NO MASTER") {
			t.Errorf("%s: got %+v with --ready", host, o)
		}
		status = http.StatusServiceUnavailable
		if o := runProgram(t, environ, nil, "healthcheck"); o.code != exitFailed || !strings.Contains(o.stderr, "503 Service Unavailable: because") {
			t.Errorf("%s: got %+v", host, o)
		}
		server.Close()
		if o := runProgram(t, nil, nil, "healthcheck", "--bind", host, "--metrics-port", port); o.code != exitFailed {
			t.Errorf("%s: got %+v from a stopped node", host, o)
		}
	}
	if o := runProgram(t, nil, nil, "healthcheck", "--metrics-port", strconv.Itoa(0)); o.code != exitFailed {
		t.Errorf("got %+v without a port", o)
	}
}

// The healthcheck command works with metrics-tls, even though certificates rarely cover the
// loopback address.
func TestHealthcheckWithTLS(t *testing.T) {
	server := httptest.NewTLSServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer server.Close()
	_, port, _ := net.SplitHostPort(server.Listener.Addr().String())
	args := []string{"healthcheck", "--bind", "127.0.0.1", "--metrics-port", port}
	if o := runProgram(t, nil, nil, append(args, "--metrics-tls", "yes")...); o.code != exitOK {
		t.Errorf("got %+v", o)
	}
	if o := runProgram(t, nil, nil, args...); o.code != exitFailed {
		t.Errorf("got %+v without TLS", o)
	}
}

// busyPort closes the first few connections, like a port at its connection limit.
type busyPort struct {
	net.Listener
	done int
}

func (p *busyPort) Accept() (net.Conn, error) {
	const limit = 3
	for {
		conn, err := p.Listener.Accept()
		if err != nil || p.done == limit {
			return conn, err
		}
		p.done++
		_ = conn.Close()
	}
}

func TestHealthcheckRetriesDroppedConnections(t *testing.T) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	server.Listener = &busyPort{Listener: server.Listener}
	server.Start()
	defer server.Close()
	_, port, _ := net.SplitHostPort(server.Listener.Addr().String())
	if o := runProgram(t, nil, nil, "healthcheck", "--bind", "127.0.0.1", "--metrics-port", port); o.code != exitOK {
		t.Errorf("got %+v", o)
	}
}
